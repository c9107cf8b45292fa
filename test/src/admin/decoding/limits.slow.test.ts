// The limits of decoding, and the lookup of births that are late or malformed.
import { PassThrough } from 'node:stream';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import type { Hub, Partition } from '../../../../protocols/port/index.ts';
import { Tail, type TailOptions } from '../../../../src/admin/tail/tail.ts';
import { BirthStore } from '../../../../src/features/schemas/decoding/birth-store.ts';
import { Births } from '../../../../src/features/schemas/decoding/births.ts';
import { packModel } from '../../../../src/features/schemas/formats/model.ts';
import { definitionsIn } from '../../../../src/features/schemas/formats/sparkplug/payload.ts';
import { INT32, sparkplug } from '../../../helpers/sparkplug.ts';
import { type AdminFixture, type FixtureRecord, openAdmin, withOverrides } from '../admin-fixture.ts';

const MIB = 1024 * 1024;
const BIRTH = 'spBv1.0/g/DBIRTH/n/d';
const DATA = 'spBv1.0/g/DDATA/n/d';

let admin: AdminFixture;
/** Scales the time that decoding takes. */
let slowdown = 1;

beforeAll(async () => {
  admin = await openAdmin();
  const { schemas } = admin.hub;
  const open = schemas.openDecoder.bind(schemas);
  vi.spyOn(schemas, 'openDecoder').mockImplementation(async (options) => {
    const decoder = await open(options);
    return withOverrides(decoder, { spentMs: () => decoder.spentMs * slowdown });
  });
});
afterAll(() => admin.close());

const message = (key: string, value: Buffer): FixtureRecord => ({
  key,
  value,
  headers: [['mqtt.topic', key]],
});
const birth = (name = 't') => message(BIRTH, sparkplug({ name, alias: 1, type: INT32, value: 0 }));
const data = (metrics = 1) => message(DATA, sparkplug(...Array(metrics).fill({ alias: 1, value: -1 })));

async function create(name: string, partitions: number, ...batches: FixtureRecord[][]) {
  const config = { 'max.message.bytes': String(4 * MIB) };
  await admin.hub.topics.create({ name, partitions, replicationFactor: 1, config });
  for (const batch of batches) await admin.append(name, 0, batch);
  return admin.hub.topics.get(name)!;
}

async function read(topic: string, query: string) {
  const { text } = await admin.call(`/api/v1/topics/${topic}/records?decode=json&${query}`);
  const records = text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  return { end: records.pop().end, records };
}

const decoded = async (topic: string, query: string) =>
  (await read(topic, query)).records.map(({ decodedValue }) => decodedValue);

it('decodes a value of 1 MiB, reports a larger one, and continues', async () => {
  // The payload's `body` field, with a length of three bytes.
  const body = (bytes: number) => {
    const length = bytes - 4;
    const head = [0x2a, length | 0x80, (length >> 7) | 0x80, length >> 14];
    return message(DATA, Buffer.concat([Buffer.from(head), Buffer.alloc(length)]));
  };
  await create('input', 1, [body(MIB)], [body(MIB + 1)], [data()]);
  expect((await decoded('input', 'valueBytesMax=10')).map(({ format, error }) => error ?? format)).toEqual([
    'sparkplug-b',
    'the value exceeds 1 MiB',
    'sparkplug-b',
  ]);
});

it('counts the output in bytes, reports more than 8 MiB, and continues', async () => {
  // The name has 300,000 bytes, and appears once in `values` and once per metric.
  await create('output', 1, [birth('€'.repeat(100_000)), data(27), data(26)]);
  expect(await decoded('output', 'from=1&valueBytesMax=10')).toEqual([
    { format: 'sparkplug-b', error: 'the decoded value exceeds 8 MiB' },
    { format: 'sparkplug-b', text: '{"values":', textBytes: expect.any(Number) },
  ]);
});

it.each([
  ['', [0, 1, 2, 3]],
  ['&where=values.t=-1', [1, 2, 3]],
])('ends a read after its decoding time, and its cursor loses nothing: "%s"', async (where, expected) => {
  const topic = `time-${expected.length}`;
  await create(topic, 1, [birth(), data(), data(), data()]);
  const pages: number[][] = [];
  slowdown = 1e12;
  try {
    for (let cursor: string | null = ''; cursor !== null;) {
      const { records, end } = await read(topic, `${cursor && `cursor=${cursor}`}${where}`);
      pages.push(records.map(({ offset }) => offset));
      cursor = end.next;
    }
  } finally {
    slowdown = 1;
  }
  expect([pages.length, pages.flat()]).toEqual([4, expected]);
});

