// Decodes a JSON request body. JSON must be UTF-8 (RFC 8259 §8.1); lenient decoding would store replacement characters.
import { isUtf8 } from 'node:buffer';
import { AdminError } from './errors.ts';

/**
 * Returns the body as text, without a leading byte order mark.
 * @throws AdminError `invalid_request` if the body is not UTF-8
 */
export function decodeBody(body: Buffer): string {
  // JSON starts with an ASCII character, so UTF-16 and UTF-32 have a zero in the first four bytes.
  const isUtf16Or32 = body.subarray(0, 4).includes(0);
  if (!isUtf16Or32 && isUtf8(body)) return new TextDecoder().decode(body);
  const detail = isUtf16Or32 ? ': it looks like UTF-16 or UTF-32' : '';
  throw new AdminError('invalid_request', `the body is not UTF-8${detail}`, {
    field: 'body',
    hint: 'convert the JSON to UTF-8; send binary keys, values and payloads as base64',
  });
}
