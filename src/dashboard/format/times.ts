// Reads the times that users type, including every time that `formatTime` prints.
import { parseTimeSpec } from '../../../storage/base/time-spec.ts';
import { DATE_MS_MAX, type LocalZone } from '../../../storage/base/time-text.ts';
import { formatTime } from './numbers.ts';

const FORMS = 'Use a form such as -24h, 2026-09-01 14:30 or now.';
/** Not every supported browser has Temporal. A Date reads text without a zone as local time. */
export const BROWSER_ZONE: LocalZone = {
  get name() {
    return new Intl.DateTimeFormat().resolvedOptions().timeZone;
  },
  instantOf: (localMs) => Date.parse(new Date(localMs).toISOString().slice(0, -1)),
};

/** Parses `now`, `-24h`, Unix time, or a date. A date without a zone is local. */
export function parseTime(text: string, nowMs = Date.now()): number {
  const time = parseTimeSpec(text.trim(), nowMs, BROWSER_ZONE);
  if ('timestampMs' in time) return time.timestampMs;
  throw new Error(`"${text}" is not a time. ${FORMS}`);
}

/** Converts a typed time for an address or the API, so that it means the same in every zone. `-24h` stays relative. */
export function toAddressTime(text: string): string {
  const time = text.trim();
  if (/^(earliest|now|)$/i.test(time)) return time.toLowerCase();
  const timeMs = parseTime(time);
  return time.startsWith('-') ? time : new Date(timeMs).toISOString();
}

/** Parses a time of an address, where a number is milliseconds however small it is. */
export function parseAddressTime(text: string, nowMs = Date.now()): number {
  return /^\d+$/.test(text) && Number(text) <= DATE_MS_MAX ? Number(text) : parseTime(text, nowMs);
}

/** Converts a time of an address for the API, which refuses local times and small numbers. */
export function toApiTime(text: string): string {
  return toAddressTime(fromAddressTime(text));
}

/** The text of a field for a time of an address: an instant in the local zone, and anything else unchanged. */
export function fromAddressTime(text: string): string {
  if (!/^\d/.test(text)) return text;
  try {
    const timeMs = parseAddressTime(text);
    return formatTime(timeMs, timeMs % 1000 === 0 ? 's' : 'ms');
  } catch {
    return text;
  }
}
