// Measures reopening a large log after a clean stop and after SIGKILL, opening 1,000 partitions, and the memory and
// file descriptors of idle partitions.
// Run: node test/bench/storage-open.ts [--gib 1] [--directory DIR]
import { openBenchStore } from './bench-store.ts';
import { type BenchOptions, benchOptions, benchPartition, fill, printTargetResult } from './filled-store.ts';
import {
  CRASH_ENV,
  measureIdlePartitions,
  openThousand,
  reopenAfterCleanStop,
  reopenAfterKill,
} from './reopen.ts';

const GIB = 1024 ** 3;
const MIB = 1024 * 1024;
const options = await benchOptions();

async function afterCleanStop({ directory, gib }: BenchOptions): Promise<void> {
  const { logBytes, segments, readKiB, ms, logMs } = await reopenAfterCleanStop(directory);
  printTargetResult(
    `reopening ${(logBytes / GIB).toFixed(1)} GiB in ${segments} segments after a clean stop`,
    `read ${readKiB.toFixed(1)} KiB in ${ms.toFixed(0)} ms, ${logMs.toFixed(0)} ms excluding the index`,
    'less than 1 MiB in less than 200 ms',
    readKiB < 1024 && ms < 200,
  );
  if (gib < 10) console.log('       (the target assumes --gib 10)');
}

/** Appends 0.3 GiB, then kills this process without closing the store. */
async function appendAndCrash({ directory }: BenchOptions): Promise<void> {
  const store = await openBenchStore(directory);
  const log = await store.openPartition(benchPartition(1));
  await fill(log, { gib: log.byteSize / GIB + 0.3, batchRecords: 16 });
  process.kill(process.pid, 'SIGKILL');
}

async function afterKill({ directory }: BenchOptions): Promise<void> {
  const { logBytes, scannedBytes, megabytesPerSecond, flushMs } = await reopenAfterKill(directory);
  printTargetResult(
    `reopening ${(logBytes / MIB).toFixed(0)} MiB after SIGKILL`,
    `scanned ${(scannedBytes / MIB).toFixed(0)} MiB at ${(megabytesPerSecond / 1_000).toFixed(2)} GB/s, flushed it in ${flushMs.toFixed(0)} ms`,
    'past the checkpoint only (64 MiB and what was in flight), ≥ 0.5 GB/s',
    scannedBytes < 128 * MIB && (megabytesPerSecond >= 500 || scannedBytes < MIB),
  );
}

async function thousandPartitions({ directory }: BenchOptions): Promise<void> {
  for (const label of ['new', 'closed']) {
    const ms = await openThousand(directory, 1_000);
    printTargetResult(
      `opening 1,000 ${label} partitions on this disk`,
      `${ms.toFixed(0)} ms`,
      '< 1 s',
      ms < 1000,
    );
  }
}

function idlePartitions(count: number): void {
  const { bytesEach, openFilesMax, openFiles, msPerThousand } = measureIdlePartitions(count);
  printTargetResult(
    `${count.toLocaleString('en')} idle partitions, each with a segment`,
    `${(bytesEach / 1024).toFixed(2)} KiB of memory each; ${openFilesMax} files open at peak, ${openFiles} when idle`,
    'less than 4 KiB each, 1,000 files',
    bytesEach < 4096 && openFilesMax < 1000,
  );
  printTargetResult(
    'opening 1,000 idle partitions',
    `${msPerThousand.toFixed(0)} ms`,
    '< 1 s',
    msPerThousand < 1000,
  );
}

if (process.env[CRASH_ENV] !== undefined) {
  await appendAndCrash(options);
} else {
  try {
    const store = await openBenchStore(options.directory);
    await fill(await store.openPartition(benchPartition(0)), options);
    await store.close();
    await afterCleanStop(options);
    await afterKill(options);
    await thousandPartitions(options);
    idlePartitions(options.partitions);
  } finally {
    await options.finish();
  }
}
