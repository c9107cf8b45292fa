// Loads a plot from GET /api/v1/series in consecutive parts, which gives progress and keeps each request short.

import type { SeriesPoint, SeriesResponse } from '../../admin/series/schemas.ts';
import { ApiError, get } from '../api/client.ts';
import { parseAddressTime } from '../format/times.ts';
import { type Query, withQuery } from '../state/route.ts';
import { partsOf, type Range, stepOf } from './range.ts';

export type Series = Omit<SeriesResponse['series'][number], 'notNumbers'>;

export const lastValueOf = ({ points, previous }: Series): number => points.at(-1)?.last ?? previous!.value;

type Limits = Pick<SeriesResponse, 'retention' | 'previousFromMs' | 'isHeldBack'>;

/** A query that has reached the hub's time limit continues from the hub's cache when it is repeated. */
const ATTEMPTS_MAX = 10;

export interface PlotQuery {
  readonly filters: readonly string[];
  /** Empty for every numeric field. */
  readonly field: string;
  /** Empty for the last day, or less if all readings are newer. */
  readonly from: string;
  readonly to: string;
  readonly kafkaTopic: string | undefined;
  /** Buckets and printed times follow this zone. */
  readonly timeZone: string;
}

export interface Plot extends Range, Limits {
  /** By the hub's clock. */
  readonly nowMs: number;
  readonly stepMs: number;
  readonly timeZone: string;
  readonly series: readonly Series[];
  readonly notNumbers: number;
  /** The reasons why parts are incomplete. */
  readonly partialMessages: readonly string[];
  readonly parts: number;
  readonly loadedParts: number;
}

/** Yields the empty plot, and then the plot so far after each part. */
export async function* loadPlot(query: PlotQuery, signal: AbortSignal): AsyncGenerator<Plot> {
  const filters = new URLSearchParams(query.filters.map((filter) => ['filter', filter]));
  const { field, kafkaTopic } = query;
  let { timeZone } = query;
  async function request(range: Query): Promise<SeriesResponse> {
    const path = withQuery(`series?${filters}`, { field: field || '*', kafkaTopic, timeZone, ...range });
    for (let attempt = 1; ; attempt++) {
      const response = await get<SeriesResponse>(path, signal);
      if (response.partialReason !== 'time' || attempt === ATTEMPTS_MAX) return response;
    }
  }
  // The hub's clock defines "now", because the browser's may differ.
  const requestRange = () => request({ from: 'earliest', rangeOnly: true });
  const stored = await requestRange().catch((error: unknown) => {
    if (!(error instanceof ApiError && error.message.startsWith('timeZone:'))) throw error;
    // The zone can be Etc/Unknown, or newer than the hub's time zone database.
    timeZone = 'UTC';
    return requestRange();
  });
  const toMs = parseAddressTime(query.to, stored.toMs);
  const fromMs =
    query.from === 'earliest'
      ? Math.min(stored.fromMs, toMs - 1)
      : parseAddressTime(query.from || '-24h', stored.toMs);
  if (fromMs >= toMs) throw new Error('The start of the range must be before its end.');
  const stepMs = stepOf({ fromMs, toMs });
  const parts = partsOf({ fromMs, toMs }, stepMs);
  let plot: Plot = {
    fromMs,
    toMs,
    nowMs: stored.toMs,
    stepMs,
    timeZone,
    series: [],
    notNumbers: 0,
    partialMessages: [],
    parts: parts.length,
    loadedParts: 0,
  };
  yield plot;
  for (const part of parts) {
    const previous = String(part.fromMs === fromMs);
    plot = withOlderPart(plot, await request({ from: part.fromMs, to: part.toMs, step: stepMs, previous }));
    yield plot;
  }
  const startMs = query.from === '' ? fittedStart(plot) : undefined;
  if (startMs !== undefined) yield* loadPlot({ ...query, from: String(startMs) }, signal);
  if (query.from !== 'earliest' || fromMs === 0) return;
  // Late or imported readings can be older than the first record. After the parts, the hub knows where to look.
  const older = await request({ from: 'earliest', to: fromMs, step: '1000d' });
  if (older.series.length > 0) yield* loadPlot({ ...query, from: String(older.fromMs) }, signal);
}

/** The time of the first reading, if the series began in the later half of the plot. */
function fittedStart({ series, fromMs, toMs, partialMessages }: Plot): number | undefined {
  if (series.length === 0 || partialMessages.length > 0) return undefined;
  const startMs = Math.min(...series.map(({ previous, points }) => (previous ?? points[0]!).timeMs));
  return startMs > (fromMs + toMs) / 2 ? startMs : undefined;
}

function withOlderPart(plot: Plot, part: SeriesResponse): Plot {
  const keyOf = ({ topic, field }: Series) => JSON.stringify([topic, field]);
  const merged = new Map(plot.series.map((series) => [keyOf(series), series]));
  for (const series of part.series) {
    const newer = merged.get(keyOf(series))?.points ?? [];
    merged.set(keyOf(series), { ...series, points: joinPoints(series.points, newer) });
  }
  const messages = part.isPartial ? [part.partialMessage ?? 'The hub reached a limit.'] : [];
  return {
    ...plot,
    retention: part.retention,
    isHeldBack: plot.isHeldBack ?? part.isHeldBack,
    previousFromMs: part.previousFromMs,
    series: [...merged.values()].sort((a, b) => a.topic.localeCompare(b.topic, 'en', { numeric: true })),
    notNumbers: plot.notNumbers + part.notNumbers,
    partialMessages: [...new Set([...plot.partialMessages, ...messages])],
    loadedParts: plot.loadedParts + 1,
  };
}

/** Buckets follow local time, so two parts can share one. */
function joinPoints(older: readonly SeriesPoint[], newer: readonly SeriesPoint[]): SeriesPoint[] {
  const [a, b] = [older.at(-1), newer[0]];
  if (a === undefined || a.timeMs !== b?.timeMs) return [...older, ...newer];
  const count = a.count + b.count;
  const avg = Number((a.avg * (a.count / count) + b.avg * (b.count / count)).toPrecision(15));
  const shared = { ...a, count, avg, min: Math.min(a.min, b.min), max: Math.max(a.max, b.max), last: b.last };
  return [...older.slice(0, -1), shared, ...newer.slice(1)];
}
