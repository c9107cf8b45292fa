import { useMemo } from 'preact/hooks';
import type { LogRecord } from '../api/types.ts';
import { formatCount, formatReading, shorten } from '../format/numbers.ts';
import { numberAt, type View } from '../format/payload.ts';
import { linkWith, navigate, useParams } from '../state/route.ts';
import { Chart, type Series } from '../ui/chart.tsx';
import { Input } from '../ui/controls.tsx';
import { Empty } from '../ui/states.tsx';
import { keyText, lineKeys, numericFields, type Point } from './measurements.ts';

const LABEL_CHARACTERS = 60;

/** Plots the listed records with a line per key. Keys beyond the number of colours are drawn as dots. */
export function RecordPlot({ records, view }: { records: readonly LogRecord[]; view: View }) {
  const { field: entered = '' } = useParams<'field'>();
  const fields = useMemo(() => numericFields(records, view), [records, view]);
  const field = entered || (fields[0] ?? '');
  const points = useMemo(() => pointsOf(records, field, view), [records, field, view]);
  const keys = lineKeys(points);
  const otherKeys = new Set(points.map(({ key }) => key).filter((key) => !keys.includes(key)));
  const name = shorten(field, LABEL_CHARACTERS) || 'Value';
  const series: Series[] = keys.map((key, index) => ({
    label: shorten(key ?? '', LABEL_CHARACTERS) || name,
    color: `series-${index}`,
    values: points.map((point) => (point.key === key ? point.value : null)),
  }));
  if (otherKeys.size > 0)
    series.push({
      label: keys.length === 0 ? name : `${formatCount(otherKeys.size)} more`,
      color: 'muted',
      isScattered: true,
      values: points.map(({ key, value }) => (otherKeys.has(key) ? value : null)),
    });
  const choose = (value: string) => navigate(linkWith({ field: value }), 'replaceState');
  return (
    <>
      <div class="measurements">
        <Input
          label="Field to plot"
          placeholder={`${field || 'The whole value'}, or a path such as sensor.temp`}
          value={entered}
          onChange={choose}
        />
        {fields.length > 1 && (
          <fieldset class="segmented" aria-label="Numeric fields">
            {fields.map((path) => (
              <button key={path} type="button" aria-pressed={path === field} onClick={() => choose(path)}>
                {shorten(path, LABEL_CHARACTERS) || 'Value'}
              </button>
            ))}
          </fieldset>
        )}
      </div>
      {points.length === 0 ? (
        <Empty title="No numbers to plot">Enter the path of a numeric field.</Empty>
      ) : (
        <Chart
          fitted
          label="Values over time"
          timesMs={points.map(({ atMs }) => atMs)}
          series={series}
          format={formatReading}
        />
      )}
      {otherKeys.size > 0 && (
        <small>Dots belong to keys without a line. Filter by key or MQTT topic, or list more records.</small>
      )}
    </>
  );
}

function pointsOf(records: readonly LogRecord[], field: string, view: View): Point[] {
  return records
    .toSorted((a, b) => a.timestampMs - b.timestampMs || a.offset - b.offset)
    .flatMap((record) => {
      const value = numberAt(record, field, view);
      if (value === undefined || record.timestampMs < 0) return [];
      return { atMs: record.timestampMs, key: keyText(record), value };
    });
}
