// Client-side credentials for the MQTT security tests: SCRAM (RFC 5802) and signed tokens.
import { createHash, createHmac, pbkdf2Sync, randomUUID } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';

export const passwordOf = (user: string): string => `${user}-password`;

export class ScramClient {
  readonly first: Buffer;
  /** The server's expected final message, once {@link respond} has been called. */
  serverFinal = '';
  readonly #digest: string;
  readonly #password: string;

  constructor(method: string, user: string, password = passwordOf(user)) {
    this.#digest = `sha${method.slice(-3)}`;
    this.#password = password;
    this.first = Buffer.from(`n,,n=${user},r=${randomUUID()}`);
  }

  respond(challenge: Buffer | undefined): Buffer {
    const [nonce, salt = '', iterations] = String(challenge)
      .split(',')
      .map((field) => field.slice(2));
    const hmac = (key: Buffer, text: string) => createHmac(this.#digest, key).update(text).digest();
    const length = this.#digest === 'sha256' ? 32 : 64;
    const salted = pbkdf2Sync(
      this.#password,
      Buffer.from(salt, 'base64'),
      Number(iterations),
      length,
      this.#digest,
    );
    const final = `c=biws,r=${nonce}`;
    const transcript = `${this.first.subarray(3)},${challenge},${final}`;
    const clientKey = hmac(salted, 'Client Key');
    const signature = hmac(createHash(this.#digest).update(clientKey).digest(), transcript);
    this.serverFinal = `v=${hmac(hmac(salted, 'Server Key'), transcript).toString('base64')}`;
    const proof = Buffer.from(clientKey.map((byte, index) => byte ^ signature[index]!));
    return Buffer.from(`${final},p=${proof.toString('base64')}`);
  }
}

export interface Issuer {
  /** The `[security.jwt]` section that trusts this issuer. */
  readonly toml: string;
  sign(user: string, audience?: string): Promise<string>;
}

export async function createIssuer(directory: string): Promise<Issuer> {
  const { publicKey, privateKey } = await generateKeyPair('ES256');
  const file = join(directory, 'jwks.json');
  await writeFile(file, JSON.stringify({ keys: [await exportJWK(publicKey)] }));
  return {
    toml: `[security.jwt]\nissuer = "test"\naudience = "hub"\njwks_file = ${JSON.stringify(file)}\n`,
    sign: (sub, aud = 'hub') =>
      new SignJWT({ sub, aud, iss: 'test' })
        .setProtectedHeader({ alg: 'ES256' })
        .setExpirationTime('1y')
        .sign(privateKey),
  };
}
