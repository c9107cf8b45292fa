// Converts a field to the type of its column. A time is rounded, and any other value must fit exactly.
import type { ParquetColumn } from '../../../../../protocols/port/index.ts';
import { type LocalZone, parseTime } from '../../../../../storage/base/time-text.ts';

/** Bytes in a string column are UTF-8. A bigint is an int64 or a timestamp, which in a sequence column is a number. */
export type Cell = Uint8Array | string | number | bigint | boolean | null;

/** The message completes "The value for column X …", and may quote the value. */
export class Misfit extends Error {}

export type CellType = ParquetColumn['type'] | 'timestamp(us)';

const DECIMAL = /^\s*([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?\s*$/i;
const INTEGER = /^\s*([+-]?\d+)(?:\.0*)?\s*$/;
const SECOND_FRACTION = /(?::\d\d:\d\d\.|^\d{14}\.?)(\d+)/;
/** The digits that a Unix time has after those of its seconds, in each unit from seconds to nanoseconds. */
const UNIX_FRACTION_DIGITS = [0, 3, 6, 9];
/** Python has no time outside the years 1 to 9999. */
const MICROSECONDS = {
  perSecond: 1e6,
  min: -62_135_596_800_000_000n,
  max: 253_402_300_799_999_999n,
  years: '1 to 9999',
};
const NANOSECONDS = { perSecond: 1e9, min: -(2n ** 63n), max: 2n ** 63n - 1n, years: '1678 to 2261' };
/** The decoders write these as strings, because JSON lacks them. */
const NOT_FINITE = /^(?:NaN|-?Infinity)$/;
const NUMBER_LENGTH_MAX = 1100;
const INT64_DIGITS = 19;
const QUOTED_LENGTH_MAX = 40;
const BOOLEANS: ReadonlyMap<string, boolean> = new Map([
  ['true', true],
  ['false', false],
  ['1', true],
  ['0', false],
]);

/**
 * @param text a string's content, or the JSON text of any other value
 * @param recordMs the timestamp of the value's record
 * @throws Misfit
 */
export function cellOf(text: string, type: CellType, zone: LocalZone, recordMs: number): Cell {
  switch (type) {
    case 'string':
      return text.isWellFormed() ? text : misfit(text, 'has an unpaired surrogate');
    case 'boolean':
      return BOOLEANS.get(text.trim().toLowerCase()) ?? misfit(text, 'is not true, false, 1 or 0');
    case 'int64':
      return int64Of(text) ?? misfit(text, 'is not a whole number of 64 bits');
    case 'double':
      return doubleOf(text) ?? misfit(text, 'is not a number that a double can hold');
    case 'timestamp':
    case 'timestamp(us)': {
      const timeMs = parseTime(text, zone, recordMs);
      if (typeof timeMs !== 'number') throw new Misfit([timeMs.message, timeMs.hint ?? []].flat().join('; '));
      const { perSecond, min, max, years } = type === 'timestamp' ? NANOSECONDS : MICROSECONDS;
      const fraction = secondFractionOf(text, timeMs);
      const seconds = BigInt(Math.round(timeMs / 1000 - fraction));
      const time = seconds * BigInt(perSecond) + BigInt(roundToEven(fraction * perSecond));
      return time >= min && time <= max ? time : misfit(text, `is not a time in the years ${years}`);
    }
  }
}

/** Takes the fraction from the text, because `timeMs` has lost some of its digits. */
function secondFractionOf(text: string, timeMs: number): number {
  const unixTime = Number(text);
  const digits = UNIX_FRACTION_DIGITS.find((count) => Math.abs(unixTime * 10 ** (3 - count) - timeMs) < 1);
  if (digits === undefined) return Number(`0.${SECOND_FRACTION.exec(text)?.[1] ?? ''}`);
  const [, , whole = '', fraction = '', exponent = 0] = DECIMAL.exec(text) ?? [];
  return Number(`0.${(whole + fraction).slice(whole.length + Number(exponent) - digits)}`);
}

/** C's `rint`, with which PostgreSQL rounds the fraction of a second. */
function roundToEven(value: number): number {
  return value % 1 === 0.5 ? 2 * Math.round(value / 2) : Math.round(value);
}

function int64Of(text: string): bigint | undefined {
  const match = text.length > NUMBER_LENGTH_MAX ? null : DECIMAL.exec(text);
  if (match === null) return undefined;
  const [, sign, whole = '', fraction = '', exponent = 0] = match;
  const digits = (whole + fraction).replace(/^0+/, '');
  if (digits === '') return 0n;
  const length = digits.length - fraction.length + Number(exponent);
  if (length < 1 || length > INT64_DIGITS || /[1-9]/.test(digits.slice(length))) return undefined;
  const value = BigInt(sign + digits.slice(0, length).padEnd(length, '0'));
  return BigInt.asIntN(64, value) === value ? value : undefined;
}

/** A fraction becomes the nearest double, as in every program. An integer must keep its digits. */
function doubleOf(text: string): number | undefined {
  if (NOT_FINITE.test(text)) return Number(text);
  const match = text.length > NUMBER_LENGTH_MAX ? null : DECIMAL.exec(text);
  const value = Number(text);
  if (match === null || !Number.isFinite(value)) return undefined;
  if (value === 0) return /[1-9]/.test(`${match[2]}${match[3] ?? ''}`) ? undefined : value;
  const integer = Number.isSafeInteger(value) ? undefined : INTEGER.exec(text)?.[1];
  return integer !== undefined && BigInt(integer) !== BigInt(value) ? undefined : value;
}

function misfit(text: string, problem: string): never {
  const quoted = text.length > QUOTED_LENGTH_MAX ? `${text.slice(0, QUOTED_LENGTH_MAX)}…` : text;
  throw new Misfit(`${JSON.stringify(quoted)} ${problem}`);
}
