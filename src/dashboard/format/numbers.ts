import { BOUND_WORDS, type Bound } from '../../admin/bounds.ts';
import type { ConsumerItem } from '../../admin/monitoring/consumer-routes.ts';

const EXACT = new Intl.NumberFormat('en-US');
const COMPACT = new Intl.NumberFormat('en-US', { notation: 'compact', maximumSignificantDigits: 3 });
const BOUND_SIGNS: Readonly<Record<Bound, string>> = { exact: '', 'at-most': '≤ ', 'at-least': '≥ ' };
const BYTE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];

export function formatCount(count: number | null | undefined, bound: Bound = 'exact'): string {
  return count === null || count === undefined ? '–' : BOUND_SIGNS[bound] + EXACT.format(count);
}

export function formatCompact(value: number): string {
  return COMPACT.format(value);
}

/** Hides binary rounding, but keeps close ticks of large numbers apart. */
export function formatReading(value: number): string {
  return String(Number(value.toPrecision(15)));
}

/** Marks an estimate, which is an upper bound. */
export function formatQueued(queue: Pick<ConsumerItem, 'queued' | 'queuedIsEstimate'>): string {
  return formatCount(queue.queued, queue.queuedIsEstimate ? 'at-most' : 'exact');
}

export function plural(count: number, noun: string, bound: Bound = 'exact'): string {
  return `${BOUND_WORDS[bound]}${formatCount(count)} ${noun}${count === 1 ? '' : 's'}`;
}

export function formatBytes(bytes: number): string {
  const unit = Math.floor(Math.log2(Math.max(1, bytes)) / 10);
  return `${Number((bytes / 1024 ** unit).toFixed(1))} ${BYTE_UNITS[unit]}`;
}

/** Formats a time as `2026-09-01 14:30:00 +02:00`, which every time field accepts. */
export function formatTime(timeMs: number | null, precision: 's' | 'ms' = 's', timeZone?: string): string {
  return `${formatLocalTime(timeMs, precision, timeZone)} ${formatZone(timeMs, timeZone)}`.trimEnd();
}

/** Minutes east of UTC. Without a `timeZone`, they are the browser's. */
function offsetOf(timeMs: number, timeZone: string | undefined): number {
  const date = new Date(timeMs);
  if (timeZone === undefined) return -date.getTimezoneOffset();
  const text = date.toLocaleString('en-US', { timeZone, timeZoneName: 'longOffset' });
  const [, sign = '', hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(text) ?? [];
  return Number(sign + hours) * 60 + Number(sign + minutes);
}

/** The offset at that time, as `+02:00` or `UTC`. Empty if the time is not a date. */
export function formatZone(timeMs: number | null, timeZone?: string): string {
  const minutes = timeMs === null || timeMs < 0 ? Number.NaN : offsetOf(timeMs, timeZone);
  if (Number.isNaN(minutes)) return '';
  if (minutes === 0) return 'UTC';
  return (minutes < 0 ? '-' : '+') + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16);
}

/** Formats local time without its zone. Producers can set timestamps beyond the range of Date. */
export function formatLocalTime(
  timeMs: number | null,
  precision: 's' | 'ms' = 's',
  timeZone?: string,
): string {
  if (timeMs === null || timeMs < 0) return '–';
  const local = new Date(timeMs + offsetOf(timeMs, timeZone) * 60_000);
  if (Number.isNaN(local.getTime())) return String(timeMs);
  return local
    .toISOString()
    .replace('T', ' ')
    .slice(0, precision === 's' ? -5 : -1);
}

const AGE_UNITS = [
  ['d', 86_400],
  ['h', 3600],
  ['min', 60],
] as const;

/** Formats a past time as `5 min ago`, and any other like {@link formatTime}. */
export function formatAge(timeMs: number, nowMs = Date.now()): string {
  const seconds = (nowMs - timeMs) / 1000;
  if (timeMs < 0 || seconds < -60) return formatTime(timeMs);
  const [unit, unitSeconds] = AGE_UNITS.find(([, size]) => seconds >= 2 * size) ?? ['s', 1];
  return `${Math.max(0, Math.floor(seconds / unitSeconds))} ${unit} ago`;
}

/** A note for a size on disk. Empty if nothing is compressed. */
export function formatUncompressed(diskBytes: number, uncompressedBytes: number): string {
  return uncompressedBytes > diskBytes ? `${formatBytes(uncompressedBytes)} uncompressed` : '';
}

/** Cuts the middle, because keys and topics often differ only near their end. */
export function shorten(text: string, lengthMax: number): string {
  const half = Math.floor(lengthMax / 2);
  return text.length <= lengthMax ? text : `${text.slice(0, half)}…${text.slice(1 - half)}`;
}
