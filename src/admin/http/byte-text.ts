// Lossless conversion between bytes and JSON strings, as UTF-8 or base64.
import { isUtf8 } from 'node:buffer';
import * as z from 'zod';
import { AdminError } from './errors.ts';

export const textEncoding = z.enum(['utf8', 'base64']);
export type TextEncoding = z.output<typeof textEncoding>;

export interface ByteText {
  readonly text: string;
  readonly encoding: TextEncoding;
}

/** Falls back to base64 if the bytes are not valid UTF-8. */
export function bytesToText(bytes: Buffer, preferredEncoding: TextEncoding = 'utf8'): ByteText {
  const encoding = preferredEncoding === 'utf8' && isUtf8(bytes) ? 'utf8' : 'base64';
  return { text: bytes.toString(encoding), encoding };
}

/** @throws AdminError if `text` is not valid in `encoding` */
export function textToBytes(text: string, encoding: TextEncoding, field: string): Buffer {
  const bytes = encoding === 'base64' ? decodeBase64(text) : encodeUtf8(text);
  if (bytes !== undefined) return bytes;
  throw new AdminError('invalid_request', `${field}: is not valid ${encoding}`, { field });
}

function encodeUtf8(text: string): Buffer | undefined {
  return text.isWellFormed() ? Buffer.from(text) : undefined;
}

/** Accepts only canonical text. Strict decoding still skips whitespace, which the length reveals. */
function decodeBase64(text: string): Buffer | undefined {
  try {
    const bytes = Buffer.from(Uint8Array.fromBase64(text, { lastChunkHandling: 'strict' }).buffer);
    return text.length === 4 * Math.ceil(bytes.length / 3) ? bytes : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the end of a slice cut to at most `bytesMax`, without splitting a UTF-8 sequence. */
export function truncatedEnd(bytes: Buffer, start: number, end: number, bytesMax: number): number {
  if (end - start <= bytesMax) return end;
  let boundary = start + bytesMax;
  for (let steps = 0; steps < 3 && boundary > start && (bytes[boundary]! & 0xc0) === 0x80; steps++)
    boundary--;
  return boundary;
}
