// A time series chart that follows the container's width and the theme.

import { useLayoutEffect, useRef } from 'preact/hooks';
import uPlot from 'uplot';
import { formatBytes, formatCompact, formatLocalTime } from '../format/numbers.ts';
import { useStore } from '../state/store.ts';
import { theme } from '../state/theme.ts';
import { KEYBOARD_LEGEND } from './legend.ts';
import { Empty } from './states.tsx';

const HEIGHT = 150;
const FITTED_HEIGHT = 230;
const POWERS_OF_TWO = Array.from({ length: 54 }, (_, exponent) => 2 ** exponent);

export interface Series {
  label: string;
  /** Names a CSS variable. */
  color: string;
  values: (number | null)[];
  /** Draws dots without a line. */
  isScattered?: boolean;
}

interface ChartProps {
  label: string;
  /** Ascending. */
  timesMs: readonly number[];
  series: readonly Series[];
  format?(value: number): string;
  /** Fits the vertical axis to the data instead of starting it at zero. */
  fitted?: boolean;
}

export function Chart(props: ChartProps) {
  if (props.timesMs.length < 2)
    return (
      <Empty title={props.fitted ? 'Only one value' : 'Collecting data'}>The chart needs two samples.</Empty>
    );
  return <Plot {...props} />;
}

function Plot(props: ChartProps) {
  const container = useRef<HTMLElement>(null);
  const plot = useRef<uPlot>(null);
  const currentTheme = useStore(theme);
  const labels = JSON.stringify(props.series.map(({ label, color }) => [label, color]));
  const data: uPlot.AlignedData = [
    props.timesMs.map((ms) => ms / 1000),
    ...props.series.map(({ values }) => values),
  ];
  useLayoutEffect(() => {
    const element = container.current!;
    const created = new uPlot(plotOptions(props, element), data, element);
    const observer = new ResizeObserver(() =>
      created.setSize({ width: element.clientWidth, height: created.height }),
    );
    observer.observe(element);
    plot.current = created;
    return () => {
      observer.disconnect();
      created.destroy();
    };
  }, [currentTheme, labels]);
  useLayoutEffect(() => plot.current?.setData(data));
  return <figure ref={container} class="chart" aria-label={props.label} />;
}

function plotOptions(
  { series, format = formatCompact, fitted }: ChartProps,
  element: HTMLElement,
): uPlot.Options {
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color('muted'), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  // Without a cursor, the legend shows each series' latest value.
  const legend =
    (print: (value: number) => string): uPlot.Series.Value =>
    (plot, value, seriesIndex, index) => {
      const shown =
        index === null ? Array.from(plot.data[seriesIndex] ?? []).findLast((item) => item !== null) : value;
      return shown === null || shown === undefined ? '–' : print(shown);
    };
  return {
    width: element.clientWidth,
    height: fitted ? FITTED_HEIGHT : HEIGHT,
    padding: [8, 24, 0, 0],
    plugins: [KEYBOARD_LEGEND],
    cursor: { y: false, drag: { x: false, y: false } },
    scales: fitted ? {} : { y: { range: (_plot, _min, max) => [0, Math.max(4, max * 1.1)] } },
    axes: [
      {
        ...axis,
        size: 26,
        space: 90,
        grid: { show: false },
        values: (_plot, ticks, _axis, _space, step) => ticks.map((tick) => timeLabel(tick, step)),
      },
      {
        ...axis,
        size: (_plot, labels) => 12 + 6.5 * Math.max(2, ...(labels ?? []).map(({ length }) => length)),
        ...(format === formatBytes && { incrs: POWERS_OF_TWO }),
        grid: { stroke: color('border'), width: 1 },
        values: (_plot, ticks) => ticks.map(format),
      },
    ],
    series: [
      { label: 'Time', value: legend((seconds) => timeLabel(seconds, 1)) },
      ...series.map((line) => ({
        label: line.label,
        stroke: color(line.color),
        ...(fitted ? {} : { fill: `${color(line.color)}18`, points: { show: false } }),
        ...(line.isScattered && {
          paths: () => null,
          points: { show: true, size: 3, fill: color(line.color) },
        }),
        width: 2,
        spanGaps: true,
        value: legend(format),
      })),
    ],
  };
}

function timeLabel(seconds: number, stepSeconds: number): string {
  const time = formatLocalTime(Math.round(seconds * 1000), 'ms');
  if (stepSeconds >= 86_400) return time.slice(0, 10);
  if (stepSeconds >= 3600) return time.slice(5, 16);
  if (stepSeconds >= 60) return time.slice(11, 16);
  return stepSeconds >= 1 ? time.slice(11, 19) : time.slice(11);
}
