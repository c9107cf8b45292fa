// Concurrency limits that reject excess requests with 429 instead of queueing them.
import type { Hub, Principal } from '../../../protocols/port/index.ts';
import { AdminError } from './errors.ts';

export class ConcurrencyLimit {
  readonly #hub: Hub;
  readonly #resource: string;
  readonly #max: number;
  readonly #usageByUser = new Map<string, number>();
  #totalUsage = 0;

  /** @param resource a plural noun for the error message */
  constructor(hub: Hub, resource: string, max: number) {
    this.#hub = hub;
    this.#resource = resource;
    this.#max = max;
  }

  /**
   * Reserves `count` units and returns an idempotent release function. With security enabled, a user without a role may
   * hold only half of the limit, and so cannot lock others out.
   * @throws AdminError too_many_requests
   */
  acquire({ name }: Principal, count = 1): () => void {
    const { access, users } = this.#hub;
    const userMax = access.enforced && users.get(name)?.role === undefined ? this.#max / 2 : this.#max;
    const isFull = this.#totalUsage + count > this.#max;
    if (isFull || (this.#usageByUser.get(name) ?? 0) + count > userMax) {
      throw new AdminError('too_many_requests', `too many concurrent ${this.#resource}`, {
        hint: `the limit is ${isFull ? this.#max : userMax}; retry later`,
      });
    }
    this.#add(name, count);
    let isHeld = true;
    return () => {
      if (isHeld) this.#add(name, -count);
      isHeld = false;
    };
  }

  #add(user: string, count: number): void {
    this.#totalUsage += count;
    const userUsage = (this.#usageByUser.get(user) ?? 0) + count;
    if (userUsage === 0) this.#usageByUser.delete(user);
    else this.#usageByUser.set(user, userUsage);
  }
}

/** Limits shared by all admin listeners. */
export interface RequestLimits {
  /** Reads of an offset range. Each buffers up to 8 MiB plus one batch. */
  readonly reads: ConcurrencyLimit;
  /** Reads of a single record. Each buffers one batch until its response is sent. */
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
