// Segment preallocation: it must never overwrite a batch or remain in a closed segment.
import { describe, expect, it } from 'vitest';
import type { FileSystem } from '../../../storage/files/file-system.ts';
import { inspectBatches } from '../../../storage/inspect/batches.ts';
import { dumpFrames, INVALID_REASONS } from '../../../storage/inspect/dump.ts';
import { planTruncation } from '../../../storage/inspect/truncate.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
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
  type StoreFixture,
  valuesOf,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

const LOG = '/data/topics/events/0';
const FIRST = `${LOG}/00000001-00000000000000000000.log`;
const VALUE = 'x'.repeat(300);

function newFiles(): FaultyFileSystem {
  const files = new FaultyFileSystem(['/']);
  files.overwritesInPlace = true;
  return files;
}

const openOn = (
  files: FaultyFileSystem,
  preallocateAfterBytes = 1000,
  fileSystem: FileSystem = files.process(),
): Promise<StoreFixture> =>
  openStore({
    directory: '/data',
    fileSystem,
    index: new MemoryIndex(),
    journalBytes: 0,
    preallocateAfterBytes,
    concurrentFlushBytes: 1,
    diskReserveBytes: 1,
  });

const sizeOf = (files: FaultyFileSystem, path = FIRST): number => files.bytesOf(path).length;

/** The end of the last batch, given that test values end in a non-zero byte. */
const batchesEnd = (files: FaultyFileSystem, path = FIRST): number =>
  files.bytesOf(path).findLastIndex((byte) => byte !== 0) + 1;

/** Appends records, flushing each before the next. */
async function appendEach(log: PartitionLog, count: number): Promise<void> {
  for (let number = 0; number < count; number++) {
    expect(await append(log, [record(VALUE)]).flushed).toBeUndefined();
  }
}

interface PreallocatedLog {
  readonly files: FaultyFileSystem;
  readonly fixture: StoreFixture;
  readonly log: PartitionLog;
}

/** A log of ten records with preallocated space. */
async function openPreallocated(segmentBytes = 1 << 20): Promise<PreallocatedLog> {
  const files = newFiles();
  const fixture = await openOn(files);
  const log = await fixture.store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes }) });
  await appendEach(log, 10);
  await turns(20);
  expect(sizeOf(files)).toBeGreaterThan(batchesEnd(files));
  return { files, fixture, log };
}

