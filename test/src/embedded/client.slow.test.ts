// The embedded API on a real hub. The first imports keep module loading out of the first test's time limit.
import '../../../protocols/kafka/front-end.ts';
import '../../../protocols/mqtt/front-end.ts';
import '../../../src/broker.ts';
import '../../../src/config/load.ts';
import '../../../src/embedded/client.ts';
import { getEventListeners } from 'node:events';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { connectAsync } from 'mqtt';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { portOf } from '../../../src/embedded/port.ts';
import {
  type ConsumeOptions,
  type Polylog,
  PolylogError,
  type PolylogOptions,
  startPolylog,
} from '../../../src/polylog.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

const directory = temporaryDirectory();
let polylog: Polylog;

beforeAll(async () => {
  polylog = await startPolylog({ workingDirectory: directory.path });
});
afterAll(async () => {
  await polylog.close();
  directory.remove();
});

async function startAnother(options: PolylogOptions = {}): Promise<Polylog> {
  const own = temporaryDirectory();
  const started = await startPolylog({ ...options, workingDirectory: own.path });
  onTestFinished(() => started.close().then(() => own.remove()));
  return started;
}

async function take<T>(source: AsyncIterable<T>, count = Number.POSITIVE_INFINITY): Promise<T[]> {
  const items: T[] = [];
  for await (const item of source) if (items.push(item) === count) break;
  return items;
}

async function storedValues(topic: string, options: ConsumeOptions = {}): Promise<string[]> {
  return (await take(polylog.consume(topic, { ...options, follow: false }))).map(({ value }) => `${value}`);
}

const sequence = (length: number) => Array.from({ length }, (_, index) => index);

it('emits configuration warnings as process warnings', async () => {
  mkdirSync(join(directory.path, '-data/meta'), { recursive: true });
  const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => emitWarning.mockRestore());
  const config = { server: { data_dir: `\${UNSET:-data}` } };
  await (await startPolylog({ workingDirectory: directory.path, config })).close();
  expect(emitWarning).toHaveBeenCalledWith(expect.stringContaining('earlier version'), {
    code: 'POLYLOG_CONFIG',
  });
});

