// Recovery from a crash between the log append and the write to the retained message table.
import { describe, expect, it, onTestFinished } from 'vitest';
import type { MqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import { PublishRecordWriter } from '../../../../../protocols/mqtt/wire/records/publish-record-writer.ts';
import { encodeAttributes } from '../../../../../protocols/mqtt/wire/records/record-mapping.ts';
import type { Hub, Partition } from '../../../../../protocols/port/index.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';
import type { FakeStateLog } from '../../../../helpers/fake-state-table.ts';
import { FaultyFileSystem } from '../../../../helpers/faulty-file-system.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { createPartition, openTestHub, temporaryDirectory } from '../../../../src/hub/hub-fixture.ts';

const FULL = { refused: 'disk-full', message: 'no room' } as const;

async function start(hub: Hub): Promise<MqttFrontEnd> {
  const frontEnd = createMqttFrontEnd(hub);
  await frontEnd.listen({ name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 10 });
  onTestFinished(() => frontEnd.close());
  return frontEnd;
}

/** Appends the record that a PUBLISH with RETAIN would produce. */
function publish(
  hub: Hub,
  partition: Partition,
  topic: string,
  payload: string,
  qos: 0 | 1 = 1,
): Promise<unknown> {
  const record = new PublishRecordWriter();
  record.key = Buffer.from(topic);
  record.timestampMs = hub.clock.now();
  record.payload = Buffer.from(payload);
  record.payloadEnd = record.payload.length;
  record.attributes = encodeAttributes({
    topic: record.key,
    clientId: Buffer.from('device'),
    qos,
    retain: true,
    packetId: 0,
  });
  return hub.publish(partition, (writer) => {
    writer.isMarked = true;
    record.fill(writer);
  });
}

interface Fixture {
  readonly hub: FakeHub;
  readonly partition: FakePartition;
  readonly table: FakeStateLog;
}

function createFixture(): Fixture {
  const hub = new FakeHub();
  const partition = hub.topics.getOrCreate('plant').partitions[0] as FakePartition;
  return { hub, partition, table: hub.stateLog('__mqtt_retained') };
}

/** Reads a retained payload, which is the last `length` bytes of the stored value. */
const payloadIn = ({ table }: Fixture, topic: string, length: number) =>
  table.live.get(topic)?.subarray(-length).toString();

describe('after a crash', () => {
  it('messages missing from the table are recovered before clients connect', async () => {
    const fixture = createFixture();
    const { hub, partition, table } = fixture;
    await start(hub);
    table.rejection = FULL;
    await publish(hub, partition, 'plant/1', 'first');
    await publish(hub, partition, 'plant/1', 'last!');
    await publish(hub, partition, 'plant/2', 'other');
    await untilTrue(() => hub.log.events('error').includes('mqtt-retained-not-written'));
    table.rejection = undefined;
    const second = await start(hub);
    expect(second.retained.count).toBe(2);
    expect(payloadIn(fixture, 'plant/1', 5)).toBe('last!');
    expect(payloadIn(fixture, 'plant/2', 5)).toBe('other');
  });

  it.each([
    ['__mqtt_overflow', 'plant', 'new'],
    ['plant', '__mqtt_overflow', 'new'],
    ['__mqtt_overflow', 'plant', ''],
    ['plant', '__mqtt_overflow', ''],
  ])('a name that moved from %s to %s keeps its last value "%s"', async (from, to, payload) => {
    const fixture = createFixture();
    const { hub } = fixture;
    await (await start(hub)).close();
    await publish(hub, hub.topics.getOrCreate(from).partitions[0]!, 'plant/1', 'old');
    hub.clock.advance(1);
    await publish(hub, hub.topics.getOrCreate(to).partitions[0]!, 'plant/1', payload);
    await start(hub);
    expect(payloadIn(fixture, 'plant/1', 3) ?? '').toBe(payload);
  });

  it('existing entries are neither rewritten nor rolled back', async () => {
    const fixture = createFixture();
    const { hub, partition, table } = fixture;
    const first = await start(hub);
    await publish(hub, partition, 'plant/1', 'old');
    await publish(hub, partition, 'plant/1', '');
    await untilTrue(() => table.partitions.flat().some(({ value }) => value === null));
    await publish(hub, partition, 'plant/1', 'new');
    await untilTrue(() => payloadIn(fixture, 'plant/1', 3) === 'new' && first.retained.count === 1);
    const written = table.partitions.flat().length;
    const second = await start(hub);
    expect(payloadIn(fixture, 'plant/1', 3)).toBe('new');
    expect(second.retained.count).toBe(1);
    expect(table.partitions.flat()).toHaveLength(written);
  });

  it('messages cleared by an operator stay cleared', async () => {
    const { hub, partition, table } = createFixture();
    const first = await start(hub);
    await publish(hub, partition, 'plant/1', 'x');
    await publish(hub, partition, 'other/1', 'y');
    await untilTrue(() => first.retained.count === 2);
    expect(await first.messaging?.retained.clear('plant/#')).toBe(1);
    const second = await start(hub);
    expect(second.retained.count).toBe(1);
    expect([...table.live.keys()].filter((key) => key.endsWith('/1'))).toEqual(['other/1']);
  });

  it('messages remain if clearing them reported an error', async () => {
    const { hub, partition, table } = createFixture();
    const first = await start(hub);
    await publish(hub, partition, 'plant/1', 'x');
    await untilTrue(() => first.retained.count === 1);
    table.rejection = FULL;
    expect(await first.messaging?.retained.clear('#')).toEqual(FULL);
    table.rejection = undefined;
    expect((await start(hub)).retained.count).toBe(1);
  });

  it('messages cleared by an empty payload stay cleared', async () => {
    const { hub, partition, table } = createFixture();
    const first = await start(hub);
    await publish(hub, partition, 'plant/1', 'x');
    await untilTrue(() => first.retained.count === 1);
    await publish(hub, partition, 'plant/1', '');
    await untilTrue(() => first.retained.count === 0);
    const second = await start(hub);
    expect(second.retained.count).toBe(0);
    expect(table.live.has('plant/1')).toBe(false);
  });

  it('an older message from another partition does not replace a newer one', async () => {
    const fixture = createFixture();
    const { hub, partition } = fixture;
    const other = hub.topics.getOrCreate('elsewhere').partitions[0]!;
    const first = await start(hub);
    await publish(hub, partition, 'plant/1', 'older');
    await untilTrue(() => first.retained.count === 1);
    hub.clock.advance(5);
    await publish(hub, other, 'plant/1', 'newer');
    await untilTrue(() => payloadIn(fixture, 'plant/1', 5) === 'newer');
    await start(hub);
    expect(payloadIn(fixture, 'plant/1', 5)).toBe('newer');
  });
});

it('a clean shutdown checkpoints every partition, so startup reads no records', async () => {
  const { hub, partition } = createFixture();
  const first = await start(hub);
  await publish(hub, partition, 'plant/1', 'x');
  await untilTrue(() => first.retained.count === 1);
  await first.close();
  const reads = partition.reads;
  const second = await start(hub);
  expect(second.retained.count).toBe(1);
  expect(partition.reads).toBe(reads);
});

it('positions are checkpointed periodically', async () => {
  const { hub, partition, table } = createFixture();
  const first = await start(hub);
  await publish(hub, partition, 'plant/1', 'x');
  await untilTrue(() => first.retained.count === 1);
  const before = table.live.size;
  hub.clock.advance(60_000);
  await untilTrue(() => table.live.size === before + 1);
});

it.each([
  { levels: [0], isFlushRelaxed: false, call: 'writeDeferred' },
  { levels: [1], isFlushRelaxed: false, call: 'write' },
  { levels: [1, 0], isFlushRelaxed: false, call: 'write' },
  { levels: [1], isFlushRelaxed: true, call: 'writeDeferred' },
] as const)(
  'QoS $levels, relaxed $isFlushRelaxed: the copy uses $call and is flushed before a checkpoint',
  async ({ levels, isFlushRelaxed, call }) => {
    const { hub, partition } = createFixture();
    Object.assign(partition, { isFlushRelaxed });
    const calls: string[] = [];
    const openTable = hub.stateTable.bind(hub);
    hub.stateTable = async (options) => {
      const table = await openTable(options);
      if (options.topic !== '__mqtt_retained') return table;
      const traced =
        (name: string): typeof table.write =>
        (...args) => {
          calls.push(name);
          return table.write(...args);
        };
      return {
        ...table,
        write: traced('write'),
        writeDeferred: traced('writeDeferred'),
        flush: async () => void calls.push('flush'),
      };
    };
    const { retained } = await start(hub);
    calls.length = 0;
    await Promise.all(levels.map((qos) => publish(hub, partition, 'plant/1', 'x', qos)));
    await retained.settled();
    hub.clock.advance(60_000);
    await untilTrue(() => calls.length === 3);
    expect(calls).toEqual([call, 'flush', 'write']);
  },
);

it('records older than the table are not retained', async () => {
  const { hub, partition } = createFixture();
  await publish(hub, partition, 'plant/1', 'x');
  const first = await start(hub);
  expect(first.retained.count).toBe(0);
  await publish(hub, partition, 'plant/2', 'y');
  await untilTrue(() => first.retained.count === 1);
  expect((await start(hub)).retained.count).toBe(1);
});

it('a failed table write is logged and retried', async () => {
  const fixture = createFixture();
  const { hub, partition, table } = fixture;
  const frontEnd = await start(hub);
  table.rejection = FULL;
  await publish(hub, partition, 'plant/1', 'x');
  await untilTrue(() => hub.log.events('error').includes('mqtt-retained-not-written'));
  expect(frontEnd.retained.count).toBe(0);
  table.rejection = undefined;
  hub.clock.advance(100);
  await untilTrue(() => frontEnd.retained.count === 1);
});

it('deleting a topic removes its checkpoint but keeps its retained messages', async () => {
  const { hub, partition, table } = createFixture();
  const first = await start(hub);
  await publish(hub, partition, 'plant/1', 'x');
  await untilTrue(() => first.retained.count === 1);
  await first.close();
  expect([...table.live.keys()].filter((key) => key.startsWith('\0p'))).toHaveLength(1);
  const second = await start(hub);
  await hub.topics.delete('plant');
  await untilTrue(() => [...table.live.keys()].every((key) => !key.startsWith('\0p')));
  expect(second.retained.count).toBe(1);
});

it('batches without retained messages are not read', async () => {
  const { hub, partition } = createFixture();
  const frontEnd = await start(hub);
  for (let index = 0; index < 3; index++) await hub.produce('plant', { key: 'plant/1', value: 'plain' });
  expect(partition.reads).toBe(0);
  await hub.produce('plant', { key: 'plant/1', value: 'kept', headers: [['mqtt.retain', '1']] });
  await untilTrue(() => frontEnd.retained.count === 1);
  const { reads } = partition;
  for (let index = 0; index < 3; index++) await hub.produce('plant', { key: 'plant/2', value: 'plain' });
  expect(partition.reads).toBe(reads);
  await publish(hub, partition, 'plant/3', 'kept');
  await untilTrue(() => frontEnd.retained.count === 2);
  // The checkpoint also covers the skipped batches.
  await frontEnd.close();
  await start(hub);
  expect(partition.reads).toBe(reads + 1);
});

it('restores an unwritten message after a failed flush lost the QoS 0 message that it replaced', async () => {
  const directory = temporaryDirectory();
  const files = new FaultyFileSystem([directory]);
  const { hub } = await openTestHub(directory, { fileSystem: files.process() });
  const partition = await createPartition(hub, 'plant');
  const frontEnd = await start(hub);
  await publish(hub, partition, 'plant/1', 'old');
  await untilTrue(() => frontEnd.retained.count === 1);
  const expectedBytes = frontEnd.retained.byteLength + 'newest'.length - 'old'.length;
  await publish(hub, partition, 'plant/1', '');
  await untilTrue(() => frontEnd.retained.count === 0);
  await publish(hub, partition, 'plant/1', 'newer', 0);
  await untilTrue(() => frontEnd.retained.count === 1);
  await publish(hub, partition, 'plant/1', 'newest');
  await untilTrue(() => frontEnd.retained.byteLength === expectedBytes);

  const state = hub.topics
    .get('__mqtt_retained')!
    .partitions.find(({ log }) => log!.flushedOffset < log!.highWatermark)!;
  files.arm({ kind: 'datasync-fails' });
  expect(await state.log!.flush()).toMatchObject({ code: 'io' });
  // The kernel may drop the pages whose write-back failed.
  const path = files
    .paths()
    .find((name) => name.includes(`retained/${state.partition}/`) && name.endsWith('.log'))!;
  const bytes = files.bytesOf(path);
  files.overwrite(path, bytes.fill(0, bytes.indexOf('newer')));
  expect(await hub.reopen(state)).toBe(true);
  await untilTrue(() => frontEnd.retained.byteLength === expectedBytes);
  await frontEnd.close();
});
