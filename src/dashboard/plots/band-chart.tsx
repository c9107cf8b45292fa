// Draws each series as a line of averages within a band from minimum to maximum. Dragging selects a range.
import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { formatReading, formatTime, shorten } from '../format/numbers.ts';
import { useStore } from '../state/store.ts';
import { theme } from '../state/theme.ts';
import type { Plot, Point, Series } from './load.ts';
import type { Range } from './range.ts';

const HEIGHT = 340;
const LABEL_CHARACTERS = 60;
/** A line is interrupted where a series is silent for this many times its usual interval. */
const GAP_FACTOR = 5;
const DRAG_PIXELS_MIN = 4;

interface Props {
  plot: Plot;
  series: readonly Series[];
  onZoom(range: Range): void;
}

export function BandChart(props: Props) {
  const container = useRef<HTMLElement>(null);
  const currentTheme = useStore(theme);
  useLayoutEffect(() => {
    const element = container.current!;
    const tables = props.series.map(
      ({ points }): uPlot.AlignedData => [points.map(({ timeMs }) => timeMs), points.map(({ avg }) => avg)],
    );
    const chart = new uPlot(chartOptions(props, element), uPlot.join(tables), element);
    const observer = new ResizeObserver(() => chart.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [currentTheme, props.series]);
  return <figure ref={container} class="chart" aria-label="History" />;
}

function chartOptions({ plot, series, onZoom }: Props, element: HTMLElement): uPlot.Options {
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
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 32, 0, 0],
    cursor: { y: false, drag: { x: true, y: false, setScale: false, dist: DRAG_PIXELS_MIN } },
    scales: {
      x: { range: () => [plot.fromMs - (plot.fromMs % plot.stepMs), plot.toMs] },
      y: { range: (chart) => valueRange(shownOf(chart)) },
    },
    axes: [
      {
        ...axis,
        size: 40,
        space: 90,
        values: (_chart, ticks, _axis, _space, stepMs) => tickLabels(ticks, stepMs),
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
        value: (_chart, timeMs) => (timeMs ? formatTime(timeMs, plot.stepMs < 1000 ? 'ms' : 's') : ''),
      },
      ...series.map(({ topic, points }, index): uPlot.Series => {
        const byTime = new Map(points.map((point) => [point.timeMs, point]));
        return {
          label: shorten(topic, LABEL_CHARACTERS),
          stroke: color(`series-${index}`),
          paths: () => null,
          points: { show: false },
          value: (chart, _value, _series, at) =>
            at === null ? formatReading(points.at(-1)!.last) : pointLabel(byTime.get(chart.data[0][at]!)),
        };
      }),
    ],
    hooks: {
      drawSeries: [(chart, index) => draw(chart, series[index - 1]!.points, color(`series-${index - 1}`))],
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
  const points = series.flatMap((one) => one.points);
  if (points.length === 0) return [0, 1];
  return uPlot.rangeNum(
    Math.min(...points.map(({ min }) => min)),
    Math.max(...points.map(({ max }) => max)),
    0.1,
    true,
  );
}

function draw(chart: uPlot, points: readonly Point[], color: string): void {
  const { ctx } = chart;
  const x = ({ timeMs }: Point) => chart.valToPos(timeMs, 'x', true);
  const y = (value: number) => chart.valToPos(value, 'y', true);
  ctx.save();
  ctx.lineJoin = 'round';
  ctx.lineCap = 'round';
  for (const run of runsOf(points)) {
    const band = new Path2D();
    const line = new Path2D();
    for (const point of run) band.lineTo(x(point), y(point.max));
    for (const point of run.toReversed()) band.lineTo(x(point), y(point.min));
    for (const point of run) line.lineTo(x(point), y(point.avg));
    if (run.length === 1) line.arc(x(run[0]!), y(run[0]!.avg), 1.5 * uPlot.pxRatio, 0, 2 * Math.PI);
    Object.assign(ctx, { fillStyle: `${color}30`, strokeStyle: `${color}70`, lineWidth: uPlot.pxRatio });
    ctx.fill(band);
    // The outline keeps a spike visible that is narrower than a pixel.
    ctx.stroke(band);
    Object.assign(ctx, { strokeStyle: color, lineWidth: 1.5 * uPlot.pxRatio });
    ctx.stroke(line);
  }
  ctx.restore();
}

/** Splits a series where its device was silent. */
function runsOf(points: readonly Point[]): Point[][] {
  const intervals = points.slice(1).map(({ timeMs }, index) => timeMs - points[index]!.timeMs);
  const gapMs = GAP_FACTOR * (intervals.toSorted((a, b) => a - b)[intervals.length >> 1] ?? 0);
  const runs: Point[][] = [];
  for (const [index, point] of points.entries()) {
    if (index === 0 || intervals[index - 1]! > gapMs) runs.push([]);
    runs.at(-1)!.push(point);
  }
  return runs;
}

function pointLabel(point: Point | undefined): string {
  if (point === undefined) return '–';
  const { min, max, avg } = point;
  if (min === max) return formatReading(min);
  return `${formatReading(Number(avg.toPrecision(6)))} (${formatReading(min)} to ${formatReading(max)})`;
}

/** The first tick, and the first of each day, also show the date. */
function tickLabels(ticks: readonly number[], stepMs: number): string[] {
  const times = ticks.map((tick) => formatTime(Math.round(tick), 'ms'));
  return times.map((time, index) => {
    const date = time.slice(0, 10);
    if (stepMs >= 86_400_000) return date;
    const clock = time.slice(11, stepMs >= 60_000 ? 16 : stepMs >= 1000 ? 19 : undefined);
    return times[index - 1]?.startsWith(date) ? clock : `${clock}\n${date}`;
  });
}
