// Concurrency limits that reject excess requests with 429 instead of queueing them.
import { AdminError } from './errors.ts';

export class Slots {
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
  take(count = 1): () => void {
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
export interface HubSlots {
  /** Range reads. Each holds up to 8 MiB plus one batch. */
  readonly reads: Slots;
  /** Each holds one batch until its response is sent. */
  readonly singleReads: Slots;
  readonly tails: Slots;
  /** Bytes of all bodies that are being received or appended. */
  readonly bodies: Slots;
}

export function hubSlots(): HubSlots {
  return {
    reads: new Slots('range reads', 16),
    singleReads: new Slots('single-record reads', 16),
    tails: new Slots('tails', 32),
    bodies: new Slots('upload bytes', 64 * 1024 * 1024),
  };
}
