import { expect, it } from 'vitest';
import { mayBecomeClear, verdictOf } from './bench/paired/verdict.ts';

const against100 = (...values: number[]) => values.map((value) => [value, 100] as const);

it.each([
  ['recordsPerSecond', [97, 98, 99], 'holds'],
  ['recordsPerSecond', [89, 90, 91], 'LOSES'],
  ['recordsPerSecond', [80, 100, 120], 'unclear'],
  ['p99Ms', [89, 90, 91], 'holds'],
  ['p99Ms', [109, 110, 111], 'LOSES'],
  ['ms', [50], 'unclear'],
  ['residentGrowthMiB', [-1, 100, 100], 'unclear'],
] as const)('judges %s of %j against 100 as "%s"', (metric, values, outcome) => {
  expect(verdictOf(metric, against100(...values)).outcome).toBe(outcome);
});

it('asks for more pairs only if they can change the verdict', () => {
  expect(mayBecomeClear('ms', against100(80, 120))).toBe(true);
  expect(mayBecomeClear('ms', against100(80, 120, 0))).toBe(false);
  expect(mayBecomeClear('ms', against100(80, 81))).toBe(false);
});

it('treats two counts of zero as equal', () => {
  const none = [0, 0] as const;
  expect(verdictOf('evictions', [none, none])).toMatchObject({ outcome: 'holds', ratio: { estimate: 1 } });
});
