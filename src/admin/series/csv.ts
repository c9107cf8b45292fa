// The CSV form of series, with one row per bucket. The CLI and the dashboard import this file too.
import { csvHeader, csvRow, csvTime } from '../csv.ts';

interface CsvSeries {
  readonly topic: string;
  readonly field: string | null;
  readonly points: Iterable<Record<'timeMs' | 'count' | 'min' | 'max' | 'avg' | 'first' | 'last', number>>;
}

export function* seriesCsv(series: Iterable<CsvSeries>): Generator<string> {
  yield csvHeader(['topic', 'field', 'timeUtc', 'timeMs', 'count', 'min', 'max', 'avg', 'first', 'last']);
  for (const { topic, field, points } of series)
    for (const { timeMs, count, min, max, avg, first, last } of points)
      yield csvRow([topic, field, csvTime(timeMs), timeMs, count, min, max, avg, first, last]);
}
