// Prefetching for sequential readers, and reads that race with segment removal.

import { describe, expect, it } from 'vitest';
import { BufferPool } from '../../../storage/base/buffer-pool.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { ReadAheadBudget } from '../../../storage/cache/read-ahead.ts';
import { PartitionTail, TailCache } from '../../../storage/cache/tail-cache.ts';
import type { FileSystem, OpenFile } from '../../../storage/files/file-system.ts';
import { OpenFiles } from '../../../storage/files/open-files.ts';
import type { AbortedTransactions } from '../../../storage/indexes/aborted-transactions.ts';
import { OffsetIndex } from '../../../storage/indexes/offset-index.ts';
import {
  FILE_READS_BYTES_MAX,
  FILE_READS_MAX,
  READ_AHEAD_BLOCK_BYTES,
  READ_AHEAD_BYTES_MAX,
  READ_AHEADS_MAX,
  READ_BYTES_MIN,
} from '../../../storage/limits.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import type { DamageGaps } from '../../../storage/read/damage-gaps.ts';
import { LogReader } from '../../../storage/read/log-reader.ts';
import { Segment, SegmentList } from '../../../storage/segments/segment.ts';
import { SegmentFiles } from '../../../storage/segments/segment-files.ts';
import type { StoreContext } from '../../../storage/store-context.ts';
import type { StoreCounters } from '../../../storage/store-counters.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  codeOf,
  logConfig,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  recordsOf,
  type StoreFixture,
  valuesOf,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

/** A file system whose reads can be paused. */
class PausableReads {
  isPaused = false;
  count = 0;
  waiting: (() => void)[] = [];
  readonly #arrivals: (() => void)[] = [];
  readonly fileSystem: FileSystem;

  constructor(fileSystem: FileSystem) {
    this.fileSystem = {
      ...fileSystem,
      open: async (path, mode) => this.#wrap(await fileSystem.open(path, mode)),
    };
  }

  /** Resolves when `count` reads are blocked. */
  async waitFor(count: number): Promise<void> {
    while (this.waiting.length < count) await new Promise<void>((resolve) => this.#arrivals.push(resolve));
  }

  open(): void {
    this.isPaused = false;
    for (const resolve of this.waiting.splice(0)) resolve();
  }

  #wrap(file: OpenFile): OpenFile {
    return {
      read: async (...args) => {
        this.count++;
        if (this.isPaused) {
          const turn = new Promise<void>((resolve) => this.waiting.push(resolve));
          for (const resolve of this.#arrivals.splice(0)) resolve();
          await turn;
        }
        return file.read(...args);
      },
      write: (...args) => file.write(...args),
      datasync: () => file.datasync(),
      truncate: (size) => file.truncate(size),
      close: () => file.close(),
    };
  }
}

const VALUE_BYTES = 40_000;

interface Opened extends StoreFixture {
  readonly partition: PartitionLog;
  readonly files: FaultyFileSystem;
  readonly pausable: PausableReads;
  readonly values: readonly string[];
}

/** An uncached log of a few megabytes, with widely varying batch sizes. */
async function openLog(batches = 120, segmentBytes = 1 << 24): Promise<Opened> {
  const files = new FaultyFileSystem(['/']);
  const pausable = new PausableReads(files.process());
  const fixture = await openStore({
    directory: '/data',
    fileSystem: pausable.fileSystem,
    index: new MemoryIndex(),
    tailCacheBytes: 0,
  });
  const partition = await fixture.store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes }) });
  const random = seededRandom(7);
  const values = Array.from({ length: batches }, (_, index) =>
    String(index).repeat(1 + Math.floor((random() * VALUE_BYTES) / String(index).length)),
  );
  for (const value of values) await append(partition, [record(value)]).flushed;
  return { ...fixture, partition, files, pausable, values };
}

async function readThrough(log: PartitionLog, from: number, maxBytes: number): Promise<(string | null)[]> {
  const values: (string | null)[] = [];
  for (let offset = from; offset < log.flushedOffset;) {
    const range = await log.read(offset, maxBytes, log.flushedOffset);
    values.push(...valuesOf(recordsOf(range)));
    offset = range.nextOffset;
    range.release?.();
  }
  return values;
}

