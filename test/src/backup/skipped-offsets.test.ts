import { expect, it } from 'vitest';
import { lagFrom, offsetAfter, offsetBefore } from '../../../protocols/records/lag.ts';
import { defaultSkip, SKIPPED_OFFSETS_MAX, WriteRate } from '../../../src/backup/skipped-offsets.ts';

const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];

/** Each phase is a number of minutes and the records in each of them. */
function rateOf(...phases: ([minutes: number, records: number] | 'gap')[]): number {
  const rate = new WriteRate();
  let [offset, timeMs] = [0, 0];
  const take = (count: number) => {
    offset += count;
    return { offset: offset - count, endOffset: offset };
  };
  for (const phase of phases) {
    if (phase === 'gap') rate.addGap(take(1e9));
    else
      for (let minute = 0; minute < phase[0]; minute++, timeMs += MINUTE)
        if (phase[1] > 0) rate.addBatch(take(phase[1]), timeMs);
  }
  return rate.perSecond(timeMs);
}

it('measures a steady, a rising, a paused and a young log', () => {
  expect(rateOf([1440, 6000])).toBe(100);
  expect(rateOf([1440, 60], [60, 6000])).toBe(100);
  expect(rateOf([720, 6000], [720, 0])).toBe(50);
  expect(rateOf([2, 6000])).toBe(100);
  expect(rateOf()).toBe(0);
});

it('takes neither an earlier gap nor one burst for the rate', () => {
  expect(rateOf([60, 6000], 'gap', [60, 6000])).toBe(100);
  expect(rateOf([1440, 1], [1, 36_000])).toBeLessThan(11);
});

it('skips ten times the expected records, and stays far from 32 bits for an ordinary partition', () => {
  expect(defaultSkip(10_000, HOUR)).toBe(361_000_000);
  expect(defaultSkip(100, DAY)).toBe(87_400_000);
  expect(defaultSkip(0, HOUR)).toBe(1_003_600);
});

it('stays within its bounds under a wrong clock', () => {
  expect(defaultSkip(100, -365 * DAY)).toBe(1_000_000);
  expect(defaultSkip(100_000, 73 * 365 * DAY)).toBe(SKIPPED_OFFSETS_MAX);
});

it('counts back across gaps', () => {
  const lostRanges = [
    { offset: 10, endOffset: 1000 },
    { offset: 1005, endOffset: 2000 },
  ];
  const partition = { logStartOffset: 2, lostRanges };
  for (const end of [8, 500, 1003, 2000, 2004])
    for (let count = 0; count < 25; count++)
      expect(lagFrom(partition, offsetBefore(partition, end, count), end)).toBe(
        Math.min(count, lagFrom(partition, 0, end)),
      );
});

it('counts forward across gaps, and never stops in one', () => {
  const lostRanges = [
    { offset: 10, endOffset: 1000 },
    { offset: 1005, endOffset: 2000 },
  ];
  const partition = { logStartOffset: 2, highWatermark: 2002, lostRanges };
  const after = (start: number) => [0, 1, 2, 7, 99].map((count) => offsetAfter(partition, start, count));
  expect(after(8)).toEqual([8, 9, 1000, 2000, 2002]);
  expect(after(500)).toEqual([1000, 1001, 1002, 2002, 2002]);
  expect(after(2000)).toEqual([2000, 2001, 2002, 2002, 2002]);
});
