// Converts the parts of a record to PostgreSQL values, and a column of values to one array parameter.
import { isUtf8 } from 'node:buffer';
import type { SinkHeader } from '../writer.ts';

/** The OIDs of the element types. */
const ARRAY_TYPES = { bool: 16, bytea: 17, int8: 20, text: 25, timestamptz: 1184, jsonb: 3802 } as const;
/** Dimensions, null flag, element type, length and lower bound. */
const ARRAY_HEADER_BYTES = 5 * 4;
const JSONB_VERSION = 1;
const TWO_TO_32 = 2 ** 32;
const POSTGRES_EPOCH_MS = Date.UTC(2000, 0, 1);
/** PostgreSQL parses JSON recursively, within `max_stack_depth`. */
const JSON_DEPTH_MAX = 1000;
/** Bounds a number's length and its exponent. Twice this is within the 16,383 decimals of `numeric`. */
const JSON_DIGITS_MAX = 8000;

export type ValueType = keyof typeof ARRAY_TYPES;
/** A number is an `int8`, or a `timestamptz` in milliseconds. */
export type Value = Buffer | string | number | boolean | null;

/** Encodes a one-dimensional array in the binary format, in which nothing is escaped. */
export function encodeArray(type: ValueType, values: readonly Value[]): Buffer {
  const prefixBytes = type === 'jsonb' ? 1 : 0;
  let byteLength = ARRAY_HEADER_BYTES + 4 * values.length;
  for (const value of values) if (value !== null) byteLength += prefixBytes + valueByteLength(value);
  const array = Buffer.allocUnsafeSlow(byteLength);
  const view = new DataView(array.buffer);
  let position = 0;
  for (const field of [1, Number(values.includes(null)), ARRAY_TYPES[type], values.length, 1])
    position = array.writeInt32BE(field, position);
  for (const value of values) {
    const start = position + 4;
    let end = start;
    if (value !== null && prefixBytes > 0) array[end++] = JSONB_VERSION;
    if (typeof value === 'string') {
      end += array.write(value, end);
    } else if (typeof value === 'boolean') {
      array[end++] = Number(value);
    } else if (typeof value === 'number') {
      if (type === 'int8') setInt64(view, end, value, 1);
      else setInt64(view, end, value - POSTGRES_EPOCH_MS, 1000);
      end += 8;
    } else if (value !== null) {
      array.set(value, end);
      end += value.length;
    }
    view.setInt32(position, value === null ? -1 : end - start);
    position = end;
  }
  return array;
}

function valueByteLength(value: NonNullable<Value>): number {
  if (typeof value === 'object') return value.length;
  if (typeof value === 'string') return Buffer.byteLength(value);
  return typeof value === 'number' ? 8 : 1;
}

/** Writes `value * factor` exactly, even above 2^53, without the cost of a BigInt. */
function setInt64(view: DataView, position: number, value: number, factor: number): void {
  const high = Math.floor(value / TWO_TO_32);
  const low = Math.round((value - high * TWO_TO_32) * factor);
  view.setInt32(position, high * factor + Math.floor(low / TWO_TO_32));
  view.setUint32(position + 4, low % TWO_TO_32);
}

/** Whether a `text` column can hold the bytes. */
export function isText(bytes: Buffer): boolean {
  return isUtf8(bytes) && !bytes.includes(0);
}

/** Whether the bytes are JSON that a `jsonb` column can hold. They are sent as they are, so numbers keep every digit. */
export function isJsonb(bytes: Buffer): boolean {
  return parseJsonb(bytes) !== undefined;
}

export interface Jsonb {
  /** After {@link unescapeUnicode}. */
  readonly bytes: Buffer;
  readonly parsed: unknown;
}

/** Undefined unless {@link isJsonb}. */
export function parseJsonb(bytes: Buffer): Jsonb | undefined {
  if (!isUtf8(bytes)) return undefined;
  const text = bytes.toString();
  // Spares most plain text the cost of an exception.
  if (!/^\s*(?:[[{"\d-]|true|false|null)/.test(text)) return undefined;
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (text.length <= JSON_DEPTH_MAX && !/\\u|\d[eE]/.test(text)) return { bytes, parsed };
  return isWithinJsonbLimits(text) ? { bytes: unescapeUnicode(bytes), parsed } : undefined;
}

/** Like {@link parseJsonb}, but first replaces escaped NULs and unpaired surrogates by U+FFFD. */
export function toJsonb(bytes: Buffer): Jsonb | undefined {
  return parseJsonb(bytes) ?? parseJsonb(withoutInvalidEscapes(bytes));
}

function withoutInvalidEscapes(bytes: Buffer): Buffer {
  const escapes = /\\(?:ud[89ab][\da-f]{2}\\ud[c-f][\da-f]{2}|(u0000|ud[89a-f][\da-f]{2})|.)/gi;
  const text = bytes.toString('latin1').replace(escapes, (found, invalid) => (invalid ? '\\ufffd' : found));
  return Buffer.from(text, 'latin1');
}

/**
 * Replaces the escapes of non-ASCII characters by UTF-8, which gives the same `jsonb` value. A SQL_ASCII database
 * refuses those escapes, but stores the characters. `json` must be valid.
 */
function unescapeUnicode(json: Buffer): Buffer {
  if (!json.includes('\\u')) return json;
  const text = json
    .toString()
    .replace(/\\(?:u(?!00[0-7])([\da-fA-F]{4})|.)/g, (found, hex?: string) =>
      hex === undefined ? found : String.fromCharCode(Number.parseInt(hex, 16)),
    );
  return Buffer.from(text);
}

/** Rejects NUL, unpaired surrogates, deep nesting and numbers beyond `numeric`. `json` must be valid. */
function isWithinJsonbLimits(json: string): boolean {
  const tokens =
    /\\(?:u[dD][89abAB]..\\u[dD][c-fC-F]|(u0000|u[dD][89a-fA-F])|.)|["[\]{}]|\d[\d.]*(?:[eE]([+-]?\d+))?/g;
  let isInString = false;
  let depth = 0;
  for (let match = tokens.exec(json); match !== null; match = tokens.exec(json)) {
    const [token, invalidEscape, exponent = 0] = match;
    if (invalidEscape !== undefined) return false;
    if (token === '"') isInString = !isInString;
    else if (isInString) continue;
    else if (token === '[' || token === '{') depth++;
    else if (token === ']' || token === '}') depth--;
    else if (Math.max(token.length, Math.abs(Number(exponent))) > JSON_DIGITS_MAX) return false;
    if (depth > JSON_DEPTH_MAX) return false;
  }
  return true;
}

/** An array keeps the order and duplicates. A value that is not text is in base64. */
export function headersJson(headers: readonly SinkHeader[]): string {
  if (headers.length === 0) return '[]';
  return JSON.stringify(
    headers.map((header) => {
      const name = header.name.replaceAll('\0', '\ufffd');
      const { value } = header;
      return value === null || isText(value)
        ? { name, value: value?.toString() ?? null }
        : { name, value: value.toString('base64'), encoding: 'base64' };
    }),
  );
}
