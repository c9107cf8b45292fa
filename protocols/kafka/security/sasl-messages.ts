// Parsers for the client messages of PLAIN and OAUTHBEARER. Both return undefined for malformed input, and an empty
// `authorizationId` if the client sent none.

import { isUtf8 } from 'node:buffer';

export interface PlainMessage {
  readonly authorizationId: string;
  readonly user: string;
  readonly password: Buffer;
}

export interface OAuthBearerMessage {
  readonly authorizationId: string;
  readonly token: string;
}

/** RFC 4616 §2: `[authzid] NUL authcid NUL passwd`. */
export function parsePlain(message: Buffer): PlainMessage | undefined {
  if (!isUtf8(message)) return undefined;
  const [authorizationId = '', user, password, extra] = message.toString().split('\0', 4);
  if (!user || !password || extra !== undefined) return undefined;
  return { authorizationId, user, password: Buffer.from(password) };
}

const SEPARATOR = '\x01';
const GS2_HEADER = /^[ny],(?:a=([^,]+))?,$/;
const BEARER = /^auth=bearer +([\w\-.~+/]+=*)$/i;

/** RFC 7628 §3.1: a GS2 header and key-value pairs. Extensions (KIP-342) are ignored. */
export function parseOAuthBearer(message: Buffer): OAuthBearerMessage | undefined {
  const text = message.toString();
  if (!isUtf8(message) || !text.endsWith(SEPARATOR + SEPARATOR)) return undefined;
  const [first = '', ...pairs] = text.split(SEPARATOR);
  const header = GS2_HEADER.exec(first);
  const [auth = '', duplicate] = pairs.filter((pair) => pair.startsWith('auth='));
  const token = BEARER.exec(auth)?.[1];
  if (header === null || token === undefined || duplicate !== undefined) return undefined;
  return { authorizationId: (header[1] ?? '').replaceAll('=2C', ',').replaceAll('=3D', '='), token };
}
