// Draws each series as steps of averages within a band from minimum to maximum. Dragging selects a range.

import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import type { SeriesPoint } from '../../admin/series/schemas.ts';
import { formatLocalTime, formatReading, formatTime, shorten } from '../format/numbers.ts';
import { useStore } from '../state/store.ts';
import { theme } from '../state/theme.ts';
import { KEYBOARD_LEGEND } from '../ui/legend.ts';
import { lastValueOf, type Plot, type Series } from './load.ts';
import type { Range } from './range.ts';
import { stepsOf } from './steps.ts';

const HEIGHT = 340;
const LABEL_CHARACTERS = 60;
const DRAG_PIXELS_MIN = 4;

interface Props {
  plot: Plot;
  series: readonly Series[];
  /** The topics whose lines are switched off. */
  hidden: readonly string[];
  onHide(topics: string[]): void;
  onZoom(range: Range): void;
}

export function BandChart(props: Props) {
  const container = useRef<HTMLElement>(null);
  const drawn = useRef<uPlot>(null);
  const currentTheme = useStore(theme);
  useLayoutEffect(() => {
    const element = container.current!;
    const tables = props.series.map(
      // uPlot draws no series that lacks data.
      ({ points, previous }): uPlot.AlignedData =>
        points.length === 0
          ? [[props.plot.fromMs], [previous!.value]]
          : [points.map(({ timeMs }) => timeMs), points.map(({ avg }) => avg)],
    );
    const chart = new uPlot(chartOptions(props, element), uPlot.join(tables), element);
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    drawn.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [currentTheme, props.series]);
  // A new chart would take the focus from its legend.
  useLayoutEffect(() => {
    for (const [index, { topic }] of props.series.entries()) {
      const show = !props.hidden.includes(topic);
      if (drawn.current!.series[index + 1]!.show !== show) drawn.current!.setSeries(index + 1, { show });
    }
  }, [props.hidden.join('\n')]);
  return <figure ref={container} class="chart" aria-label="History" />;
}

function chartOptions({ plot, series, hidden, onHide, onZoom }: Props, element: HTMLElement): uPlot.Options {
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = {
    stroke: color('muted'),
    font: `11px ${style.fontFamily}`,
    ticks: { show: false },
    grid: { stroke: color('border'), width: 1 },
  };
  const shownOf = (chart: uPlot) => series.filter((_, index) => chart.series[index + 1]!.show);
  return {
    ms: 1,
    tzDate: (timeMs) => uPlot.tzDate(new Date(timeMs), plot.timeZone),
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 32, 0, 0],
    plugins: [KEYBOARD_LEGEND],
    cursor: { y: false, drag: { x: true, y: false, setScale: false, dist: DRAG_PIXELS_MIN } },
    scales: {
      x: {
        range: () => [
          Math.min(plot.fromMs, ...series.map(({ points }) => points[0]?.timeMs ?? plot.fromMs)),
          plot.toMs,
        ],
      },
      y: { range: (chart) => valueRange(shownOf(chart)) },
    },
    axes: [
      {
        ...axis,
        size: 40,
        space: 90,
        values: (_chart, ticks, _axis, _space, stepMs) => tickLabels(ticks, stepMs, plot.timeZone),
      },
      {
        ...axis,
        size: (_chart, labels) => 20 + 6.5 * Math.max(2, ...(labels ?? []).map(({ length }) => length)),
        values: (_chart, ticks) => ticks.map(formatReading),
      },
    ],
    series: [
      {
        label: 'Time',
        value: (_chart, timeMs) =>
          timeMs ? formatTime(timeMs, plot.stepMs < 1000 ? 'ms' : 's', plot.timeZone) : '',
      },
      ...series.map(({ topic, points }, index): uPlot.Series => {
        const byTime = new Map(points.map((point) => [point.timeMs, point]));
        return {
          label: shorten(topic, LABEL_CHARACTERS),
          show: !hidden.includes(topic),
          stroke: color(`series-${index}`),
          paths: () => null,
          points: { show: false },
          value: (chart, _value, _series, at) =>
            at === null
              ? formatReading(lastValueOf(series[index]!))
              : pointLabel(byTime.get(chart.data[0][at]!)),
        };
      }),
    ],
    hooks: {
      drawSeries: [(chart, index) => draw(chart, plot, series[index - 1]!, color(`series-${index - 1}`))],
      setSeries: [
        (chart) =>
          onHide(series.filter((_, index) => !chart.series[index + 1]!.show).map(({ topic }) => topic)),
      ],
      setSelect: [
        (chart) => {
          const { left, width } = chart.select;
          if (width > 0)
            onZoom({ fromMs: chart.posToVal(left, 'x'), toMs: chart.posToVal(left + width, 'x') });
        },
      ],
    },
  };
}

