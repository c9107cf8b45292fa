// Limits the bytes per second that a node sends to followers outside the ISR.
import { TICK_MS } from './limits.ts';
import type { ReplicaHost } from './replica-host.ts';

type Rates = Pick<ReplicaHost, 'catchUpRateMax' | 'moveRateMax'>;

/** `isMove` selects the additional limit for replicas that a reassignment adds. */
export class CatchUpRate {
  readonly #rates: Rates;
  /** Bytes sent that the elapsed ticks have not yet paid for. */
  #spentBytes = 0;
  #movedBytes = 0;

  constructor(rates: Rates) {
    this.#rates = rates;
  }

  /** Can be negative, because batches are never split. */
  availableBytes(isMove: boolean): number {
    const bytes = bytesPerTick(this.#rates.catchUpRateMax) - this.#spentBytes;
    return isMove ? Math.min(bytes, bytesPerTick(this.#rates.moveRateMax) - this.#movedBytes) : bytes;
  }

  spend(bytes: number, isMove: boolean): void {
    this.#spentBytes += bytes;
    if (isMove) this.#movedBytes += bytes;
  }

  tick(): void {
    this.#spentBytes = Math.max(0, this.#spentBytes - bytesPerTick(this.#rates.catchUpRateMax));
    this.#movedBytes = Math.max(0, this.#movedBytes - bytesPerTick(this.#rates.moveRateMax));
  }
}

function bytesPerTick(rate = 0): number {
  return rate === 0 ? Number.POSITIVE_INFINITY : Math.ceil((rate * TICK_MS) / 1000);
}
