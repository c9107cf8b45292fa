// Limits the bytes per second that a node sends to followers outside the ISR.
import { TICK_MS } from './limits.ts';
import type { ReplicaHost } from './replica-host.ts';

export class CatchUpRate {
  readonly #host: Pick<ReplicaHost, 'catchUpRateMax'>;
  /** Bytes sent that the elapsed ticks have not yet paid for. */
  #spentBytes = 0;

  constructor(host: Pick<ReplicaHost, 'catchUpRateMax'>) {
    this.#host = host;
  }

  /** Can be negative, because batches are never split. */
  get availableBytes(): number {
    return this.#bytesPerTick - this.#spentBytes;
  }

  spend(bytes: number): void {
    this.#spentBytes += bytes;
  }

  tick(): void {
    this.#spentBytes = Math.max(0, this.#spentBytes - this.#bytesPerTick);
  }

  get #bytesPerTick(): number {
    const { catchUpRateMax } = this.#host;
    return catchUpRateMax === 0 ? Number.POSITIVE_INFINITY : Math.ceil((catchUpRateMax * TICK_MS) / 1000);
  }
}
