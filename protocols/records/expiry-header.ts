// The values of the `mqtt.expiry` header.
import { parseDuration } from '../../storage/base/time-spec.ts';

/** The largest Message Expiry Interval. */
export const EXPIRY_SECONDS_MAX = 0xffff_ffff;
const TEXT_BYTES_MAX = 64;
const DECIMAL = /^(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i;

/** Parses `30`, `1.5`, `-3`, `1h30m` or `PT5S` to seconds. Returns undefined for an invalid value. */
export function parseExpirySeconds(bytes: Buffer, start: number, end: number): number | undefined {
  if (end === start || end - start > TEXT_BYTES_MAX) return undefined;
  const seconds = parseDigits(bytes, start, end) ?? parseText(bytes.toString('latin1', start, end).trim());
  return Number.isNaN(seconds) ? undefined : seconds;
}

/** Every MQTT publish has this form, which needs no string. */
function parseDigits(bytes: Buffer, start: number, end: number): number | undefined {
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = bytes[at]! - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return value;
}

/** Returns NaN if the text is invalid. */
function parseText(text: string): number {
  // Java writes a Duration in ISO 8601, with a sign on each part.
  const signed = text.startsWith('PT') ? text.slice(2).toLowerCase() : text;
  const isNegative = signed.startsWith('-');
  const amount = isNegative ? signed.replace(/^-|(?<=[hm])-/g, '') : signed.replace(/^\+/, '');
  const seconds = DECIMAL.test(amount) ? Number(amount) : (parseDuration(amount) ?? Number.NaN) / 1000;
  return isNegative ? -seconds : seconds;
}