describe('produce and consume', () => {
  it('fails for a partition that could not be opened', async () => {
    const dataDirectory = join(directory.path, 'unreadable');
    const config = { server: { data_dir: dataDirectory } };
    const first = await startPolylog({ config });
    await first.produce('orders', { value: 'a' });
    await first.close();
    const files = readdirSync(dataDirectory, { recursive: true, encoding: 'utf8' });
    const segment = files.find((file) => /orders.*\.log$/.test(file))!;
    writeFileSync(join(dataDirectory, dirname(segment), 'manifest.json'), '{"formatVersion":9}');
    const second = await startPolylog({ config });
    onTestFinished(() => second.close());
    await expect(second.offsets('orders')).rejects.toMatchObject({ code: 'storage' });
    for (const options of [{}, { follow: false }, { from: 1 }]) {
      expect(() => second.consume('orders', options)).toThrow(expect.objectContaining({ code: 'storage' }));
    }
  });

  it('rejects a record that names another topic, unless it is a copy', async () => {
    const record = { topic: 'source', value: 'a' };
    await expect(polylog.produce('target', record)).rejects.toMatchObject({ code: 'invalid_request' });
    await polylog.produce('source', record);
    await polylog.produce('target', await take(polylog.consume('source'), 1));
    expect(await storedValues('target')).toEqual(['a']);
  });

  it('preserves bytes, nulls, headers and timestamps', async () => {
    const positions = await polylog.produce('bytes', [
      {
        key: 'ké',
        value: new Uint8Array([1, 255, 0]).subarray(1),
        headers: { a: 'b', c: null },
        timestampMs: 5,
      },
      {
        key: '',
        value: null,
        headers: [
          ['a', '1'],
          ['a', ''],
        ],
      },
    ]);
    expect(positions).toEqual([0, 1].map((offset) => ({ topic: 'bytes', partition: 0, offset })));
    const records = await take(polylog.consume('bytes'), 2);
    expect(records).toMatchObject([
      {
        key: Buffer.from('ké'),
        value: Buffer.from([255, 0]),
        headers: [
          ['a', Buffer.from('b')],
          ['c', null],
        ],
        timestampMs: 5,
      },
      {
        key: Buffer.alloc(0),
        value: null,
        headers: [
          ['a', Buffer.from('1')],
          ['a', Buffer.alloc(0)],
        ],
      },
    ]);
    await polylog.produce('bytes', records);
    expect(await polylog.offsets('bytes')).toEqual([
      { partition: 0, logStart: 0, lastStable: 4, highWatermark: 4, logEnd: 4 },
    ]);
  });

  it('keeps the order of calls made while the topic is being created', async () => {
    const calls = [polylog.produce('order', { value: 'a' }), polylog.produce('order', { value: 'b' })];
    const remove = portOf(polylog).hub.topics.onChange(() =>
      calls.push(polylog.produce('order', { value: 'c' })),
    );
    await calls[0];
    remove();
    await Promise.all(calls);
    expect(await storedValues('order')).toEqual(['a', 'b', 'c']);
  });

  it('starts at an offset, a time or the end', async () => {
    await polylog.produce(
      'from',
      sequence(3).map((n) => ({ value: `${n}`, timestampMs: 1000 * n })),
    );
    expect(await storedValues('from', { from: 1 })).toEqual(['1', '2']);
    expect(await storedValues('from', { from: { 0: 2 } })).toEqual(['2']);
    expect(await storedValues('from', { from: new Date(500) })).toEqual(['1', '2']);
    expect(await storedValues('from', { from: new Date(5000) })).toEqual([]);
    const latest = polylog.consume('from', { from: 'latest' });
    const snapshot = polylog.consume('from', { follow: false });
    await polylog.produce('from', { value: '3' });
    expect(await take(latest, 1)).toMatchObject([{ offset: 3 }]);
    expect(await take(snapshot)).toHaveLength(3);
    expect(() => polylog.consume('from', { from: 5 })).toThrow('Offset 5 is beyond the end (4)');
  });

  it('follows a topic through creation, new partitions and deletion', async () => {
    const records = polylog.consume('later', { from: 'latest' });
    const received = Promise.all([records.next(), records.next()]);
    await polylog.produce('later', { value: 'a' });
    await portOf(polylog).hub.topics.addPartitions('later', 2);
    await polylog.produce('later', { value: 'b', partition: 1 });
    expect(await received).toMatchObject([{ value: { partition: 0 } }, { value: { partition: 1 } }]);
    expect(await storedValues('later', { partition: 1 })).toEqual(['b']);
    await Promise.all([
      expect(records.next()).rejects.toMatchObject({ code: 'not_found' }),
      portOf(polylog).hub.topics.delete('later'),
    ]);
  });

  it('omits open and aborted transactions', async () => {
    await polylog.produce('txn', { value: 'before' });
    const partition = portOf(polylog).hub.topics.partition('txn', 0)!;
    const producer = { producerId: 1, producerEpoch: 0 };
    partition.append(
      { ...producer, acks: 'flushed', baseSequence: 0, recordCount: 1, transactional: true },
      (writer) => {
        writer.startRecord(1, Buffer.alloc(0), -1, -1, 0);
        writer.endRecord(Buffer.from('x'), 0, 1, null);
      },
    );
    await polylog.produce('txn', { value: 'after' });
    expect(await storedValues('txn')).toEqual(['before']);
    const following = take(polylog.consume('txn'), 2);
    await partition.endTransaction({ ...producer, outcome: 'abort', coordinatorEpoch: 0 });
    expect(await following).toMatchObject([{ offset: 0 }, { offset: 2 }]);
    expect(await storedValues('txn')).toEqual(['before', 'after']);
  });

  it('does not read ahead, and reports records that were deleted unread', async () => {
    await polylog.produce(
      'gap',
      sequence(4).map(() => ({ value: Buffer.alloc(600_000) })),
    );
    const onSkip = vi.fn();
    const records = polylog.consume('gap', { onSkip });
    await records.next();
    await portOf(polylog).hub.topics.partition('gap', 0)?.deleteRecords(3);
    expect((await take(records, 1))[0]?.offset).toBe(3);
    expect(onSkip.mock.calls).toEqual([[{ partition: 0, fromOffset: 1, toOffset: 3 }]]);
  });

  it('rejects writes while too many bytes are unconfirmed', async () => {
    const results = await Promise.allSettled([
      polylog.produce('full', { value: Buffer.alloc(128 << 20) }),
      polylog.publish('full', 'x'),
    ]);
    expect(results).toMatchObject([
      { reason: { code: 'payload_too_large' } },
      { reason: { code: 'limit_reached' } },
    ]);
    expect(await polylog.publish('full', 'x')).toMatchObject({ offset: 0 });
  });

  it('reports which records were stored when one partition fails', async () => {
    await portOf(polylog).hub.topics.create({
      name: 'half',
      partitions: 2,
      replicationFactor: 1,
      config: {},
    });
    vi.spyOn(portOf(polylog).hub.topics.partition('half', 0)!, 'append').mockReturnValue({
      refused: 'disk-full',
      message: '',
    });
    await expect(
      polylog.produce(
        'half',
        [0, 1].map((partition) => ({ value: '', partition })),
      ),
    ).rejects.toMatchObject({
      code: 'disk_full',
      positions: [undefined, { partition: 1, offset: 0 }],
    });
  });
});

