// Mixes publishes, transactions, compression, assignments, erasures and kills, and compares every reader with a model.
// An erasure runs in the background of the steps that follow it. POLYLOG_ERASURE_RUNS and _FIRST select the seeds.
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import { copyCrashImage } from '../../helpers/crash-image.ts';
import { seededRandom } from '../../helpers/faulty-file-system.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { inspect } from '../../helpers/inspect.ts';
import { eventually } from '../../helpers/wait.ts';
import { type Fleet, MODES, openFleet, startFleet } from '../customers/fixture.ts';
import { compressAll, consumeReadings, filesWithSecrets, kafkaOf, recordsOf } from './fixture.ts';
import { lineOf, type Message, Model } from './model.ts';

const FIRST = Number(process.env['POLYLOG_ERASURE_FIRST'] ?? 1);
const SEEDS = Array.from({ length: Number(process.env['POLYLOG_ERASURE_RUNS'] ?? 1) }, (_, at) => FIRST + at);
const ROUNDS = 2;
const DEVICES = ['a-1', 'a-10', 'b-1'];
const CUSTOMERS = ['acme', 'borg'];
const PATIENCE = { timeoutMs: 40_000, intervalMs: 50 };
/** Each round takes these steps in a random order. */
const STEPS = [
  ...(['publish', 'publish', 'publish', 'publish', 'transact', 'transact', 'compress'] as const),
  ...(['assign', 'assign', 'erase', 'eraseAndKill', 'kill'] as const),
];

type Client = Awaited<ReturnType<Fleet['device']>>;
const linesOf = (messages: Message[]): string[] => messages.map(lineOf).sort();

class Run {
  readonly model = new Model();
  fleet: Fleet;
  readonly #random: () => number;
  /** Each stored record's position, stamp and bytes when it was first read, by its payload. */
  readonly #stored = new Map<string, string>();
  /** The devices whose erasure may be unfinished, so that their customers may miss live messages. */
  readonly #erasing = new Set<string>();
  #watchers: { customer: string; client: Client; due: string[]; allowed: Set<string> }[] = [];
  #count = 0;

  constructor(fleet: Fleet, seed: number) {
    this.fleet = fleet;
    this.#random = seededRandom(seed);
  }

