// Sends every case once, and then reads it in each way and after each event. Each stage has its own offline sessions.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Transaction } from 'kafkajs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { addressOf, freePort } from '../helpers/ports.ts';
import { eventually } from '../helpers/wait.ts';
import { CASES, type Case, FILLER, fillers, VALVES } from './cases.ts';
import type { Client } from './client.ts';
import { type OpenSite, oneNode, type Site } from './sites.ts';

const STAGE_TIMEOUT_MS = 180_000;
const COMPACTED = { 'cleanup.policy': 'compact', 'segment.ms': 1, 'min.cleanable.dirty.ratio': 0 };

const settings = (centralPort: number) => `
[storage]
check_interval = "1s"

[[bridge]]
name = "central"
url = "mqtt://${addressOf(centralPort)}"
reconnect_delay_max = "200ms"
out = ${JSON.stringify(CASES.map(({ topic }) => `${topic}/+/#`))}
`;

/** Each event follows the previous ones, and may return another site to read from. */
const STAGES: Record<string, (site: Site) => Promise<Site | undefined>> = {
  'at once': async () => undefined,
  'after kill -9': async ({ nodes, size }) => {
    for (let node = 0; node < size; node++) await nodes.stop(node, 'SIGKILL').then(() => nodes.start(node));
  },
  'after compaction': async (site) => {
    await Promise.all(CASES.map((each) => each.isKeyless || compact(site, each)));
  },
  'after a restore': (site) => site.restored(),
};

export function describeCases(open: OpenSite): void {
  let site: Site;
  let centralPort: number;
  let transaction: Transaction;
  const connected = new Map<Case, Client>();
  beforeAll(async () => {
    centralPort = await freePort();
    site = await open(settings(centralPort));
    for (const each of CASES) {
      await site.createTopic(each.topic, each.partitions);
      const subscribe = async (name: string) =>
        (await site.connect(`${each.topic} ${name}`, 2)).subscribe(filtersOf(each));
      await Promise.all(Object.keys(STAGES).map(async (stage) => (await subscribe(stage)).leave()));
      connected.set(each, await subscribe('connected'));
      await each.send(site, each.topic);
      await connected.get(each)!.take((await storedBy(site, each)).length);
    }
    transaction = await overtakenTransaction(site);
  }, STAGE_TIMEOUT_MS);
  afterAll(() => site.close());

  it.each(CASES)('connected: $title', (each) => expectOrder(site, connected.get(each)!, each));

  describe('over a bridge that was down', () => {
    let central: Site;
    beforeAll(async () => {
      central = await oneNode(
        `[[listener]]\nname = "edges"\nprotocol = "mqtt"\nbind = "${addressOf(centralPort)}"\n`,
      );
      return () => central.close();
    }, STAGE_TIMEOUT_MS);
    it.each(CASES)('$title', async (each) => expectOrder(site, await replay(central, each, 'central'), each));
  });

  describe.each(Object.entries(STAGES))('%s', (stage, event) => {
    let source: Site;
    beforeAll(async () => {
      source = (await event(site)) ?? site;
    }, STAGE_TIMEOUT_MS);
    it.each(CASES)('queued: $title', async (each) =>
      expectOrder(source, await source.connect(`${each.topic} ${stage}`), each),
    );
    it.each(CASES)('replayed: $title', async (each) =>
      expectOrder(source, await replay(source, each, stage), each),
    );
    it.each(CASES.filter(({ isState }) => isState))('retained and last value: $title', async (each) => {
      for (const prefix of ['', '$last/']) {
        const client = await source.connect(`${prefix}${each.topic} values ${stage}`, 1);
        await client.subscribe([`${prefix}${each.topic}/+`], { withRetained: true });
        const payloads = (await client.take(VALVES.length)).map(({ payload }) => payload);
        expect(payloads, prefix).toEqual(VALVES.map(() => each.payloads.at(-1)));
        await client.leave();
      }
    });
  });

  it('does not retain an earlier record that commits after all this', async () => {
    await transaction.commit();
    await (await replay(site, { topic: 'late' }, 'commit')).take(5);
    const client = await site.connect('late');
    await client.subscribe(['late/cleared', 'late/replaced', 'late/only'], { withRetained: true });
    expect(await client.take(2)).toMatchObject([
      { topic: 'late/replaced', payload: 'close' },
      { topic: 'late/only', payload: 'open' },
    ]);
  });
}

/** Opens a transaction with three retained messages. Another partition then clears one, and replaces one. */
async function overtakenTransaction(site: Site): Promise<Transaction> {
  await site.createTopic('late', 2);
  const retained = (partition: number, values: Record<string, string>) => ({
    topic: 'late',
    messages: Object.entries(values).map(([name, value]) => ({
      key: `late/${name}`,
      value,
      partition,
      headers: { 'mqtt.retain': '1' },
    })),
  });
  const transaction = await (
    await site.producer({ transactionalId: 'late', transactionTimeout: 900_000 })
  ).transaction();
  await transaction.send(retained(0, { cleared: 'open', replaced: 'open', only: 'open' }));
  await (await site.producer()).send(retained(1, { cleared: '', replaced: 'close' }));
  return transaction;
}

const filtersOf = ({ topic }: Case) => VALVES.map((valve) => `${topic}/${valve}/#`);