describe('publish and subscribe', () => {
  it('delivers retained messages, live messages and produced records', async () => {
    await polylog.publish('plant/1/temp', 'retained', { retain: true });
    const messages = await polylog.subscribe('plant/+/temp');
    const properties = {
      userProperties: { a: ['1', '2'], b: '3' },
      contentType: 'text/plain',
      correlationData: Buffer.from([255]),
    };
    await polylog.publish('plant/2/other', 'unmatched');
    await polylog.publish('plant/2/temp', 'live', { ...properties, qos: 0 });
    await polylog.produce('plant', { key: 'plant/3/temp', value: 'record' });
    expect(await take(messages, 3)).toMatchObject([
      { topic: 'plant/1/temp', payload: Buffer.from('retained'), retain: true },
      { topic: 'plant/2/temp', payload: Buffer.from('live'), retain: false, ...properties },
      { topic: 'plant/3/temp', payload: Buffer.from('record') },
    ]);
    expect(await take(polylog.consume('plant'), 1)).toMatchObject([{ mqttTopic: 'plant/1/temp' }]);
    for (const from of ['earliest', new Date(0)] as const) {
      const replayed = await take(await polylog.subscribe('plant/+/temp', { from }), 3);
      expect(replayed.map(({ payload }) => `${payload}`)).toEqual(['retained', 'live', 'record']);
    }
  });

  it.each(['slow/#', '$share/group/slow/#'])(
    'delivers a backlog larger than its buffers in order to %s',
    async (filter) => {
      const messages = await polylog.subscribe(filter);
      await Promise.all(sequence(2500).map((n) => polylog.publish('slow/a', `${n}`.padEnd(2000))));
      expect((await take(messages, 2500)).map(({ payload }) => Number(`${payload}`))).toEqual(sequence(2500));
    },
  );
});

it.each<[string, string, () => unknown]>([
  [
    'invalid_request',
    'records.0.value: expected a string',
    () => polylog.produce('t', { value: {} as never }),
  ],
  ['invalid_request', 'Use publish()', () => polylog.produce('a/b', { value: '' })],
  ['not_found', 'partition 9', () => polylog.produce('t', { value: '', partition: 9 })],
  ['invalid_request', 'fromBeginning', () => polylog.consume('t', { fromBeginning: true } as never)],
  ['invalid_request', 'options.from', () => polylog.consume('t', { from: new Date(Number.NaN) })],
  ['not_found', '"missing"', () => polylog.consume('missing', { follow: false })],
  ['not_found', '"absent"', () => polylog.offsets('absent')],
  ['invalid_request', '"a/#"', () => polylog.publish('a/#', '')],
  ['invalid_request', '"a/#/b"', () => polylog.subscribe('a/#/b')],
  ['forbidden', '"$share/g/a"', () => polylog.subscribe('$share/g/a', { from: 'earliest' })],
])('fails with %s and mentions %s', async (code, text, call) => {
  const result = Promise.resolve().then(call);
  await expect(result).rejects.toBeInstanceOf(PolylogError);
  await expect(result).rejects.toMatchObject({ code, message: expect.stringContaining(text) });
});

