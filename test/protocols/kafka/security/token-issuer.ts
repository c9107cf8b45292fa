// A JWT issuer whose key set is a file.
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';

export interface TokenIssuer {
  /** The `[security.jwt]` section. */
  readonly config: { readonly issuer: string; readonly audience: string; readonly jwks_file: string };
  sign(user: string, lifetime?: string, audience?: string): Promise<string>;
}

export async function createTokenIssuer(directory: string): Promise<TokenIssuer> {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const config = { issuer: 'test-issuer', audience: 'polylog', jwks_file: join(directory, 'jwks.json') };
  await writeFile(config.jwks_file, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  return {
    config,
    sign: (sub, lifetime = '1h', aud = config.audience) =>
      new SignJWT({ sub, aud, iss: config.issuer })
        .setProtectedHeader({ alg: 'ES256' })
        .setExpirationTime(lifetime)
        .sign(privateKey),
  };
}