async function replay(site: Site, { topic }: Pick<Case, 'topic'>, name: string): Promise<Client> {
  return (await site.connect(`${topic} replay ${name}`)).subscribe([`$replay/earliest/${topic}/+/#`]);
}

async function valuesOf(site: Site, topic: string, node = 0): Promise<string[]> {
  const text = await site.api('GET', `topics/${topic}/records?from=earliest&limit=10000`, undefined, node);
  return text
    .trim()
    .split('\n')
    .slice(0, -1)
    .map((line) => JSON.parse(line).value);
}

const storedBy = async (site: Site, { topic }: Case) =>
  (await valuesOf(site, topic)).filter((value) => value !== FILLER);

/** A valve gets what the log still has, in the order of sending. Compaction never removes its last message. */
async function expectOrder(site: Site, client: Client, each: Case): Promise<void> {
  const stored = await storedBy(site, each);
  // A new bridge copies the retained messages after its backlog.
  const received = (await client.take(stored.length)).slice(0, stored.length);
  await client.leave();
  expect(received.map(({ payload }) => payload).sort()).toEqual(stored.sort());
  const { payloads } = each;
  const wrong = VALVES.flatMap((valve) => {
    const own = received.filter(({ topic }) => topic.split('/')[1] === valve).map(({ payload }) => payload);
    const distinct = own.filter((payload, index) => !each.resends || payload !== own[index - 1]);
    return distinct.join() === payloads.slice(-distinct.length).join() ? [] : `${valve}: ${own}`;
  });
  expect(wrong).toEqual([]);
}

/** Compacts all earlier records on every node, which removes the first record of each Kafka batch. */
async function compact(site: Site, { topic }: Case): Promise<void> {
  await site.api('PATCH', `topics/${topic}`, { config: COMPACTED });
  const { partitions } = JSON.parse(await site.api('GET', `topics/${topic}/offsets`));
  const producer = await site.producer();
  const messages = fillers(partitions.length);
  await producer.send({ topic, messages: messages.map((filler) => ({ ...filler, value: 'replaced' })) });
  // The newest segment is never compacted, and a segment must be 1 ms old to be rolled.
  for (let roll = 0; roll < 2; roll++) await sleep(5).then(() => producer.send({ topic, messages }));
  const isCompacted = async () => {
    for (let node = 0; node < site.size; node++)
      expect(await valuesOf(site, topic, node)).not.toContain('replaced');
  };
  await eventually(isCompacted, { intervalMs: 1000, timeoutMs: STAGE_TIMEOUT_MS });
  await site.api('PATCH', `topics/${topic}`, { config: { 'cleanup.policy': null, 'segment.ms': null } });
}
