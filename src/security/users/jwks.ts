// Reads and validates a JSON Web Key Set (RFC 7517) from a file or URL. Errors never quote its content.

import { createPublicKey } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { get as httpGet, type IncomingMessage } from 'node:http';
import { get as httpsGet } from 'node:https';
import type { JWK } from 'jose';
import { connectAttempts } from '../../../protocols/net/connect-attempts.ts';
import { readClientTlsFiles } from '../../../protocols/net/tls-files.ts';
import { decodeText } from '../../config/text-files.ts';
import type { JwtConfig } from '../../config/users.ts';
import { readStream } from '../../read-stream.ts';
import { withAuthorityHint } from '../untrusted-authority.ts';

const BYTES_MAX = 1024 ** 2;
const KEYS_MAX = 100;
const FETCH_TIMEOUT_MS = 5000;

export async function readJwks(source: JwtConfig['jwks'], signal: AbortSignal): Promise<JWK[]> {
  if ('file' in source) return parseJwks(await readText(createReadStream(source.file, { signal })));
  const timeout = new AbortController();
  const timer = setTimeout(
    () => timeout.abort(new Error(`no response in ${FETCH_TIMEOUT_MS} ms`)),
    FETCH_TIMEOUT_MS,
  );
  try {
    const url = new URL(source.url);
    const options = {
      ...readJwksCa(source),
      ...connectAttempts(FETCH_TIMEOUT_MS),
      headers: { accept: 'application/json, */*', 'user-agent': 'polylog', connection: 'close' },
      signal: AbortSignal.any([signal, timeout.signal]),
    };
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      (url.protocol === 'https:' ? httpsGet : httpGet)(url, options, resolve).on('error', reject);
    });
    if (response.statusCode === 200) return parseJwks(await readText(response));
    // That includes redirects, which could lead from HTTPS to HTTP.
    response.destroy();
    throw new Error(`HTTP status ${response.statusCode}`);
  } catch (error) {
    throw timeout.signal.reason ?? withAuthorityHint(error, 'security.jwt.jwks_ca');
  } finally {
    clearTimeout(timer);
  }
}

/** Returns the TLS options for `jwks_ca`. @throws TlsFileError */
export function readJwksCa(source: JwtConfig['jwks']): { readonly ca?: string[] } {
  return readClientTlsFiles({ cert: undefined, key: undefined, ca: 'url' in source ? source.ca : undefined });
}

/** Keys of unknown types are ignored (RFC 7517 §5). */
function parseJwks(text: string): JWK[] {
  let keys: unknown;
  try {
    keys = JSON.parse(text).keys;
  } catch {
    throw new Error('the key set is not a JSON object');
  }
  if (!Array.isArray(keys) || keys.length > KEYS_MAX)
    throw new Error(`"keys" must be an array of at most ${KEYS_MAX} keys`);
  const usable = keys.filter(isPublicKey);
  if (usable.length === 0) throw new Error('the key set contains no public key');
  return usable;
}

function isPublicKey(key: JWK): boolean {
  try {
    createPublicKey({ key: { ...key }, format: 'jwk' });
    return key.d === undefined;
  } catch {
    return false;
  }
}

async function readText(stream: AsyncIterable<Uint8Array>): Promise<string> {
  const bytes = await readStream(stream, BYTES_MAX);
  if (bytes === undefined) throw new Error(`the key set is larger than ${BYTES_MAX} bytes`);
  const text = decodeText(bytes);
  if (typeof text !== 'string') throw new Error(`the key set ${text.message}; ${text.hint}`);
  return text;
}
