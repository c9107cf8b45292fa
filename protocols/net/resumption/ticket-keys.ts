// The keys with which OpenSSL encrypts session tickets. They are in shared memory, so every I/O thread sees a rotation at once.
import { randomBytes, randomFillSync } from 'node:crypto';
import type { Server } from 'node:tls';
import { noteMissing } from '../../../storage/base/node-internals.ts';

export const SESSION_LIFETIME_MS = 86_400_000;
/** A key issues tickets for this long, and is erased when the last of them has expired. */
export const ROTATION_MS = SESSION_LIFETIME_MS / 2;
const KEY_COUNT = 1 + SESSION_LIFETIME_MS / ROTATION_MS;
/** The length of a key's name, of its HMAC and AES parts, and of an initialization vector. */
const PART_BYTES = 16;
const KEY_BYTES = 3 * PART_BYTES;
/** The byte after the keys holds the index of the current one. */
const CURRENT_AT = KEY_COUNT * KEY_BYTES;

/** Times come from a monotonic clock. */
export class TicketKeys {
  readonly memory = new SharedArrayBuffer(CURRENT_AT + 1);
  readonly #bytes = new Uint8Array(this.memory);
  #rotatedAtMs: number;

  constructor(nowMs: number) {
    this.#rotatedAtMs = nowMs;
    this.replaceAll();
  }

  rotateIfDue(nowMs: number): void {
    const dueCount = Math.floor((nowMs - this.#rotatedAtMs) / ROTATION_MS);
    if (dueCount < 1) return;
    this.#rotatedAtMs = nowMs;
    this.#rotate(Math.min(dueCount, KEY_COUNT));
  }

  /** Invalidates every ticket. */
  replaceAll(): void {
    this.#rotate(KEY_COUNT);
  }

  #rotate(count: number): void {
    for (let done = 0; done < count; done++) {
      const next = (this.#bytes[CURRENT_AT]! + 1) % KEY_COUNT;
      randomFillSync(this.#bytes, next * KEY_BYTES, KEY_BYTES);
      Atomics.store(this.#bytes, CURRENT_AT, next);
    }
  }
}

/** The result is that of OpenSSL's SSL_CTX_set_tlsext_ticket_key_cb: 1 to use the key, or 0 for a full handshake. */
type KeyChoice = [result: 0 | 1, hmacKey: Buffer, aesKey: Buffer, name?: Buffer, iv?: Buffer];

interface NativeContext {
  enableTicketKeyCallback?(): void;
  onticketkeycallback(name: Buffer, iv: Buffer, isEncrypting: boolean): KeyChoice;
}

/**
 * Makes a server use the keys of a {@link TicketKeys}. Node's public `setTicketKeys` holds a single key, so each rotation
 * would invalidate every ticket. Its callback for several keys is undocumented.
 * @returns a function to call before each handshake, if Node lacks that callback
 */
export function useTicketKeys(server: Server, memory: SharedArrayBuffer): (() => void) | undefined {
  const bytes = Buffer.from(memory);
  const context = (server as Server & { readonly _sharedCreds?: { context?: NativeContext } })._sharedCreds
    ?.context;
  if (typeof context?.enableTicketKeyCallback !== 'function') {
    noteMissing('SecureContext.enableTicketKeyCallback');
    return () => {
      const start = Atomics.load(bytes, CURRENT_AT) * KEY_BYTES;
      server.setTicketKeys(Buffer.from(bytes.subarray(start, start + KEY_BYTES)));
    };
  }
  const keys = Array.from({ length: KEY_COUNT }, (_, index) => {
    const part = (number: number) => Buffer.from(memory, index * KEY_BYTES + number * PART_BYTES, PART_BYTES);
    return { name: part(0), hmacKey: part(1), aesKey: part(2) };
  });
  context.onticketkeycallback = (name, _iv, isEncrypting) => {
    const current = keys[Atomics.load(bytes, CURRENT_AT)]!;
    if (isEncrypting) return [1, current.hmacKey, current.aesKey, current.name, randomBytes(PART_BYTES)];
    const key = keys.find((candidate) => candidate.name.equals(name));
    // Node reads the keys even if the ticket is unknown.
    return key === undefined ? [0, current.hmacKey, current.aesKey] : [1, key.hmacKey, key.aesKey];
  };
  context.enableTicketKeyCallback();
  return undefined;
}
