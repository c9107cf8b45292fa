// Remembers allowed logins for a short time. When it is full, the least recently used entry is dropped.

import { SizedCache } from '../../../storage/base/sized-cache.ts';
import type { Permit } from './response.ts';

const BYTES_MAX = 16 * 1024 * 1024;
/** Estimated heap size of an entry without its rules. */
const ENTRY_BYTES = 256;

export class PermitCache {
  readonly #ttlMs: number;
  readonly #entries = new SizedCache<{ readonly permit: Permit; readonly staleAtMs: number }>(BYTES_MAX);

  constructor(ttlMs: number) {
    this.#ttlMs = ttlMs;
  }

  get(digest: string, nowMs: number): Permit | undefined {
    const entry = this.#entries.get(digest);
    return entry !== undefined && nowMs < entry.staleAtMs ? entry.permit : undefined;
  }

  set(digest: string, permit: Permit, nowMs: number): void {
    this.#entries.set(digest, { permit, staleAtMs: nowMs + this.#ttlMs }, bytesOf(permit));
    this.#entries.trim(({ staleAtMs }) => staleAtMs <= nowMs);
  }
}

const bytesOf = ({ loginRules, omission = '' }: Permit): number =>
  ENTRY_BYTES + 2 * (loginRules.length + omission.length);
