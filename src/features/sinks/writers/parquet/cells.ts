// Converts a field to the type of its column. A value that the type cannot hold exactly does not fit.
import type { ParquetColumn } from '../../../../../protocols/port/index.ts';
import { type LocalZone, parseTime } from '../../../../../storage/base/time-text.ts';

/** Bytes in a string column are UTF-8. A bigint is an int64 or a timestamp, which in a sequence column is a number. */
export type Cell = Uint8Array | string | number | bigint | boolean | null;

/** The message completes "The value for column X …", and may quote the value. */
export class Misfit extends Error {}

const DECIMAL = /^\s*([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?\s*$/i;
const INTEGER = /^\s*([+-]?\d+)(?:\.0*)?\s*$/;
const SECOND_FRACTION = /(?::\d\d:\d\d|^\d{14})\.(\d+)/;
/** The powers of ten that convert seconds, milliseconds, microseconds and nanoseconds to nanoseconds. */
const UNIX_SCALES = [9, 6, 3, 0];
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
export function cellOf(text: string, type: ParquetColumn['type'], zone: LocalZone, recordMs: number): Cell {
  switch (type) {
    case 'string':
      return text.isWellFormed() ? text : misfit(text, 'has an unpaired surrogate');
    case 'boolean':
      return BOOLEANS.get(text.trim().toLowerCase()) ?? misfit(text, 'is not true, false, 1 or 0');
    case 'int64':
      return int64Of(text) ?? misfit(text, 'is not a whole number of 64 bits');
    case 'double':
      return doubleOf(text) ?? misfit(text, 'is not a number that a double can hold');
    case 'timestamp': {
      const timeMs = parseTime(text, zone, recordMs);
      if (typeof timeMs !== 'number') throw new Misfit([timeMs.message, timeMs.hint ?? []].flat().join('; '));
      return (
        nanosecondsOf(text, timeMs) ?? misfit(text, 'is not a time from 1678 to 2261 in whole nanoseconds')
      );
    }
  }
}

/** Takes the fraction from the text, because `timeMs` has lost some of its digits. */
function nanosecondsOf(text: string, timeMs: number): bigint | undefined {
  const unixTime = Number(text);
  const scale = UNIX_SCALES.find((scale) => Math.abs(unixTime * 10 ** (scale - 6) - timeMs) < 1);
  if (scale !== undefined) return int64Of(text, scale);
  const fraction = int64Of(`0.${SECOND_FRACTION.exec(text)?.[1] ?? ''}`, 9);
  if (fraction === undefined) return undefined;
  return asInt64(BigInt(Math.round(timeMs - Number(fraction) / 1e6)) * 1_000_000n + fraction);
}

/** @param scale the power of ten by which the number is multiplied */
function int64Of(text: string, scale = 0): bigint | undefined {
  const match = text.length > NUMBER_LENGTH_MAX ? null : DECIMAL.exec(text);
  if (match === null) return undefined;
  const [, sign, whole = '', fraction = '', exponent = 0] = match;
  const digits = (whole + fraction).replace(/^0+/, '');
  if (digits === '') return 0n;
  const length = digits.length - fraction.length + Number(exponent) + scale;
  if (length < 1 || length > INT64_DIGITS || /[1-9]/.test(digits.slice(length))) return undefined;
  return asInt64(BigInt(sign + digits.slice(0, length).padEnd(length, '0')));
}

function asInt64(value: bigint): bigint | undefined {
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
