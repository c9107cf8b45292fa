// Renders scale results as tables, plots and a section of docs/benchmarks.md.
import { type Plot, plotCurves } from '../plot.ts';
import type { Curve } from './curve.ts';
import type { MeasuredCurve, MeasuredFigure, MeasuredPoint } from './measure.ts';

/** A curve is flat if no point costs more than this multiple of the smallest. */
export const FLAT_RATIO_MAX = 1.3;

export function isFlat({ points }: MeasuredFigure): boolean {
  return points.every(({ cpuRatio }) => cpuRatio <= FLAT_RATIO_MAX);
}

function trendOf(figure: MeasuredFigure): string {
  if (figure.points.length === 0) return 'not measured';
  if (isFlat(figure)) return 'flat';
  return figure.expectation === 'flat' ? '**not flat**' : 'grows as expected';
}

/** Lists the reasons for the curves that grow as expected. */
export function reasonsOf({ figures }: MeasuredCurve): string {
  return figures
    .filter((figure) => !isFlat(figure) && figure.expectation !== 'flat')
    .map(({ name, expectation }) => `- _${name}_: ${expectation}.`)
    .join('\n');
}

export interface CurvePlot {
  /** File name in docs/images/. */
  readonly file: string;
  readonly svg: string;
}

export function plotsOf(curve: Curve, measured: MeasuredCurve): CurvePlot[] {
  const plots = [{ file: `${curve.name}.svg`, svg: plotCurves(plotOf(curve, measured, () => 1, undefined)) }];
  const { alsoPer } = curve;
  if (alsoPer !== undefined) {
    const svg = plotCurves(plotOf(curve, measured, alsoPer.perUnit, alsoPer.unit));
    plots.push({ file: `${curve.name}-per-${alsoPer.unit.toLowerCase()}.svg`, svg });
  }
  return plots;
}

function plotOf(
  curve: Curve,
  measured: MeasuredCurve,
  divisorOf: (point: number) => number,
  unit: string | undefined,
): Plot {
  const units = new Set(measured.figures.map((figure) => figure.unit));
  const unitLabel = unit ?? (units.size === 1 ? [...units][0] : 'unit');
  return {
    title: `${curve.title}: hub CPU time per ${unitLabel}`,
    x: { label: curve.axis.label, format: curve.axis.format, ticks: curve.points },
    y: { label: `CPU time per ${unitLabel}`, format: shortTime },
    series: measured.figures.map((figure) => ({
      name: figure.name.length > 34 ? `${figure.name.slice(0, 33)}…` : figure.name,
      points: figure.points.map(({ point, cpu }) => {
        const divisor = divisorOf(point);
        return {
          x: point,
          y: cpu.median / divisor,
          lowest: cpu.lowest / divisor,
          highest: cpu.highest / divisor,
        };
      }),
    })),
  };
}

/** A Markdown table: a row for each figure, a column for each point. */
export function tableOf(curve: Curve, measured: MeasuredCurve): string {
  const points = curve.points.filter((point) =>
    measured.figures.some((figure) => figure.points.some((result) => result.point === point)),
  );
  const rows = [
    ['CPU time', ...points.map(curve.axis.format), 'wall time, first to last', ''],
    ...measured.figures.map((figure) => [
      `${figure.name}, per ${figure.unit}`,
      ...points.map((point) => cellOf(figure.points.find((result) => result.point === point))),
      wallOf(figure.points),
      trendOf(figure),
    ]),
  ];
  return markdown(rows);
}

function cellOf(point: MeasuredPoint | undefined): string {
  return point === undefined ? '' : `${shortTime(point.cpu.median)} (${point.cpuRatio.toFixed(2)})`;
}

function wallOf(points: readonly MeasuredPoint[]): string {
  const [first] = points;
  const last = points.at(-1);
  if (first === undefined || last === undefined) return '';
  return `${shortTime(first.wall.median)} – ${shortTime(last.wall.median)}`;
}

function markdown(rows: readonly (readonly string[])[]): string {
  const [head = [], ...body] = rows;
  return [head, head.map(() => '---'), ...body].map((row) => `| ${row.join(' | ')} |`).join('\n');
}

export function shortTime(microseconds: number): string {
  const [value, unit] =
    microseconds < 1
      ? [microseconds * 1000, 'ns']
      : microseconds < 1000
        ? [microseconds, 'µs']
        : microseconds < 1e6
          ? [microseconds / 1000, 'ms']
          : [microseconds / 1e6, 's'];
  return `${Number(value.toPrecision(3))} ${unit}`;
}

/** One row per operation with its cost at the first and last point. The linked plots show the other points. */
function summaryRows(curve: Curve, measured: MeasuredCurve): string[][] {
  const links = plotsOf(curve, measured).map(
    ({ file }, index) => `[${index === 0 ? curve.title : `per ${curve.alsoPer?.unit}`}](images/${file})`,
  );
  return measured.figures.map((figure, index) => {
    const ends = [...figure.points.slice(0, 1), ...figure.points.slice(-1)];
    const range = ends.map(({ point }) => curve.axis.format(point)).join(' → ');
    return [
      index === 0 ? `${links.join(', ')}: ${range}` : '',
      figure.name,
      `${ends.map(({ cpu }) => shortTime(cpu.median)).join(' → ')}/${figure.unit}`,
      isFlat(figure) || figure.expectation === 'flat' ? trendOf(figure) : figure.expectation,
    ];
  });
}

const MARKED = /<!-- scale -->\n[\s\S]*?<!-- \/scale -->/;

/** Replaces the summary table between the scale markers of `document`. */
export function withScale(
  document: string,
  curves: readonly Curve[],
  measured: readonly MeasuredCurve[],
  machine: string,
): string {
  if (!MARKED.test(document)) throw new Error('markers <!-- scale --> and <!-- /scale --> not found');
  const rows = curves.flatMap((curve) => {
    const found = measured.find(({ name }) => name === curve.name);
    return found === undefined ? [] : summaryRows(curve, found);
  });
  const table = markdown([['Dimension', 'Operation', 'CPU time', 'Trend'], ...rows]);
  const text = ['<!-- scale -->', machine, table, '<!-- /scale -->'].join('\n\n');
  // A replacer function prevents `$` from being interpreted.
  return document.replace(MARKED, () => text);
}