describe('a sequential reader', () => {
  it('reads the correct records with any size limit and concurrent readers', async () => {
    const { store, partition, values } = await openLog(150, 1 << 21);
    const limits = [1, 50_000, 300_000, 1 << 20, 1 << 30];
    const read = await Promise.all(limits.map((maxBytes, index) => readThrough(partition, index, maxBytes)));
    for (const [index, got] of read.entries()) expect(got).toEqual(values.slice(index));
    expect(store.counters.readAheads).toBeGreaterThan(0);
  });

  it('prefetches without rereading much of the file', async () => {
    const { files, store, partition } = await openLog();
    const before = files.bytesRead;
    await readThrough(partition, 0, 1);
    expect(store.counters.readAheads).toBeGreaterThan(2);
    // A batch that spans two blocks is read twice.
    expect(files.bytesRead - before).toBeLessThan(1.3 * partition.byteSize);
  });

  it('does not prefetch a batch that is larger than a block', async () => {
    const { store, partition } = await openLog(0);
    const values = [...'abcde'].map((letter) => letter.repeat(600_000));
    for (const value of values) await append(partition, [record(value)]).flushed;
    expect(await readThrough(partition, 0, 1 << 20)).toEqual(values);
    expect(store.counters.readAheads).toBe(0);
  });

  it('is not inferred from lookups by time, which take one read each', async () => {
    const { store, partition, pausable } = await openLog(0);
    const lengths = Array.from({ length: 60 }, (_, index) => [30_000, 900, 20_000][index % 3]!);
    for (const [index, length] of lengths.entries())
      await append(partition, [{ ...record('v'.repeat(length)), timestampMs: 1000 + index }]).flushed;
    // Evicts the last batch from the cache.
    await append(partition, [record('v'.repeat(2_000_000))]).flushed;
    const before = pausable.count;
    for (const offset of lengths.keys())
      expect(await partition.offsetForTime(1000 + offset, partition.flushedOffset)).toMatchObject({ offset });
    expect([pausable.count - before, store.counters.readAheads]).toEqual([lengths.length, 0]);
  });

  it('is not inferred from random reads', async () => {
    const { store, partition } = await openLog();
    const random = seededRandom(3);
    for (let turn = 0; turn < 40; turn++) {
      const range = await partition.read(Math.floor(random() * 60) * 2, 1, partition.flushedOffset);
      range.release?.();
    }
    expect(store.counters.readAheads).toBe(0);
  });

  it('skips only the corrupt batch', async () => {
    const { files, partition, values } = await openLog();
    const [name = ''] = (await files.process().readdir('/data/topics/events/0')).filter((entry) =>
      entry.endsWith('.log'),
    );
    const file = await files.process().open(`/data/topics/events/0/${name}`, 'write');
    const at = Math.floor(partition.byteSize * 0.7);
    await file.write(Buffer.from([0]), 0, 1, at);
    const read = valuesOf(await readAll(partition, 0, 1 << 20));
    const { offset } = partition.damagedSegments[0]!.damage!.ranges![0]!;
    expect(offset).toBeGreaterThan(60);
    expect(read).toEqual(values.toSpliced(offset, 1));
  });
});

describe('read-ahead', () => {
  it('has at most two reads in flight, and close waits for them', async () => {
    const { store, partition, pausable } = await openLog(400, 1 << 26);
    const offsets = [0, 80, 160, 240, 320];
    const nexts = await Promise.all(
      offsets.map(async (offset) => {
        const range = await partition.read(offset, READ_BYTES_MIN, partition.flushedOffset);
        return range.nextOffset;
      }),
    );
    pausable.isPaused = true;
    const reads = nexts.map((offset) => partition.read(offset, 1, partition.flushedOffset));
    await pausable.waitFor(reads.length);
    const first = pausable.waiting.splice(0);
    for (const resolve of first) resolve();
    await Promise.all(reads);
    await pausable.waitFor(READ_AHEADS_MAX);
    expect(pausable.waiting.length).toBe(READ_AHEADS_MAX);
    let isClosed = false;
    const closing = store.close().then(() => {
      isClosed = true;
    });
    // Let close() progress as far as it can.
    await turns(20);
    expect(isClosed).toBe(false);
    pausable.open();
    await closing;
  });
});

describe('the read-ahead budget', () => {
  const counters = { readAheads: 0 } as StoreCounters;

  it('stays within its limit by evicting consumed and idle blocks', () => {
    const clock = new TestClock();
    const pool = new BufferPool(0);
    const files = new OpenFiles(new FaultyFileSystem(['/']).process(), 1);
    let keptBytes = 0;
    const budget = new ReadAheadBudget({
      files,
      pool,
      clock,
      counters,
      onSizeChange: (bytes) => {
        keptBytes += bytes;
      },
    });
    const owner = { drop: (block: object) => budget.remove(block as never) };
    const blocks = Array.from({ length: READ_AHEAD_BYTES_MAX / READ_AHEAD_BLOCK_BYTES }, () => ({
      owner,
      byteLength: READ_AHEAD_BLOCK_BYTES,
      block: {},
      consumed: false,
      touchedAtMs: clock.monotonic(),
    }));
    for (const block of blocks) {
      expect(budget.ensureCapacity(READ_AHEAD_BLOCK_BYTES)).toBe(true);
      budget.add(block as never);
    }
    expect(budget.ensureCapacity(READ_AHEAD_BLOCK_BYTES)).toBe(false);
    blocks[5]!.consumed = true;
    expect(budget.ensureCapacity(READ_AHEAD_BLOCK_BYTES)).toBe(true);
    expect(budget.bytes).toBe(READ_AHEAD_BYTES_MAX - READ_AHEAD_BLOCK_BYTES);
    expect(keptBytes).toBe(budget.bytes);
    expect(budget.ensureCapacity(2 * READ_AHEAD_BLOCK_BYTES)).toBe(false);
    clock.jump(60_000);
    expect(budget.ensureCapacity(2 * READ_AHEAD_BLOCK_BYTES)).toBe(true);
  });
});

