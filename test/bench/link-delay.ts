// Entry point of `npm run bench:links`; see README.md. Measures a cluster whose nodes are some milliseconds apart.
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { OWN_CHECKOUT, programOf } from '../helpers/hub-process.ts';
import type { Client } from '../order/client.ts';
import { type Site, threeProcesses } from '../order/sites.ts';
import { integerOption } from './fleet/options.ts';
import { formatNumber, median } from './statistics.ts';

const NODES = [0, 1, 2];
const GATEWAY_WINDOW = 20;
/** MQTT creates the first topics. The admin API creates the others, and so spreads their leaders. */
const LAYOUTS = { 'MQTT topics': ['a', 'b', 'c'], 'three leaders': ['x', 'y', 'z'] };

const { values } = parseArgs({
  options: {
    against: { type: 'string', multiple: true, default: [] },
    delays: { type: 'string', default: '1,5,20' },
    samples: { type: 'string', default: '20' },
  },
});
const samples = integerOption(values, 'samples', 1);
const delaysMs = values.delays.split(',').map((delays) => integerOption({ delays }, 'delays', 0));

/** The median of `samples` runs, each of which returns the time at which it ended. */
async function medianMs(run: () => Promise<number>): Promise<number> {
  const timesMs: number[] = [];
  while (timesMs.length < samples) {
    await sleep(10);
    const startMs = performance.now();
    timesMs.push((await run()) - startMs);
  }
  return median(timesMs);
}

function sensorMs(client: Client, topics: readonly string[]): Promise<number> {
  const publishBoth = () =>
    Promise.all(topics.slice(0, 2).map((topic) => client.publish(`${topic}/s`, '21.5')));
  return medianMs(() => publishBoth().then(() => performance.now()));
}

async function gatewayMsPerMessage(client: Client, topics: readonly string[]): Promise<number> {
  const count = samples * GATEWAY_WINDOW;
  const startMs = performance.now();
  let sent = 0;
  const keepSending = async (): Promise<void> => {
    while (sent < count) await client.publish(`${topics[sent++ % topics.length]}/g`, '21.5');
  };
  await Promise.all(Array.from({ length: GATEWAY_WINDOW }, keepSending));
  return (performance.now() - startMs) / count;
}

/** Returns each row's time in milliseconds, as the mean over clients on the three nodes. */
async function measure(site: Site): Promise<Map<string, number>> {
  for (const topic of [...LAYOUTS['three leaders'], 'commands']) await site.createTopic(topic, 1);
  const producer = await site.producer();
  const clients = await Promise.all(NODES.map((node) => site.connect(`device-${node}`, node)));
  for (const client of clients) await client.subscribe([`commands/${client.id}`]);
  const commandMs = (client: Client) =>
    medianMs(async () => {
      const count = client.received.length;
      await producer.send({ topic: 'commands', messages: [{ key: `commands/${client.id}`, value: 'open' }] });
      return (await client.take(count + 1))[count]!.atMs;
    });
  const rows = new Map<string, (client: Client) => Promise<number>>([['command', commandMs]]);
  for (const [layout, topics] of Object.entries(LAYOUTS)) {
    rows.set(`sensor, ${layout}`, (client) => sensorMs(client, topics));
    rows.set(`gateway, ${layout}`, (client) => gatewayMsPerMessage(client, topics));
  }
  // The first pass creates the topics and warms up the processes.
  for (const run of rows.values()) for (const client of clients) await run(client);
  const results = new Map<string, number>();
  for (const delayMs of delaysMs) {
    site.nodes.delay!(() => delayMs);
    for (const [name, run] of rows) {
      let sumMs = 0;
      for (const client of clients) sumMs += await run(client);
      results.set(`${delayMs} ms | ${name}`, sumMs / clients.length);
    }
  }
  return results;
}

const columns: Map<string, number>[] = [];
for (const checkout of [OWN_CHECKOUT, ...values.against]) {
  const site = await threeProcesses('', programOf(resolve(checkout)));
  columns.push(await measure(site).finally(() => site.close()));
}
const print = (...cells: string[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);
print('One way', 'Row', 'This build, ms', ...values.against.map((checkout) => `${checkout}, ms (ratio)`));
for (const [name, ownMs] of columns[0]!) {
  const others = columns.slice(1).map((column) => column.get(name)!);
  print(name, formatNumber(ownMs), ...others.map((ms) => `${formatNumber(ms)} (${(ownMs / ms).toFixed(2)})`));
}
