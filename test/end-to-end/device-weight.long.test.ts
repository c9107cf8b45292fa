// The heap of an idle device in a fleet of `polylog init --fleet`. Counts do not depend on the machine's speed.
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openSite, type Site } from '../habits/harness/site.ts';
import { publish, subscribe } from '../helpers/mqtt-operations.ts';

interface Weight {
  objects: number;
  bytes: number;
}

/**
 * The last measurements, summed over all threads. Lower them when a change saves memory. A feature that a device does not
 * use must not raise them.
 */
const BASELINES = [
  { ioThreads: 0, objects: 143, bytes: 13_000 },
  { ioThreads: 1, objects: 156, bytes: 14_200 },
];
const GROWTH_MAX = 1.1;

/** The first devices pay for everything that exists once, such as compiled code. */
const FIRST_COUNT = 300;
const MEASURED_COUNT = 600;
const CONCURRENT_COUNT = 50;
const POLL = { timeout: 60_000 };

const namesOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, index) => `${prefix}-${`${index}`.padStart(6, '0')}`);

/** Gives each device a login, a persistent session, a will and two subscriptions. It sends a reading and takes a command. */
async function addFleet(site: Site, names: readonly string[]): Promise<void> {
  writeFileSync(join(site.directory, 'fleet.txt'), names.join('\n'));
  await site.hub!.polylog('devices', 'add', '--from', 'fleet.txt', '--out', `${names[0]}.json`);
  const logins = JSON.parse(readFileSync(join(site.directory, `${names[0]}.json`), 'utf8'));
  const start = async ({ username: name, password }) => {
    const will = { topic: `status/${name}`, payload: Buffer.from('offline'), qos: 1, retain: true } as const;
    const login = { clientId: name, username: name, password: Buffer.from(password) };
    const device = await site.connect('pump-7', { ...login, clean: false, keepalive: 600, will });
    expect(await subscribe(device, `commands/${name}/#`, 'commands/@all/#')).toEqual([1, 1]);
    await site.command(`commands/${name}`, 'on');
    device.send({ cmd: 'puback', messageId: (await device.expect('publish')).messageId! });
    await publish(device, `readings/${name}`);
  };
  while (logins.length > 0) await Promise.all(logins.splice(0, CONCURRENT_COUNT).map(start));
}

/** Counts the live objects of the main thread and the I/O threads, without code and native memory. */
async function measureHeap({ hub, directory }: Site): Promise<Weight> {
  const marker = join(directory, 'snapshots-written');
  process.kill(hub!.process.pid, 'SIGUSR2');
  await expect.poll(() => existsSync(marker), POLL).toBe(true);
  rmSync(marker);
  const total = { objects: 0, bytes: 0 };
  for (const name of readdirSync(directory).filter((name) => name.endsWith('.heapsnapshot'))) {
    const { snapshot, nodes, strings } = JSON.parse(readFileSync(join(directory, name), 'utf8'));
    rmSync(join(directory, name));
    // Other threads come and go.
    if (!name.startsWith('main') && !strings.includes('SocketRelay')) continue;
    const { node_fields: fields, node_types: types } = snapshot.meta;
    for (let at = 0; at < nodes.length; at += fields.length) {
      if (['code', 'native'].includes(types[0][nodes[at + fields.indexOf('type')]])) continue;
      total.objects++;
      total.bytes += nodes[at + fields.indexOf('self_size')];
    }
  }
  return total;
}

test.for(BASELINES)(
  'an idle device has not gained a tenth in heap objects or bytes, with $ioThreads I/O threads',
  { timeout: 300_000 },
  async ({ ioThreads, ...baseline }, { onTestFinished }) => {
    const preload = join(import.meta.dirname, 'heap-snapshots.cjs');
    const environment = { NODE_OPTIONS: `--require ${JSON.stringify(preload)}` };
    const site = await openSite('polylog', { environment, ioThreads }, onTestFinished);
    await addFleet(site, namesOf('first', FIRST_COUNT));
    const before = await measureHeap(site);
    await addFleet(site, namesOf('meter', MEASURED_COUNT));
    const after = await measureHeap(site);
    for (const unit of ['objects', 'bytes'] as const)
      expect
        .soft((after[unit] - before[unit]) / MEASURED_COUNT, unit)
        .toBeLessThan(GROWTH_MAX * baseline[unit]);
  },
);
