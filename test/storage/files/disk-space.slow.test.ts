// The free space reserve.
import { describe, expect, it, vi } from 'vitest';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import type { LogStoreOptions } from '../../../storage/store-options.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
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
} from '../../helpers/store-fixture.ts';
import { turns } from '../../helpers/turns.ts';

const RESERVE = 100_000;

interface Machine extends StoreFixture {
  readonly files: FaultyFileSystem;
  readonly partition: PartitionLog;
  readonly internal: PartitionLog;
  /** Calls of `freeBytes`. */
  readonly measurements: () => number;
}

async function openMachine(freeBytes: number, options: Partial<LogStoreOptions> = {}): Promise<Machine> {
  const files = new FaultyFileSystem(['/']);
  files.capacityBytes = freeBytes;
  let measurements = 0;
  const process = files.process();
  const fileSystem = {
    ...process,
    freeBytes: (path: string) => {
      measurements++;
      return process.freeBytes(path);
    },
  };
  const index = new MemoryIndex();
  const fixture = await openStore({
    directory: '/data',
    fileSystem,
    index,
    diskReserveBytes: RESERVE,
    ...options,
  });
  const partition = await fixture.store.openPartition({
    ...PARTITION,
    config: logConfig({ segmentBytes: 10_000 }),
  });
  partition.onCommitted = (offset) => partition.setHighWatermark(offset);
  const internal = await fixture.store.openPartition({
    ...PARTITION,
    partition: 1,
    logId: 2,
    internal: true,
  });
  return { ...fixture, files, partition, internal, measurements: () => measurements };
}

/** Advances to the next free space measurement. */
async function nextCheck({ clock }: Machine): Promise<void> {
  await turns(5);
  clock.jump(1000);
  await turns(5);
}

/** Appends until an append is rejected, and returns the error code. */
async function fill(log: PartitionLog, valueBytes = 1000): Promise<string | undefined> {
  for (let index = 0; index < 10_000; index++) {
    let flushed: Promise<unknown> | undefined;
    const code = await codeOf(() => {
      flushed = append(log, [record('x'.repeat(valueBytes))]).flushed;
    });
    if (code !== undefined) return code;
    const error = await flushed;
    if (error !== undefined) return `not written: ${String(error)}`;
  }
  return undefined;
}

