// Serializes decoded keys and values. 64-bit integers are written with all their digits.
import { truncatedEnd } from '../http/byte-text.ts';
import { JSON_DEPTH_MAX } from '../http/json-limits.ts';
import type { Decoded, DecodedForm } from './decoding.ts';

/** Field names repeat in JSON, so a small payload can expand greatly. */
const BYTES_MAX = 8 * 1024 * 1024;

/** A value above `bytesMax` is truncated, and therefore sent as text. */
export function decodedJson(
  { data, ...description }: Decoded,
  form: DecodedForm,
  bytesMax = Number.POSITIVE_INFINITY,
): string {
  if (data === undefined) return JSON.stringify(description);
  let json: string;
  try {
    json = toJson(data, 0, { bytes: BYTES_MAX });
  } catch (error) {
    return JSON.stringify({ ...description, error: (error as RangeError).message });
  }
  if (Buffer.byteLength(json) > bytesMax) {
    const bytes = Buffer.from(json);
    const text = bytes.toString('utf8', 0, truncatedEnd(bytes, 0, bytes.length, bytesMax));
    return JSON.stringify({ ...description, text, textBytes: bytes.length });
  }
  if (form === 'text') return JSON.stringify({ ...description, text: json });
  return `${JSON.stringify(description).slice(0, -1)},"data":${json}}`;
}

/** Replaces the values that JSON lacks: bytes with base64, and NaN and the infinities with their names. */
export function jsonScalar(value: unknown): unknown {
  if (value instanceof Uint8Array)
    return Buffer.from(value.buffer, value.byteOffset, value.length).toString('base64');
  return typeof value === 'number' && !Number.isFinite(value) ? String(value) : value;
}

function toJson(source: unknown, depth: number, budget: { bytes: number }): string {
  if (depth > JSON_DEPTH_MAX)
    throw new RangeError(`the decoded value is nested more than ${JSON_DEPTH_MAX} levels deep`);
  const spend = (text: string): string => {
    budget.bytes -= Buffer.byteLength(text) + 1;
    if (budget.bytes < 0) throw new RangeError('the decoded value exceeds 8 MiB');
    return text;
  };
  const value = jsonScalar(source);
  if (typeof value === 'bigint') return spend(String(value));
  if (typeof value !== 'object' || value === null) return spend(JSON.stringify(value ?? null));
  spend('[]');
  if (Array.isArray(value)) return `[${value.map((item) => toJson(item, depth + 1, budget)).join(',')}]`;
  const members: string[] = [];
  for (const [name, member] of Object.entries(value))
    if (member !== undefined)
      members.push(`${spend(JSON.stringify(name))}:${toJson(member, depth + 1, budget)}`);
  return `{${members.join(',')}}`;
}
