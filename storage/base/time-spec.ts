// Parses the durations and times that users write in the configuration, in URLs, in MQTT subscriptions and on the
// command line.
import { type InvalidTime, type LocalZone, parseTime, TIME_LENGTH_MAX } from './time-text.ts';

/** Largest first. The first name of each unit is the canonical one. */
const UNITS = [
  { ms: 365 * 86_400_000, names: ['y', 'yr', 'yrs', 'year', 'years'] },
  { ms: 604_800_000, names: ['w', 'week', 'weeks'] },
  { ms: 86_400_000, names: ['d', 'day', 'days'] },
  { ms: 3_600_000, names: ['h', 'hr', 'hrs', 'hour', 'hours'] },
  { ms: 60_000, names: ['m', 'min', 'mins', 'minute', 'minutes'] },
  { ms: 1000, names: ['s', 'sec', 'secs', 'second', 'seconds'] },
  { ms: 1, names: ['ms', 'msec', 'millisecond', 'milliseconds'] },
];

/** As milliseconds this is 1973, so a smaller number is almost certainly in seconds. */
export const EPOCH_MS_MIN = 100_000_000_000;

export interface Instant {
  readonly kind: 'time';
  /** Rounded up to a millisecond, because lookups mean "at or after". A time before 1970 gives 0. */
  readonly timestampMs: number;
}

export type TimeSpec = { readonly kind: 'earliest' | 'latest' } | Instant;

/** Parses `250ms`, `1h30m` or `7 days` to milliseconds. Returns undefined for anything else. */
export function parseDuration(text: string): number | undefined {
  const durationMs = sumDurationPartsMs(text);
  return Number.isSafeInteger(durationMs) ? durationMs : undefined;
}

/** Formats a duration in the largest unit, up to days, that divides it: `90000` gives `90s`. */
export function formatDuration(valueMs: number): string {
  const unit = UNITS.slice(2).find(({ ms }) => valueMs > 0 && valueMs % ms === 0);
  return unit === undefined ? `${valueMs}ms` : `${valueMs / unit.ms}${unit.names[0]}`;
}

/**
 * Parses `earliest` or `start`, `latest` or `end`, or a time with an optional `@` prefix: `now`, `-30min`, or any form of
 * {@link parseTime}, which explains `zone`. A caller that reads bare integers as offsets checks those first.
 */
export function parseTimeSpec(text: string, nowMs: number, zone?: LocalZone): TimeSpec | InvalidTime {
  if (/^(?:earliest|start)$/i.test(text)) return { kind: 'earliest' };
  if (/^(?:latest|end)$/i.test(text)) return { kind: 'latest' };
  const time = text.replace(/^@/, '');
  if (/^now$/i.test(time)) return instant(nowMs);
  if (time.length <= TIME_LENGTH_MAX && time.startsWith('-')) return parseRelativeTime(time, nowMs);
  // Programs write any time from 1973 to the year 9999 in milliseconds. Other lengths are the same to `parseTime`.
  if (/^(?:[1-9]\d{11}|\d{15})$/.test(time)) return instant(Number(time));
  if (/^\d{11}$/.test(time))
    return { message: `"${time}" is too large for Unix seconds, and too small for milliseconds` };
  const timeMs = parseTime(time, zone);
  return typeof timeMs === 'number' ? instant(Math.ceil(timeMs)) : timeMs;
}

function sumDurationPartsMs(text: string): number | undefined {
  if (!/^\d+(?:\.\d+)?\s*[a-z]+(?:\s*\d+(?:\.\d+)?\s*[a-z]+)*$/i.test(text)) return undefined;
  let totalMs = 0;
  for (const [, amount, name = ''] of text.matchAll(/([\d.]+)\s*([a-z]+)/gi)) {
    const unit = UNITS.find(({ names }) => names.includes(name.toLowerCase()));
    // "6M" often means six months. Read as minutes, such a retention would delete data.
    if (unit === undefined || name === 'M') return undefined;
    totalMs += Number(amount) * unit.ms;
  }
  return Math.round(totalMs);
}

function parseRelativeTime(text: string, nowMs: number): Instant | InvalidTime {
  const agoMs = sumDurationPartsMs(text.slice(1));
  if (agoMs !== undefined) return instant(nowMs - agoMs);
  return { message: `${text} is not a relative time`, hint: 'write a unit, such as -90s, -15m, -1h or -7d' };
}

function instant(timestampMs: number): Instant {
  return { kind: 'time', timestampMs: Math.max(0, timestampMs) };
}
