// Concurrency limits that reject excess requests with 429 instead of queueing them.
import { AdminError } from './errors.ts';

export class ConcurrencyLimit {
  readonly #resource: string;
  readonly #max: number;
  #taken = 0;

  /** @param resource a plural noun for the error message */
  constructor(resource: string, max: number) {
    this.#resource = resource;
    this.#max = max;
  }

  get taken(): number {
    return this.#taken;
  }

  /** Returns an idempotent release function. @throws AdminError too_many_requests */
  acquire(count = 1): () => void {
    if (this.#taken + count > this.#max) {
      throw new AdminError('too_many_requests', `too many concurrent ${this.#resource}`, {
        hint: `the limit is ${this.#max}; retry later`,
      });
    }
    this.#taken += count;
    let isTaken = true;
    return () => {
      if (isTaken) this.#taken -= count;
      isTaken = false;
    };
  }
}

/** Limits shared by all admin listeners. */
export interface RequestLimits {
  /** Range reads. Each holds up to 8 MiB plus one batch. */
  readonly reads: ConcurrencyLimit;
  /** Each holds one batch until its response is sent. */
  readonly singleReads: ConcurrencyLimit;
  readonly tails: ConcurrencyLimit;
  /** Bytes of all bodies that are being received or appended. */
  readonly bodies: ConcurrencyLimit;
}

export function createRequestLimits(): RequestLimits {
  return {
    reads: new ConcurrencyLimit('range reads', 16),
    singleReads: new ConcurrencyLimit('single-record reads', 16),
    tails: new ConcurrencyLimit('tails', 32),
    bodies: new ConcurrencyLimit('upload bytes', 64 * 1024 * 1024),
  };
}
