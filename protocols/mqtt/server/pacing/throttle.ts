// Delays a connection's PUBLISH packets for the publish rate limit and for its user's quotas. Nothing is rejected. A publish
// is charged on arrival and delayed until earlier usage is within the quota, so connections that share a quota are served in
// arrival order.
import { chargeProducer, PRODUCER_QUOTAS, waitForQuota } from '../../../access/quota-wait.ts';
import { TokenBucket } from '../../../net/token-bucket.ts';
import type { QuotaMeter, Timer } from '../../../port/index.ts';
import type { Context } from '../../client.ts';
import type { Session } from '../../sessions/live/session.ts';

interface ThrottledClient {
  readonly context: Context;
  readonly session: Session | undefined;
  /** A delayed packet may be tried again. */
  onInputTurn(): void;
}

export class PublishThrottle {
  readonly #client: ThrottledClient;
  #bucket: TokenBucket | undefined;
  #rateTimer: Timer | undefined;
  /** The current publish has taken its token, so a retry does not take another. */
  #hasToken = false;
  /** Undefined until the client publishes while at least one quota is configured. */
  #meter: QuotaMeter | undefined;
  #quotaTimer: Timer | undefined;
  /** Set once the current publish is charged, so that a retry is not charged again. */
  #chargedBytes: number | undefined;

  /** Whether any limit may apply. Until then, a connection needs no throttle. */
  static isNeeded({ options, hub }: Context): boolean {
    return options.publishRateMax > 0 || hub.quotas.active;
  }

  /** The client must be connected. */
  constructor(client: ThrottledClient) {
    this.#client = client;
  }

  /** Applies a reloaded rate limit. Returns whether the limit in use has changed. */
  reconfigure(): boolean {
    if (this.#bucket === undefined || this.#bucket.perSecond === this.#client.context.options.publishRateMax)
      return false;
    this.#rateTimer?.cancel();
    this.#bucket = this.#rateTimer = undefined;
    this.#hasToken = false;
    return true;
  }

  /**
   * Charges the current publish. If it has to wait, returns true and calls `onInputTurn` later.
   * @param mayBorrow the publish would be lost if it waited, so it may add to a debt that delays the next connection
   */
  mustWait(packetBytes: number, mayBorrow: boolean): boolean {
    return this.#exceedsRate() || this.#exceedsQuota(packetBytes, mayBorrow);
  }

  /** Call when the current packet has been handled. */
  finishPacket(): void {
    this.#hasToken = false;
    this.#chargedBytes = undefined;
  }

  /** Refunds a publish that is still waiting for a quota, since the client may send it again. */
  close(): void {
    this.#rateTimer?.cancel();
    if (this.#quotaTimer === undefined) return;
    this.#endQuotaWait();
    chargeProducer(this.#meter!, -(this.#chargedBytes ?? 0), -1);
  }

  #exceedsRate(): boolean {
    const { options, hub, counters } = this.#client.context;
    if (options.publishRateMax === 0 || this.#hasToken) return false;
    if (this.#rateTimer !== undefined) return true;
    const nowMs = hub.clock.monotonic();
    this.#bucket ??= new TokenBucket(options.publishRateMax, nowMs);
    const delayMs = this.#bucket.take(nowMs);
    this.#hasToken = delayMs === 0;
    if (this.#hasToken) return false;
    counters.publishRateWaits++;
    this.#waitForToken(delayMs);
    return true;
  }

  #waitForToken(delayMs: number): void {
    this.#rateTimer = this.#client.context.hub.clock.setTimer(delayMs, () => {
      this.#rateTimer = undefined;
      this.#client.onInputTurn();
    });
  }

  #exceedsQuota(bytes: number, mayBorrow: boolean): boolean {
    if (this.#meter === undefined) {
      const { context, session } = this.#client;
      if (!context.hub.quotas.active) return false;
      this.#meter = context.hub.quotas.meter(session!.principal, session!.clientId);
    }
    const meter = this.#meter;
    const borrows = mayBorrow && meter.hasCredit(PRODUCER_QUOTAS);
    if (borrows) this.#endQuotaWait();
    if (this.#chargedBytes === undefined) {
      const delayMs = borrows ? 0 : meter.throttle(PRODUCER_QUOTAS);
      chargeProducer(meter, bytes, 1);
      this.#chargedBytes = bytes;
      if (delayMs > 0) this.#waitForQuota(meter, delayMs);
    }
    return this.#quotaTimer !== undefined;
  }

  #waitForQuota(meter: QuotaMeter, delayMs: number): void {
    this.#quotaTimer = waitForQuota({
      clock: this.#client.context.hub.clock,
      meter,
      keys: PRODUCER_QUOTAS,
      delayMs,
      onEnd: () => {
        this.#quotaTimer = undefined;
        this.#client.onInputTurn();
      },
    });
  }

  #endQuotaWait(): void {
    this.#quotaTimer?.cancel();
    this.#quotaTimer = undefined;
  }
}
