// The storage suite, which runs the log store in this process without a hub. The large-log targets assume `--gib 10`.
import { existsSync, mkdirSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { openBenchStore } from './bench-store.ts';
import { measureCompaction } from './compaction-load.ts';
import { benchPartition, dropFromCache, fill, logFilesIn, sizeOf } from './filled-store.ts';
import type { Bench, Probe, ProbeRun } from './probe.ts';
import { openThousand, reopenAfterCleanStop, reopenAfterKill } from './reopen.ts';
import { printLine } from './report.ts';
import { PLAIN_NODE, type Result } from './scenario.ts';
import { percentile } from './statistics.ts';
import {
  type Appended,
  appendFor,
  catFiles,
  logReads,
  partitionOf,
  plainReads,
  plainWritesFor,
  randomReads,
} from './storage-loads.ts';

const MIB = 1024 * 1024;
const GIB = 1024 * MIB;
const APPEND_MS = 1_000;
const ONE_APPENDER = 'one appender';
const noop = async (): Promise<void> => undefined;

export const storageScenarios: readonly Probe[] = [
  {
    name: 'single-record appends, 64 appenders',
    metric: 'recordsPerSecond',
    targets: [
      { against: ONE_APPENDER, metric: 'recordsPerSecond', atLeast: 20 },
      { metric: 'batchesPerFlush', atLeast: 10 },
    ],
    open: (bench) =>
      withStore(bench, (append) => ({
        [ONE_APPENDER]: async () => appendResult(await append(1, 1), 1),
        hub: async () => appendResult(await append(64, 1), 1),
      })),
  },
  againstPlainWrites(16),
  againstPlainWrites(256),
  {
    name: 'reopening a large log after a clean stop',
    metric: 'ms',
    targets: [
      { metric: 'ms', atMost: 200 },
      { metric: 'readKiB', atMost: 1024 },
    ],
    async open(bench) {
      const directory = await largeLog(bench);
      return { runners: { hub: async () => measureReopen(directory) }, close: noop };
    },
  },
  {
    name: 'recovery scan after SIGKILL',
    metric: 'megabytesPerSecond',
    targets: [{ metric: 'megabytesPerSecond', atLeast: 500 }],
    async open({ directory }) {
      const hub = async () => {
        const { megabytesPerSecond, scannedBytes } = await reopenAfterKill(directory);
        return { megabytesPerSecond, readKiB: scannedBytes / 1024 };
      };
      return { runners: { hub }, close: noop };
    },
  },
  {
    name: 'opening 1,000 partitions',
    metric: 'ms',
    targets: [{ metric: 'ms', atMost: 1000 }],
    async open({ directory }) {
      let first = 1000;
      const measure = async () => ({ ms: await openThousand(directory, first) });
      return {
        runners: {
          // Each round creates 1,000 partitions, which `hub` then reopens.
          creation: async () => {
            first += 1000;
            return measure();
          },
          hub: measure,
        },
        needsBaselines: true,
        close: noop,
      };
    },
  },
  randomReadProbe('warm'),
  randomReadProbe('cold'),
  {
    name: 'index size, 1 KiB × 16 batches',
    metric: 'indexPercent',
    targets: [{ metric: 'indexPercent', atMost: 0.5 }],
    isOnce: true,
    async open(bench) {
      const directory = await largeLog(bench);
      const hub = async () => {
        const logBytes = logFilesIn(directory, 0).reduce((sum, path) => sum + statSync(path).size, 0);
        return { indexPercent: (100 * sizeOf(join(directory, 'data/index'))) / logBytes };
      };
      return { runners: { hub }, close: noop };
    },
  },
  {
    name: 'sequential 1 MiB reads',
    metric: 'megabytesPerSecond',
    targets: [{ against: 'cat', metric: 'megabytesPerSecond', atLeast: 1 / 1.5 }],
    open: openSequential,
  },
  {
    name: 'append latency during compaction',
    metric: 'p99Ms',
    targets: [{ against: 'idle', metric: 'p99Ms', atMost: 3 }],
    isOnce: true,
    open: openCompaction,
  },
];

type AppendOnce = (appenders: number, records: number) => Promise<Appended>;

async function withStore(
  { directory, scale }: Bench,
  createRunners: (append: AppendOnce) => ProbeRun['runners'],
): Promise<ProbeRun> {
  const store = await openBenchStore(directory);
  const log = await store.openPartition(partitionOf(0));
  const durationMs = Math.max(50, APPEND_MS * scale);
  const append: AppendOnce = (appenders, records) =>
    appendFor(store, log, { appenders, records, durationMs });
  return { runners: createRunners(append), close: () => store.close() };
}

const appendResult = ({ batches, bytes, flushes, seconds }: Appended, records: number): Result => ({
  records: batches * records,
  recordsPerSecond: (batches * records) / seconds,
  megabytesPerSecond: bytes / seconds / 1e6,
  batchesPerFlush: batches / flushes,
});

/** The baseline writes blocks of the store's average flush size in the same round. */
function againstPlainWrites(appenders: number): Probe {
  return {
    name: `100-record appends, ${appenders} appenders`,
    metric: 'megabytesPerSecond',
    targets: [{ against: PLAIN_NODE, metric: 'megabytesPerSecond', atLeast: 0.6 }],
    async open(bench) {
      const file = await open(join(bench.directory, 'plain'), 'w');
      let blockBytes = 0;
      const durationMs = Math.max(50, APPEND_MS * bench.scale);
      const { runners, close } = await withStore(bench, (append) => ({
        hub: async () => {
          const appended = await append(appenders, 100);
          blockBytes = Math.round(appended.bytes / appended.flushes);
          return appendResult(appended, 100);
        },
        [PLAIN_NODE]: async () => {
          const { bytes, seconds } = await plainWritesFor(file, blockBytes, durationMs);
          return { megabytesPerSecond: bytes / seconds / 1e6 };
        },
      }));
      return {
        runners,
        async close() {
          await file.close();
          await close();
        },
      };
    },
  };
}

/** Creates the large log once per suite. */
async function largeLog({ suiteDirectory, gib, scale }: Bench): Promise<string> {
  const directory = join(suiteDirectory, 'large-log');
  if (existsSync(directory)) return directory;
  mkdirSync(directory);
  const store = await openBenchStore(directory);
  await fill(await store.openPartition(benchPartition(0)), { gib: gib * scale, batchRecords: 16 }, printLine);
  await store.close();
  return directory;
}

async function measureReopen(directory: string): Promise<Result> {
  const { ms, readKiB } = await reopenAfterCleanStop(directory);
  return { ms, readKiB };
}

function randomReadProbe(cache: 'warm' | 'cold'): Probe {
  return {
    name: `random read, page cache ${cache}`,
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: cache === 'warm' ? 0.3 : 5 }],
    async open(bench) {
      const directory = await largeLog(bench);
      const paths = logFilesIn(directory, 0);
      const store = await openBenchStore(directory);
      const log = await store.openPartition(benchPartition(0));
      const count = Math.max(100, (cache === 'warm' ? 10_000 : 2_000) * bench.scale);
      if (cache === 'warm') catFiles(paths);
      const hub = async () => {
        if (cache === 'cold' && !dropFromCache(paths))
          throw new Error('the page cache cannot be dropped here');
        const times = await randomReads(log, count);
        return { p50Ms: percentile(times, 0.5), p99Ms: percentile(times, 0.99) };
      };
      return { runners: { hub }, close: () => store.close() };
    },
  };
}

