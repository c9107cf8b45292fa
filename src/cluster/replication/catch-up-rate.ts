// Limits the bytes per second that a node sends to followers outside the ISR.
import { TICK_MS } from './limits.ts';
import type { ReplicaHost } from './replica-host.ts';

type Rates = Pick<ReplicaHost, 'catchUpRateMax' | 'moveRateMax'>;

/** `isMove` selects the additional limit for replicas that a reassignment adds. */
export class CatchUpRate {
  readonly #catchUps: Budget;
  readonly #moves: Budget;

  constructor(rates: Rates) {
    this.#catchUps = new Budget(() => rates.catchUpRateMax);
    this.#moves = new Budget(() => rates.moveRateMax ?? 0);
  }

  /** Can be negative, because batches are never split. */
  availableBytes(isMove: boolean): number {
    const bytes = this.#catchUps.availableBytes();
    return isMove ? Math.min(bytes, this.#moves.availableBytes()) : bytes;
  }

  spend(bytes: number, isMove: boolean): void {
    this.#catchUps.spend(bytes);
    if (isMove) this.#moves.spend(bytes);
  }

  tick(): void {
    this.#catchUps.tick();
    this.#moves.tick();
  }
}

class Budget {
  /** Bytes per second; 0 for no limit. */
  readonly #rate: () => number;
  #bytesPerTick = Number.POSITIVE_INFINITY;
  /** Bytes sent that the elapsed ticks have not yet paid for. */
  #spentBytes = 0;

  constructor(rate: () => number) {
    this.#rate = rate;
  }

  availableBytes(): number {
    this.#followRate();
    return this.#bytesPerTick - this.#spentBytes;
  }

  spend(bytes: number): void {
    this.#followRate();
    this.#spentBytes += bytes;
  }

  tick(): void {
    this.#followRate();
    this.#spentBytes = Math.max(0, this.#spentBytes - this.#bytesPerTick);
  }

  /** A new rate starts without debt: at a much lower rate, paying for one earlier tick could take hours. */
  #followRate(): void {
    const rate = this.#rate();
    const bytesPerTick = rate === 0 ? Number.POSITIVE_INFINITY : Math.ceil((rate * TICK_MS) / 1000);
    if (bytesPerTick !== this.#bytesPerTick) this.#spentBytes = 0;
    this.#bytesPerTick = bytesPerTick;
  }
}
