import type { LogRecord } from '../api/types.ts';
import { numberAt, type View } from '../format/payload.ts';
import { linkWith, navigate, useParams } from '../state/route.ts';
import { Chart } from '../ui/chart.tsx';
import { Input } from '../ui/controls.tsx';
import { Empty } from '../ui/states.tsx';

const COLORS = ['kafka', 'mqtt', 'http', 'bad', 'muted'];

/** Plots the listed records: one line per key if there are few keys, otherwise a single line. */
export function RecordPlot({ records, view }: { records: readonly LogRecord[]; view: View }) {
  const { field = '' } = useParams<'field'>();
  const points = records
    .toSorted((a, b) => a.timestampMs - b.timestampMs || a.offset - b.offset)
    .map((record) => ({
      atMs: record.timestampMs,
      key: record.key,
      value: numberAt(record, field, view) ?? null,
    }))
    .filter(({ atMs, value }) => value !== null && atMs >= 0);
  const keys = [...new Set(points.map(({ key }) => key))].sort();
  const series = (keys.length <= COLORS.length ? keys : [undefined]).map((key, index) => ({
    label: key?.slice(0, 60) || field || 'Value',
    color: COLORS[index]!,
    values: points.map((point) => (key === undefined || point.key === key ? point.value : null)),
  }));
  return (
    <>
      <Input
        label="Field to plot"
        placeholder="The whole value, or a path such as sensor.temp"
        value={field}
        onChange={(value) => navigate(linkWith({ field: value }), 'replaceState')}
      />
      {points.length === 0 ? (
        <Empty title="No numbers to plot">Enter the path of a numeric field.</Empty>
      ) : (
        <Chart
          fitted
          label="Values over time"
          timesMs={points.map(({ atMs }) => atMs)}
          series={series}
          format={(value) => String(Number(value.toPrecision(7)))}
        />
      )}
    </>
  );
}
