// Concurrency limits that reject excess requests with 429 instead of queueing them.
import type { Hub, Principal } from '../../../protocols/port/index.ts';
import { AdminError } from './errors.ts';

export class ConcurrencyLimit {
  readonly #hub: Hub;
  readonly #resource: string;
  readonly #max: number;
  readonly #takenByUser = new Map<string, number>();
  #taken = 0;

  /** @param resource a plural noun for the error message */
  constructor(hub: Hub, resource: string, max: number) {
    this.#hub = hub;
    this.#resource = resource;
    this.#max = max;
  }

  get taken(): number {
    return this.#taken;
  }

  /**
   * Returns an idempotent release function. A user without a role gets half of the limit, and so cannot lock others out.
   * @throws AdminError too_many_requests
   */
  acquire({ name }: Principal, count = 1): () => void {
    const { access, users } = this.#hub;
    const userMax = access.enforced && users.get(name)?.role === undefined ? this.#max / 2 : this.#max;
    const isFull = this.#taken + count > this.#max;
    if (isFull || (this.#takenByUser.get(name) ?? 0) + count > userMax) {
      throw new AdminError('too_many_requests', `too many concurrent ${this.#resource}`, {
        hint: `the limit is ${isFull ? this.#max : userMax}; retry later`,
      });
    }
    this.#add(name, count);
    let isTaken = true;
    return () => {
      if (isTaken) this.#add(name, -count);
      isTaken = false;
    };
  }

  #add(user: string, count: number): void {
    this.#taken += count;
    const taken = (this.#takenByUser.get(user) ?? 0) + count;
    if (taken === 0) this.#takenByUser.delete(user);
    else this.#takenByUser.set(user, taken);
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

export function createRequestLimits(hub: Hub): RequestLimits {
  return {
    reads: new ConcurrencyLimit(hub, 'range reads', 16),
    singleReads: new ConcurrencyLimit(hub, 'single-record reads', 16),
    tails: new ConcurrencyLimit(hub, 'tails', 32),
    bodies: new ConcurrencyLimit(hub, 'upload bytes', 64 * 1024 * 1024),
  };
}