it('finds the births before and after a large batch', async () => {
  await create('batch', 1, [birth()], [{ value: Buffer.alloc(2 * MIB) }], [data(), birth('later'), data()]);
  expect(await decoded('batch', 'from=2')).toMatchObject([
    { data: { values: { t: -1 } } },
    { data: { values: { later: 0 } } },
    { data: { values: { later: -1 } } },
  ]);
});

function openBirths(hub: Hub, topic: string): Births {
  const define = async (value: Buffer) => packModel(definitionsIn(value));
  return new Births({
    hub,
    topic,
    store: new BirthStore(
      hub,
      undefined,
      () => false,
      () => {},
    ),
    isExact: false,
    define,
  });
}

const dataAt = (partition: number, offset: number) => ({
  partition,
  offset,
  timestampMs: 1000,
  mqttTopic: DATA,
  key: Buffer.from(DATA),
});

it('parses a malformed birth only once', async () => {
  await create('malformed', 1, [message(BIRTH, Buffer.from([0x12, 0x7f])), data(), data()]);
  const births = openBirths(admin.hub, 'malformed');
  const first = await births.find(dataAt(0, 1));
  expect(first?.definitions.size).toBe(0);
  expect(await births.find(dataAt(0, 2))).toBe(first);
});

it('waits for a birth that commits after its data, also for a rebirth', async () => {
  const topic = await create('late', 7);
  const [birthNumber, dataNumber] = [BIRTH, DATA].map((key) => admin.hub.partitionFor(Buffer.from(key), 7));
  expect(birthNumber).not.toBe(dataNumber);
  const real = topic.partitions[birthNumber!]!;
  let committed = 0;
  // Commits only once somebody waits for it.
  const late = withOverrides<Partition>(real, {
    highWatermark: () => committed,
    lastStableOffset: () => committed,
    onAdvance: () => (listener: () => void) => {
      queueMicrotask(() => {
        committed = real.highWatermark;
        listener();
      });
      return () => {};
    },
  });
  const view = { ...topic, partitions: topic.partitions.with(birthNumber!, late) };
  const topics = withOverrides(admin.hub.topics, { get: () => () => view });
  const births = openBirths(withOverrides(admin.hub, { topics: () => topics }), 'late');
  for (const [offset, name] of ['first', 'second'].entries()) {
    await admin.append('late', birthNumber!, [birth(name)]);
    await admin.append('late', dataNumber!, [data()]);
    expect((await births.find(dataAt(dataNumber!, offset)))?.definitions.get(1n)?.name).toBe(name);
  }
});

it.each(['wait', 'drop'])(
  'holds one decoded record at a time in a tail with overflow=%s',
  async (overflow) => {
    const topic = await create(`tail-${overflow}`, 4);
    await Promise.all(topic.partitions.map(({ partition }) => admin.append(topic.name, partition, [data()])));
    const counters = { recordsDelivered: 0 };
    const unsent: number[] = [];
    const members = async () => {
      unsent.push(unsent.length + 1 - counters.recordsDelivered);
      await new Promise(setImmediate);
      return '';
    };
    const output = new PassThrough();
    const options = {
      counters,
      hub: admin.hub,
      topic,
      position: new Map(topic.partitions.map(({ partition }) => [partition, 0])),
      visibility: 'lastStable',
      filter: { matches: () => true },
      encodings: {},
      decoder: { members },
      overflow,
      rateLimit: { canSend: true, spend: () => {} },
      quota: { isExhausted: false, charge: () => {} },
      reader: {
        read: (partition: Partition, range: Parameters<Partition['read']>[0]) => partition.read(range),
      },
      output,
      isAuthorized: () => true,
      onHeld: () => {},
    };
    const tail = new Tail(options as unknown as TailOptions, () => {});
    for await (const _ of output) if (counters.recordsDelivered === 4) break;
    tail.end(undefined);
    expect(unsent).toEqual([1, 1, 1, 1]);
  },
);
