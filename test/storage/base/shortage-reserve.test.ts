import { expect, it } from 'vitest';
import {
  RESERVE_ENTRIES,
  RESERVE_ENTRIES_PER_USER,
  ShortageReserve,
} from '../../../storage/base/shortage-reserve.ts';

it('admits only users who hold little while memory is short', () => {
  const reserve = new ShortageReserve({ isShort: true });
  const holdings = [0, RESERVE_ENTRIES_PER_USER - 1, RESERVE_ENTRIES_PER_USER, undefined];
  expect(holdings.map((held) => reserve.refuses(5000, held))).toEqual([false, false, true, true]);
});

it('bounds the growth in each shortage, however many users there are', () => {
  const pressure = { isShort: false };
  const reserve = new ShortageReserve(pressure);
  for (const start of [5000, 9000]) {
    pressure.isShort = true;
    let total = start;
    while (!reserve.refuses(total, 0)) total++;
    expect(total).toBe(start + RESERVE_ENTRIES);
    expect(reserve.refuses(total - 1, 0)).toBe(false);
    pressure.isShort = false;
    expect(reserve.refuses(total, undefined)).toBe(false);
  }
});
