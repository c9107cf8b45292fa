// AES-256-GCM for the objects of a target. Web Crypto runs on the thread pool, so large objects do not block the event loop.
import { hkdfSync, randomBytes, subtle } from 'node:crypto';

export const KEY_ID_BYTES = 8;
const NONCE_BYTES = 12;

export class Encryption {
  /** Tells a wrong key from an altered object. It reveals nothing about the key. */
  readonly keyId: Buffer;
  readonly #key: Uint8Array;

  constructor(key: Uint8Array) {
    this.#key = key;
    this.keyId = this.#derive('key id', KEY_ID_BYTES);
  }

  /** @param context names the object. It selects the key, so that objects cannot be swapped or renamed */
  async encrypt(context: string, content: Buffer): Promise<Buffer> {
    const iv = randomBytes(NONCE_BYTES);
    const key = await this.#objectKey(context);
    const sealed = await subtle.encrypt({ name: 'AES-GCM', iv }, key, content as Buffer<ArrayBuffer>);
    return Buffer.concat([iv, Buffer.from(sealed)]);
  }

  /** Returns undefined if authentication fails. */
  async decrypt(context: string, bytes: Buffer): Promise<Buffer | undefined> {
    const sealed = bytes as Buffer<ArrayBuffer>;
    const algorithm = { name: 'AES-GCM', iv: sealed.subarray(0, NONCE_BYTES) };
    return subtle.decrypt(algorithm, await this.#objectKey(context), sealed.subarray(NONCE_BYTES)).then(
      (content) => Buffer.from(content),
      () => undefined,
    );
  }

  #objectKey(context: string) {
    return subtle.importKey('raw', this.#derive(context, 32), 'AES-GCM', false, ['encrypt', 'decrypt']);
  }

  #derive(info: string, byteLength: number): Buffer<ArrayBuffer> {
    return Buffer.from(hkdfSync('sha256', this.#key, 'polylog backup', info, byteLength));
  }
}
