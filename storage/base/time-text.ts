// The parser of every time that a client, a device or an operator writes. It reads a time as its writer meant it, or refuses
// it with the cause. The dashboard bundles this file for browsers without Temporal, so the zone is an argument.
import { withPlainOffsets, withResolvedAbbreviations } from './zone-names.ts';

/** The zone of the times that name none. */
export interface LocalZone {
  /** As in the IANA database. */
  readonly name: string;
  /**
   * The time at which the zone's clocks show `localMs`, which counts as if the zone were UTC.
   * @param nearMs selects one of the two times in the hour that repeats when the clocks go back. Default: the first.
   */
  instantOf(localMs: number, nearMs?: number): number;
}

export const UTC: LocalZone = { name: 'UTC', instantOf: (localMs) => localMs };

export interface InvalidTime {
  readonly message: string;
  /** A specific correction. Without one, the caller lists the forms it accepts. */
  readonly hint?: string;
}

export interface RefusedTime extends InvalidTime {
  readonly cause: 'spelling' | 'calendar' | 'number' | 'no-zone' | 'abbreviation';
}

/** Longer text is no time, which bounds the cost per record. */
export const TIME_LENGTH_MAX = 128;
/** The start of 2001. A smaller number may be a date without separators, or count from a device's boot. */
const UNIX_MS_MIN = 978_307_200_000;
/** The last millisecond that a Date can represent (ECMA-262 §21.4.1.1). */
export const DATE_MS_MAX = 8.64e15;

const NUMBER = /^\+?\d+(?:\.\d*)?(?:e\+?\d+)?$/i;
/**
 * YYYYMMDD, YYYYMMDDhhmm, YYYYMMDDhhmmss or that with milliseconds, as meters and modems send them.
 * Twelve digits up to 2012 could also be YYMMDDhhmmss.
 */
const COMPACT =
  /^(?!(?:19\d\d|200\d|201[0-2])\d{8}$)((?:19|20)\d\d)(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])(?:([01]\d|2[0-3])([0-5]\d)(?:([0-5]\d)(?:(?:\.|(?=\d{3}$))(\d+))?)?)?$/;
/** RFC 3339 §5.6 with optional time, seconds and zone. An unescaped `+` in a URL arrives as a space. */
const DATE_TIME =
  /^\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?: *(?:Z|UTC|GMT|[+-]\d\d?(?::?\d\d)?| \d\d:?\d\d))?)?$/i;

/**
 * Parses ISO 8601, a date without separators, or Unix time since 2001 in the unit from seconds to nanoseconds that its size
 * implies. Returns milliseconds since the epoch, with the microseconds as a fraction.
 * @param zone without one, a date is midnight UTC, and a time of day must name its own
 * @param nearMs when the time was written, if that is known; see {@link LocalZone.instantOf}
 */
export function parseTime(time: string | number, zone?: LocalZone, nearMs?: number): number | RefusedTime {
  if (typeof time === 'number') return fromNumber(time, zone, nearMs);
  if (time.length > TIME_LENGTH_MAX) return refusal('spelling', `${time.slice(0, 40)}…`, 'is not a time');
  if (time[4] === '-' && DATE_TIME.test(time)) return fromDateTime(time, time, zone, nearMs);
  if (NUMBER.test(time)) return fromNumber(Number(time), zone, nearMs, time);
  const plain = withPlainZones(time, zone);
  if (typeof plain !== 'string') return plain;
  return DATE_TIME.test(plain)
    ? fromDateTime(time, plain, zone, nearMs)
    : refusal('spelling', time, 'is not a time');
}

/**
 * Like {@link parseTime}, for a header that is documented as milliseconds since the epoch. An integer is that, however small,
 * unless it has the 10, 16 or 19 digits of today's seconds, microseconds or nanoseconds.
 */
export function parseTimeHeader(text: string): number | RefusedTime {
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN;
  const isMs = value < 1e9 || (value >= 1e10 && value < 1e15) || (value >= 1e16 && value < 1e18);
  return isMs ? value : parseTime(Number.isNaN(value) ? text : value);
}

/** Replaces the zones in any text that other parsers misread by plain offsets; see zone-names.ts. */
export function withPlainZones(text: string, zone: LocalZone | undefined): string | RefusedTime {
  return (
    withResolvedAbbreviations(withPlainOffsets(text), zone?.name) ??
    refusal(
      'abbreviation',
      text,
      'has a zone abbreviation with several meanings',
      'write an offset such as +05:30',
    )
  );
}

