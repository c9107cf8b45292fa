// Measures a curve. At each point, samples alternate between a hub of that size and a hub of the smallest size, so that
// machine noise affects both. The first point compares two identical hubs and therefore shows the noise level.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { killChildrenExcept, runningChildren } from '../../helpers/child.ts';
import { median } from '../statistics.ts';
import type { Curve, Figure, Fixture, Sample } from './curve.ts';

const WARM_UPS = 2;

export interface Spread {
  readonly median: number;
  readonly lowest: number;
  readonly highest: number;
}

export interface MeasuredPoint {
  readonly point: number;
  /** Microseconds per unit of work. */
  readonly cpu: Spread;
  readonly wall: Spread;
  /** Median of the per-round ratios to the smallest hub. */
  readonly cpuRatio: number;
  readonly wallRatio: number;
}

export interface MeasuredFigure {
  readonly name: string;
  readonly unit: string;
  readonly expectation: string;
  readonly points: readonly MeasuredPoint[];
}

export interface MeasuredCurve {
  readonly name: string;
  readonly figures: readonly MeasuredFigure[];
  readonly failed: readonly { readonly point: number; readonly message: string }[];
}

export interface CurveOptions {
  readonly rounds: number;
  /** Larger points are skipped. */
  readonly pointMax: number;
  /** Holds the hubs' data, and is emptied afterwards. */
  readonly directory: string;
  readonly printLine: (line: string) => void;
}

export async function measureCurve(curve: Curve, options: CurveOptions): Promise<MeasuredCurve> {
  const measured = curve.figures.map((figure) => ({ figure, points: [] as MeasuredPoint[] }));
  const failed: { point: number; message: string }[] = [];
  for (const point of curve.points) {
    if (point > options.pointMax) continue;
    const startMs = performance.now();
    try {
      await measurePoint(curve, point, options, (index, result) => measured[index]?.points.push(result));
      const seconds = ((performance.now() - startMs) / 1000).toFixed(0);
      options.printLine(`  ${curve.axis.format(point)}: measured in ${seconds} s`);
    } catch (error) {
      // Continue with the remaining points.
      const message = error instanceof Error ? error.message : String(error);
      failed.push({ point, message });
      options.printLine(`  ${curve.axis.format(point)}: FAILED: ${message}`);
    }
  }
  return {
    name: curve.name,
    figures: measured.map(({ figure: { name, unit, expectation }, points }) => ({
      name,
      unit,
      expectation,
      points,
    })),
    failed,
  };
}

async function measurePoint(
  curve: Curve,
  point: number,
  { rounds, directory }: CurveOptions,
  onMeasured: (figure: number, result: MeasuredPoint) => void,
): Promise<void> {
  const [smallest = point] = curve.points;
  const fixtures: Fixture[] = [];
  const before = runningChildren();
  try {
    for (const [name, size] of [
      ['smallest', smallest],
      ['measured', point],
    ] as const)
      fixtures.push(await curve.open(size, join(directory, name)));
    for (const [index, figure] of curve.figures.entries())
      onMeasured(index, await measureFigure(figure, fixtures, point, rounds));
  } finally {
    for (const fixture of fixtures) await fixture.close();
    // A fixture whose setup failed leaves its hub running.
    await killChildrenExcept(before);
    for (const name of ['smallest', 'measured'])
      rmSync(join(directory, name), { recursive: true, force: true });
  }
}

async function measureFigure(
  figure: Figure,
  [smallest, measured]: readonly Fixture[],
  point: number,
  rounds: number,
): Promise<MeasuredPoint> {
  if (smallest === undefined || measured === undefined) throw new Error('two hubs are needed');
  // A single round is a smoke test and needs no warm-up.
  const warmUps = figure.isCold === true ? 0 : Math.min(WARM_UPS, rounds - 1);
  for (let round = 0; round < warmUps; round++)
    for (const fixture of [smallest, measured]) await figure.measure(fixture);
  const pairs: { readonly base: Sample; readonly sample: Sample }[] = [];
  for (let round = 0; round < rounds; round++) {
    // Alternate the order to cancel its effect.
    const isBaseFirst = round % 2 === 0;
    const first = await figure.measure(isBaseFirst ? smallest : measured);
    const second = await figure.measure(isBaseFirst ? measured : smallest);
    pairs.push(isBaseFirst ? { base: first, sample: second } : { base: second, sample: first });
  }
  const ratio = (costOf: (sample: Sample) => number): number =>
    median(pairs.map(({ base, sample }) => costOf(sample) / costOf(base)));
  const samples = pairs.map(({ sample }) => sample);
  return {
    point,
    cpu: spreadOf(samples.map(cpuCost)),
    wall: spreadOf(samples.map(wallCost)),
    cpuRatio: significant(ratio(cpuCost)),
    wallRatio: significant(ratio(wallCost)),
  };
}

const cpuCost = ({ cpuMicroseconds, units }: Sample): number => cpuMicroseconds / units;
const wallCost = ({ wallMicroseconds, units }: Sample): number => wallMicroseconds / units;

function spreadOf(values: readonly number[]): Spread {
  return {
    median: significant(median(values)),
    lowest: significant(Math.min(...values)),
    highest: significant(Math.max(...values)),
  };
}

function significant(value: number): number {
  return Number(value.toPrecision(3));
}
