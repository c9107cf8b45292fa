// Verification and rebuilding of the aborted transaction index, and verification of transaction markers.

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { nodeFileSystem } from '../../../storage/files/file-system.ts';
import * as frame from '../../../storage/format/frame.ts';
import { withChecksums } from '../../../storage/indexes/checksums.ts';
import {
  indexKey,
  OffsetIndex,
  SPACE_ABORTED,
  SPACE_SUMMARIES,
} from '../../../storage/indexes/offset-index.ts';
import { emptyInspectionTotals, type Finding, Findings } from '../../../storage/inspect/findings.ts';
import { verifyLog } from '../../../storage/inspect/verify.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  withDirectory,
} from '../../helpers/store-fixture.ts';

const COUNT = 5;

/** Writes one-record aborted transactions at offsets 0–1, 2–3 and so on. */
async function writeAborted(log: PartitionLog): Promise<void> {
  for (let sequence = 0; sequence < COUNT; sequence++) {
    append(log, [record('void')], {
      producerId: 1,
      producerEpoch: 0,
      baseSequence: sequence,
      recordCount: 1,
      transactional: true,
    });
    const end = { producerId: 1, producerEpoch: 0, aborts: true, coordinatorEpoch: 0 };
    await log.endTransaction(end).flushed;
  }
}

const ABORTED = Array.from({ length: COUNT }, (_, index) => ({
  producerId: 1,
  firstOffset: 2 * index,
  lastOffset: 2 * index + 1,
}));

async function abortedOf(log: PartitionLog) {
  const found = [];
  for (let offset = 0; offset < log.logEndOffset;) {
    const range = await log.read(offset, 1, log.logEndOffset, 'committed');
    for (const entry of range.aborted ?? []) if (entry.firstOffset >= offset) found.push(entry);
    offset = range.nextOffset;
  }
  return found;
}

async function verify(directory: string, database?: MemoryIndex, fileSystem = nodeFileSystem) {
  const found: Finding[] = [];
  const index = database && { database: withChecksums(database, () => {}), logId: PARTITION.logId };
  const options = { fileSystem, directory: join(directory, 'topics', PARTITION.topic, '0'), index };
  await verifyLog(
    { ...options, compacts: false },
    new Findings((finding) => found.push(finding)),
    emptyInspectionTotals(),
  );
  return found.filter(({ severity }) => severity === 'error');
}

describe.each(['a stop', 'a crash following close'])('an index row after %s', (shutdown) => {
  it.each<[string, (row: Buffer) => Buffer]>([
    ['with a changed byte', (row) => row.with(9, row[9]! ^ 1) as Buffer],
    ['truncated by half', (row) => row.subarray(0, row.length / 2)],
    ['that is empty', () => Buffer.alloc(0)],
  ])('%s is reported and rebuilt', async (_title, corrupt) => {
    const files = new FaultyFileSystem(['/']);
    const memory = new MemoryIndex();
    const open = async (leaderEpoch: number) => {
      const index = withChecksums(memory, () => {});
      const { store } = await openStore({ directory: '/data', fileSystem: files.process(), index });
      const log = await store.openPartition({ ...PARTITION, leaderEpoch, config: logConfig({}) });
      log.onCommitted = (offset) => log.setHighWatermark(offset);
      return { store, log };
    };
    const first = await open(1);
    await writeAborted(first.log);
    if (shutdown === 'a stop') await first.store.close();
    else {
      await first.store.closePartition(first.log);
      files.crash('nothing', seededRandom(1));
    }
    const key = indexKey(SPACE_ABORTED, PARTITION.logId, 0, 0, 0);
    const row = await memory.get(key);
    expect(row?.length).toBeGreaterThan(32 * COUNT);
    expect(await verify('/data', memory, files.process())).toEqual([]);
    await memory.put([{ key, value: Buffer.from(corrupt(row!)) }]);
    expect(await verify('/data', memory, files.process())).toMatchObject([{ code: 'index' }]);
    const second = await open(2);
    expect(await abortedOf(second.log)).toEqual(ABORTED);
    await second.store.close();
    expect(await verify('/data', memory, files.process())).toEqual([]);
  });
});

