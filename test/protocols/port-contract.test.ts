// The behaviour of the port that the MQTT front end relies on. It runs against the real hub and against the in-memory
// hub of the front-end tests, so that the two cannot drift apart.
import { assert, beforeEach, describe, expect, test } from 'vitest';
import { ATTRIBUTE } from '../../protocols/mapping/attribute-names.ts';
import type {
  Hub,
  Partition,
  RecordRange,
  RecordWriter,
  StateRecord,
  StateTableOptions,
  TopicView,
} from '../../protocols/port/index.ts';
import { FakeHub } from '../helpers/fake-mqtt-hub.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import { openTestHub, temporaryDirectory, textsOf, writeText } from '../src/hub/hub-fixture.ts';

interface Subject {
  readonly hub: Hub;
  /** Returns a hub on the same stored data. */
  restart(): Promise<Hub>;
}

async function realHub(): Promise<Subject> {
  const directory = temporaryDirectory();
  const { hub, close } = await openTestHub(directory);
  return { hub, restart: () => close().then(async () => (await openTestHub(directory)).hub) };
}

async function fakeHub(): Promise<Subject> {
  const hub = new FakeHub();
  return { hub, restart: async () => hub };
}

const stateRecord = (key: string, value: string | null): StateRecord => ({
  key: Buffer.from(key),
  value: value === null ? null : Buffer.from(value),
});