describe('a read that races with segment removal', () => {
  it('reports offset-out-of-range, not corruption, after a deletion', async () => {
    const { partition, pausable, log } = await openLog(40, 1 << 17);
    await partition.read(3, 1, partition.flushedOffset);
    pausable.isPaused = true;
    const reads = [
      partition.read(0, 1, partition.flushedOffset),
      partition.offsetForTime(1, partition.flushedOffset),
    ];
    await pausable.waitFor(1);
    partition.setHighWatermark(partition.flushedOffset);
    await partition.deleteRecords(20);
    pausable.open();
    expect(await codeOf(reads[0]!)).toBe('offset-out-of-range');
    expect(await reads[1]).toMatchObject({ offset: 20 });
    expect(log.named('log.damaged')).toEqual([]);
    expect(partition.failed).toBeUndefined();
  });

  it('restarts on the new segment after a replacement', async () => {
    const { partition, files, values } = await openLog(3);
    const fileSystem = files.process();
    const [name = ''] = (await fileSystem.readdir('/data/topics/events/0')).filter((entry) =>
      entry.endsWith('.log'),
    );
    const { size } = await fileSystem.stat(`/data/topics/events/0/${name}`);
    const segment = (path = name): Segment => {
      const result = new Segment('/data/topics/events/0', 1, 0, { byteSize: size, endOffset: 3 });
      result.path = `/data/topics/events/0/${path}`;
      return result;
    };
    const pausable = new PausableReads(fileSystem);
    const openFiles = new OpenFiles(pausable.fileSystem, 10);
    const segmentFiles = new SegmentFiles(openFiles);
    const pool = new BufferPool(0);
    const segments = new SegmentList([segment()]);
    const errors: unknown[] = [];
    const readAhead = new ReadAheadBudget({
      files: segmentFiles,
      pool,
      clock: new TestClock(),
      counters: { readAheads: 0 } as StoreCounters,
      onSizeChange: () => {},
    });
    const reader = new LogReader(
      {
        segmentFiles,
        pool,
        readAhead,
        reads: new Semaphore(FILE_READS_MAX, FILE_READS_BYTES_MAX),
      } as StoreContext,
      {
        segments,
        tail: new PartitionTail(new TailCache(0, pool), () => {}),
        index: new OffsetIndex(new MemoryIndex(), 1),
        aborted: {} as AbortedTransactions, // unused
        logStartOffset: () => 0,
        ensureOpen: () => {},
        onBadIndex: () => {},
        gaps: {
          arePassable: false,
          read: () => undefined,
          report: (_, message) => errors.push(message),
        } as DamageGaps,
      },
    );

    pausable.isPaused = true;
    const read = reader.read(0, 1 << 20, 3, 'all');
    await pausable.waitFor(1);
    // Zero the old file to prove that the pending read's result is discarded.
    const copy = await fileSystem.open('/data/topics/events/0/copy', 'create');
    const old = await fileSystem.open(`/data/topics/events/0/${name}`, 'write');
    const bytes = Buffer.alloc(size);
    await old.read(bytes, 0, size, 0);
    await copy.write(bytes, 0, size, 0);
    await old.write(Buffer.alloc(size), 0, size, 0);
    const next = segment('copy');
    segments.replace(segments.all, [next]);
    pausable.open();
    expect(valuesOf(recordsOf(await read))).toEqual(values);

    // Rename the file while it is being opened.
    openFiles.drop(next.path);
    const again = reader.read(0, 1 << 20, 3, 'all');
    await fileSystem.rename('/data/topics/events/0/copy', '/data/topics/events/0/renamed');
    next.path = '/data/topics/events/0/renamed';
    expect(valuesOf(recordsOf(await again))).toEqual(values);
    expect(errors).toEqual([]);
    await partition.close();
  });
});
