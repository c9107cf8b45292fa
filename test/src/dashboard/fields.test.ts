import { afterEach, describe, expect, it, vi } from 'vitest';
import { formatTime } from '../../../src/dashboard/format/numbers.ts';
import { formatQuantity, parseQuantity } from '../../../src/dashboard/format/quantities.ts';
import { fromAddressTime, parseTime, toAddressTime } from '../../../src/dashboard/format/times.ts';

describe('times', () => {
  afterEach(() => vi.unstubAllEnvs());

  it.each(['UTC', 'Europe/Berlin', 'America/St_Johns', 'Asia/Kathmandu'])(
    'reads a time printed in %s in any zone, also when the clocks go back',
    (zone) => {
      for (const timeMs of [0, Date.parse('2026-10-25T00:30:00.123Z'), Date.parse('2026-10-25T01:30:00Z')]) {
        vi.stubEnv('TZ', zone);
        const printed = [formatTime(timeMs, 'ms'), fromAddressTime(String(timeMs))];
        vi.stubEnv('TZ', 'Asia/Tokyo');
        expect(printed.map((text) => parseTime(text))).toEqual([timeMs, timeMs]);
      }
    },
  );

  it('puts a local time into an address as an instant, and keeps a relative time', () => {
    vi.stubEnv('TZ', 'Europe/Berlin');
    expect(['2026-09-01 14:30', '2026-09-01', ' -24h', ''].map(toAddressTime)).toEqual([
      '2026-09-01T12:30:00.000Z',
      '2026-08-31T22:00:00.000Z',
      '-24h',
      '',
    ]);
    expect(fromAddressTime('2026-09-01T12:30:00.000Z')).toBe('2026-09-01 14:30:00 +02:00');
  });

  it.each(['30', '-5', '2026-02-30', 'yesterday'])('refuses %s', (text) => {
    expect(() => toAddressTime(text)).toThrow('is not a time');
  });
});

describe('quantities', () => {
  it('needs a unit', () => {
    expect(() => parseQuantity('duration', '30')).toThrow('needs a unit');
    expect(() => parseQuantity('duration', '6M')).toThrow('is not a duration');
    expect(() => parseQuantity('size', '30d')).toThrow('is not a size');
    expect(parseQuantity('duration', '5y')).toBe(5 * 365 * 86_400_000);
    expect(parseQuantity('duration', ' 30d ')).toBe(30 * 86_400_000);
  });

  it.each([0, 1, 1025, 90_000, 2 ** 30])('reads back %d exactly', (amount) => {
    for (const kind of ['duration', 'size'] as const)
      expect(parseQuantity(kind, formatQuantity(kind, amount))).toBe(amount);
  });
});
