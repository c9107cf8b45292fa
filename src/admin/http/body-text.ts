// Decodes a JSON request body. JSON must be UTF-8 (RFC 8259 §8.1); lenient decoding would store replacement characters.
import { scavengeBeforeParsing } from '../../../storage/base/buffer-scavenger.ts';
import { AdminError } from './errors.ts';

const UTF_8 = new TextDecoder('utf-8', { fatal: true });

/**
 * Returns the text without a leading byte order mark.
 * @throws AdminError `invalid_request` if the body is not UTF-8
 */
export function decodeBody(body: Buffer): string {
  scavengeBeforeParsing(body.length);
  try {
    return UTF_8.decode(body);
  } catch {
    throw new AdminError('invalid_request', 'the body is not UTF-8', {
      field: 'body',
      hint: 'convert the JSON to UTF-8; send binary keys, values and payloads as base64',
    });
  }
}
