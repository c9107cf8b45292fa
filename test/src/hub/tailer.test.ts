import { expect, test } from 'vitest';
import type { Clock, RecordRange } from '../../../protocols/port/index.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { HubPartition } from '../../../src/hub/partition.ts';
import { ReadyTailers } from '../../../src/hub/ready-tailers.ts';
import { Tailer } from '../../../src/hub/tailer.ts';
import { type PartitionLog, StorageError } from '../../../storage/index.ts';
import { append, createPartition, openTestHub, temporaryDirectory, textsOf } from './hub-fixture.ts';
import { TestLog } from './test-log.ts';

class Collector {
  readonly texts: string[] = [];
  #waiting: { count: number; resolve: () => void } | undefined;

  add(...texts: string[]): void {
    this.texts.push(...texts);
    if (this.#waiting !== undefined && this.texts.length >= this.#waiting.count) this.#waiting.resolve();
  }

  reached(count: number): Promise<void> {
    if (this.texts.length >= count) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiting = { count, resolve };
    });
  }
}

test('delivers every record once and in order across tailer restarts', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const collector = new Collector();
  let nextOffset = 0;
  const follow = (fromOffset: number) =>
    hub.follow(partition, {
      fromOffset,
      maxBytes: 200,
      onRange: (range) => {
        collector.add(...textsOf(hub, range));
        nextOffset = range.nextOffset;
      },
    });
  const expected = Array.from({ length: 200 }, (_, index) => `record ${index}`);
  let tailer = follow(0);
  for (const [index, text] of expected.entries()) {
    const appended = append(partition, text);
    if (index % 10 === 0) await appended;
    if (index % 50 === 25) {
      await collector.reached(index - 20);
      tailer.close();
      tailer = follow(nextOffset);
    }
  }
  await collector.reached(expected.length);
  expect(collector.texts).toEqual(expected);
});

test('starts at the current end by default', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  await append(partition, 'old');
  const collector = new Collector();
  hub.follow(partition, { onRange: (range) => collector.add(...textsOf(hub, range)) });
  await append(partition, 'new');
  await collector.reached(1);
  expect(collector.texts).toEqual(['new']);
});

test('reads the next range only after onRange completes', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  let release = (): void => undefined;
  let handling = 0;
  let peakConcurrency = 0;
  const collector = new Collector();
  hub.follow(partition, {
    fromOffset: 0,
    onRange: async (range) => {
      peakConcurrency = Math.max(peakConcurrency, ++handling);
      await new Promise<void>((resolve) => {
        release = resolve;
        collector.add(...textsOf(hub, range));
      });
      handling--;
    },
  });
  await append(partition, 'a');
  await collector.reached(1);
  await append(partition, 'b');
  await append(partition, 'c');
  expect(collector.texts).toEqual(['a']);
  release();
  await collector.reached(3);
  expect({ texts: collector.texts, peakConcurrency }).toEqual({ texts: ['a', 'b', 'c'], peakConcurrency: 1 });
});

test('delivers nothing after close, and reports a deleted topic', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const collector = new Collector();
  const closed = hub.follow(partition, { onRange: () => collector.add('closed') });
  const errors = new Promise<string>((resolve) => {
    hub.follow(partition, {
      onRange: () => collector.add('live'),
      onError: (rejection) => resolve(rejection),
    });
  });
  closed.close();
  closed.close();
  await append(partition, 'a');
  await collector.reached(1);
  await hub.topics.delete('t');
  expect(await errors).toBe('unknown-topic');
  expect(collector.texts).toEqual(['live']);
});

test('reports the deletion of an empty topic', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const error = new Promise((onError) => hub.follow(partition, { onRange() {}, onError }));
  await hub.topics.delete('t');
  expect(await error).toBe('unknown-topic');
});

test('skips a range whose handler throws, and continues', async () => {
  const { hub, log } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const collector = new Collector();
  hub.follow(partition, {
    onRange: (range) => {
      collector.add(...textsOf(hub, range));
      if (collector.texts.length === 1) throw new Error('mine');
    },
  });
  await append(partition, 'a');
  await collector.reached(1);
  await append(partition, 'b');
  await collector.reached(2);
  expect(collector.texts).toEqual(['a', 'b']);
  expect(log.events('error')).toEqual(['follower-failed']);
});

test('serves the tailers of an advance in order, despite one that throws, rejects or is closed', async () => {
  const { hub, log } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const calls: string[] = [];
  const follow = (name: string, action: () => void | Promise<void>) =>
    hub.follow(partition, {
      onRange: (range) => {
        calls.push(`${name} ${textsOf(hub, range)}`);
        return action();
      },
    });
  follow('throws', () => {
    throw new Error('mine');
  });
  follow('rejects', () => Promise.reject(new Error('mine')));
  follow('closes', () => closed.close());
  const closed = follow('closed', () => undefined);
  follow('last', () => undefined);
  await append(partition, 'a');
  expect(calls).toEqual(['throws a', 'rejects a', 'closes a', 'last a']);
  await append(partition, 'b');
  expect(calls.slice(4)).toEqual(['throws b', 'rejects b', 'closes b', 'last b']);
  expect(log.events('error').slice(0, 3)).toEqual(['follower-failed', 'follower-failed', 'follower-failed']);
});

test('delivers records that become readable between an advance and its delivery', async () => {
  const { partition, log } = scriptedPartition(0, 0, [() => ({ ...EMPTY_RANGE, nextOffset: 2 })]);
  const collector = new Collector();
  const onRange = ({ nextOffset }: RecordRange) => collector.add(`${nextOffset}`);
  new Tailer(partition, { onRange }, contextOf(new TestLog()));
  const readCached = (offset: number) => (offset === 0 ? { ...EMPTY_RANGE, nextOffset: 1 } : undefined);
  for (const end of [1, 2]) {
    Object.assign(log, { logEndOffset: end, highWatermark: end, readCached });
    partition.notifyAdvance();
  }
  await collector.reached(2);
  expect(collector.texts).toEqual(['1', '2']);
});

