// The parser against Temporal. end-to-end/time-spellings.long.test.ts has the spellings.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { parseTime } from '../../../storage/base/time-text.ts';
import { timeZoneOf } from '../../../storage/base/time-zone.ts';

const digits = (max: number, length = 2) => fc.nat(max).map((value) => String(value).padStart(length, '0'));
const temporalMs = ({ epochNanoseconds }) => Number(epochNanoseconds / 1_000_000n);

it('reads ISO 8601 as Temporal does', async () => {
  const offset = fc.tuple(fc.constantFrom('+', '-'), digits(25), fc.constantFrom(':', ''), digits(61));
  const texts = fc
    .tuple(
      digits(9999, 4),
      digits(13),
      digits(32),
      digits(23),
      digits(61),
      digits(59),
      digits(999, 3),
      offset,
    )
    .map(([y, mo, d, h, mi, s, ms, zone]) => `${y}-${mo}-${d}T${h}:${mi}:${s}.${ms}${zone.join('')}`);
  await fc.assert(
    fc.asyncProperty(texts, async (text) => {
      const expected = await Promise.try(() => temporalMs(Temporal.Instant.from(text))).catch(
        () => 'calendar',
      );
      const time = parseTime(text);
      expect(time.cause ?? time).toBe(expected);
    }),
    { seed: 1, numRuns: 2000 },
  );
});

it.each(['America/Chicago', 'America/Havana', 'Australia/Lord_Howe', 'Africa/Casablanca'])(
  'reads a year of local times in %s as Temporal does',
  (name) => {
    for (let hour = 0; hour < 365 * 24; hour += hour % 24 < 3 ? 1 : 21) {
      const text = new Date(Date.UTC(2026, 0, 1, hour, 15)).toISOString().slice(0, 16);
      expect(parseTime(text, timeZoneOf(name)), text).toBe(
        temporalMs(Temporal.ZonedDateTime.from(`${text}[${name}]`)),
      );
    }
  },
);

it('keeps microseconds', () => {
  for (const time of ['2026-07-01T10:00:00.123456789Z', 1782900000.123456, 1782900000123456])
    expect(parseTime(time)).toBe(1782900000123.456);
});

it.each([20261301120000, 260701100000, 201207011200, 86_400_000, -1, Number.NaN, Number.POSITIVE_INFINITY])(
  'refuses the number %d',
  (number) => {
    expect(parseTime(number)).toMatchObject({ cause: 'number' });
  },
);
