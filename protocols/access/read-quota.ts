// Applies `consumer_byte_rate` to an MQTT subscriber or an HTTP read, if the configuration extends it beyond Kafka.
import type { Hub, Principal, QuotaMeter, Timer } from '../port/index.ts';
import { CONSUMER_QUOTAS, waitForQuota } from './quota-wait.ts';

export class ReadQuota {
  readonly #hub: Pick<Hub, 'quotas' | 'clock'>;
  readonly #meter: QuotaMeter;
  #wait: Timer | undefined;

  constructor(hub: Pick<Hub, 'quotas' | 'clock'>, principal: Principal, clientId: string) {
    this.#hub = hub;
    this.#meter = hub.quotas.meter(principal, clientId);
  }

  /** Set from a charge that exceeds the quota until its `onResume`. */
  get isExhausted(): boolean {
    return this.#wait !== undefined;
  }

  get isUnlimited(): boolean {
    return this.#meter.rate('consumer_byte_rate') === Number.POSITIVE_INFINITY;
  }

  /** Milliseconds until the client is within its quota. */
  delayMs(): number {
    return this.#hub.quotas.metersAllReads ? this.#meter.throttle(CONSUMER_QUOTAS) : 0;
  }

  /** Charges bytes that are being sent. If that exhausts the quota, `onResume` is called when it allows more. */
  charge(bytes: number, onResume?: () => void): void {
    const { quotas, clock } = this.#hub;
    if (!quotas.metersAllReads) return;
    this.#meter.charge('consumer_byte_rate', bytes);
    const delayMs = onResume === undefined || this.isExhausted ? 0 : this.delayMs();
    if (delayMs === 0) return;
    const onEnd = (): void => {
      this.#wait = undefined;
      onResume?.();
    };
    // A reload that limits the quota to Kafka ends the wait, like one that removes the quota.
    const rate = () =>
      quotas.metersAllReads ? this.#meter.rate('consumer_byte_rate') : Number.POSITIVE_INFINITY;
    this.#wait = waitForQuota({ clock, meter: { rate }, keys: CONSUMER_QUOTAS, delayMs, onEnd });
  }

  /** Cancels a pending `onResume`. */
  close(): void {
    this.#wait?.cancel();
  }
}
