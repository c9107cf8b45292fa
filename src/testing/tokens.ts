// Stands in for the identity provider of a test hub.
import { writeFile } from 'node:fs/promises';
import path from 'node:path';
import type { PolylogConfig } from '../polylog.ts';

export type SignToken = (claims: Readonly<Record<string, unknown>>) => Promise<string>;

const ALGORITHM = 'ES256';
const LIFETIME_SECONDS = 3600;

/** Gives `[security.jwt]` a new key, unless it is absent or has its own keys. */
export async function withTestKey(
  config: PolylogConfig,
  directory: string,
): Promise<{ config: PolylogConfig; token: SignToken }> {
  const jwt = config.security?.jwt;
  if (jwt === undefined || jwt.jwks_url !== undefined || jwt.jwks_file !== undefined) {
    const message = 'token() needs a [security.jwt] without jwks_url and jwks_file';
    return { config, token: () => Promise.reject(new RangeError(message)) };
  }
  const { exportJWK, generateKeyPair, SignJWT } = await import('jose');
  const { publicKey, privateKey } = await generateKeyPair(ALGORITHM);
  const file = path.join(directory, 'jwks.json');
  await writeFile(file, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  return {
    config: { ...config, security: { ...config.security, jwt: { ...jwt, jwks_file: file } } },
    token: (claims) => {
      const exp = Math.floor(Date.now() / 1000) + LIFETIME_SECONDS;
      const payload = { iss: jwt.issuer, [jwt.audience_claim ?? 'aud']: jwt.audience, exp, ...claims };
      return new SignJWT(payload).setProtectedHeader({ alg: ALGORITHM }).sign(privateKey);
    },
  };
}
