// Estimates how many offsets a partition may have issued since its backup. Readers that store their own offsets would miss
// the new records that reused them.
import type { OffsetRange } from '../../storage/base/log-types.ts';

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const SKIPPED_MIN = 1_000_000;
/** Bounds the empty batches that cover the gap, even under a wrong clock. */
export const SKIPPED_OFFSETS_MAX = 1_000_000_000_000;
const RATE_MARGIN = 10;

/** Takes a log's batches in offset order. */
export class WriteRate {
  /** The number of offsets that were used before each time. At most one entry per minute. */
  readonly #samples: { readonly timeMs: number; readonly countBefore: number }[] = [];
  #count = 0;
  #endOffset: number | undefined;

  /** Offsets that compaction has removed before the batch count too. */
  addBatch({ offset, endOffset }: OffsetRange, timeMs: number): void {
    const lastMs = this.#samples.at(-1)?.timeMs ?? Number.NEGATIVE_INFINITY;
    if (timeMs >= lastMs + MINUTE_MS) this.#samples.push({ timeMs, countBefore: this.#count });
    this.#count += endOffset - (this.#endOffset ?? offset);
    this.#endOffset = endOffset;
  }

  addGap({ endOffset }: OffsetRange): void {
    this.#endOffset = endOffset;
  }

  /** The highest average over a period that ends at `endMs`. A burst counts as an hour long, unless the log is younger. */
  perSecond(endMs: number): number {
    const spanMs = endMs - (this.#samples[0]?.timeMs ?? endMs);
    const periodMinMs = Math.max(MINUTE_MS, Math.min(HOUR_MS, spanMs));
    return this.#samples.reduce(
      (highest, { timeMs, countBefore }) =>
        Math.max(highest, ((this.#count - countBefore) * 1000) / Math.max(periodMinMs, endMs - timeMs)),
      0,
    );
  }
}

/** It grows with the age even for an idle partition, so that a repeated restore also passes the first attempt's records. */
export function defaultSkip(recordsPerSecond: number, backupAgeMs: number): number {
  const estimate = (Math.max(1, RATE_MARGIN * recordsPerSecond) * Math.max(0, backupAgeMs)) / 1000;
  return Math.min(SKIPPED_OFFSETS_MAX, SKIPPED_MIN + Math.ceil(estimate));
}