function fromNumber(value: number, zone?: LocalZone, nearMs?: number, text?: string): number | RefusedTime {
  const timeMs = value < 1e11 ? value * 1000 : value < 1e14 ? value : value / (value < 1e17 ? 1e3 : 1e6);
  // Read as Unix time, a compact date is before 2001, or from 2572 to 2635.
  const mayBeCompact = timeMs < UNIX_MS_MIN || (timeMs >= 1.9e13 && timeMs < 2.1e13);
  if (value === 0 || (!mayBeCompact && timeMs <= DATE_MS_MAX)) return toMicroseconds(timeMs);
  const digits = text ?? String(value);
  const [, year, month, day, hour, minute, second = '00', fraction] = COMPACT.exec(digits) ?? [];
  const clock = hour === undefined ? '' : `T${hour}:${minute}:${second}${fraction ? `.${fraction}` : ''}`;
  if (year !== undefined) return fromDateTime(digits, `${year}-${month}-${day}${clock}`, zone, nearMs);
  return refusal(
    'number',
    digits,
    'is neither a Unix time since 2001 nor a clear date',
    'write a time such as 2026-09-01T00:00:00Z',
  );
}

/**
 * Reads the digits in place, because captures and Temporal.Instant.from are too slow for every record.
 * @param iso `text` in a form that matches {@link DATE_TIME}
 */
function fromDateTime(text: string, iso: string, zone?: LocalZone, nearMs?: number): number | RefusedTime {
  const year = twoDigits(iso, 0) * 100 + twoDigits(iso, 2);
  const month = twoDigits(iso, 5);
  const day = twoDigits(iso, 8);
  const hasClock = iso.length > 10;
  const hasSeconds = iso[16] === ':';
  const hour = hasClock ? twoDigits(iso, 11) : 0;
  const minute = hasClock ? twoDigits(iso, 14) : 0;
  const second = hasSeconds ? twoDigits(iso, 17) : 0;
  let at = hasSeconds ? 19 : 16;
  let microseconds = 0;
  if (iso[at] === '.')
    for (let unit = 100_000; isDigit(iso, ++at); unit = Math.trunc(unit / 10))
      microseconds += unit * digit(iso, at);
  const offsetMs = offsetMsFrom(iso, at);
  const midnightMs = utcMidnightMs(year, month, day);
  const clockMs = ((hour * 60 + minute) * 60 + second) * 1000;
  const fractionMs = microseconds / 1000;
  const isDate =
    month >= 1 && month <= 12 && day >= 1 && (day <= 28 || midnightMs < utcMidnightMs(year, month + 1, 1));
  if (!isDate || minute > 59 || second > 59 || clockMs + fractionMs > 86_400_000 || Number.isNaN(offsetMs))
    return refusal('calendar', text, 'is not a valid calendar date or time of day');
  if (at < iso.length) return midnightMs + clockMs - offsetMs + fractionMs;
  if (zone !== undefined)
    return zone.instantOf(midnightMs + clockMs, hasClock ? nearMs : undefined) + fractionMs;
  if (!hasClock) return midnightMs;
  return refusal(
    'no-zone',
    text,
    'is ambiguous without a time zone',
    `write ${iso}Z or an offset such as +02:00`,
  );
}

/** The offset from `start` to the end of the text: 0 if it has no digits, and NaN if it is out of range. */
function offsetMsFrom(iso: string, start: number): number {
  let [sign, count, value] = [1, 0, 0];
  for (let at = start; at < iso.length; at++) {
    if (iso[at] === '-') sign = -1;
    if (!isDigit(iso, at)) continue;
    value = value * 10 + digit(iso, at);
    count++;
  }
  const hours = count > 2 ? Math.trunc(value / 100) : value;
  const minutes = count > 2 ? value % 100 : 0;
  return hours > 23 || minutes > 59 ? Number.NaN : sign * (hours * 60 + minutes) * 60_000;
}

/** Date.UTC takes the years below 100 for those from 1900. The calendar repeats after 400 years. */
function utcMidnightMs(year: number, month: number, day: number): number {
  return Date.UTC(year + 400, month - 1, day) - 146_097 * 86_400_000;
}

const digit = (text: string, at: number): number => text.charCodeAt(at) - 48;
const isDigit = (text: string, at: number): boolean =>
  at < text.length && digit(text, at) >= 0 && digit(text, at) <= 9;
const twoDigits = (text: string, at: number): number => digit(text, at) * 10 + digit(text, at + 1);

/** Removes the error of a multiplication, so that a whole millisecond stays whole. */
function toMicroseconds(timeMs: number): number {
  const wholeMs = Math.floor(timeMs);
  return wholeMs + Math.round((timeMs - wholeMs) * 1000) / 1000;
}

function refusal(cause: RefusedTime['cause'], text: string, problem: string, hint?: string): RefusedTime {
  return { cause, message: `"${text}" ${problem}`, ...(hint !== undefined && { hint }) };
}
