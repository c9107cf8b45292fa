// Decodes gzip, MessagePack and CBOR. The input is untrusted, so nesting and the size of every result are bounded.
import { decode as decodeCbor, type TagDecoder } from 'cborg';
import { Gunzip } from 'fflate';
import { Unpackr } from 'msgpackr/unpack-no-eval';

export type BinaryFormat = 'msgpack' | 'cbor';

const DEPTH_MAX = 100;
/** JSON takes up to six characters per byte. Only a reused MessagePack record structure can take more. */
const CHARACTERS_PER_BYTE_MAX = 32;
const CHARACTERS_MAX = 16 * 1024 * 1024;
const BIGNUM_BYTES_MAX = 64;
/** Deflate expands by up to about this factor. */
const EXPANSION_MAX = 1024;
/** The header, an empty block and the trailer. */
const GZIP_BYTES_MIN = 20;
/** Shorter values are too often valid by chance. */
const DETECTED_BYTES_MIN = 3;

/** Bignums become integers. Every other tag shows its content. */
const CBOR_TAGS = new Proxy<Record<number, TagDecoder>>(
  {},
  {
    get: (_tags, tag): TagDecoder => {
      return (decode) => {
        const content = decode();
        const isBignum = (tag === '2' || tag === '3') && content instanceof Uint8Array;
        if (!isBignum || content.length > BIGNUM_BYTES_MAX) return content;
        const magnitude = content.reduce((sum, byte) => (sum << 8n) | BigInt(byte), 0n);
        return tag === '2' ? magnitude : -1n - magnitude;
      };
    },
  },
);

/**
 * Returns the first `bytesMax` bytes of the content, or undefined if `bytes` is not gzip.
 * @param isTruncated whether `bytes` is only the start of the value
 */
export function gunzip(bytes: Uint8Array, bytesMax: number, isTruncated: boolean) {
  if (bytes.length < GZIP_BYTES_MIN || bytes[0] !== 0x1f || bytes[1] !== 0x8b) return undefined;
  const chunks: Uint8Array[] = [];
  let length = 0;
  const stream = new Gunzip((chunk) => {
    chunks.push(chunk);
    length += chunk.length;
  });
  const step = Math.ceil(bytesMax / EXPANSION_MAX);
  try {
    for (let start = 0; start < bytes.length && length <= bytesMax; start += step)
      stream.push(bytes.subarray(start, start + step), !isTruncated && start + step >= bytes.length);
  } catch {
    return undefined;
  }
  const content = new Uint8Array(length);
  let offset = 0;
  for (const chunk of chunks) {
    content.set(chunk, offset);
    offset += chunk.length;
  }
  return { bytes: content.subarray(0, bytesMax), exceedsLimit: length > bytesMax };
}

/** Returns undefined if the bytes are not exactly one value in the format, or exceed a limit. */
export function binaryToJson(bytes: Uint8Array, format: BinaryFormat): string | undefined {
  try {
    const value =
      format === 'cbor'
        ? decodeCbor(bytes, { useMaps: true, tags: CBOR_TAGS })
        : new Unpackr({ mapsAsObjects: false, int64AsType: 'bigint', structuredClone: false }).unpack(bytes);
    const characters = Math.min(CHARACTERS_MAX, CHARACTERS_PER_BYTE_MAX * bytes.length);
    return toJson(value, 0, { characters });
  } catch {
    return undefined;
  }
}

/** Neither format has a signature, so only a map or an array that spans all the bytes is recognized. */
export function detectBinary(bytes: Uint8Array): { format: BinaryFormat; json: string } | undefined {
  if (bytes.length < DETECTED_BYTES_MIN) return undefined;
  for (const format of ['msgpack', 'cbor'] as const) {
    const json = binaryToJson(bytes, format);
    if (json !== undefined && /^[{[]/.test(json)) return { format, json };
  }
  return undefined;
}

export function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
}

function toJson(value: unknown, depth: number, budget: { characters: number }): string {
  if (depth > DEPTH_MAX) throw new RangeError('The value is nested too deeply.');
  const spend = (text: string): string => {
    budget.characters -= text.length + 1;
    if (budget.characters < 0) throw new RangeError('The value is too large.');
    return text;
  };
  const nested = (item: unknown) => toJson(item, depth + 1, budget);
  if (typeof value === 'bigint') return spend(String(value));
  if (typeof value === 'number' && !Number.isFinite(value)) return spend(`"${value}"`);
  if (value instanceof Uint8Array) return spend(`"<${hex(value)}>"`);
  if (Array.isArray(value)) return `[${value.map(nested).join(',')}]`;
  if (value === null || typeof value !== 'object' || value instanceof Date)
    return spend(JSON.stringify(value ?? null));
  const members = (value instanceof Map ? [...value] : Object.entries(value)).map(
    ([name, item]) =>
      `${spend(JSON.stringify(typeof name === 'string' ? name : nested(name)))}:${nested(item)}`,
  );
  return `{${members.join(',')}}`;
}
