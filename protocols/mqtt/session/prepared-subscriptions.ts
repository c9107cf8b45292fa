// Hands the commands that waited for a device's first connection to the subscriptions that the device makes itself.
// The prepared subscriptions find the commands, but a client receives only what its own filters match.
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { Clock, Timer } from '../../port/index.ts';
import { type Delivery, scanSubscriptions } from '../subscriptions/deliveries.ts';
import type { PreparedListener, Session, SessionSubscription } from './session.ts';

/** Firmware may send one SUBSCRIBE for each filter. An unmatched command waits this long after the latest. */
export const NEXT_SUBSCRIBE_WAIT_MS = 10_000;

export class PreparedSubscriptions implements PreparedListener {
  readonly #session: Session;
  readonly #clock: Clock;
  readonly #unsubscribe: (filters: readonly string[]) => void;
  readonly #filters: readonly string[];
  /** The prepared filters that the client has not subscribed to. */
  #unclaimed: readonly string[];
  #isWaiting: boolean;
  #timer: Timer | undefined;

  constructor(
    session: Session,
    filters: readonly string[],
    clock: Clock,
    unsubscribe: (filters: readonly string[]) => void,
  ) {
    this.#session = session;
    this.#clock = clock;
    this.#unsubscribe = unsubscribe;
    this.#filters = this.#unclaimed = filters;
    // If each connection waited anew, one unmatched command would block a device that connects only briefly.
    this.#isWaiting = session.subscriptions.size === filters.length;
    if (!this.#isWaiting) this.#restartTimer();
  }

  isUnclaimed(filter: string): boolean {
    return this.#unclaimed.includes(filter);
  }

  claim(granted: readonly string[]): void {
    if (granted.length === 0) return;
    this.#unclaimed = this.#unclaimed.filter((filter) => !granted.includes(filter));
    this.#restartTimer();
    this.#session.lag?.resume();
  }

  deliveryOf(topic: string, matched: Delivery<Session>): Delivery<Session> | 'wait' | 'unsubscribed' {
    if (!this.#filters.some((filter) => matchesFilter(filter, topic))) return matched;
    const own = scanSubscriptions<Session, SessionSubscription>(
      this.#session,
      topic,
      ({ filter }) => !this.isUnclaimed(filter),
    );
    return own ?? (this.#isWaiting ? 'wait' : 'unsubscribed');
  }

  close(): void {
    this.#timer?.cancel();
  }

  #restartTimer(): void {
    this.#timer?.cancel();
    this.#timer = this.#clock.setTimer(NEXT_SUBSCRIBE_WAIT_MS, () => this.#finish());
  }

  /** The client's own subscriptions start later, so the prepared ones stay until their backlog has been sent. */
  #finish(): void {
    const session = this.#session;
    // The client may still wait for its SUBACK.
    if (session.durable?.isHolding) {
      this.#restartTimer();
      return;
    }
    this.#isWaiting = false;
    const hasBacklog = Boolean(session.lag?.queueCursors().length);
    if (!hasBacklog && this.#unclaimed.length > 0) {
      this.#unsubscribe(this.#unclaimed);
      this.#unclaimed = [];
    }
    if (hasBacklog || session.remainders.length > 0) this.#restartTimer();
    else session.prepared = undefined;
    session.lag?.resume();
  }
}