describe('the reserve', () => {
  it('stops appends before the file system fails, and before anything is encoded', async () => {
    const machine = await openMachine(200_000);
    const { partition, files, log } = machine;
    expect(await fill(partition)).toBe('disk-full');
    const filling = vi.fn();
    expect(await codeOf(() => partition.append({}, filling))).toBe('disk-full');
    expect(await codeOf(() => partition.join(filling))).toBe('disk-full');
    expect(filling).not.toHaveBeenCalled();
    const free = files.capacityBytes - files.usedBytes;
    expect(free).toBeGreaterThanOrEqual(RESERVE - 2000);
    expect(free).toBeLessThan(RESERVE + 2000);
    expect(partition.failed).toBeUndefined();
    expect(log.named('disk-space-short').length).toBe(1);
  });

  it('is checked while idle, which starts no measurements while space suffices', async () => {
    const machine = await openMachine(200_000);
    const { store, files, measurements } = machine;
    const before = measurements();
    await store.context.disk.checkWhileIdle();
    await nextCheck(machine);
    expect([store.isDiskSpaceLow, measurements() - before]).toEqual([false, 1]);
    files.capacityBytes = files.usedBytes;
    await store.context.disk.checkWhileIdle();
    expect(store.isDiskSpaceLow).toBe(true);
  });

  it('still allows reads, deletion and close', async () => {
    const machine = await openMachine(200_000);
    const { partition, store } = machine;
    await fill(partition);
    expect((await readAll(partition)).length).toBe(partition.flushedOffset);
    await partition.deleteRecords(partition.flushedOffset - 10);
    expect(partition.logStartOffset).toBe(partition.flushedOffset - 10);
    await store.close();
  });

  it('lets appends resume when space is freed, and logs it once', async () => {
    const machine = await openMachine(200_000);
    const { partition, files, log, store } = machine;
    await fill(partition);
    await nextCheck(machine);
    expect(await codeOf(() => append(partition, [record('x')]))).toBe('disk-full');
    files.capacityBytes += 50_000;
    await nextCheck(machine);
    expect(store.isDiskSpaceLow).toBe(false);
    expect(await append(partition, [record('x')]).flushed).toBeUndefined();
    expect(log.named('disk-space-back').length).toBe(1);
    expect(log.named('disk-space-short').length).toBe(1);
  });

  it('lets appends resume after records are deleted', async () => {
    const machine = await openMachine(200_000);
    const { partition } = machine;
    expect(await fill(partition)).toBe('disk-full');
    await partition.deleteRecords(partition.flushedOffset - 1);
    await nextCheck(machine);
    expect(await append(partition, [record('x')]).flushed).toBeUndefined();
  });

  it('keeps rejecting appends just above the threshold', async () => {
    const machine = await openMachine(200_000);
    await fill(machine.partition);
    machine.files.capacityBytes += 2000;
    await nextCheck(machine);
    expect(machine.store.isDiskSpaceLow).toBe(true);
  });

  it('lets internal logs use three quarters of it', async () => {
    const machine = await openMachine(200_000);
    const { partition, internal, files } = machine;
    await fill(partition);
    expect(await fill(internal)).toBe('disk-full');
    const free = files.capacityBytes - files.usedBytes;
    expect(free).toBeGreaterThanOrEqual(RESERVE / 4 - 2000);
    expect(free).toBeLessThan(RESERVE / 4 + 2000);
    expect(internal.failed).toBeUndefined();
  });

  it('detects space used by other processes within a second', async () => {
    const machine = await openMachine(1_000_000);
    const { partition, files } = machine;
    await append(partition, [record('x')]).flushed;
    files.capacityBytes = files.usedBytes + RESERVE / 2;
    await nextCheck(machine);
    expect(await codeOf(() => append(partition, [record('x')]))).toBe('disk-full');
  });

  it('is enforced from startup', async () => {
    const machine = await openMachine(RESERVE / 2);
    expect(await codeOf(() => append(machine.partition, [record('x')]))).toBe('disk-full');
  });
});

describe('free space measurement', () => {
  it('is infrequent under load and stops when idle', async () => {
    const machine = await openMachine(10_000_000);
    const before = machine.measurements();
    for (let index = 0; index < 1000; index++) await append(machine.partition, [record('x')]).flushed;
    expect(machine.measurements() - before).toBe(0);
    await nextCheck(machine);
    expect(machine.measurements() - before).toBe(1);
    for (let index = 0; index < 10; index++) await nextCheck(machine);
    expect(machine.measurements() - before).toBe(1);
    await fill(machine.partition, 10_000);
    expect(machine.measurements() - before).toBeLessThan(40);
  });

  it('is skipped without a reserve', async () => {
    const machine = await openMachine(50_000, { diskReserveBytes: 0 });
    expect(await fill(machine.partition)).toContain('ENOSPC');
    expect(machine.measurements()).toBe(0);
  });

  it('logs a failure once and allows appends', async () => {
    const files = new FaultyFileSystem(['/']);
    const fileSystem = { ...files.process(), freeBytes: () => Promise.reject(new Error('ENOSYS')) };
    const { store, log, clock } = await openStore({
      directory: '/data',
      fileSystem,
      index: new MemoryIndex(),
      diskReserveBytes: RESERVE,
    });
    const partition = await store.openPartition(PARTITION);
    for (let index = 0; index < 3; index++) {
      await append(partition, [record('x')]).flushed;
      clock.jump(1000);
      await turns(3);
    }
    expect(log.named('disk-space-unknown').length).toBe(1);
  });
});
