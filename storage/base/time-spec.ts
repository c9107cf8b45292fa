// Parses the durations and times that users write in the configuration, in URLs, in MQTT subscriptions and on the
// command line.

/** Largest first. The first name of each unit is the canonical one. */
const UNITS = [
  { ms: 604_800_000, names: ['w', 'week', 'weeks'] },
  { ms: 86_400_000, names: ['d', 'day', 'days'] },
  { ms: 3_600_000, names: ['h', 'hr', 'hrs', 'hour', 'hours'] },
  { ms: 60_000, names: ['m', 'min', 'mins', 'minute', 'minutes'] },
  { ms: 1000, names: ['s', 'sec', 'secs', 'second', 'seconds'] },
  { ms: 1, names: ['ms', 'msec', 'millisecond', 'milliseconds'] },
];

/** As milliseconds this is 1973, so a smaller number is almost certainly in seconds. */
export const EPOCH_MS_MIN = 100_000_000_000;
/** The last millisecond that a Date can represent (ECMA-262 §21.4.1.1). */
const EPOCH_MS_MAX = 8.64e15;

/** RFC 3339 §5.6 with optional time, seconds and zone. An unescaped `+` in a URL arrives as a space. */
const DATE_TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d+))?)?(Z|[ +-]\d\d:?\d\d)?)?$/i;

export interface Instant {
  readonly kind: 'time';
  /** Rounded down to a millisecond. A time before 1970 gives 0. */
  readonly timestampMs: number;
  /** The text had non-zero digits beyond milliseconds. */
  readonly isRoundedDown?: boolean;
  /** The text had a time of day without a zone, and was read in the zone of this process. */
  readonly isLocal?: boolean;
}

export type TimeSpec = { readonly kind: 'earliest' | 'latest' } | Instant;

export interface InvalidTime {
  readonly message: string;
  /** A specific correction. Without one, the caller lists the forms it accepts. */
  readonly hint?: string;
}

/** Parses `250ms`, `1h30m` or `7 days` to milliseconds. Returns undefined for anything else. */
export function parseDuration(text: string): number | undefined {
  const durationMs = sumDurationPartsMs(text);
  return Number.isSafeInteger(durationMs) ? durationMs : undefined;
}

/** Formats a duration in the largest unit, up to days, that divides it: `90000` gives `90s`. */
export function formatDuration(valueMs: number): string {
  const unit = UNITS.slice(1).find(({ ms }) => valueMs > 0 && valueMs % ms === 0);
  return unit === undefined ? `${valueMs}ms` : `${valueMs / unit.ms}${unit.names[0]}`;
}

/**
 * Parses `earliest` or `start`, `latest` or `end`, or a time with an optional `@` prefix: `now`, `-30min`, a date (midnight
 * UTC), a date and time, or milliseconds since the epoch. A caller that reads bare integers as offsets checks those first.
 */
export function parseTimeSpec(text: string, nowMs: number): TimeSpec | InvalidTime {
  if (/^(?:earliest|start)$/i.test(text)) return { kind: 'earliest' };
  if (/^(?:latest|end)$/i.test(text)) return { kind: 'latest' };
  const time = text.replace(/^@/, '');
  if (/^now$/i.test(time)) return instant(nowMs);
  if (/^\d+$/.test(time)) return parseEpochMs(time);
  return time.startsWith('-') ? parseRelativeTime(time, nowMs) : parseDateTime(time);
}

/** Whether the time is in the last ten years, which tells a Unix time from an offset that no log has reached. */
export function isRecentTime(timeMs: number, nowMs: number): boolean {
  return timeMs <= nowMs && timeMs >= nowMs - 3653 * 86_400_000;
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

function parseEpochMs(text: string): Instant | InvalidTime {
  const value = Number(text);
  if (value > EPOCH_MS_MAX) return { message: `${text} is too large for milliseconds since the epoch` };
  if (value >= EPOCH_MS_MIN) return instant(value);
  return {
    message: `${text} is not milliseconds since the epoch`,
    hint:
      value === 0
        ? 'for the first record write earliest'
        : `if these are seconds, in milliseconds that is ${value * 1000}`,
  };
}

function parseRelativeTime(text: string, nowMs: number): Instant | InvalidTime {
  const agoMs = sumDurationPartsMs(text.slice(1));
  if (agoMs !== undefined) return instant(nowMs - agoMs);
  return { message: `${text} is not a relative time`, hint: 'write a unit, such as -90s, -15m, -1h or -7d' };
}

/** Parses a date (midnight UTC) or a date and time. Rejects days that the calendar does not have. */
export function parseDateTime(text: string): Instant | InvalidTime {
  const match = DATE_TIME.exec(text);
  if (match === null) return { message: `"${text}" is not a time` };
  const [, date = '', timeOfDay, seconds = '00', fraction = '', zone] = match;
  const isLocal = timeOfDay !== undefined && zone === undefined;
  const offset = isLocal
    ? ''
    : (zone ?? 'Z')
        .toUpperCase()
        .replace(' ', '+')
        .replace(/:?(\d\d)$/, ':$1');
  const milliseconds = fraction.slice(0, 3).padEnd(3, '0');
  const timestampMs = Date.parse(`${date}T${timeOfDay ?? '00:00'}:${seconds}.${milliseconds}${offset}`);
  // Date.parse rolls 30 February over into March.
  if (Number.isNaN(timestampMs) || !new Date(date).toISOString().startsWith(date)) {
    return { message: `"${text}" is not a valid calendar date or time of day` };
  }
  return { ...instant(timestampMs), isLocal, isRoundedDown: /[1-9]/.test(fraction.slice(3)) };
}

function instant(timestampMs: number): Instant {
  return { kind: 'time', timestampMs: Math.max(0, timestampMs) };
}
