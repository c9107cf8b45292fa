// Summarizes each series of a plot. Its minimum and maximum link to the time at which they occurred.

import type { SeriesPoint } from '../../admin/series/schemas.ts';
import { formatCount, formatReading, formatTime } from '../format/numbers.ts';
import { linkWith } from '../state/route.ts';
import { Table } from '../ui/table.tsx';
import { lastValueOf, type Plot, type Series } from './load.ts';
import { rangeParams } from './range.ts';

/** The buckets shown on each side of an extreme. */
const CONTEXT_BUCKETS = 5;

const countOf = ({ points }: Series) => points.reduce((sum, { count }) => sum + count, 0);

export function SeriesTable({ plot, series }: { plot: Plot; series: readonly Series[] }) {
  const extreme = ({ timeMs }: SeriesPoint, value: number) => {
    const marginMs = CONTEXT_BUCKETS * plot.stepMs;
    const range = rangeParams({ fromMs: timeMs - marginMs, toMs: timeMs + plot.stepMs + marginMs });
    return (
      <a href={linkWith(range)} title="Zoom to this reading">
        {formatReading(value)}
      </a>
    );
  };
  return (
    <Table
      rows={series}
      columns={[
        {
          title: 'Topic',
          class: 'mono fill',
          cell: ({ topic }) => (
            <a href={linkWith({ filter: topic, hide: '' })} title="Plot only this topic">
              {topic}
            </a>
          ),
        },
        { title: 'Readings', class: 'number optional', cell: (row) => formatCount(countOf(row)) },
        {
          title: 'Minimum',
          class: 'number',
          cell: ({ points }) => {
            if (points.length === 0) return '–';
            const lowest = points.reduce((best, point) => (point.min < best.min ? point : best));
            return extreme(lowest, lowest.min);
          },
        },
        {
          title: 'Average',
          class: 'number optional',
          cell: (row) => {
            if (row.points.length === 0) return '–';
            const sum = row.points.reduce((total, { avg, count }) => total + avg * count, 0);
            return formatReading(Number((sum / countOf(row)).toPrecision(6)));
          },
        },
        {
          title: 'Maximum',
          class: 'number',
          cell: ({ points }) => {
            if (points.length === 0) return '–';
            const highest = points.reduce((best, point) => (point.max > best.max ? point : best));
            return extreme(highest, highest.max);
          },
        },
        {
          title: 'Last',
          class: 'number optional',
          cell: (row) =>
            formatReading(lastValueOf(row)) +
            (row.points.length === 0 ? ` since ${formatTime(row.previous!.timeMs, 's', plot.timeZone)}` : ''),
        },
      ]}
    />
  );
}