  pick<Item>(items: readonly Item[]): Item {
    return items[Math.floor(this.#random() * items.length)]!;
  }

  shuffled<Item>(items: readonly Item[]): Item[] {
    const ranked = items.map((item) => ({ item, rank: this.#random() }));
    return ranked.sort((a, b) => a.rank - b.rank).map(({ item }) => item);
  }

  async watch(): Promise<void> {
    this.#watchers = [];
    for (const customer of CUSTOMERS) {
      const client = await (await this.fleet.person(customer)).connect();
      await client.subscribeAsync('readings/#', { qos: 1, rh: 2 });
      this.#watchers.push({ customer, client, due: [], allowed: new Set() });
    }
  }

  async publish(devices = DEVICES, count = 30): Promise<void> {
    const client = await this.fleet.device('admin');
    const publishes = Array.from({ length: count }, () => {
      const kind = this.pick(['plain', 'plain', 'plain', 'retained', 'delayed'] as const);
      const { topic, payload } = this.#add(this.pick(devices), this.pick(['', '/x', '/a-1', '/b-1']), kind);
      const prefix = kind === 'delayed' ? '$delayed/3600/' : '';
      return client.publishAsync(prefix + topic, payload, { qos: 1, retain: kind === 'retained' });
    });
    await Promise.all(publishes);
    await client.endAsync();
  }

  async transact(): Promise<void> {
    const producer = kafkaOf(this.fleet.nodes[0]).producer({ transactionalId: 't', maxInFlightRequests: 1 });
    await producer.connect();
    for (const outcome of this.shuffled(['commit', 'abort'] as const)) {
      const transaction = await producer.transaction();
      const messages = Array.from({ length: 6 }, (_, index) => {
        const kind = outcome === 'commit' ? 'plain' : 'aborted';
        const { topic, payload: value } = this.#add(this.pick(DEVICES), `/kafka${index}`, kind);
        const name = index % 2 === 0 ? { key: topic } : { headers: { 'mqtt.topic': topic } };
        return { ...name, value, partition: 0 };
      });
      await transaction.send({ topic: 'readings', messages });
      await transaction[outcome]();
    }
    await producer.disconnect();
  }

  /** A small segment is not compressed. */
  async compress(): Promise<void> {
    await this.publish(DEVICES, 500);
    await compressAll(this.fleet);
  }

  async assign(): Promise<void> {
    const { model } = this;
    const name = this.pick(DEVICES);
    const customer = CUSTOMERS.find((each) => each !== model.owners.get(name))!;
    const history = this.pick(['keep', 'erase', 'erase', undefined]);
    // The records of an unfinished erasure count as history.
    if (history === undefined) await this.#untilErased();
    await this.#checkLive();
    await this.#checkStored();
    const isRefused = history === undefined && model.hasHistory(name);
    const { body } = await this.fleet.api('device-logins:assign', { devices: [{ name }], customer, history });
    expect(JSON.stringify(body).includes('has-history'), JSON.stringify(body)).toBe(isRefused);
    if (!isRefused) model.owners.set(name, customer);
    if (history === 'erase') this.#noteErasure(name);
    expect(await this.fleet.customers()).toEqual(Object.fromEntries(model.owners));
    // A subscription may still be passing the messages that the new customer has just been given.
    const { allowed } = this.#watchers.find((each) => each.customer === customer)!;
    for (const line of linesOf(model.viewOf(customer).committed)) allowed.add(line);
  }

  async erase(): Promise<void> {
    const [name, ...others] = this.shuffled(DEVICES);
    await this.#checkLive();
    await this.#checkStored();
    const request = this.fleet.api('device-logins:erase', { devices: [{ name }], confirm: true });
    await this.publish(others);
    expect(await request).toMatchObject({ status: 200 });
    this.#noteErasure(name!);
  }

  async eraseAndKill(): Promise<void> {
    await this.erase();
    await this.kill();
  }

  async kill(): Promise<void> {
    const { cluster, nodes, directory } = this.fleet;
    await this.#checkLive();
    for (const { client } of this.#watchers) client.end(true);
    if (cluster === undefined) {
      const image = temporaryDirectory();
      onTestFinished(image.remove);
      copyCrashImage(join(directory, 'data'), join(image.path, 'data'));
      await this.fleet.stop();
      this.fleet = await openFleet('one node', { directory: image.path });
    } else {
      const nodeId = this.pick([1, 2, 3]);
      cluster.kill(nodeId);
      nodes[nodeId - 1] = await cluster.start(nodeId);
      await eventually(() => cluster.settled(), PATIENCE);
      await cluster.electPreferred();
    }
    await this.watch();
  }

  async check(): Promise<void> {
    const { fleet, model } = this;
    await this.#untilErased();
    expect(await this.filesWithErased()).toEqual([]);
    await this.#checkLive();
    const payloads = model.ofKind('plain', 'retained', 'aborted').map(({ payload }) => payload);
    for (const node of fleet.nodes) expect(await this.#checkStored(node)).toEqual(payloads.sort());
    const delayed = (await fleet.api('delayed/messages?limit=1000')).body.items;
    expect(delayed.map(({ topic }) => topic).sort()).toEqual(
      model
        .ofKind('delayed')
        .map(({ topic }) => topic)
        .sort(),
    );
    await this.#checkReaders(undefined, {
      api: fleet.api,
      connect: () => fleet.device('admin', { clientId: '' }),
    });
    for (const customer of CUSTOMERS) await this.#checkReaders(customer, await fleet.person(customer));
  }

  filesWithErased(): Promise<string[]> {
    const { cluster, directory } = this.fleet;
    const payloads = this.model.erased.map(({ payload }) => payload);
    return filesWithSecrets(cluster?.directory ?? directory, payloads);
  }

  #add(device: string, suffix: string, kind: Message['kind']): Message {
    const message = { device, kind, topic: `readings/${device}${suffix}`, payload: `{"n":${++this.#count}}` };
    this.model.messages.push(message);
    if (kind === 'delayed' || kind === 'aborted') return message;
    const watcher = this.#watchers.find(({ customer }) => customer === this.model.owners.get(device))!;
    watcher.allowed.add(lineOf(message));
    if (!this.#erasing.has(device)) watcher.due.push(lineOf(message));
    return message;
  }

  #noteErasure(device: string): void {
    this.model.erase(device);
    this.#erasing.add(device);
  }

  async #untilErased(): Promise<void> {
    const pending = async () => (await this.fleet.api('device-erasures?state=pending')).body.items;
    await eventually(async () => expect(await pending()).toEqual([]), PATIENCE);
    await this.fleet.cluster?.settled();
    this.#erasing.clear();
  }

  async #checkLive(): Promise<void> {
    for (const { customer, client, due, allowed } of this.#watchers) {
      const missing = () => due.filter((line) => !client.received.includes(line));
      await eventually(() => expect(missing(), `${customer} misses`).toEqual([]), PATIENCE);
      expect(
        client.received.filter((line) => !allowed.has(line)),
        `${customer} sees`,
      ).toEqual([]);
    }
  }

  /** Checks that no record has changed, and returns the sorted payloads. */
  async #checkStored(node = this.fleet.nodes[0]): Promise<string[]> {
    const payloads: string[] = [];
    for (const record of await recordsOf(node, ['readings'])) {
      const [payload] = record.match(/\{"n":\d+\}$/) ?? [];
      if (payload === undefined) continue;
      expect(record).toBe(this.#stored.get(payload) ?? record);
      this.#stored.set(payload, record);
      payloads.push(payload);
    }
    return payloads.sort();
  }

  async #checkReaders(
    customer: string | undefined,
    reader: { api: Fleet['api']; connect(): Promise<Client> },
  ) {
    const { committed, last, retained } = this.model.viewOf(customer);
    const subscriptions: (() => void)[] = [];
    for (const [filter, expected] of [
      ['readings/#', retained],
      ['$last/readings/#', last],
      ['$replay/earliest/readings/#', committed],
    ] as const) {
      const client = await reader.connect();
      await client.subscribeAsync(filter, { qos: 1, rh: filter.startsWith('$replay') ? 2 : 0 });
      const compare = () =>
        expect(client.received.toSorted(), `${customer} ${filter}`).toEqual(linesOf(expected));
      await eventually(compare, PATIENCE);
      subscriptions.push(compare, () => void client.end(true));
    }

    const get = async (path: string) => {
      const { status, body } = await reader.api(path);
      expect(status, `${customer} ${path} ${JSON.stringify(body)}`).toBe(200);
      return body;
    };
    const topics = last.map(({ topic }) => topic).sort();
    const { items } = await get('mqtt/last-values?filter=readings/%23&limit=1000');
    expect(items.map(({ topic }) => topic).sort()).toEqual(topics);
    const { series } = await get('series?filter=readings/%23&field=n&from=-1h&step=1h');
    const counted = series.flatMap(({ topic, points }) =>
      points.flatMap(({ count }) => Array(count).fill(topic)),
    );
    expect(counted.sort()).toEqual(committed.map(({ topic }) => topic).sort());
    const { data } = await get('/prometheus/api/v1/query?query=last_over_time(mqtt_value[1h])');
    const samples = data.result.map(({ metric, value }) => `${metric.topic} {"n":${value[1]}}`);
    expect(samples.sort()).toEqual(linesOf(last));
    expect((await get('/prometheus/api/v1/label/topic/values')).data.toSorted()).toEqual(topics);
    // A surplus message has had time to arrive.
    for (const finish of subscriptions) finish();
  }
}

describe.each(MODES)('%s', { timeout: 240_000 }, (mode) => {
  test.for(SEEDS)('every reader agrees with the model (seed %i)', async (seed) => {
    const run = new Run(await startFleet(mode), seed);
    await run.watch();
    await run.publish();
    for (let round = 0; round < ROUNDS; round++) {
      for (const step of run.shuffled(STEPS)) await run[step]();
      await run.check();
    }
    const { fleet, model } = run;
    expect(model.erased).not.toEqual([]);
    const payloads = model.viewOf().committed.map(({ payload }) => payload);
    expect((await consumeReadings(fleet)).sort()).toEqual(payloads.sort());
    if (mode !== 'one node') return;
    await fleet.stop();
    expect(await run.filesWithErased()).toEqual([]);
    expect(await inspect(join(fleet.directory, 'data'))).toMatchObject({ exitCode: 0, errors: [] });
  });
});
