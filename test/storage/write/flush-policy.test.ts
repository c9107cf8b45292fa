// flush.messages and flush.ms: when records are acknowledged and flushed, and what a failure can lose.

import { describe, expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { EARLY_FLUSH_BYTES } from '../../../storage/limits.ts';
import type { LogConfig } from '../../../storage/log-config.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import type { LogStoreOptions } from '../../../storage/store-options.ts';
import { type Fault, FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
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
  write,
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';
import { untilTrue } from '../../helpers/wait.ts';

interface Opened extends StoreFixture {
  readonly partition: PartitionLog;
}

class Machine {
  readonly files = new FaultyFileSystem(['/']);
  readonly #index = new MemoryIndex();
  #leaderEpoch = 0;

  async open(config: Partial<LogConfig>, options: Partial<LogStoreOptions> = {}): Promise<Opened> {
    const fileSystem = this.files.process();
    const fixture = await openStore({ directory: '/data', fileSystem, index: this.#index, ...options });
    const leaderEpoch = ++this.#leaderEpoch;
    const partition = await fixture.store.openPartition({
      ...PARTITION,
      leaderEpoch,
      config: logConfig(config),
    });
    partition.onCommitted = (offset) => partition.setHighWatermark(offset);
    return { ...fixture, partition };
  }

  /** Reopens after a power failure that loses all unflushed data. */
  async afterCrash(): Promise<Opened> {
    this.files.crash('nothing', seededRandom(1));
    return this.open({});
  }

  fileBytes(): number {
    const paths = this.files.paths().filter((path) => path.endsWith('.log'));
    return paths.reduce((bytes, path) => bytes + this.files.bytesOf(path).length, 0);
  }
}

/** Appends each value in its own write. */
async function appendEach(log: PartitionLog, values: readonly string[]): Promise<void> {
  for (const value of values) expect(await append(log, [record(value)]).committed).toBeUndefined();
  await nextTurn();
}

const LAZY = { flushMessages: 1_000_000, flushMs: 1000 };

describe('flush.messages = 1', () => {
  it('acknowledges and exposes records only after the flush', async () => {
    const machine = new Machine();
    const { partition, store } = await machine.open({});
    machine.files.arm({ kind: 'datasync-hangs' });
    const appended = append(partition, [record('a')]);
    await untilTrue(() => machine.files.isHanging);
    let isCommitted = false;
    void appended.committed.then(() => {
      isCommitted = true;
    });
    await turns(5);
    expect([isCommitted, partition.highWatermark, partition.flushedOffset]).toEqual([false, 0, 0]);
    machine.files.releaseHanging();
    await appended.committed;
    expect([partition.highWatermark, partition.flushedOffset, store.counters.flushes]).toEqual([1, 1, 1]);
  });
});

describe('flush.messages above 1', () => {
  it('acknowledges after the write and flushes at the record count', async () => {
    const { partition, store } = await new Machine().open({ ...LAZY, flushMessages: 5 });
    await appendEach(partition, ['a', 'b', 'c', 'd']);
    expect([partition.highWatermark, partition.flushedOffset, store.counters.flushes]).toEqual([4, 0, 0]);
    expect(valuesOf(await readAll(partition, 0, 1 << 16, partition.highWatermark))).toEqual([
      'a',
      'b',
      'c',
      'd',
    ]);
    await append(partition, [record('e')]).flushed;
    expect([partition.highWatermark, partition.flushedOffset]).toEqual([5, 5]);
    expect([store.counters.flushes, store.counters.flushedBatches]).toEqual([1, 5]);
    expect(store.counters.unflushedBytes).toBe(0);
  });

  it('counts records, not batches', async () => {
    const { partition, store } = await new Machine().open({ ...LAZY, flushMessages: 5 });
    await append(
      partition,
      ['a', 'b', 'c', 'd', 'e'].map((value) => record(value)),
    ).flushed;
    expect(store.counters.flushes).toBe(1);
  });

  it('flushes flush.ms after the first unflushed record, and not when idle', async () => {
    const { partition, store, clock } = await new Machine().open(LAZY);
    const first = append(partition, [record('a')]);
    await first.committed;
    await nextTurn();
    clock.jump(600);
    const second = append(partition, [record('b')]);
    await second.committed;
    clock.jump(399);
    await turns(5);
    expect(store.counters.flushes).toBe(0);
    clock.jump(1);
    await Promise.all([first.flushed, second.flushed]);
    expect([store.counters.flushes, partition.flushedOffset]).toEqual([1, 2]);
    clock.jump(10_000);
    await turns(5);
    expect(store.counters.flushes).toBe(1);
    await appendEach(partition, ['c']);
    clock.jump(1000);
    await turns(5);
    expect([store.counters.flushes, partition.flushedOffset]).toEqual([2, 3]);
  });

  it('applies either limit when the other is infinite', async () => {
    const never = Number.POSITIVE_INFINITY;
    const byTime = await new Machine().open({ flushMessages: never, flushMs: 50 });
    await appendEach(byTime.partition, ['a', 'b']);
    byTime.clock.jump(50);
    await turns(5);
    expect(byTime.partition.flushedOffset).toBe(2);
    const byNumber = await new Machine().open({ flushMessages: 2, flushMs: never });
    await appendEach(byNumber.partition, ['a']);
    byNumber.clock.jump(1e9);
    await turns(5);
    expect(byNumber.partition.flushedOffset).toBe(0);
    await append(byNumber.partition, [record('b')]).flushed;
    expect(byNumber.partition.flushedOffset).toBe(2);
  });

  it('acknowledges first and then flushes every write when flush.ms is 0', async () => {
    const machine = new Machine();
    const { partition } = await machine.open({ ...LAZY, flushMs: 0 });
    machine.files.arm({ kind: 'datasync-hangs' });
    await appendEach(partition, ['a']);
    await untilTrue(() => !machine.files.isArmed);
    expect([partition.highWatermark, partition.flushedOffset]).toEqual([1, 0]);
    machine.files.releaseHanging();
    await turns(5);
    expect(partition.flushedOffset).toBe(1);
  });

  it('flushes when the cache is over its limit', async () => {
    const { partition, store } = await new Machine().open(LAZY, { tailCacheBytes: 20_000 });
    await appendEach(partition, ['small']);
    expect(store.counters.flushes).toBe(0);
    await append(partition, [record('x'.repeat(30_000))]).flushed;
    expect([store.counters.flushes, store.counters.unflushedBytes]).toEqual([1, 0]);
  });

  it('never evicts unflushed records', async () => {
    const machine = new Machine();
    const { partition, store } = await machine.open(LAZY, { tailCacheBytes: 100_000 });
    const other = await store.openPartition({ ...PARTITION, partition: 1, logId: 2 });
    await appendEach(partition, ['unflushed']);
    const read = machine.files.bytesRead;
    for (let index = 0; index < 20; index++) await append(other, [record('x'.repeat(20_000))]).flushed;
    expect(valuesOf(await readAll(partition, 0, 1 << 16, 1))).toEqual(['unflushed']);
    expect(machine.files.bytesRead).toBe(read);
  });

  it('loses only unflushed records in a power failure', async () => {
    const machine = new Machine();
    const { partition } = await machine.open({ ...LAZY, flushMessages: 3 });
    await appendEach(partition, ['a', 'b']);
    await append(partition, [record('c')]).flushed;
    await appendEach(partition, ['d', 'e']);
    expect(valuesOf(await readAll((await machine.afterCrash()).partition))).toEqual(['a', 'b', 'c']);
  });

  it('loses nothing when the process is killed', async () => {
    const machine = new Machine();
    const { partition } = await machine.open(LAZY);
    await appendEach(partition, ['a', 'b']);
    machine.files.kill();
    expect(valuesOf(await readAll((await machine.open({})).partition))).toEqual(['a', 'b']);
  });

  it('flushes and checkpoints on close', async () => {
    const machine = new Machine();
    const { partition, store } = await machine.open(LAZY);
    await appendEach(partition, ['a', 'b']);
    await store.close();
    const again = await machine.open({});
    expect(again.store.counters.recoveredBytes).toBe(0);
    expect(valuesOf(await readAll((await machine.afterCrash()).partition))).toEqual(['a', 'b']);
  });

  it('flushes a segment before rolling', async () => {
    const machine = new Machine();
    const { partition } = await machine.open({ ...LAZY, segmentBytes: 300 });
    await appendEach(partition, ['a', 'b', 'c', 'd']);
    expect(partition.segmentCount).toBeGreaterThan(1);
    const values = valuesOf(await readAll((await machine.afterCrash()).partition));
    expect(values.length).toBeGreaterThan(0);
    expect(values).toEqual(['a', 'b', 'c', 'd'].slice(0, values.length));
  });

  it('checkpoints only flushed data', async () => {
    const machine = new Machine();
    const { partition } = await machine.open({ ...LAZY, flushMessages: 4 }, { checkpointBytes: 100 });
    await appendEach(partition, ['a', 'b', 'c']);
    await append(partition, [record('d')]).flushed;
    await appendEach(partition, ['e', 'f']);
    await turns(20);
    const checkpoint: unknown = JSON.parse(
      machine.files.bytesOf('/data/topics/events/0/recovery-checkpoint.json').toString(),
    );
    expect(checkpoint).toMatchObject({ logEndOffset: 4 });
    expect(valuesOf(await readAll((await machine.afterCrash()).partition))).toEqual(['a', 'b', 'c', 'd']);
  });

  it('resets the unflushed byte count when the topic is deleted', async () => {
    const { partition, store } = await new Machine().open(LAZY);
    await appendEach(partition, ['a']);
    expect(store.counters.unflushedBytes).toBeGreaterThan(0);
    await store.deleteTopic(PARTITION.topic, PARTITION.topicId);
    expect(store.counters.unflushedBytes).toBe(0);
  });
});

describe('changing flush.messages on an open log', () => {
  it('to 1 flushes pending data and makes later appends wait for the flush', async () => {
    const machine = new Machine();
    const { partition, store } = await machine.open(LAZY);
    const before = append(partition, [record('a')]);
    await before.committed;
    partition.setConfig(logConfig({}));
    await before.flushed;
    expect(partition.flushedOffset).toBe(1);
    machine.files.arm({ kind: 'datasync-hangs' });
    const after = append(partition, [record('b')]);
    await untilTrue(() => machine.files.isHanging);
    await turns(5);
    expect(partition.highWatermark).toBe(1);
    machine.files.releaseHanging();
    await after.committed;
    expect([partition.highWatermark, store.counters.flushes]).toEqual([2, 2]);
  });

  it('to 1 also flushes a write in flight', async () => {
    const { partition } = await new Machine().open(LAZY);
    const { flushed } = append(partition, [record('a')]);
    await nextTurn();
    partition.setConfig(logConfig({}));
    expect(await flushed).toBeUndefined();
  });

  it('from 1 keeps earlier appends durable', async () => {
    const { partition, store } = await new Machine().open({});
    const { committed } = append(partition, [record('a')]);
    partition.setConfig(logConfig(LAZY));
    await committed;
    expect([partition.flushedOffset, store.counters.flushes]).toEqual([1, 1]);
    await appendEach(partition, ['b']);
    expect([partition.highWatermark, store.counters.flushes]).toEqual([2, 1]);
  });

  it('does not flush when nothing is pending', async () => {
    const { partition, store } = await new Machine().open(LAZY);
    partition.setConfig(logConfig({}));
    await turns(5);
    expect(store.counters.flushes).toBe(0);
    await store.close();
  });
});

describe('failures with deferred flushing', () => {
  it.each<[string, Fault]>([
    ['fails', { kind: 'write-fails', code: 'EIO', afterBytes: 50 }],
    ['finds the disk full', { kind: 'write-fails', code: 'ENOSPC', afterBytes: 50 }],
  ])('a write that %s loses no acknowledged records', async (_title, fault) => {
    const machine = new Machine();
    const { partition, store } = await machine.open(LAZY);
    await appendEach(partition, ['a', 'b']);
    const bytes = machine.fileBytes();
    machine.files.arm(fault);
    expect(await append(partition, [record('c')]).committed).toBeDefined();
    expect(await codeOf(() => append(partition, [record('d')]))).toBe('sticky');
    expect(valuesOf(await readAll(partition, 0, 1 << 16, partition.highWatermark))).toEqual(['a', 'b']);
    await turns(5);
    expect(machine.fileBytes()).toBe(bytes);
    await store.closePartition(partition);
    expect(valuesOf(await readAll((await machine.afterCrash()).partition))).toEqual(['a', 'b']);
  });

  it('after a failed flush, records are readable until reopening but never reported durable', async () => {
    const machine = new Machine();
    const { partition, store, clock } = await machine.open(LAZY);
    const first = append(partition, [record('a')]);
    await first.committed;
    await nextTurn();
    clock.jump(1000);
    await first.flushed;
    const lost = append(partition, [record('b')]);
    await lost.committed;
    await nextTurn();
    machine.files.arm({ kind: 'datasync-fails' });
    clock.jump(1000);
    expect((await lost.flushed)?.code).toBe('io');
    expect(await codeOf(() => append(partition, [record('c')]))).toBe('sticky');
    expect(valuesOf(await readAll(partition, 0, 1 << 16, partition.highWatermark))).toEqual(['a', 'b']);
    await turns(5);
    await store.closePartition(partition);
    const again = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
    expect(valuesOf(await readAll(again))).toEqual(['a']);
  });

  it('a timed flush that hangs fails the log, and its data is kept if it completes', async () => {
    const machine = new Machine();
    const { partition, store, clock } = await machine.open(LAZY);
    const { committed, flushed } = append(partition, [record('a')]);
    await committed;
    await nextTurn();
    machine.files.arm({ kind: 'datasync-hangs' });
    clock.jump(1000);
    await untilTrue(() => !machine.files.isArmed);
    clock.advance(30_000);
    expect((await flushed)?.message).toContain('timed out after 30000 ms');
    await store.closePartition(partition);
    expect(await codeOf(store.openPartition({ ...PARTITION, leaderEpoch: 2 }))).toBe('sticky');
    machine.files.releaseHanging();
    await turns(5);
    expect(valuesOf(await readAll((await machine.afterCrash()).partition))).toEqual(['a']);
  });
});

it('starts the flush of many single records before the end of the iteration', async () => {
  const { partition, store } = await new Machine().open({});
  const join = () => partition.join((writer) => write(writer, record('x'.repeat(1024)))).committed;
  const isWriting = () => store.context.pendingWrites.oldest !== undefined;
  void join();
  await null;
  expect(isWriting()).toBe(false);
  const committed = Array.from({ length: EARLY_FLUSH_BYTES / 1024 }, join);
  await null;
  expect(isWriting()).toBe(true);
  expect(new Set(await Promise.all(committed))).toEqual(new Set([undefined]));
});
