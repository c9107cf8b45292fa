// Transaction markers, fencing and isolation in one partition.
import { expect, test } from 'vitest';
import type { Partition, Visibility } from '../../../protocols/port/index.ts';
import type { LocalHub } from '../../../src/hub/hub.ts';
import {
  copyAsIfKilled,
  createPartition,
  openTestHub,
  temporaryDirectory,
  textsOf,
  writeText,
} from './hub-fixture.ts';

/** Returns the rejection reason or the base offset. */
function send(partition: Partition, text: string, sequence: number, producerId = 1, transactional = true) {
  const result = partition.append(
    { acks: 'flushed', producerId, producerEpoch: 0, baseSequence: sequence, recordCount: 1, transactional },
    (writer) => writeText(writer, text),
  );
  return result.refused ?? result.baseOffset;
}

const end = (
  partition: Partition,
  outcome: 'commit' | 'abort',
  producerId = 1,
  producerEpoch = 0,
  coordinatorEpoch = 4,
) => partition.endTransaction({ producerId, producerEpoch, outcome, coordinatorEpoch });

/** Collects the values that a tailer delivers, up to the value `last`. */
function tailUntilLast(hub: LocalHub, partition: Partition, visibility: 'lastStable' | 'highWatermark') {
  return new Promise<string[]>((resolve) => {
    const texts: string[] = [];
    const tailer = hub.follow(partition, {
      fromOffset: 0,
      visibility,
      onRange: (range) => {
        texts.push(...textsOf(hub, range));
        if (texts.at(-1) !== 'last') return;
        tailer.close();
        resolve(texts);
      },
    });
  });
}

test('a lastStable tailer gets committed records, and a highWatermark tailer gets all but the markers', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  const stable = tailUntilLast(hub, partition, 'lastStable');
  const all = tailUntilLast(hub, partition, 'highWatermark');
  send(partition, 'void', 0, 1);
  send(partition, 'good', 0, 2);
  await end(partition, 'commit', 2);
  expect(partition.lastStableOffset).toBe(0);
  expect(await end(partition, 'abort', 1)).toEqual({});
  expect(partition.lastStableOffset).toBe(4);
  partition.append({ acks: 'flushed' }, (writer) => writeText(writer, 'last'));
  expect(await stable).toEqual(['good', 'last']);
  expect(await all).toEqual(['void', 'good', 'last']);
});

test('rejects a non-transactional batch while its producer has an open transaction', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  expect(send(partition, 'a', 0)).toBe(0);
  expect(partition.transactionStart(1)).toBe(0);
  expect(send(partition, 'b', 1, 1, false)).toBe('invalid-transaction');
  await end(partition, 'commit');
  expect(partition.transactionStart(1)).toBe(-1);
  expect(send(partition, 'b', 1, 1, false)).toBe(2);
});

test('a marker without a transaction raises the epoch and fences lower epochs', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  expect(await end(partition, 'abort', 9, 3)).toEqual({});
  expect(partition.producers()).toMatchObject([{ producerId: 9, producerEpoch: 3, coordinatorEpoch: 4 }]);
  expect(await end(partition, 'commit', 9, 2)).toMatchObject({ refused: 'fenced-producer' });
  expect(send(partition, 'a', 0, 9)).toBe('fenced-producer');
});

test('fences a stale coordinator epoch, also after a crash', async () => {
  const directory = temporaryDirectory();
  const { hub } = await openTestHub(directory);
  const partition = await createPartition(hub, 't');
  send(partition, 'a', 0);
  await end(partition, 'commit');
  send(partition, 'b', 1);
  const { logEndOffset } = partition;
  expect(await end(partition, 'commit', 1, 0, 3)).toMatchObject({ refused: 'fenced-coordinator' });
  // A higher producer epoch does not lift the fence.
  expect(await end(partition, 'commit', 1, 1, 3)).toMatchObject({ refused: 'fenced-coordinator' });
  expect(partition.logEndOffset).toBe(logEndOffset);
  const reopened = (await openTestHub(copyAsIfKilled(directory))).hub.topics.partition('t', 0)!;
  expect(await end(reopened, 'commit', 1, 0, 3)).toMatchObject({ refused: 'fenced-coordinator' });
  expect(await end(reopened, 'abort', 1, 0, 5)).toEqual({});
});

test('an epoch bump resets the last sequence', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  send(partition, 'a', 0);
  await end(partition, 'commit');
  expect(partition.producers()).toMatchObject([{ lastSequence: 0 }]);
  await end(partition, 'abort', 1, 7);
  expect(partition.producers()).toMatchObject([{ producerEpoch: 7, lastSequence: -1 }]);
  expect(send(partition, 'b', 1, 1)).toBe('fenced-producer');
});

test('flushes a marker regardless of flush.messages', async () => {
  const directory = temporaryDirectory();
  const { hub } = await openTestHub(directory);
  const config = { 'flush.messages': '1000' };
  await hub.topics.create({ name: 't', partitions: 1, replicationFactor: -1, config });
  const partition = hub.topics.partition('t', 0)!;
  send(partition, 'a', 0);
  await end(partition, 'commit');
  expect(partition.log?.flushedOffset).toBe(2);
  const killed = await openTestHub(copyAsIfKilled(directory));
  const reopened = killed.hub.topics.partition('t', 0)!;
  expect(reopened.lastStableOffset).toBe(2);
  expect(reopened.producers()).toMatchObject([{ coordinatorEpoch: 4, transactionStartOffset: -1 }]);
});

test('the last stable offset never falls below the log start offset', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  const partition = await createPartition(hub, 't');
  for (let sequence = 0; sequence < 3; sequence++) send(partition, 'a', sequence);
  await end(partition, 'commit', 2);
  await partition.deleteRecords(2);
  expect([partition.logStartOffset, partition.lastStableOffset]).toEqual([2, 2]);
  const read = (offset: number, upTo: Visibility) => partition.read({ offset, maxBytes: 1000, upTo });
  expect(await read(2, 'lastStable')).toMatchObject({ start: 0, end: 0, nextOffset: 2 });
  await end(partition, 'abort');
  expect(partition.lastStableOffset).toBe(5);
  expect(await read(2, 'lastStable')).toMatchObject({
    aborted: [{ producerId: 1, firstOffset: 0, lastOffset: 4 }],
  });
});

test('an internal topic rejects markers', async () => {
  const { hub } = await openTestHub(temporaryDirectory());
  await hub.stateTable({ topic: '__consumer_offsets', apply: () => {} });
  const partition = hub.topics.partition('__consumer_offsets', 0)!;
  expect(await end(partition, 'commit')).toMatchObject({ refused: 'unknown-topic' });
});