describe.each([
  ['the real hub', realHub],
  ['the fake hub', fakeHub],
])('%s', (_name, open) => {
  let hub: Hub;
  let restart: Subject['restart'];
  let partition: Partition;

  beforeEach(async () => {
    ({ hub, restart } = await open());
    partition = (await ensure('t')).partitions[0]!;
  });

  async function ensure(name: string): Promise<TopicView> {
    const topic = await hub.topics.ensure(name);
    assert(!('error' in topic));
    return topic;
  }

  const publish = (text: string) => hub.publish(partition, (writer) => writeText(writer, text));

  /** Gives each record a batch of its own. */
  async function publishEach(...texts: string[]): Promise<void> {
    for (const text of texts) expect(await publish(text)).toEqual({});
  }

  async function read(offset: number, maxBytes = 1 << 20) {
    const result = await partition.read({ offset, maxBytes, upTo: 'highWatermark' });
    return result.refused ?? { texts: textsOf(hub, result), nextOffset: result.nextOffset };
  }

  /** Tails the partition and queues each value, skip and error. */
  function follow(options: Partial<Parameters<Hub['follow']>[1]> = {}) {
    const events = new Queue<string>();
    const tailer = hub.follow(partition, {
      ...options,
      onRange: (range) => {
        for (const text of textsOf(hub, range)) events.push(text);
        return options.onRange?.(range);
      },
      onSkip: (fromOffset, toOffset) => events.push(`skipped ${fromOffset} to ${toOffset}`),
      onError: (rejection) => events.push(rejection),
    });
    const next = (count: number) => Promise.all(Array.from({ length: count }, () => events.next()));
    return { tailer, next };
  }

  describe('topics', () => {
    test('concurrent calls of ensure create one empty topic, which every lookup finds', async () => {
      const changes: string[] = [];
      hub.topics.onChange(({ kind, topic }) => changes.push(`${kind} ${topic.name}`));
      const [topic, again] = await Promise.all([ensure('new'), ensure('new')]);
      expect(changes).toEqual(['created new']);
      for (const found of [again, hub.topics.get('new'), hub.topics.getById(topic.topicId)])
        expect(found).toBe(topic);
      expect(hub.topics.partition('new', 0)).toBe(topic.partitions[0]);
      expect(hub.topics.partition('new', 1)).toBeUndefined();
      expect(topic).toMatchObject({ name: 'new', internal: false, config: { cleanupPolicy: 'delete' } });
      expect(topic.partitions[0]).toMatchObject({
        topic: 'new',
        topicId: topic.topicId,
        partition: 0,
        isLeader: true,
        isEpochCommitted: true,
        hasKnownEnd: true,
        logStartOffset: 0,
        logEndOffset: 0,
        highWatermark: 0,
      });
    });

    test('the list is sorted by name', async () => {
      await ensure('z');
      await ensure('a');
      expect(hub.topics.list().map(({ name }) => name)).toEqual(['a', 't', 'z']);
    });

    test('illegal and reserved names are rejected', async () => {
      expect(hub.topics.illegalName('a.b-c_1')).toBeUndefined();
      expect(hub.topics.illegalName('a/b')).toContain('may contain only');
      expect(await hub.topics.ensure('a/b')).toMatchObject({ error: 'invalid-name' });
      expect(await hub.topics.ensure('__mqtt_sessions')).toMatchObject({ error: 'internal-topic' });
    });

    test('deletion notifies listeners and makes the partition unusable', async () => {
      const events: string[] = [];
      hub.topics.onChange(({ kind, topic }) => events.push(`${kind} ${topic.name}`));
      hub.topics.onChange(() => events.push('unsubscribed'))();
      partition.onAdvance(() => events.push(`advanced, deleted: ${partition.deleted}`));
      expect(await hub.topics.delete('t')).toBeUndefined();
      expect(events.sort()).toEqual(['advanced, deleted: true', 'deleted t']);
      expect(hub.topics.get('t')).toBeUndefined();
      expect(await read(0)).toBe('unknown-topic');
      expect(await publish('a')).toMatchObject({ refused: 'unknown-topic' });
      expect(await hub.topics.delete('t')).toMatchObject({ error: 'unknown-topic' });
    });

    test('a topic that is created again is empty and has a new ID', async () => {
      await publishEach('a');
      await hub.topics.delete('t');
      const topic = await ensure('t');
      expect(topic.topicId).not.toBe(partition.topicId);
      expect(hub.topics.getById(partition.topicId)).toBeUndefined();
      expect(topic.partitions[0]).toMatchObject({ topicId: topic.topicId, logEndOffset: 0 });
    });
  });

  describe('publish', () => {
    test('assigns offsets at once, and shows the records when their shared promise resolves', async () => {
      const offsets: number[] = [];
      const fill = (writer: RecordWriter) => {
        offsets.push(writer.nextOffset);
        writeText(writer, `${writer.nextOffset}`);
      };
      const advances: number[] = [];
      partition.onAdvance(() => advances.push(partition.highWatermark));
      const published = hub.publish(partition, fill);
      expect(hub.publish(partition, fill)).toBe(published);
      expect(offsets).toEqual([0, 1]);
      expect(partition).toMatchObject({ logEndOffset: 2, highWatermark: 0 });
      expect(await read(0)).toEqual({ texts: [], nextOffset: 0 });
      expect(await published).toEqual({});
      expect(advances).toEqual([2]);
      expect(partition.lastStableOffset).toBe(2);
      expect(await read(0)).toEqual({ texts: ['0', '1'], nextOffset: 2 });
    });

    test('rethrows an error of the callback and appends nothing', async () => {
      const fill = (writer: RecordWriter) => {
        writer.startRecord(1000, Buffer.alloc(0), -1, -1, 0);
        throw new Error('invalid record');
      };
      expect(() => hub.publish(partition, fill)).toThrow('invalid record');
      await publishEach('a');
      expect(await read(0)).toEqual({ texts: ['a'], nextOffset: 1 });
    });

    test('advances markedEnd only past a marked record or one with the retain header', async () => {
      await publishEach('plain');
      expect(partition.markedEnd).toBe(0);
      await hub.publish(partition, (writer) => {
        writeText(writer, 'marked');
        writer.isMarked = true;
      });
      await publishEach('plain');
      expect(partition.markedEnd).toBe(2);
      for (const name of [ATTRIBUTE.RETAIN, 'trace-id', 'mqtt.retail', 'mqtt.retained'])
        await hub.publish(partition, (writer) => {
          const bytes = Buffer.from(`1${name}`);
          writer.startRecord(1000, bytes, -1, -1, 1);
          writer.header(bytes, 1, bytes.length, 0, 1);
          writer.endRecord(bytes, -1, -1, null);
        });
      expect(partition.markedEnd).toBe(4);
    });
  });

  describe('partitions', () => {
    test('a read returns at least one batch, nothing at the end, and a rejection past it', async () => {
      await publishEach('a', 'b', 'c');
      expect(await read(1)).toEqual({ texts: ['b', 'c'], nextOffset: 3 });
      expect(await read(1, 1)).toEqual({ texts: ['b'], nextOffset: 2 });
      expect(await read(3)).toEqual({ texts: [], nextOffset: 3 });
      expect(await read(4)).toBe('offset-out-of-range');
    });

    test('deleteRecords moves the log start forward, up to the high watermark, and notifies', async () => {
      await publishEach('a', 'b', 'c');
      const starts = new Set<number>();
      partition.onAdvance(() => starts.add(partition.logStartOffset));
      expect(await partition.deleteRecords(2)).toEqual({ logStartOffset: 2 });
      expect(await partition.deleteRecords(1)).toEqual({ logStartOffset: 2 });
      for (const offset of [-1, 4])
        expect(await partition.deleteRecords(offset)).toMatchObject({ refused: 'offset-out-of-range' });
      expect([...starts]).toEqual([2]);
      expect(await read(1)).toBe('offset-out-of-range');
      expect(await read(2)).toEqual({ texts: ['c'], nextOffset: 3 });
    });

    test('offsetForTime finds the first record at or after a time', async () => {
      const empty = Buffer.alloc(0);
      for (const timestampMs of [10, 30, 20])
        await hub.publish(partition, (writer) => {
          writer.startRecord(timestampMs, empty, -1, -1, 0);
          writer.endRecord(empty, 0, 0, null);
        });
      const find = (timestampMs: number) => partition.offsetForTime(timestampMs, 'highWatermark');
      expect(await find(10)).toMatchObject({ offset: 0, timestampMs: 10 });
      expect(await find(20)).toMatchObject({ offset: 1, timestampMs: 30 });
      expect(await find(31)).toBeUndefined();
    });

    test('a listener that is added during a notification waits for the next one', async () => {
      const seen: number[] = [];
      const stop = partition.onAdvance(() => {
        stop();
        partition.onAdvance(() => seen.push(partition.highWatermark));
      });
      await publishEach('a', 'b');
      expect(seen).toEqual([2]);
    });
  });

  describe('follow', () => {
    test('starts at the end or at an offset, and stops when it is closed', async () => {
      await publishEach('a', 'b');
      const closedRanges: RecordRange[] = [];
      follow({ onRange: (range) => void closedRanges.push(range) }).tailer.close();
      const [fromEnd, fromOffset] = [follow(), follow({ fromOffset: 1 })];
      await publishEach('c');
      expect(await fromEnd.next(1)).toEqual(['c']);
      expect(await fromOffset.next(2)).toEqual(['b', 'c']);
      expect(closedRanges).toEqual([]);
    });

    test('reads on only after the callback completes, and reports the records deleted meanwhile', async () => {
      await publishEach('a', 'b', 'c');
      const permits = new Queue<void>();
      const { next } = follow({ fromOffset: 0, maxBytes: 1, onRange: () => permits.next() });
      expect(await next(1)).toEqual(['a']);
      await partition.deleteRecords(2);
      permits.push();
      expect(await next(2)).toEqual(['skipped 1 to 2', 'c']);
    });

    test('skips a range whose callback throws', async () => {
      await publishEach('a', 'b');
      const onRange = () => {
        throw new Error('invalid record');
      };
      expect(await follow({ fromOffset: 0, maxBytes: 1, onRange }).next(2)).toEqual(['a', 'b']);
    });

    test('reports the deletion of the topic', async () => {
      const { next } = follow();
      await hub.topics.delete('t');
      expect(await next(1)).toEqual(['unknown-topic']);
    });
  });

  describe('state tables', () => {
    async function openTable(options: Partial<StateTableOptions> = {}) {
      const events: string[] = [];
      const table = await hub.stateTable({
        topic: '__mqtt_sessions',
        apply: (index, key, value, offset) => events.push(`${index}: ${key}=${value} at ${offset}`),
        onState: (index, state) => index === 1 && events.push(state),
        ...options,
      });
      return { table, events };
    }

    test('writes are applied in order before they resolve, and replayed after a restart', async () => {
      const { table, events } = await openTable();
      expect(events.splice(0)).toEqual(['loading', 'serving']);
      const writes = [
        table.write(1, [stateRecord('a', '1'), stateRecord('b', '')]),
        table.write(1, []),
        table.write(1, [stateRecord('a', null)]),
      ];
      expect(events).toEqual([]);
      expect(await Promise.all(writes)).toEqual([undefined, undefined, undefined]);
      const applied = ['1: a=1 at 0', '1: b= at 1', '1: a=null at 2'];
      expect(events).toEqual(applied);
      hub = await restart();
      expect((await openTable()).events).toEqual(['loading', ...applied, 'serving']);
    });

    test('an ID selects a serving partition like a Kafka key', async () => {
      const { table } = await openTable();
      const index = table.partitionOf('clïent');
      expect(index).toBe(hub.partitionFor(Buffer.from('clïent'), table.partitions));
      expect(table.stateOf(index)).toBe('serving');
      expect(await table.confirm(index)).toBe(true);
    });

    test('read and scan return superseded records, but not those that await their flush', async () => {
      const { table } = await openTable();
      await table.write(1, [stateRecord('a', '1'), stateRecord('a', null)]);
      const visited: string[] = [];
      const scan = (fromOffset: number) =>
        table.scan(1, fromOffset, 1 << 20, (key, value, offset) =>
          visited.push(`${key}=${value} at ${offset}`),
        );
      const writing = table.write(1, [stateRecord('b', '2')]);
      expect(await Promise.all([table.read(1, 2), scan(0)])).toEqual([undefined, 2]);
      await writing;
      expect([await scan(2), await scan(3)]).toEqual([3, 3]);
      expect(visited).toEqual(['a=1 at 0', 'a=null at 1', 'b=2 at 2']);
      expect(await table.read(1, 0)).toMatchObject(stateRecord('a', '1'));
      expect(await table.read(1, 1)).toMatchObject(stateRecord('a', null));
    });

    test('a scan visits only the keys that its filter accepts, and advances past the others', async () => {
      const { table } = await openTable();
      await table.write(1, [stateRecord('a', '1'), stateRecord('bb', '2'), stateRecord('c', '3')]);
      const visited: string[] = [];
      const nextOffset = await table.scan(
        1,
        0,
        1 << 20,
        (key, value) => visited.push(`${key}=${value}`),
        (bytes, start, end) => Buffer.from('bb').equals(bytes.subarray(start, end)),
      );
      expect({ visited, nextOffset }).toEqual({ visited: ['bb=2'], nextOffset: 3 });
    });
  });
});
