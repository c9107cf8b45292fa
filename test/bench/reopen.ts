// Measures opening a store: after a clean shutdown, after SIGKILL, and with many partitions.
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { openBenchStore } from './bench-store.ts';
import { benchPartition, CountingFileSystem, dropFromCache, logFilesIn } from './filled-store.ts';
import type { IdlePartitions } from './idle-partitions.ts';

/** Environment variable that makes storage-open.ts append and then kill itself. */
export const CRASH_ENV = 'POLYLOG_BENCH_VICTIM';
const KIB = 1024;

export interface Reopening {
  readonly logBytes: number;
  readonly segments: number;
  readonly readKiB: number;
  readonly ms: number;
  /** Time to open the log, excluding the shared index database. */
  readonly logMs: number;
}

/** Reopens partition 0 with a cold page cache. */
export async function reopenAfterCleanStop(directory: string): Promise<Reopening> {
  dropFromCache(logFilesIn(directory, 0));
  const counting = new CountingFileSystem();
  const startedMs = performance.now();
  const store = await openBenchStore(directory, { fileSystem: counting.fileSystem });
  const openedMs = performance.now();
  const log = await store.openPartition(benchPartition(0));
  const endedMs = performance.now();
  const reopening = {
    logBytes: log.byteSize,
    segments: log.segmentCount,
    readKiB: counting.readBytes / KIB,
    ms: endedMs - startedMs,
    logMs: endedMs - openedMs,
  };
  await store.close();
  return reopening;
}

export interface Recovery {
  readonly logBytes: number;
  readonly scannedBytes: number;
  readonly megabytesPerSecond: number;
  readonly flushMs: number;
}

/** Reopens a log whose writer was killed. */
export async function reopenAfterKill(directory: string): Promise<Recovery> {
  const script = join(import.meta.dirname, 'storage-open.ts');
  const child = spawnSync(process.execPath, [...process.execArgv, script, '--directory', directory], {
    env: { ...process.env, [CRASH_ENV]: '1' },
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  if (child.signal !== 'SIGKILL')
    throw new Error(`expected SIGKILL, but the child exited with ${child.status}`);
  // The leader epoch is the time in seconds and must exceed that of the killed process.
  await setTimeout(1_000);
  const counting = new CountingFileSystem();
  const store = await openBenchStore(directory, { fileSystem: counting.fileSystem });
  const startedMs = performance.now();
  const log = await store.openPartition(benchPartition(1));
  // Exclude the time spent flushing the killed process's dirty pages.
  const seconds = (performance.now() - startedMs - counting.datasyncMs) / 1_000;
  const { recoveredBytes } = store.counters;
  const recovery = {
    logBytes: log.byteSize,
    scannedBytes: recoveredBytes,
    megabytesPerSecond: recoveredBytes / seconds / 1e6,
    flushMs: counting.datasyncMs,
  };
  await store.close();
  return recovery;
}

/** Opens or creates 1,000 partitions concurrently, numbered from `first`. Returns milliseconds. */
export async function openThousand(directory: string, first: number): Promise<number> {
  const partitions = Array.from({ length: 1_000 }, (_, index) => index + first);
  const store = await openBenchStore(directory);
  const startedMs = performance.now();
  await Promise.all(partitions.map((partition) => store.openPartition(benchPartition(partition))));
  const ms = performance.now() - startedMs;
  await store.close();
  return ms;
}

/** Runs idle-partitions.ts in a process of its own. */
export function measureIdlePartitions(count: number): IdlePartitions {
  const script = join(import.meta.dirname, 'idle-partitions.ts');
  const stdout = execFileSync(process.execPath, [script, String(count)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  return JSON.parse(stdout.toString()) as IdlePartitions;
}
