import type { LogRecord } from '../api/types.ts';
import { numberAt, renderValue, type View } from '../format/payload.ts';
import { linkWith, navigate, useParams } from '../state/route.ts';
import { Chart } from '../ui/chart.tsx';
import { Input } from '../ui/controls.tsx';
import { Empty } from '../ui/states.tsx';

const COLORS = ['kafka', 'mqtt', 'http', 'bad', 'muted'];
const FIELD_SEARCH_RECORDS = 20;

/** The whole value if any value is a number, otherwise the first numeric top-level field. */
function defaultField(records: readonly LogRecord[], view: View): string {
  if (records.some((record) => numberAt(record, '', view) !== undefined)) return '';
  for (const record of records.slice(0, FIELD_SEARCH_RECORDS)) {
    const value: unknown = JSON.parse(renderValue(record, view === 'msgpack' ? view : 'json') ?? 'null');
    for (const [name, member] of Object.entries(value ?? {}))
      if (Number.isFinite(member) && !name.includes('.')) return name;
  }
  return '';
}

/** Plots the listed records: one line per key if there are few keys, otherwise a single line. */
export function RecordPlot({ records, view }: { records: readonly LogRecord[]; view: View }) {
  const { field: entered = '' } = useParams<'field'>();
  const field = entered || defaultField(records, view);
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
        placeholder={`${field || 'The whole value'}, or a path such as sensor.temp`}
        value={entered}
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