describe('preallocated space', () => {
  it('starts at a size threshold, is proportional to the segment and is used by appends', async () => {
    const files = newFiles();
    const { store } = await openOn(files, 3000);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 5);
    await turns(20);
    expect([sizeOf(files), store.counters.preallocatedBytes]).toEqual([batchesEnd(files), 0]);
    await appendEach(log, 10);
    await turns(20);
    const size = sizeOf(files);
    const { preallocatedBytes } = store.counters;
    expect(preallocatedBytes).toBe(size - batchesEnd(files));
    expect(preallocatedBytes).toBeGreaterThan(batchesEnd(files) / 8);
    expect(preallocatedBytes).toBeLessThan(batchesEnd(files));
    await append(log, [record(VALUE)]).flushed;
    expect(sizeOf(files)).toBe(size);
    expect(store.counters.preallocatedBytes).toBeLessThan(preallocatedBytes);
    expect((await readAll(log)).length).toBe(16);
  });

  it('never overwrites a batch, in any I/O order', async () => {
    for (let seed = 0; seed < 30; seed++) {
      const random = seededRandom(seed);
      const files = newFiles();
      files.latencyTicks = () => 1 + Math.floor(random() * 8);
      const { store } = await openOn(files, 500);
      const log = await store.openPartition(PARTITION);
      const values: string[] = [];
      const flushes: Promise<unknown>[] = [];
      for (let number = 0; number < 60; number++) {
        const value = `${number}.${'y'.repeat(Math.floor(random() * 900))}`;
        values.push(value);
        flushes.push(append(log, [record(value)]).flushed);
        if (random() < 0.7) await turns(Math.floor(random() * 12));
      }
      expect((await Promise.all(flushes)).filter((error) => error !== undefined)).toEqual([]);
      expect(store.counters.totalPreallocatedBytes).toBeGreaterThan(0);
      files.crash('nothing', random);
      const again = await (await openOn(files)).store.openPartition({ ...PARTITION, leaderEpoch: 2 });
      expect(valuesOf(await readAll(again))).toEqual(values);
    }
  });

  it('is durably truncated before the next segment is created', async () => {
    const { files, fixture, log } = await openPreallocated(5000);
    await appendEach(log, 10);
    expect(files.paths().filter((path) => path.endsWith('.log')).length).toBe(2);
    files.crash('nothing', seededRandom(1));
    expect(sizeOf(files)).toBe(batchesEnd(files));
    expect(sizeOf(files)).toBeLessThanOrEqual(5000);
    const again = await (await openOn(files)).store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(20);
    expect(fixture.log.named('log.no-room-ahead')).toEqual([]);
  });

  it('is truncated on close, so reopening needs no scan', async () => {
    const { files, fixture } = await openPreallocated();
    await fixture.store.close();
    expect([sizeOf(files), fixture.store.counters.preallocatedBytes]).toEqual([batchesEnd(files), 0]);
    files.bytesRead = 0;
    const { store } = await openOn(files);
    const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect(store.counters.recoveredBytes).toBe(0);
    expect((await readAll(again)).length).toBe(10);
  });

  it('is released when all records are deleted', async () => {
    const { files, fixture, log } = await openPreallocated();
    log.setHighWatermark(10);
    await log.deleteRecords(10);
    expect(files.paths().filter((path) => path.endsWith('.log'))).toEqual([]);
    expect(fixture.store.counters.preallocatedBytes).toBe(0);
    await appendEach(log, 3);
    expect((await readAll(log)).length).toBe(3);
  });

  it('is released when the topic is deleted', async () => {
    const { files, fixture, log } = await openPreallocated();
    append(log, [record(VALUE.repeat(20))]);
    await fixture.store.deleteTopic(PARTITION.topic, PARTITION.topicId);
    await turns(30);
    expect(files.paths().filter((path) => path.endsWith('.log'))).toEqual([]);
    expect(fixture.store.counters.preallocatedBytes).toBe(0);
  });

  it('is truncated after a kill without being reported as a torn tail', async () => {
    const { files } = await openPreallocated();
    files.kill();
    const { store, log } = await openOn(files);
    const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(10);
    expect(sizeOf(files)).toBe(batchesEnd(files));
    expect([store.counters.cutBytes, log.named('log.tail-cut')]).toEqual([0, []]);
  });

  it('is truncated with the unacknowledged data when a flush fails', async () => {
    const { files, fixture, log } = await openPreallocated();
    files.arm({ kind: 'datasync-fails' });
    expect((await append(log, [record('lost')]).flushed)?.code).toBe('io');
    await turns(20);
    expect(sizeOf(files)).toBe(batchesEnd(files));
    await fixture.store.closePartition(log);
    const again = await fixture.store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(10);
    expect(fixture.store.counters.preallocatedBytes).toBe(0);
  });

  it('does not block a write that does not overlap it', async () => {
    const files = newFiles();
    const { store } = await openOn(files, 1000);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 2);
    files.arm({ kind: 'write-hangs', after: 1 });
    await appendEach(log, 1);
    await turns(10);
    expect(files.isHanging).toBe(true);
    expect(await append(log, [record('small')]).flushed).toBeUndefined();
    files.releaseHanging();
    await turns(10);
    await appendEach(log, 20);
    expect((await readAll(log)).length).toBe(24);
  });

  it('whose write hangs allows close but prevents reopening', async () => {
    const files = newFiles();
    const { store, clock } = await openOn(files, 1000);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 2);
    files.arm({ kind: 'write-hangs', after: 1 });
    await appendEach(log, 1);
    await turns(10);
    const { flushed } = append(log, [record(VALUE.repeat(20))]);
    await turns(10);
    clock.jump(30_000);
    expect((await flushed)?.code).toBe('io');
    await store.closePartition(log);
    expect(await codeOf(store.openPartition({ ...PARTITION, leaderEpoch: 2 }))).toBe('sticky');
    files.releaseHanging();
    await turns(20);
    const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(3);
  });

  it('whose write hangs does not let a waiting append reach a recreated topic', async () => {
    const files = newFiles();
    const { store, clock } = await openOn(files, 1000);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 2);
    files.arm({ kind: 'write-hangs', after: 1 });
    await appendEach(log, 1);
    await turns(10);
    expect(files.isHanging).toBe(true);
    const { flushed } = append(log, [record('late'.repeat(1500))]);
    await turns(10);
    clock.jump(30_000);
    expect((await flushed)?.code).toBe('io');
    await store.deleteTopic(PARTITION.topic, PARTITION.topicId);
    const successor = { ...PARTITION, topicId: 'incarnation-2', logId: 2 };
    const again = await store.openPartition(successor);
    await appendEach(again, 10);
    files.releaseHanging();
    await turns(30);
    await store.closePartition(again);
    const reopened = await store.openPartition({ ...successor, leaderEpoch: 2 });
    expect(valuesOf(await readAll(reopened))).toEqual(Array.from({ length: 10 }, () => VALUE));
  });

  it('whose write hangs during a roll by age makes appends time out', async () => {
    const files = newFiles();
    const { store, clock } = await openOn(files, 1000);
    const log = await store.openPartition({ ...PARTITION, config: logConfig({ segmentMs: 1000 }) });
    await appendEach(log, 2);
    files.arm({ kind: 'write-hangs', after: 1 });
    await appendEach(log, 1);
    await turns(10);
    expect(files.isHanging).toBe(true);
    clock.jump(2000);
    void store.maintain(); // never rejects
    await turns(20);
    const { flushed } = append(log, [record('waits')]);
    await turns(10);
    clock.advance(30_000);
    expect((await flushed)?.code).toBe('io');
    files.releaseHanging();
  });

  it.each(['closed', 'deleted'])('whose write hangs still lets an idle log be %s', async (action) => {
    const files = newFiles();
    const { store, clock } = await openOn(files, 1000);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 2);
    files.arm({ kind: 'write-hangs', after: 1 });
    await appendEach(log, 1);
    await turns(10);
    expect(files.isHanging).toBe(true);
    const ending =
      action === 'closed' ? store.closePartition(log) : store.deleteTopic(PARTITION.topic, PARTITION.topicId);
    await turns(20);
    clock.jump(30_000);
    await ending;
    files.releaseHanging();
  });

  it('that is filled during a dump causes no gaps or corruption reports', async () => {
    const { files, log } = await openPreallocated();
    // Grow until two batches fit in the preallocated space.
    while (sizeOf(files) - batchesEnd(files) < 2000) {
      await appendEach(log, 1);
      await turns(20);
    }
    const all = { fromOffset: 0, toOffset: Number.POSITIVE_INFINITY };
    const offsets: bigint[] = [];
    const reasons: string[] = [];
    for await (const frame of dumpFrames(files.process(), FIRST, all)) {
      // The dump has already buffered the whole file.
      if (offsets.length === 0) await appendEach(log, 2);
      if (frame.kind === 'batch') offsets.push(frame.offset);
      if (frame.kind === 'invalid') reasons.push(frame.reason);
    }
    expect(reasons.filter((reason) => reason !== INVALID_REASONS.preallocated)).toEqual([]);
    expect(offsets).toEqual(offsets.map((_, index) => BigInt(index)));
  });

  it('that is truncated during a dump is not reported as corruption', async () => {
    const { files, fixture } = await openPreallocated();
    const all = { fromOffset: 0, toOffset: Number.POSITIVE_INFINITY };
    const kinds: string[] = [];
    const fileSystem = files.process();
    const { stat } = fileSystem;
    fileSystem.stat = async (path) => {
      const status = await stat(path);
      // Between the size and the first read.
      if (kinds.length === 0) await fixture.store.close();
      kinds.push('stat');
      return status;
    };
    for await (const frame of dumpFrames(fileSystem, FIRST, all)) kinds.push(frame.kind);
    expect(kinds.filter((kind) => kind === 'batch').length).toBe(10);
    expect(kinds).not.toContain('invalid');
  });

  it('that is outgrown during a dump ends it at the last complete batch', async () => {
    const { files, log } = await openPreallocated();
    const all = { fromOffset: 0, toOffset: Number.POSITIVE_INFINITY };
    const kinds: string[] = [];
    for await (const frame of dumpFrames(files.process(), FIRST, all)) {
      if (kinds.length === 0) await append(log, [record(VALUE.repeat(50))]).flushed;
      kinds.push(frame.kind);
    }
    expect(kinds.filter((kind) => kind === 'batch').length).toBe(10);
    expect(kinds).not.toContain('invalid');
  });

  it('is recognised by inspection and by manual truncation', async () => {
    const { files } = await openPreallocated();
    files.kill();
    const end = batchesEnd(files);
    const parts: unknown[] = [];
    for await (const part of inspectBatches(files.process(), FIRST, sizeOf(files))) {
      if (part.kind === 'invalid') parts.push([part.status, part.position, part.endsFile]);
    }
    expect(parts).toEqual([['preallocated', end, true]]);
    expect(await planTruncation(files.process(), LOG, 10)).toMatchObject({
      cutBytes: 0,
      shortened: undefined,
    });
    const { cutBytes, shortened } = await planTruncation(files.process(), LOG, 9);
    expect(cutBytes).toBe(end - (shortened?.position ?? 0));
    expect(await codeOf(planTruncation(files.process(), LOG, 11))).toBe('offset-out-of-range');
  });

  it('does not grow while flushing is deferred, and is truncated on roll', async () => {
    const { files, fixture, log } = await openPreallocated(20_000);
    log.setConfig(logConfig({ segmentBytes: 20_000, flushMessages: 5 }));
    const before = fixture.store.counters.totalPreallocatedBytes;
    for (let number = 0; number < 20; number++) await append(log, [record(VALUE)]).written;
    expect(fixture.store.counters.totalPreallocatedBytes).toBe(before);
    log.setConfig(logConfig({ segmentBytes: 20_000 }));
    await appendEach(log, 40);
    files.crash('nothing', seededRandom(1));
    expect(sizeOf(files)).toBe(batchesEnd(files));
    const again = await (await openOn(files)).store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(70);
  });

  it('that cannot be truncated on close loses no acknowledged records', async () => {
    const { files, fixture, log } = await openPreallocated();
    log.setConfig(logConfig({ segmentBytes: 1 << 20, flushMessages: 100 }));
    expect(await append(log, [record('acknowledged')]).committed).toBeUndefined();
    files.arm({ kind: 'truncate-fails' });
    await fixture.store.closePartition(log);
    expect([log.failed?.code, fixture.store.counters.preallocatedBytes]).toEqual(['sticky', 0]);
    const again = await fixture.store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(11);
    expect(sizeOf(files)).toBe(batchesEnd(files));
  });

  it('is released once the log is idle', async () => {
    const { files, fixture, log } = await openPreallocated();
    fixture.clock.jump(30_000);
    await fixture.store.maintain();
    expect(sizeOf(files)).toBeGreaterThan(batchesEnd(files));
    fixture.clock.jump(30_000);
    const maintained = fixture.store.maintain();
    const { flushed } = append(log, [record(VALUE)]);
    await maintained;
    expect(await flushed).toBeUndefined();
    await turns(20);
    expect(sizeOf(files)).toBeGreaterThan(batchesEnd(files));
    fixture.clock.jump(60_000);
    await fixture.store.maintain();
    expect([sizeOf(files), fixture.store.counters.preallocatedBytes]).toEqual([batchesEnd(files), 0]);
    expect((await readAll(log)).length).toBe(11);
  });

  it('is written for at most two logs at once', async () => {
    const files = newFiles();
    let zeros = 0;
    let peak = 0;
    const fileSystem = files.process();
    const { open } = fileSystem;
    fileSystem.open = async (...parameters) => {
      const file = await open(...parameters);
      const write = file.write.bind(file);
      file.write = async (bytes, at, length, position) => {
        const isZeros = bytes.subarray(at, at + length).every((byte) => byte === 0);
        if (isZeros) peak = Math.max(peak, ++zeros);
        await write(bytes, at, length, position);
        if (isZeros) zeros--;
      };
      return file;
    };
    const { store } = await openOn(files, 1000, fileSystem);
    const logs: PartitionLog[] = [];
    for (let partition = 0; partition < 4; partition++) {
      logs.push(await store.openPartition({ ...PARTITION, partition, logId: 10 + partition }));
    }
    for (const log of logs) await appendEach(log, 2);
    files.latencyTicks = () => 20;
    await Promise.all(logs.map((log) => append(log, [record(VALUE)]).flushed));
    await turns(50);
    expect(peak).toBe(2);
  });

  it('that cannot be written is logged once, and later appends survive a roll and a crash', async () => {
    const files = newFiles();
    const { store, log: logged } = await openOn(files, 1000);
    const log = await store.openPartition({ ...PARTITION, config: logConfig({ segmentBytes: 5000 }) });
    await appendEach(log, 2);
    files.arm({ kind: 'write-fails', code: 'EIO', afterBytes: 200, after: 1 });
    await appendEach(log, 20);
    expect(logged.named('log.no-room-ahead').length).toBe(1);
    await store.close();
    expect(sizeOf(files)).toBe(batchesEnd(files));
    files.crash('nothing', seededRandom(1));
    const again = await (await openOn(files)).store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect((await readAll(again)).length).toBe(22);
  });

  it.each([
    [
      'the file system does not overwrite in place',
      (files: FaultyFileSystem) => (files.overwritesInPlace = false),
    ],
    ['O_DSYNC is unavailable', (files: FaultyFileSystem) => (files.hasSynchronousFiles = false)],
    ['free space is low', (files: FaultyFileSystem) => (files.capacityBytes = 1 << 30)],
  ])('is not created when %s', async (_title, change) => {
    const files = newFiles();
    change(files);
    const { store } = await openOn(files);
    const log = await store.openPartition(PARTITION);
    await appendEach(log, 20);
    await turns(20);
    expect([sizeOf(files), store.counters.totalPreallocatedBytes]).toEqual([batchesEnd(files), 0]);
  });
});