/** Covers the bands, so that a single extreme reading is always on the chart. */
function valueRange(series: readonly Series[]): uPlot.Range.MinMax {
  const values = series.flatMap(({ points, previous }) =>
    points.flatMap(({ min, max }) => [min, max]).concat(previous?.value ?? []),
  );
  return values.length === 0 ? [0, 1] : uPlot.rangeNum(Math.min(...values), Math.max(...values), 0.1, true);
}

function draw(chart: uPlot, plot: Plot, series: Series, color: string): void {
  const { ctx } = chart;
  const { pxRatio } = uPlot;
  const x = (timeMs: number) => chart.valToPos(Math.min(timeMs, plot.toMs), 'x', true);
  const y = (value: number) => chart.valToPos(value, 'y', true);
  const [band, line, staleLine] = [new Path2D(), new Path2D(), new Path2D()];
  // The minimum width keeps a spike visible that is narrower than a pixel.
  for (const { timeMs, min, max } of series.points)
    band.rect(x(timeMs), y(max), Math.max(2 * pxRatio, x(timeMs + plot.stepMs) - x(timeMs)), y(min) - y(max));
  const steps = stepsOf(series, plot);
  for (const [index, { fromMs, toMs, value, isStale }] of steps.entries()) {
    const path = isStale ? staleLine : line;
    path.moveTo(x(fromMs), y(steps[index - 1]?.value ?? value));
    path.lineTo(x(fromMs), y(value));
    path.lineTo(x(toMs), y(value));
  }
  // A device's only reading can be too recent for a visible line.
  const newest = series.points.at(-1);
  if (newest !== undefined) {
    line.moveTo(x(newest.timeMs), y(newest.avg));
    line.arc(x(newest.timeMs), y(newest.avg), 1.5 * pxRatio, 0, 2 * Math.PI);
  }
  ctx.save();
  Object.assign(ctx, {
    fillStyle: `${color}60`,
    strokeStyle: color,
    lineWidth: 1.5 * pxRatio,
    lineJoin: 'round',
    lineCap: 'round',
  });
  ctx.fill(band);
  ctx.stroke(line);
  ctx.setLineDash([3 * pxRatio, 5 * pxRatio]);
  ctx.stroke(staleLine);
  ctx.restore();
}

function pointLabel(point: SeriesPoint | undefined): string {
  if (point === undefined) return '–';
  const { min, max, avg } = point;
  if (min === max) return formatReading(min);
  return `${formatReading(Number(avg.toPrecision(6)))} (${formatReading(min)} to ${formatReading(max)})`;
}

/** The first tick, and the first of each day, also show the date. */
function tickLabels(ticks: readonly number[], stepMs: number, timeZone: string): string[] {
  const times = ticks.map((tick) => formatLocalTime(Math.round(tick), 'ms', timeZone));
  return times.map((time, index) => {
    const date = time.slice(0, 10);
    if (stepMs >= 86_400_000) return date;
    const clock = time.slice(11, stepMs >= 60_000 ? 16 : stepMs >= 1000 ? 19 : undefined);
    return times[index - 1]?.startsWith(date) ? clock : `${clock}\n${date}`;
  });
}
