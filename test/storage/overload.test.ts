// Many readers and writers at once: reads are bounded, and a queue of work is not a failed disk.

import { execFileSync } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { runLongJob, threadPoolSize } from '../../storage/base/thread-pool.ts';
import type { OpenFile } from '../../storage/files/file-system.ts';
import { FILE_READS_BYTES_MAX, FILE_READS_MAX } from '../../storage/limits.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import {
  append,
  MemoryIndex,
  openStore,
  PARTITION,
  record,
  recordsOf,
  valuesOf,
  withDirectory,
} from '../helpers/store-fixture.ts';
import { untilTrue } from '../helpers/wait.ts';

/** @param wrap replaces methods of segment files */
async function openMachine(wrap: (file: OpenFile) => Partial<OpenFile>, options = {}) {
  const files = new FaultyFileSystem(['/']);
  const inner = files.process();
  const open: typeof inner.open = async (path, ...rest) => {
    const file = await inner.open(path, ...rest);
    return path.endsWith('.log') ? { ...file, ...wrap(file) } : file;
  };
  const fileSystem = { ...inner, open };
  return {
    files,
    ...(await openStore({ directory: '/data', fileSystem, index: new MemoryIndex(), ...options })),
  };
}

const times = <Result>(length: number, create: (index: number) => Result) =>
  Array.from({ length }, (_, index) => create(index));

it('bounds simultaneous lookups, and reads about a page for each small record', async () => {
  const reads = { count: 0, inFlight: 0, peak: 0, largestBuffer: 0 };
  const { store } = await openMachine((file) => ({
    read: (into, ...rest) => {
      reads.count++;
      reads.peak = Math.max(reads.peak, ++reads.inFlight);
      reads.largestBuffer = Math.max(reads.largestBuffer, into.length);
      return file.read(into, ...rest).finally(() => reads.inFlight--);
    },
  }));
  const values = times(1000, (index) => String(index).padEnd(300));
  const written = await store.openPartition(PARTITION);
  for (const value of values) append(written, [record(value)]);
  await store.closePartition(written);
  const log = await store.openPartition({ ...PARTITION, leaderEpoch: 2 });
  Object.assign(reads, { count: 0, largestBuffer: 0 });

  const ranges = await Promise.all(values.map((_, offset) => log.read(offset, 1, values.length)));
  expect(ranges.flatMap((range) => valuesOf(recordsOf(range)))).toEqual(values);
  // Adjacent records must not start read-ahead, and a single offset needs no more than its batch.
  for (const offset of [500, 501, 502, 503]) await log.read(offset, 1, values.length);
  await log.read(100, 1024 * 1024, 101);
  expect(reads).toEqual({ count: 1005, inFlight: 0, peak: FILE_READS_MAX, largestBuffer: 8192 });
});

it('bounds the bytes of large reads, lets segments take turns and survives failed reads', async () => {
  const queue = new Semaphore(FILE_READS_MAX, FILE_READS_BYTES_MAX);
  const started: string[] = [];
  const reads = [...'aaaaaab'].map((path) =>
    queue.run(
      () => {
        started.push(path);
        return Promise.reject(new Error('unreadable'));
      },
      path,
      FILE_READS_BYTES_MAX / 2,
    ),
  );
  expect(queue.bytes).toBe(FILE_READS_BYTES_MAX);
  await Promise.allSettled(reads);
  expect([started.join(''), queue.bytes]).toEqual(['aaabaaa', 0]);
});

it('flushes while more long jobs are pending than the pool has threads', () =>
  withDirectory(async (directory) => {
    const { store } = await openStore({ directory: join(directory, 'data') });
    const log = await store.openPartition(PARTITION);
    const pipe = join(directory, 'pipe');
    execFileSync('mkfifo', [pipe]);
    // Opening a FIFO occupies a thread until the FIFO has a writer.
    const jobs = times(2 * threadPoolSize(), () => runLongJob(() => open(pipe, 'r')));
    expect(await append(log, [record('a')]).flushed).toBeUndefined();
    const writer = openSync(pipe, 'r+');
    for (const job of jobs) await (await job).close();
    closeSync(writer);
    await store.close();
  }));

it('does not count the time that a flush waits behind other flushes', async () => {
  const thread = new Semaphore(1);
  const { store, clock } = await openMachine((file) => ({
    write: (...request) =>
      thread.run(async () => {
        await file.write(...request);
        clock.advance(10_000);
      }),
  }));
  const logs = await Promise.all(
    times(10, (partition) => store.openPartition({ ...PARTITION, partition, logId: partition })),
  );
  const errors = await Promise.all(logs.map((log) => append(log, [record('a')]).flushed));
  expect(errors.filter(Boolean)).toEqual([]);
});

it('does not count the time that a test clock skips', async () => {
  const clock = new SkippingClock();
  const { store, files } = await openMachine(() => ({}), { clock });
  const log = await store.openPartition(PARTITION);
  files.arm({ kind: 'datasync-hangs' });
  const { flushed } = append(log, [record('a')]);
  await untilTrue(() => !files.isArmed);
  times(5, () => clock.skip(60_000));
  files.releaseHanging();
  expect(await flushed).toBeUndefined();
  await store.close();
});
