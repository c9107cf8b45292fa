// Applies the producer quotas to one connection by backpressure. A publish is charged on arrival and delayed until
// earlier usage is within the quota, so connections that share a quota are served in arrival order.
import { chargeProducer, PRODUCER_QUOTAS, waitForQuota } from '../../../access/quota-wait.ts';
import type { Clock, QuotaMeter, Timer } from '../../../port/index.ts';
import type { ConnectedClient } from '../../client.ts';

export class PublishQuota {
  readonly #clock: Clock;
  readonly #meter: QuotaMeter;
  readonly #onReady: () => void;
  #waitTimer: Timer | undefined;
  /** Set once the current publish is charged, so that a retry is not charged again. */
  #chargedBytes: number | undefined;

  constructor({ context, session }: ConnectedClient, onReady: () => void) {
    this.#clock = context.hub.clock;
    this.#meter = context.hub.quotas.meter(session.principal, session.clientId);
    this.#onReady = onReady;
  }

  /**
   * Charges the current publish. If it has to wait, returns true and calls `onReady` later.
   * @param mayBorrow the publish would be lost if it waited, so it may add to a debt that delays the next connection
   */
  mustWait(bytes: number, mayBorrow: boolean): boolean {
    const borrows = mayBorrow && this.#meter.hasCredit(PRODUCER_QUOTAS);
    if (borrows) this.#endWait();
    if (this.#chargedBytes === undefined) {
      const delayMs = borrows ? 0 : this.#meter.throttle(PRODUCER_QUOTAS);
      chargeProducer(this.#meter, bytes, 1);
      this.#chargedBytes = bytes;
      if (delayMs > 0) this.#startWait(delayMs);
    }
    return this.#waitTimer !== undefined;
  }

  /** Call when the current packet has been handled. */
  finishPacket(): void {
    this.#chargedBytes = undefined;
  }

  /** Refunds a publish that is still waiting, since the client may send it again. */
  close(): void {
    if (this.#waitTimer === undefined) return;
    this.#endWait();
    chargeProducer(this.#meter, -(this.#chargedBytes ?? 0), -1);
  }

  #startWait(delayMs: number): void {
    this.#waitTimer = waitForQuota({
      clock: this.#clock,
      meter: this.#meter,
      keys: PRODUCER_QUOTAS,
      delayMs,
      onEnd: () => {
        this.#waitTimer = undefined;
        this.#onReady();
      },
    });
  }

  #endWait(): void {
    this.#waitTimer?.cancel();
    this.#waitTimer = undefined;
  }
}
