// The client side of a SCRAM exchange (RFC 5802), without channel binding.
import { createHash, createHmac, pbkdf2, randomUUID } from 'node:crypto';
import { promisify } from 'node:util';
import type { ScramMechanism } from '../port/index.ts';

const ITERATIONS_MIN = 4096;
const ITERATIONS_MAX = 10_000_000;

export class ScramError extends Error {}

export class ScramClient {
  readonly #hash: 'sha256' | 'sha512';
  readonly #password: string;
  readonly #nonce = randomUUID();
  readonly #clientFirstBare: string;
  #expectedServerFinal: string | undefined;

  constructor(mechanism: ScramMechanism, user: string, password: string) {
    this.#hash = mechanism === 'scram-sha-256' ? 'sha256' : 'sha512';
    this.#password = password;
    this.#clientFirstBare = `n=${user.replaceAll('=', '=3D').replaceAll(',', '=2C')},r=${this.#nonce}`;
  }

  clientFirstMessage(): Buffer {
    return Buffer.from(`n,,${this.#clientFirstBare}`);
  }

  async clientFinalMessage(serverFirst: string): Promise<Buffer> {
    const [, nonce = '', salt = '', count] = /^r=([^,]+),s=([^,]+),i=(\d+)/.exec(serverFirst) ?? [];
    const iterations = Number(count);
    if (!nonce.startsWith(this.#nonce) || iterations < ITERATIONS_MIN || iterations > ITERATIONS_MAX)
      throw new ScramError('The server sent an invalid SCRAM challenge.');
    const hash = this.#hash;
    const hmac = (key: Buffer, text: string): Buffer => createHmac(hash, key).update(text).digest();
    const keyBytes = hash === 'sha256' ? 32 : 64;
    const saltedPassword = await promisify(pbkdf2)(
      this.#password,
      Buffer.from(salt, 'base64'),
      iterations,
      keyBytes,
      hash,
    );
    const clientKey = hmac(saltedPassword, 'Client Key');
    const clientFinalWithoutProof = `c=biws,r=${nonce}`;
    const authMessage = `${this.#clientFirstBare},${serverFirst},${clientFinalWithoutProof}`;
    const signature = hmac(createHash(hash).update(clientKey).digest(), authMessage);
    const proof = Buffer.from(clientKey.map((byte, index) => byte ^ signature[index]!));
    this.#expectedServerFinal = `v=${hmac(hmac(saltedPassword, 'Server Key'), authMessage).toString('base64')}`;
    return Buffer.from(`${clientFinalWithoutProof},p=${proof.toString('base64')}`);
  }

  /** @throws ScramError unless the server proved that it holds the user's credential */
  verify(serverFinal: string): void {
    if (serverFinal !== this.#expectedServerFinal)
      throw new ScramError("The server's SCRAM signature is invalid.");
  }
}