describe('an index that is resumed behind a commit marker', () => {
  it.each([
    ['alone', false, false],
    ['after aborted transactions', true, false],
    ['before a marker that a crash has lost', false, true],
  ])('%s has its stable offset in the summary', async (_title, hasAborted, losesMarker) => {
    const files = new FaultyFileSystem(['/']);
    const memory = new MemoryIndex();
    const open = async (leaderEpoch: number) => {
      const index = withChecksums(memory, () => {});
      const options = { directory: '/data', fileSystem: files.process(), index, indexIntervalBytes: 64 };
      const { store } = await openStore(options);
      const log = await store.openPartition({ ...PARTITION, leaderEpoch, config: logConfig({}) });
      log.onCommitted = (offset) => log.setHighWatermark(offset);
      return { store, log };
    };
    const { log } = await open(1);
    const producer = { producerId: 2, producerEpoch: 0 };
    const commit = () => log.endTransaction({ ...producer, aborts: false, coordinatorEpoch: 0 }).flushed;
    if (hasAborted) await writeAborted(log);
    append(log, [record('kept')], { ...producer, baseSequence: 0, recordCount: 1, transactional: true });
    await commit();
    append(log, [record('open')], { ...producer, baseSequence: 1, recordCount: 1, transactional: true });
    for (let count = 0; count < 5; count++) await append(log, [record('x'.repeat(100))]).flushed;
    const { flushedOffset } = log;
    const segment = log.segments.at(-1)!;
    if (losesMarker) {
      const control = { coordinatorEpoch: 0, firstOffset: 2, stableOffset: flushedOffset + 1 };
      segment.index!.addMarker(flushedOffset, 2, false, control);
    }
    const index = new OffsetIndex(
      withChecksums(memory, () => {}),
      PARTITION.logId,
    );
    await index.store(segment, segment.index!, flushedOffset, true);
    files.crash('nothing', seededRandom(1));

    const second = await open(2);
    expect(await abortedOf(second.log)).toEqual(hasAborted ? ABORTED : []);
    await second.log.offsetForTime(Number.MAX_SAFE_INTEGER, second.log.logEndOffset);
    await second.store.close();
    expect(await memory.get(indexKey(SPACE_SUMMARIES, PARTITION.logId, 0, 0, 0))).toBeDefined();
    expect(await verify('/data', memory, files.process())).toEqual([]);
  });
});

describe('a control batch', () => {
  /** Modifies the last control batch and recomputes its checksum. */
  function change(directory: string, apply: (value: Buffer) => void): void {
    const partition = join(directory, 'topics', PARTITION.topic, '0');
    const name = readdirSync(partition).find((entry) => entry.endsWith('.log'))!;
    const bytes = readFileSync(join(partition, name));
    const view = frame.viewOf(bytes);
    let at = 0;
    while (at + frame.batchByteLengthAt(view, at) < bytes.length) at += frame.batchByteLengthAt(view, at);
    apply(bytes.subarray(bytes.length - 20));
    const length = frame.batchByteLengthAt(view, at);
    view.setUint32(at + frame.BATCH_CHECKSUM_AT, frame.batchChecksum(bytes, view, at, length));
    writeFileSync(join(partition, name), bytes);
  }

  async function writeLog(directory: string): Promise<void> {
    const { store } = await openStore({ directory, index: new MemoryIndex() });
    const log = await store.openPartition({ ...PARTITION, leaderEpoch: 1, config: logConfig({}) });
    log.onCommitted = (offset) => log.setHighWatermark(offset);
    const open = { producerId: 2, producerEpoch: 0, baseSequence: 0, recordCount: 1, transactional: true };
    append(log, [record('open')], open);
    await writeAborted(log);
    await store.close();
  }

  it.each<[string, (value: Buffer) => void, string]>([
    ['with a wrong first offset', (value) => value.writeBigInt64BE(7n, 4), 'first offset 7, expected 9'],
    [
      'that denies an open transaction',
      (value) => value.writeBigInt64BE(-1n, 4),
      'first offset none, expected 9',
    ],
    [
      'with a wrong stable offset',
      (value) => value.writeBigInt64BE(11n, 12),
      'last stable offset 11, expected 0',
    ],
  ])('%s is reported', (_title, corrupt, message) =>
    withDirectory(async (directory) => {
      await writeLog(directory);
      expect(await verify(directory)).toEqual([]);
      change(directory, corrupt);
      expect(await verify(directory)).toMatchObject([
        { code: 'batch', message: expect.stringContaining(message) },
      ]);
    }),
  );

  it('may refer to a first offset that has been deleted', () =>
    withDirectory(async (directory) => {
      const index = new MemoryIndex();
      const { store } = await openStore({ directory, index });
      const config = logConfig({ segmentBytes: 200 });
      const log = await store.openPartition({ ...PARTITION, leaderEpoch: 1, config });
      log.onCommitted = (offset) => log.setHighWatermark(offset);
      const producer = { producerId: 2, producerEpoch: 0, recordCount: 1, transactional: true };
      for (let sequence = 0; sequence < 6; sequence++)
        await append(log, [record('long')], { ...producer, baseSequence: sequence }).flushed;
      await log.deleteRecords(4);
      await log.endTransaction({ producerId: 2, producerEpoch: 0, aborts: true, coordinatorEpoch: 0 })
        .flushed;
      await store.close();
      expect(await verify(directory)).toEqual([]);
    }));
});
