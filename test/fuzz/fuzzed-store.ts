// Builds a small log that uses every storage feature, and reads corrupted copies of it.

import type { BatchOptions } from '../../storage/base/log-types.ts';
import { StorageError } from '../../storage/errors.ts';
import { BatchCursor } from '../../storage/format/batch-cursor.ts';
import { withChecksums } from '../../storage/indexes/checksums.ts';
import type { IndexRow } from '../../storage/indexes/database.ts';
import type { LogStore } from '../../storage/log-store.ts';
import type { PartitionLog } from '../../storage/partition/partition-log.ts';
import type { LogStoreOptions } from '../../storage/store-options.ts';
import { TestClock } from '../helpers/clocks.ts';
import { FaultyFileSystem, type FileSystemImage } from '../helpers/faulty-file-system.ts';
import {
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  type StoreFixture,
  type TestRecord,
  write,
} from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';

/** MessagePack: array of 2, "a", bin 1. */
const ATTRIBUTES = Buffer.from([0x92, 0xa1, 0x61, 0xc4, 0x01, 0x78]);
/** A short index interval gives even a small log several index rows. */
const OPTIONS: Partial<LogStoreOptions> = { indexIntervalBytes: 100, tailCacheBytes: 0, checkIntervalMs: 0 };

export interface StoredLog {
  readonly files: FileSystemImage;
  readonly rows: readonly IndexRow[];
}

/** A log as observed by a reader. */
export interface ObservedLog {
  readonly start: number;
  readonly end: number;
  /** Records by offset, serialized with their batch metadata. */
  readonly records: ReadonlyMap<number, string>;
  /** Results of timestamp lookups. */
  readonly times: readonly (number | undefined)[];
  /** Error codes and warning events that the store reported. */
  readonly reported: readonly string[];
}

/** Builds a partly compacted log with several segments and two leader epochs. */
export async function storedLog(end: 'stopped' | 'killed'): Promise<StoredLog> {
  const files = new FaultyFileSystem(['/']);
  const index = new MemoryIndex();
  const clock = new TestClock();
  const open = async (
    leaderEpoch: number,
  ): Promise<{ readonly store: LogStore; readonly log: PartitionLog }> => {
    const checked = withChecksums(index, () => {});
    const { store } = await openStore({
      ...OPTIONS,
      directory: '/data',
      fileSystem: files.process(),
      index: checked,
      clock,
    });
    const config = logConfig({
      segmentBytes: 700,
      compacts: true,
      deletes: false,
      minCleanableDirtyRatio: 0,
    });
    const log = await store.openPartition({ ...PARTITION, leaderEpoch, config });
    log.onCommitted = (offset) => log.setHighWatermark(offset);
    return { store, log };
  };
  const first = await open(1);
  await fill(first.log, 0);
  await first.store.maintain();
  await first.store.close();
  const second = await open(2);
  await fill(second.log, 1);
  await second.store.maintain();
  await second.log.deleteRecords(1);
  if (end === 'stopped') await second.store.close();
  else {
    await turns(100);
    files.kill();
  }
  return { files: files.image(), rows: index.rows() };
}

async function fill(log: PartitionLog, round: number): Promise<void> {
  const baseMs = 1000 * (round + 1);
  const send = async (records: readonly TestRecord[], options: BatchOptions = {}): Promise<void> => {
    await log.append(options, (writer) => {
      for (const record of records) write(writer, record);
    }).flushed;
  };
  const newRecord = (key: string, value: string | null, timestampMs: number): TestRecord => ({
    timestampMs,
    key: Buffer.from(key),
    value: value === null ? null : Buffer.from(value),
    headers: [
      ['h', Buffer.from('v')],
      ['h', null],
    ],
  });
  await send([newRecord('a', `${round}`, baseMs)]);
  const producer = { producerId: 7, producerEpoch: 1, recordCount: 2 };
  const two = [newRecord('a', 'x', baseMs + 9), newRecord('b', null, baseMs + 3)];
  await send(two, { ...producer, baseSequence: 2 * round });
  await log.append({}, (writer) => {
    writer.startRecord(baseMs + 4, Buffer.from('c'), 0, 1, 0);
    writer.endRecord(Buffer.from('with attributes'), 0, 15, ATTRIBUTES);
  }).flushed;
  const transaction = { producerId: 8, producerEpoch: 0, transactional: true };
  await send([newRecord('t', 'y', baseMs + 5)], { ...transaction, baseSequence: round, recordCount: 1 });
  const aborts = round % 2 === 1;
  await log.endTransaction({ producerId: 8, producerEpoch: 0, aborts, coordinatorEpoch: round }).flushed;
  for (let count = 0; count < 3; count++) await send([newRecord('a', `later ${count}`, baseMs + 7 + count)]);
}

