// Finds the counter resets of buckets whose readings were merged out of time order, by reading them again one by one.
// Late records, a series in several partitions and gaps in the cache all cause such buckets.
import { counterReset } from '../../series/buckets.ts';
import { epochGrid, type TimeRange } from '../../series/query.ts';
import type { Bucket, Series } from '../../series/result.ts';
import { FILTERS_MAX } from '../series/schemas.ts';
import { requireComplete, type Scans, type SeriesFilter } from './scans.ts';

const EVERY_READING = epochGrid(1);
/** Bounds the number of scans that scattered buckets cause. */
const RANGES_MAX = 16;

interface Recount extends TimeRange {
  readonly count: number;
  resets: number;
  previous: number | undefined;
}

/** Returns the same series, with a number as the `resets` of every bucket. @throws AdminError */
export async function resolveResets(scans: Scans, selector: SeriesFilter, list: Series[]): Promise<Series[]> {
  const recounts = new Map<string, Recount[]>();
  const topics = new Set<string>();
  for (const series of list) {
    await scans.waitForTurn();
    const unknown = [...series.buckets()].filter(({ resets }) => Number.isNaN(resets));
    if (unknown.length === 0) continue;
    topics.add(series.topic);
    recounts.set(
      keyOf(series),
      unknown.map(({ firstMs, lastMs, count }) => ({
        fromMs: firstMs,
        toMs: lastMs + 1,
        count,
        resets: 0,
        previous: undefined,
      })),
    );
  }
  if (recounts.size === 0) return list;
  const filter: SeriesFilter = {
    filters: selector.filters,
    fields: selector.fields,
    accepts: (topic, field) => recounts.has(keyOf({ topic, field })),
    ...(topics.size <= FILTERS_MAX && { topics: [...topics] }),
  };
  for (const range of coveringRanges([...recounts.values()].flat()))
    for await (const series of readInOrder(scans, filter, range))
      recount(recounts.get(keyOf(series))!, series.buckets());
  return list.map((series) => ({
    ...series,
    buckets: () => withResets(series.buckets(), recounts.get(keyOf(series)) ?? []),
  }));
}

function keyOf({ topic, field }: Pick<Series, 'topic' | 'field'>): string {
  return `${topic}\0${field}`;
}

type CountedRange = { fromMs: number; toMs: number; count: number };

/** Disjoint, and in time order. */
function coveringRanges(recounts: Recount[]): CountedRange[] {
  recounts.sort((left, right) => left.fromMs - right.fromMs);
  const gapMsMin = (recounts.at(-1)!.fromMs - recounts[0]!.fromMs) / RANGES_MAX;
  const ranges: CountedRange[] = [];
  for (const { fromMs, toMs, count } of recounts) {
    const last = ranges.at(-1);
    if (last === undefined || fromMs - last.toMs > gapMsMin) ranges.push({ fromMs, toMs, count });
    else {
      last.toMs = Math.max(last.toMs, toMs);
      last.count += count;
    }
  }
  return ranges;
}

/** Yields the series of consecutive parts of the range. Each part fits the limit of points. */
async function* readInOrder(
  scans: Scans,
  filter: SeriesFilter,
  { fromMs, toMs, count }: CountedRange,
): AsyncGenerator<Series> {
  let widthMs = Math.ceil(((toMs - fromMs) * (scans.pointsLeft + 1)) / (2 * count));
  for (let startMs = fromMs; startMs < toMs && !scans.isAbandoned;) {
    const range = { fromMs: startMs, toMs: Math.min(toMs, startMs + widthMs) };
    const result = await scans.run(filter, { range, grid: EVERY_READING });
    if (result.partial?.reason === 'points' && widthMs > 1) {
      widthMs = Math.ceil((range.toMs - startMs) / 4);
      continue;
    }
    requireComplete(result);
    if (result.byteLength === 0) widthMs *= 2;
    for (const series of result.list()) {
      await scans.waitForTurn();
      yield series;
    }
    startMs = range.toMs;
  }
}

/** Both arguments are in time order. */
function recount(recounts: readonly Recount[], readings: Iterable<Bucket>): void {
  let index = 0;
  for (const { firstMs, first, last, resets } of readings) {
    while (index < recounts.length && recounts[index]!.toMs <= firstMs) index++;
    const bucket = recounts[index];
    if (bucket === undefined || firstMs < bucket.fromMs) continue;
    bucket.resets += counterReset(bucket.previous ?? first, first);
    // Readings of one millisecond cannot be separated further.
    bucket.resets += Number.isNaN(resets) ? counterReset(first, last) : resets;
    bucket.previous = last;
  }
}

function* withResets(buckets: Iterable<Bucket>, recounts: readonly Recount[]): Generator<Bucket> {
  let index = 0;
  for (const bucket of buckets)
    yield Number.isNaN(bucket.resets) ? { ...bucket, resets: recounts[index++]!.resets } : bucket;
}