it.each(['abort', 'return', 'close'])('ends pending reads without an error on %s', async (how) => {
  const own = how === 'close' ? await startAnother() : polylog;
  const controller = new AbortController();
  const { signal } = controller;
  const readers = [own.consume('idle', { signal }), await own.subscribe('idle/#', { signal })];
  const pending = Promise.all(readers.map((reader) => take<unknown>(reader)));
  if (how === 'abort') controller.abort();
  else if (how === 'close') await own.close();
  else await Promise.all(readers.map((reader) => reader.return?.()));
  expect([await pending, getEventListeners(signal, 'abort')]).toEqual([[[], []], []]);
});

it('fails a subscription that an operator disconnects', async () => {
  const messages = await polylog.subscribe('idle/#');
  const { clients } = portOf(polylog).messaging;
  await Promise.all(clients.ids({ limit: 10 }).names.map((id) => clients.disconnect(id)));
  await expect(messages.next()).rejects.toMatchObject({ code: 'closed' });
});

it('completes writes that began before close and rejects later ones', async () => {
  const own = await startAnother();
  await own.produce('t', { value: 'a' });
  const writes = Promise.all([own.produce('t', { value: 'b' }), own.publish('t/x', 'c')]);
  await own.close();
  expect(
    (await writes)
      .flat()
      .map(({ offset }) => offset)
      .sort(),
  ).toEqual([1, 2]);
  await expect(own.produce('t', { value: 'd' })).rejects.toMatchObject({ code: 'closed' });
});

it('explains a logger that is a function', async () => {
  await expect(startAnother({ log: () => {} })).rejects.toThrow('"log" must be an object');
});

it('warns about unknown options and hooks', async () => {
  const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => {});
  onTestFinished(() => warn.mockRestore());
  await startAnother({ server: {}, mqttHooks: { authorisePublish() {} } } as PolylogOptions);
  expect(warn.mock.calls.map(([message]) => message)).toEqual([
    expect.stringMatching(/"server".*config: /),
    expect.stringContaining('"authorisePublish"'),
  ]);
});

it('applies MQTT hooks to network clients only, and denies when a hook fails', async () => {
  const failed = new Set<string>();
  const fail = (): never => {
    throw new Error('application error');
  };
  const own = await startAnother({
    config: { listener: [{ name: 'mqtt', protocol: 'mqtt', bind: '127.0.0.1:0' }] },
    log: {
      debug() {},
      info() {},
      warn() {},
      error: (_event, fields: { hook: string }) => failed.add(fields.hook),
    },
    mqttHooks: {
      authenticate: async (_client, { userName }) =>
        ({ ann: {}, bob: { refusal: 0x86 } })[userName ?? ''] ?? (false as never),
      authorizePublish: (_client, { topic }) => (topic === 'h/broken' ? fail() : undefined),
      authorizeForward: (_client, topic) => topic !== 'h/secret' || (Promise.resolve(false) as never),
      published: fail,
    },
  });
  const connect = (username: string) =>
    connectAsync(`mqtt://${own.address('mqtt')}`, { username, protocolVersion: 5, reconnectPeriod: 0 });
  await expect(connect('bob')).rejects.toMatchObject({ code: 0x86 });
  await expect(connect('eve')).rejects.toMatchObject({ code: 0x87 });
  const client = await connect('ann');
  onTestFinished(() => client.endAsync());
  const local = await own.subscribe('h/#');
  await client.subscribeAsync('h/#');
  const firstTopic = new Promise((resolve) => client.once('message', resolve));
  await expect(client.publishAsync('h/broken', '', { qos: 1 })).rejects.toMatchObject({ code: 0x87 });
  await own.publish('h/secret', '');
  await client.publishAsync('h/open', '', { qos: 1 });
  expect(await firstTopic).toBe('h/open');
  expect(await take(local, 2)).toMatchObject([{ topic: 'h/secret' }, { topic: 'h/open' }]);
  expect([...failed].sort()).toEqual(['authenticate', 'authorizeForward', 'authorizePublish', 'published']);
});
