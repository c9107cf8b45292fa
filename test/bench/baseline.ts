// The plain Node baseline: write and fdatasync the same bytes on the same disk. No durable broker can be much faster,
// so the ratio to this baseline is more portable than an absolute figure.
import { closeSync, fdatasyncSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { type Group, type Result, SECONDS_MAX } from './scenario.ts';
import { percentile } from './statistics.ts';

/** Measures throughput and flush latency. Writes `records` in whole groups, for at most SECONDS_MAX. */
export function measureBaseline(directory: string, group: Group, records: number): Result {
  const path = join(directory, 'baseline.log');
  const file = openSync(path, 'w');
  const bytes = Buffer.alloc(group.groupBytes, 'x');
  const flushesMs: number[] = [];
  const startMs = performance.now();
  let nowMs = startMs;
  let written = 0;
  try {
    while (written < records && nowMs - startMs < SECONDS_MAX * 1_000) {
      const beforeMs = nowMs;
      writeSync(file, bytes);
      fdatasyncSync(file);
      nowMs = performance.now();
      flushesMs.push(nowMs - beforeMs);
      written += group.groupRecords;
    }
    const perSecond = written / ((nowMs - startMs) / 1_000);
    flushesMs.sort((left, right) => left - right);
    return resultOf(perSecond, flushesMs);
  } finally {
    closeSync(file);
    rmSync(path);
  }
}

/**
 * Measures latency at a fixed arrival rate, flushing all pending records together. Latency is sampled per record,
 * because a 10 ms disk stall affects one flush but many records.
 */
export function measurePacedBaseline(
  directory: string,
  group: Group,
  records: number,
  perSecond: number,
): Result {
  const recordBytes = group.groupBytes / group.groupRecords;
  const count = Math.min(records, Math.round(perSecond * SECONDS_MAX));
  const path = join(directory, 'baseline.log');
  const file = openSync(path, 'w');
  const bytes = Buffer.alloc(Math.ceil(count * recordBytes), 'x');
  const latenciesMs = new Float64Array(count);
  const startMs = performance.now();
  const dueMs = (record: number): number => startMs + (record * 1_000) / perSecond;
  try {
    for (let written = 0; written < count;) {
      const arrived = Math.min(count, Math.floor(((performance.now() - startMs) * perSecond) / 1_000) + 1);
      if (arrived <= written) continue;
      writeSync(file, bytes, 0, Math.round((arrived - written) * recordBytes));
      fdatasyncSync(file);
      const doneMs = performance.now();
      for (; written < arrived; written++) latenciesMs[written] = doneMs - dueMs(written);
    }
    const achieved = count / ((performance.now() - startMs) / 1_000);
    latenciesMs.sort();
    return resultOf(achieved, latenciesMs);
  } finally {
    closeSync(file);
    rmSync(path);
  }
}

const resultOf = (perSecond: number, sortedMs: ArrayLike<number>): Result => ({
  ...{ recordsPerSecond: perSecond, deliveredPerSecond: perSecond },
  ...{ p50Ms: percentile(sortedMs, 0.5), p99Ms: percentile(sortedMs, 0.99) },
});