async function openSequential(bench: Bench): Promise<ProbeRun> {
  const directory = await largeLog(bench);
  const paths = logFilesIn(directory, 0);
  const bytes = paths.reduce((sum, path) => sum + statSync(path).size, 0);
  // Disable the tail cache so that reads go to the files.
  const store = await openBenchStore(directory, { tailCacheBytes: 0 });
  const log = await store.openPartition(benchPartition(0));
  const rate = (ms: number): Result => ({ megabytesPerSecond: bytes / ms / 1e3 });
  return {
    runners: {
      cat: async () => rate(catFiles(paths)),
      [PLAIN_NODE]: async () => rate(await plainReads(paths)),
      hub: async () => rate(await logReads(log, MIB, false)),
      'with decoding': async () => rate(await logReads(log, MIB, true)),
    },
    close: () => store.close(),
  };
}

async function openCompaction({ directory, gib, scale }: Bench): Promise<ProbeRun> {
  const result = await measureCompaction(directory, {
    logBytes: Math.min(1, gib) * scale * GIB,
    appenders: 8,
    bytesPerSecond: 64 * MIB,
    idleMs: 4_000 * Math.min(1, Math.max(0.1, scale)),
  });
  const p99 = (times: readonly number[]) => percentile(times, 0.99);
  return {
    runners: {
      idle: async () => ({ p99Ms: (p99(result.idleBefore) + p99(result.idleAfter)) / 2 }),
      hub: async () => ({ p50Ms: percentile(result.during, 0.5), p99Ms: p99(result.during) }),
    },
    close: noop,
  };
}
