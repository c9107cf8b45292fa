// Measures sequential and random reads of a large log with a warm and a cold page cache, and the index size.
// Run: npx tsx test/bench/storage-read.ts [--gib 1] [--batch 16] [--directory DIR]
import { join } from 'node:path';
import type { LogStore, PartitionLog } from '../../storage/index.ts';
import { openBenchStore } from './bench-store.ts';
import {
  benchOptions,
  benchPartition,
  dropFromCache,
  fill,
  logFilesIn,
  printTargetResult,
  sizeOf,
} from './filled-store.ts';
import { percentile } from './statistics.ts';
import { catFiles, logReads, plainReads, randomReads } from './storage-loads.ts';

const MIB = 1024 * 1024;
const options = await benchOptions();

async function sequential(log: PartitionLog, paths: readonly string[], cold: boolean): Promise<void> {
  const bytes = log.byteSize;
  const runners: readonly (readonly [string, () => number | Promise<number>])[] = [
    ['cat', () => catFiles(paths)],
    ['node, 1 MiB reads', () => plainReads(paths)],
    ['log, 1 MiB reads', () => logReads(log, MIB, false)],
    ['log, 64 KiB reads', () => logReads(log, 64 * 1024, false)],
    ['log, 1 MiB reads, each record', () => logReads(log, MIB, true)],
  ];
  const best = runners.map(() => Number.POSITIVE_INFINITY);
  // One pass over a large log is long enough to be representative.
  const rounds = options.gib > 4 ? 1 : 3;
  for (let round = 0; round < rounds; round++) {
    for (const [index, [, run]] of runners.entries()) {
      if (cold && !dropFromCache(paths))
        return console.log('cannot drop the page cache; skipping cold reads');
      best[index] = Math.min(best[index]!, await run());
    }
  }
  const state = cold ? 'cold' : 'warm';
  for (const [index, [name]] of runners.entries()) {
    console.log(`       ${state} page cache, ${name}: ${(bytes / best[index]! / 1e6).toFixed(2)} GB/s`);
  }
  const ratio = best[2]! / best[0]!;
  printTargetResult(
    `sequential, ${state}: read time relative to cat`,
    `${ratio.toFixed(2)}×`,
    '≤ 1.5×',
    ratio <= 1.5,
  );
  const ratioOfNode = best[2]! / best[1]!;
  console.log(`       relative to plain Node reads: ${ratioOfNode.toFixed(2)}×`);
}

async function atRandom(log: PartitionLog, paths: readonly string[], cold: boolean): Promise<void> {
  if (cold && !dropFromCache(paths)) return;
  const times = await randomReads(log, cold ? 2000 : 10_000);
  const [p50, p99] = [percentile(times, 0.5), percentile(times, 0.99)];
  const targetMs = cold ? 5 : 0.3;
  const label = `random read, ${cold ? 'cold' : 'warm'} page cache`;
  printTargetResult(
    label,
    `p50 ${p50.toFixed(3)} ms, p99 ${p99.toFixed(3)} ms`,
    `p99 < ${targetMs} ms`,
    p99 < targetMs,
  );
}

async function reopened(): Promise<{ readonly store: LogStore; readonly log: PartitionLog }> {
  const store = await openBenchStore(options.directory);
  return { store, log: await store.openPartition(benchPartition(0)) };
}

try {
  const first = await reopened();
  await fill(first.log, options);
  await first.store.close();

  const { store, log } = await reopened();
  const paths = logFilesIn(options.directory, 0);
  const share = (100 * sizeOf(join(options.directory, 'data/index'))) / log.byteSize;
  printTargetResult(
    `index of ${options.batchRecords} KiB batches`,
    `${share.toFixed(3)} % of the log`,
    '< 0.5 %',
    share < 0.5,
  );
  catFiles(paths);
  await sequential(log, paths, false);
  await atRandom(log, paths, false);
  await sequential(log, paths, true);
  await atRandom(log, paths, true);
  await store.close();
} finally {
  await options.finish();
}