test('skips the read of records that onReadable has handled or failed on', async () => {
  const { hub, log } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const collector = new Collector();
  hub.follow(partition, {
    onReadable(endOffset) {
      if (endOffset === 3) throw new Error('mine');
      return endOffset === 2;
    },
    onRange: (range) => collector.add(...textsOf(hub, range)),
  });
  for (const text of ['a', 'b', 'c', 'd']) await append(partition, text);
  await collector.reached(2);
  expect(collector.texts).toEqual(['a', 'd']);
  expect(log.events('error')).toEqual(['follower-failed']);
});

function contextOf(log: TestLog, clock: Clock = SYSTEM_CLOCK) {
  return { ready: new ReadyTailers(), clock, log, onClosed: () => undefined };
}

const EMPTY_RANGE = { bytes: Buffer.alloc(0), start: 0, end: 0 };

/** A partition whose log serves each read from the next step of a script. */
function scriptedPartition(start: number, end: number, script: ((offset: number) => RecordRange)[]) {
  const log = {
    logStartOffset: start,
    logEndOffset: end,
    highWatermark: end,
    firstUnstableOffset: Number.POSITIVE_INFINITY,
    readCached: () => undefined,
    read: async (offset: number) => script.shift()!(offset),
  };
  const options = { topic: 't', topicId: 'id', partition: 0, leaderEpoch: 0, internal: false };
  const partition = new HubPartition({ ...options, clock: SYSTEM_CLOCK, log: new TestLog() });
  partition.open(log as unknown as PartitionLog);
  return { partition, log };
}

test('skips to the log start offset and calls onSkip', async () => {
  const { partition } = scriptedPartition(5, 8, [() => ({ ...EMPTY_RANGE, nextOffset: 8 })]);
  const skips: number[][] = [];
  const range = await new Promise<RecordRange>((resolve) => {
    const onSkip = (from: number, to: number) => skips.push([from, to]);
    const options = { fromOffset: 2, onRange: resolve, onSkip };
    new Tailer(partition, options, contextOf(new TestLog()));
  });
  expect(skips).toEqual([[2, 5]]);
  expect(range.nextOffset).toBe(8);
});

test('skips deleted records and delivers later ones', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  for (const text of ['a', 'b', 'c']) await append(partition, text);
  const collector = new Collector();
  const skips: number[][] = [];
  let release = (): void => undefined;
  const held = new Promise<void>((resolve) => {
    release = resolve;
  });
  hub.follow(partition, {
    fromOffset: 0,
    maxBytes: 1,
    onRange: (range) => {
      collector.add(...textsOf(hub, range));
      return held;
    },
    onSkip: (from, to) => skips.push([from, to]),
  });
  await collector.reached(1);
  expect(await partition.deleteRecords(partition.highWatermark)).toEqual({ logStartOffset: 3 });
  release();
  await append(partition, 'd');
  await collector.reached(2);
  expect(collector.texts).toEqual(['a', 'd']);
  expect(skips).toEqual([[1, 3]]);
});

test('rewinds to the log end offset after an unflushed tail is lost', async () => {
  const log = new TestLog();
  const { partition } = scriptedPartition(0, 8, [(offset) => ({ ...EMPTY_RANGE, nextOffset: offset + 1 })]);
  const seen: number[] = [];
  const onRange = (range: RecordRange) => void seen.push(range.nextOffset);
  new Tailer(partition, { fromOffset: 9, onRange }, contextOf(log));
  const shorter = scriptedPartition(0, 5, [(offset) => ({ ...EMPTY_RANGE, nextOffset: offset + 1 })]);
  partition.open(shorter.partition.log!);
  shorter.log.logEndOffset = 6;
  shorter.log.highWatermark = 6;
  partition.open(shorter.partition.log!);
  await new Promise((resolve) => setImmediate(resolve));
  expect(seen).toEqual([6]);
  expect(log.events('warn')).toEqual(['follower-beyond-end', 'follower-beyond-end']);
});

test('reports a failed read and retries the same offset with backoff', async () => {
  const fail = () => {
    throw new StorageError('io', 'no');
  };
  const failUnexpectedly = () => {
    throw new TypeError('internal error');
  };
  const log = new TestLog();
  const readOffsets: number[] = [];
  const succeed = (offset: number) => {
    readOffsets.push(offset);
    return { ...EMPTY_RANGE, nextOffset: offset + 1 };
  };
  const { partition } = scriptedPartition(0, 4, [succeed, fail, failUnexpectedly, succeed, succeed, succeed]);
  const delays: number[] = [];
  const errors: string[] = [];
  const clock: Clock = {
    ...SYSTEM_CLOCK,
    setTimer: (delayMs, callback) => {
      delays.push(delayMs);
      setImmediate(callback);
      return { cancel: () => undefined };
    },
  };
  await new Promise<void>((resolve) => {
    const onRange = (range: RecordRange) => (range.nextOffset === 4 ? resolve() : undefined);
    const options = { fromOffset: 0, onRange, onError: (rejection: string) => errors.push(rejection) };
    new Tailer(partition, options, contextOf(log, clock));
  });
  expect({ readOffsets, errors, delays }).toEqual({
    readOffsets: [0, 1, 2, 3],
    errors: ['storage', 'storage'],
    delays: [1000, 2000],
  });
  expect(log.events('error')).toEqual(['follower-read-failed']);
});
