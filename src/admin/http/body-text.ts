// Decodes a JSON request body. JSON must be UTF-8 (RFC 8259 §8.1); lenient decoding would store replacement characters.
import { isAscii, isUtf8 } from 'node:buffer';
import { AdminError } from './errors.ts';

const BYTE_ORDER_MARK = Buffer.from('\uFEFF');

/** Returns the body as text. @throws AdminError like {@link requireUtf8} */
export function decodeBody(body: Buffer): string {
  const bytes = requireUtf8(body);
  // Latin-1 is a plain copy, which blocks the event loop for a fraction of the time.
  return bytes.toString(isAscii(bytes) ? 'latin1' : 'utf8');
}

/**
 * Returns the body without a leading byte order mark.
 * @throws AdminError `invalid_request` if the body is not UTF-8
 */
export function requireUtf8(body: Buffer): Buffer {
  // JSON starts with an ASCII character, so UTF-16 and UTF-32 have a zero in the first four bytes.
  const isUtf16Or32 = body.subarray(0, 4).includes(0);
  if (!isUtf16Or32 && isUtf8(body))
    return BYTE_ORDER_MARK.equals(body.subarray(0, BYTE_ORDER_MARK.length))
      ? body.subarray(BYTE_ORDER_MARK.length)
      : body;
  const detail = isUtf16Or32 ? ': it looks like UTF-16 or UTF-32' : '';
  throw new AdminError('invalid_request', `the body is not UTF-8${detail}`, {
    field: 'body',
    hint: 'convert the JSON to UTF-8; send binary keys, values and payloads as base64',
  });
}
