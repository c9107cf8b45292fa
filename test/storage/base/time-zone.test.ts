import { expect, it } from 'vitest';
import { timeZoneOf } from '../../../storage/base/time-zone.ts';

const HOUR = 3_600_000;

it.each([
  ['America/Los_Angeles', '2025-03-09'],
  ['America/Los_Angeles', '2025-11-02'],
  ['America/Havana', '2025-03-09'],
  ['America/Havana', '2025-11-02'],
  ['America/Santiago', '2025-04-06'],
  ['America/Nuuk', '2025-03-30'],
  ['Australia/Lord_Howe', '2025-04-06'],
  ['Asia/Kathmandu', '2025-01-01'],
  ['Pacific/Kiritimati', '2025-01-01'],
])('starts a daily bucket with each local date in %s around %s', (timeZone, date) => {
  const { format } = new Intl.DateTimeFormat('sv', { timeZone });
  const zone = timeZoneOf(timeZone);
  for (let quarter = -200; quarter < 200; quarter++) {
    const timeMs = Date.parse(date) + (quarter * HOUR) / 4;
    const startMs = zone.bucketStart(24 * HOUR, timeMs);
    expect([format(startMs), format(startMs - 1) < format(timeMs)]).toEqual([format(timeMs), true]);
    expect(zone.instantOf(Date.parse(format(timeMs)))).toBe(startMs);
  }
});

it('keeps a repeated hour apart', () => {
  for (const hour of ['08', '09']) {
    const startMs = Date.parse(`2025-11-02T${hour}:00Z`);
    expect(timeZoneOf('America/Los_Angeles').bucketStart(HOUR, startMs + HOUR / 2)).toBe(startMs);
  }
});

it.each([
  ['America/Los_Angeles', '2025-03-09'],
  ['America/Los_Angeles', '2025-11-02'],
  ['Pacific/Chatham', '2025-04-05'],
  ['Australia/Lord_Howe', '2025-04-05'],
])('has consecutive buckets of any width in %s on %s', (timeZone, date) => {
  const zone = timeZoneOf(timeZone);
  for (const hours of [0.75, 1, 1.5, 2, 6, 24, 168])
    for (let quarter = 0; quarter < 96; quarter++) {
      const timeMs = Date.parse(date) + (quarter * HOUR) / 4;
      const startOf = (ms) => zone.bucketStart(hours * HOUR, ms);
      expect([timeMs, startOf(timeMs - 1)], `${hours} h`).toContain(startOf(timeMs));
    }
});
