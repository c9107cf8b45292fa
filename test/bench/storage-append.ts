// Measures durable appends, throughput relative to plain writes, reads from memory and files, and opening partitions.
// Run: npx tsx test/bench/storage-append.ts [directory]
import { statSync } from 'node:fs';
import { mkdtemp, open, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { BatchCursor } from '../../storage/format/batch-cursor.ts';
import type { LogStore, PartitionLog } from '../../storage/index.ts';
import { openBenchStore } from './bench-store.ts';
import { appendFor, partitionOf, plainReads, plainWritesFor } from './storage-loads.ts';

const SECONDS = 2;
const ROUNDS = 10;
const directory = await mkdtemp(join(process.argv[2] ?? tmpdir(), 'polylog-bench-'));
const openStore = (): Promise<LogStore> => openBenchStore(directory);

async function appenders(
  store: LogStore,
  log: PartitionLog,
  count: number,
  records: number,
): Promise<number> {
  const appends = { appenders: count, records, durationMs: SECONDS * 1_000 };
  const { seconds, batches, flushes, bytes } = await appendFor(store, log, appends);
  console.log(
    `${String(count).padStart(4)} appenders × ${String(records).padStart(3)} records: ` +
      `${Math.round((batches * records) / seconds).toLocaleString('en')} records/s, ` +
      `${Math.round(batches / seconds).toLocaleString('en')} batches/s, ${(batches / flushes).toFixed(1)} batches/flush, ` +
      `${(bytes / seconds / 1e6).toFixed(1)} MB/s, ${Math.round(bytes / flushes).toLocaleString('en')} bytes/flush`,
  );
  return batches / seconds;
}

/**
 * Compares appends of 100-record batches with plain writes of the same flush size. The two alternate in short rounds,
 * because disk speed varies from second to second.
 */
async function againstPlainWrites(store: LogStore, log: PartitionLog, count: number): Promise<void> {
  const file = await open(join(directory, 'plain'), 'w');
  const appendTotals = { bytes: 0, seconds: 0 };
  const writeTotals = { bytes: 0, seconds: 0 };
  const durationMs = (SECONDS * 1_000) / ROUNDS;
  for (let round = 0; round < ROUNDS; round++) {
    const appended = await appendFor(store, log, { appenders: count, records: 100, durationMs });
    appendTotals.bytes += appended.bytes;
    appendTotals.seconds += appended.seconds;
    const blockBytes = Math.round(appended.bytes / appended.flushes);
    const written = await plainWritesFor(file, blockBytes, durationMs);
    writeTotals.bytes += written.bytes;
    writeTotals.seconds += written.seconds;
  }
  await file.close();
  const appended = appendTotals.bytes / appendTotals.seconds / 1e6;
  const written = writeTotals.bytes / writeTotals.seconds / 1e6;
  console.log(
    `${String(count).padStart(4)} appenders × 100 records vs. plain writes with the same flush size: ` +
      `${appended.toFixed(1)} MB/s and ${written.toFixed(1)} MB/s, ${((100 * appended) / written).toFixed(0)} %`,
  );
}

async function scan(log: PartitionLog, from: number, label: string): Promise<void> {
  const cursor = new BatchCursor();
  const started = performance.now();
  let bytes = 0;
  let records = 0;
  for (let offset = from; offset < log.flushedOffset; ) {
    const range = await log.read(offset, 1 << 20, log.flushedOffset);
    cursor.reset(range);
    while (cursor.nextBatch()) while (cursor.nextRecord()) records++;
    range.release?.();
    bytes += range.end - range.start;
    offset = range.nextOffset;
  }
  const seconds = (performance.now() - started) / 1000;
  console.log(
    `${label}: ${(bytes / seconds / 1e6).toFixed(0)} MB/s, ${(records / seconds / 1e6).toFixed(1)} M records/s`,
  );
}

try {
  let store = await openStore();
  const log = await store.openPartition(partitionOf(0));
  const singleRate = await appenders(store, log, 1, 1);
  const concurrentRate = await appenders(store, log, 64, 1);
  console.log(`64 appenders reach ${(concurrentRate / singleRate).toFixed(1)} times the throughput of one`);
  await appenders(store, log, 16, 100);
  await appenders(store, log, 256, 100);
  await againstPlainWrites(store, log, 16);
  await againstPlainWrites(store, log, 256);
  const { size } = statSync(join(directory, 'plain'));
  const readMs = await plainReads([join(directory, 'plain')]);
  console.log(`plain reads of 1 MiB: ${(size / readMs / 1e3).toFixed(0)} MB/s`);
  await scan(log, 0, 'read from files');
  await scan(log, Math.max(0, log.flushedOffset - 100_000), 'read the last 100,000 records from memory');

  const partitions = Array.from({ length: 1000 }, (_, index) => index + 1);
  let started = performance.now();
  await Promise.all(partitions.map((partition) => store.openPartition(partitionOf(partition))));
  console.log(`1,000 new partitions: ${(performance.now() - started).toFixed(0)} ms`);
  started = performance.now();
  await store.close();
  console.log(`closing them: ${(performance.now() - started).toFixed(0)} ms`);
  started = performance.now();
  store = await openStore();
  await Promise.all(partitions.map((partition) => store.openPartition(partitionOf(partition, 2))));
  console.log(`opening them again: ${(performance.now() - started).toFixed(0)} ms`);
  await store.close();
} finally {
  await rm(directory, { recursive: true, force: true });
}
