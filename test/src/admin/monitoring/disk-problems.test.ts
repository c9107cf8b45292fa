import { expect, it } from 'vitest';
import type { LogDirView } from '../../../../protocols/port/index.ts';
import {
  lowSpaceProblem,
  sizeFitProblem,
  sizeLimitProblem,
} from '../../../../src/admin/monitoring/disk-problems.ts';
import { SpaceTrend } from '../../../../storage/files/space-trend.ts';

const MIB = 2 ** 20;
const DIR = { reserveBytes: 256 * MIB, logBytes: 0, excessBytes: 0 } as LogDirView;

/** The problem of a 2 GiB disk that was measured every second. */
function problemAfter(minutes: number, freeMibAt: (minute: number) => number, dir = DIR): string | undefined {
  const trend = new SpaceTrend();
  for (let second = 0; second <= minutes * 60; second++)
    trend.add(second * 1000, freeMibAt(second / 60) * MIB);
  const space = { totalBytes: 2048 * MIB, usableBytes: freeMibAt(minutes) * MIB };
  return lowSpaceProblem({ ...dir, forecast: trend.forecast(dir.reserveBytes) }, space, 'the disk');
}

it('warns of a small disk before the reserve stops writes', () => {
  expect(problemAfter(0, () => 470)).toBeUndefined();
  expect(problemAfter(0, () => 450)).toContain('194.0 MiB left for writes;');
  expect(problemAfter(1, (minute) => 470 - 20 * minute)).toContain('about 10 min');
});

it('warns a day ahead of steady growth, unless the size limit will end it', () => {
  expect(problemAfter(300, (minute) => 1900 - minute)).toContain('about 23 hours');
  expect(problemAfter(100, (minute) => 1900 - minute)).toBeUndefined();
  expect(problemAfter(300, (minute) => 1900 - minute, { ...DIR, retentionBytes: 500 * MIB })).toBeUndefined();
});

it('does not warn of a first burst, or of space that retention keeps freeing', () => {
  expect(problemAfter(2, (minute) => 1900 - 100 * minute)).toBeUndefined();
  expect(problemAfter(239, (minute) => 1900 - 20 * (minute % 20))).toBeUndefined();
});

it('names the size of logs that stay above their limit', () => {
  const dir = { ...DIR, logBytes: 11.4 * MIB, retentionBytes: 6 * MIB };
  expect(sizeLimitProblem(dir, 'the disk')).toBeUndefined();
  expect(sizeLimitProblem({ ...dir, excessBytes: MIB }, 'the disk')).toContain(
    '11.4 MiB, above the retention_size of 6.0 MiB',
  );
});

it('forecasts nothing while appends are rejected', () => {
  const dir = { ...DIR, isBelowReserve: true };
  expect(problemAfter(60, (minute) => 266 - minute / 60, dir)).toContain('0.0 MiB left for writes;');
});

it('warns of a size limit that cannot fit, counting the space that the logs already have', () => {
  const space = { totalBytes: 4096 * MIB, usableBytes: 1256 * MIB };
  const dir = { ...DIR, retentionBytes: 2048 * MIB };
  expect(sizeFitProblem(dir, space, 'the disk')).toContain('room for 1000.0 MiB');
  expect(sizeFitProblem({ ...dir, logBytes: 1048 * MIB }, space, 'the disk')).toBeUndefined();
});

it('does not warn of a small disk on which retention keeps room, unless other files take it', () => {
  // The sizes of `init --edge` for 300 MiB of free space.
  const edge = (logMib: number) => ({
    ...DIR,
    reserveBytes: 75 * MIB,
    retentionBytes: 157 * MIB,
    logBytes: logMib * MIB,
  });
  for (const logMib of [50, 110, 157, 180])
    expect(problemAfter(1, (minute) => 280 - logMib * minute, edge(logMib))).toBeUndefined();
  expect(problemAfter(0, () => 85, edge(157))).toContain('10.0 MiB left');
  expect(problemAfter(10, (minute) => 1250 - 100 * minute, edge(157))).toContain('175.0 MiB left');
  expect(problemAfter(0, () => 76, { ...edge(200), isBelowReserve: true })).toContain('0.0 MiB left');
});
