// Bounds the catch-up passes that run at once, and with them their memory. Users take turns.
import { FairQueue } from '../../../storage/base/fair-queue.ts';
import type { Owner } from '../../access/owners.ts';

const PASSES_MAX = 16;

export class Passes {
  readonly #waiters = new FairQueue<() => void>();
  #running = 0;

  async acquire(owner: Owner): Promise<void> {
    if (this.#running < PASSES_MAX) this.#running++;
    else await new Promise<void>((resolve) => this.#waiters.add(owner, resolve));
  }

  release(): void {
    const next = this.#waiters.shift();
    if (next === undefined) this.#running--;
    else next();
  }
}
