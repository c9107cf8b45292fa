// Finds the last reading of each series before a range, which is the state of a device that reports only changes.
import type { Partition } from '../../../protocols/port/index.ts';
import { ALL_FIELDS } from '../../series/fields.ts';
import { OMISSIONS } from '../../series/omissions.ts';
import { epochGrid, type Selection } from '../../series/query.ts';
import type { SeriesRequest } from './request.ts';

const HOUR_MS = 3_600_000;
/** The search goes back in growing steps, because most devices have reported recently. */
const LOOKBACKS_MS = [HOUR_MS, 24 * HOUR_MS, 7 * 24 * HOUR_MS, Number.POSITIVE_INFINITY];
const SEARCH_MS_MAX = 3000;
const ONE_BUCKET = epochGrid(Number.MAX_SAFE_INTEGER);

export interface PreviousReading {
  readonly topic: string;
  readonly field: string;
  readonly previous: { readonly timeMs: number; readonly value: number };
}

export interface PreviousReadings {
  /** By {@link seriesKey}. */
  readonly readings: ReadonlyMap<string, PreviousReading>;
  /** Set if the time before this one could not be searched. */
  readonly fromMs?: number;
}

/** Sorts by topic, then by field. A topic cannot contain U+0000. */
export function seriesKey({ topic, field }: Pick<PreviousReading, 'topic' | 'field'>): string {
  return `${topic}\0${field}`;
}

export async function findPrevious(
  call: SeriesRequest,
  { filters, fields }: Pick<Selection, 'filters' | 'fields'>,
  partitions: readonly Partition[],
  beforeMs: number,
): Promise<PreviousReadings> {
  const readings = new Map<string, PreviousReading>();
  const isOpenEnded = fields.includes(ALL_FIELDS) || filters.some((filter) => /[+#]/.test(filter));
  let toMs = beforeMs;
  for (const lookbackMs of LOOKBACKS_MS) {
    if (toMs <= 0 || (!isOpenEnded && readings.size === filters.length * fields.length)) break;
    const fromMs = Math.max(0, beforeMs - lookbackMs);
    const result = await call.run({
      selection: { filters, fields, grid: ONE_BUCKET, isNumbersOnly: true },
      range: { fromMs, toMs },
      partitions,
      timeoutMs: SEARCH_MS_MAX - call.scanMs,
      accepts: (topic, field) => !readings.has(seriesKey({ topic, field })),
    });
    // The last reading of an unfinished scan may be outdated.
    if (result.partial !== undefined && !(result.partial.reason in OMISSIONS))
      return { readings, fromMs: toMs };
    for (const { topic, field, buckets } of result.list())
      for (const { lastMs, last } of buckets())
        readings.set(seriesKey({ topic, field }), {
          topic,
          field,
          previous: { timeMs: lastMs, value: last },
        });
    if (result.partial !== undefined) return { readings, fromMs: toMs };
    toMs = fromMs;
  }
  return { readings };
}
