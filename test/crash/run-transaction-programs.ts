// Shards the programs of transaction-program.ts across two workers. Seeds are fixed, so failures are reproducible.
// POLYLOG_TRANSACTION_RUNS sets the number of programs, POLYLOG_TRANSACTION_STEPS sets their length, and
// POLYLOG_TRANSACTION_SEED runs a single one.
import { expect } from 'vitest';
import { type EventCounts, runTransactionProgram } from './transaction-program.ts';

const RUNS = Number(process.env['POLYLOG_TRANSACTION_RUNS'] ?? 120);
const FIRST_SEED = Number(process.env['POLYLOG_TRANSACTION_FIRST'] ?? 1);
const ONE_SEED = process.env['POLYLOG_TRANSACTION_SEED'];
const SHARDS = 2;

/** Events that must occur in any run of at least PROGRAMS_MIN programs. */
const REQUIRED_EVENTS = [
  ...['commit', 'abort', 'aborted by init', 'timed out', 'fenced'],
  ...['crash', 'crash in flight', 'retried'],
  ...['disk faults', 'retention', 'topic deleted', 'lost', 'expired', 'epoch exhausted'],
];
const PROGRAMS_MIN = 200;

/** @param shard zero-based */
export function transactionSeedsOf(shard: number): readonly number[] {
  if (ONE_SEED !== undefined) return shard === 0 ? [Number(ONE_SEED)] : [];
  const seeds = Array.from({ length: RUNS }, (_, index) => FIRST_SEED + index);
  return seeds.filter((_, index) => index % SHARDS === shard);
}

export async function runTransactionPrograms(seeds: readonly number[]): Promise<void> {
  const eventCounts: EventCounts = new Map();
  for (const seed of seeds) await runTransactionProgram(seed, eventCounts);
  if (seeds.length < PROGRAMS_MIN) return;
  expect(REQUIRED_EVENTS.filter((event) => !eventCounts.has(event))).toEqual([]);
}
