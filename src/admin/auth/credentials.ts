// Parses the Authorization header: Basic (RFC 7617) and Bearer (RFC 6750).

export const CREDENTIAL_LENGTH_MAX = 16 * 1024;

export type Credentials =
  | { readonly kind: 'password'; readonly user: string; readonly password: Buffer }
  | { readonly kind: 'token' | 'jwt'; readonly token: string };

/** Returns undefined for a malformed header or another scheme. */
export function parseAuthorization(header: string): Credentials | undefined {
  if (header.length > CREDENTIAL_LENGTH_MAX) return undefined;
  const [, scheme, value] = /^(basic|bearer) +([\w.~+/-]+=*)$/i.exec(header) ?? [];
  if (scheme === undefined || value === undefined) return undefined;
  if (scheme.toLowerCase() === 'bearer') return bearerCredentials(value);
  const decoded = Buffer.from(value, 'base64');
  const colon = decoded.indexOf(':');
  if (colon < 0) return undefined;
  return {
    kind: 'password',
    user: decoded.toString('utf8', 0, colon),
    password: decoded.subarray(colon + 1),
  };
}

/** A JWT is three base64url parts, of which the first encodes a JSON object. */
export function bearerCredentials(token: string): Credentials {
  return { kind: /^e[\w-]+\.[\w-]+\.[\w-]*$/.test(token) ? 'jwt' : 'token', token };
}

/** The entry in a listener's `auth` that admits the credentials. */
export function requiredMechanism({ kind }: Credentials): 'plain' | 'jwt' {
  return kind === 'jwt' ? 'jwt' : 'plain';
}