/** Opens the log and reads all of it. Rejects on any error that is not a StorageError. */
export async function openAndRead({ files: image, rows }: StoredLog): Promise<ObservedLog> {
  const files = FaultyFileSystem.of(image);
  const memory = new MemoryIndex();
  memory.restore(rows);
  const reported: string[] = [];
  const index = withChecksums(memory, () => reported.push('index'));
  let fixture: StoreFixture | undefined;
  const observed = {
    start: 0,
    end: 0,
    records: new Map<number, string>(),
    times: [] as (number | undefined)[],
    reported,
  };
  try {
    fixture = await openStore({ ...OPTIONS, directory: '/data', fileSystem: files.process(), index });
    const { store } = fixture;
    const leaderEpoch = (await store.diskLeaderEpoch('events', PARTITION.topicId, 0)) + 1;
    const log = await store.openPartition({ ...PARTITION, leaderEpoch });
    observed.start = log.logStartOffset;
    observed.end = log.logEndOffset;
    if (log.failed !== undefined) reported.push(log.failed.code);
    await readInto(observed.records, log);
    for (const timestampMs of [0, 1001, 1004, 1008, 1010, 2000, 2003, 2009, 3000]) {
      observed.times.push((await log.offsetForTime(timestampMs, log.logEndOffset))?.offset);
    }
    observed.times.push((await log.offsetOfMaxTimestamp(log.logEndOffset))?.offset);
  } catch (error) {
    if (!(error instanceof StorageError)) throw error;
    reported.push(error.code);
  }
  const warnings = fixture?.log.events.filter(({ level }) => level === 'warn' || level === 'error') ?? [];
  reported.push(...warnings.map(({ event }) => event));
  files.kill();
  return observed;
}

/** Reads one batch at a time, so that every batch needs an offset lookup. */
async function readInto(records: Map<number, string>, log: PartitionLog): Promise<void> {
  const cursor = new BatchCursor();
  for (let offset = log.logStartOffset; offset < log.logEndOffset;) {
    const range = await log.read(offset, 1, log.logEndOffset);
    if (range.nextOffset === offset)
      throw new Error(`empty read at offset ${offset}, below log end ${log.logEndOffset}`);
    cursor.reset(range);
    while (cursor.nextBatch()) {
      const { batchProducerId, batchProducerEpoch, batchBaseSequence, batchLeaderEpoch } = cursor;
      const batch = [batchProducerId, batchProducerEpoch, batchBaseSequence, batchLeaderEpoch];
      const flags = [cursor.batchIsTransactional, cursor.batchIsControl, cursor.batchIsLogAppendTime];
      while (cursor.nextRecord()) {
        // A damaged marker is rebuilt with its producer, outcome and first offset. Its other fields are not known.
        const frame = cursor.batchIsControl
          ? `${cursor.batchAborts} ${cursor.bytes.readBigInt64BE(cursor.valueStart + 4)}`
          : cursor.bytes.toString('latin1', cursor.recordStart, cursor.recordEnd);
        records.set(cursor.offset, `${batch} ${flags} ${frame}`);
      }
    }
    offset = range.nextOffset;
  }
}
