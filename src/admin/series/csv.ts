// The CSV form of series, with one row per bucket. The CLI imports this file too.
import { csvHeader, csvRow, csvTime } from '../csv.ts';
import type { SeriesPoint } from './schemas.ts';

interface CsvSeries {
  readonly topic: string;
  readonly field: string | null;
  readonly points: Iterable<SeriesPoint>;
}

export function* seriesCsv(series: Iterable<CsvSeries>): Generator<string> {
  yield csvHeader(['topic', 'field', 'timeUtc', 'timeMs', 'count', 'min', 'max', 'avg', 'first', 'last']);
  for (const { topic, field, points } of series)
    for (const { timeMs, count, min, max, avg, first, last } of points)
      yield csvRow([topic, field, csvTime(timeMs), timeMs, count, min, max, avg, first, last]);
}
