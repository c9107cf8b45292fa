// Hands the commands that waited for a device's first connection to the subscriptions that the device makes itself.
// The prepared subscriptions find the commands, but a client receives only what its own filters match.
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { Clock, Timer } from '../../port/index.ts';
import { PACKET_TYPE } from '../packets/framing.ts';
import { type Delivery, scanSubscriptions } from '../subscriptions/deliveries.ts';
import type { PreparedListener, Session, SessionSubscription } from './session.ts';

/** Firmware may send one SUBSCRIBE for each filter. An unmatched command waits this long after the latest. */
export const NEXT_SUBSCRIBE_WAIT_MS = 10_000;
/** A device that powers off looks like a lost link. Without this limit, one unmatched command would block it for good. */
export const WAITING_RECONNECTIONS_MAX = 5;
/** A client without a Keep Alive may never send another packet. By this time, TCP has normally closed a dead link. */
export const SILENCE_WAIT_MS = 20 * 60_000;

interface PreparedHost {
  /** Stores these subscriptions again, with the current `waitCount`. */
  store(filters: readonly string[]): void;
  unsubscribe(filters: readonly string[]): void;
}

export class PreparedSubscriptions implements PreparedListener {
  readonly #session: Session;
  readonly #clock: Clock;
  readonly #host: PreparedHost;
  readonly #filters: readonly string[];
  /** The prepared filters that the client has not subscribed to. */
  #unclaimed: readonly string[];
  #isWaiting: boolean;
  /** The wait has passed, but only a packet shows that the link did not die before the next SUBSCRIBE. */
  #awaitsPacket = false;
  #timer: Timer | undefined;
  waitCount: number;

  constructor(
    session: Session,
    stored: readonly { readonly filter: string; readonly waitCount?: number }[],
    clock: Clock,
    host: PreparedHost,
  ) {
    this.#session = session;
    this.#clock = clock;
    this.#host = host;
    this.#filters = this.#unclaimed = stored.map(({ filter }) => filter);
    this.waitCount = stored[0]?.waitCount ?? 0;
    this.#isWaiting = !this.#hasSubscribed || this.waitCount < WAITING_RECONNECTIONS_MAX;
    if (!this.#hasSubscribed) return;
    this.#countWaits(this.waitCount + 1);
    this.#restartTimer();
  }

  onPacket(type: number): void {
    if (this.#awaitsPacket && type !== PACKET_TYPE.SUBSCRIBE && type !== PACKET_TYPE.DISCONNECT)
      this.#finish();
  }

  /** A client that leaves in good order has sent all its SUBSCRIBEs. */
  onDisconnect(): void {
    if (this.#hasSubscribed) this.#countWaits(WAITING_RECONNECTIONS_MAX);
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
    this.#stopTimer();
  }

  get #hasSubscribed(): boolean {
    return this.#session.subscriptions.size > this.#remaining().length;
  }

  /** The client may have unsubscribed from a prepared filter. */
  #remaining(): string[] {
    return this.#unclaimed.filter((filter) => this.#session.subscriptions.has(filter));
  }

  #countWaits(waitCount: number): void {
    if (this.waitCount >= WAITING_RECONNECTIONS_MAX || this.#unclaimed.length === 0) return;
    this.waitCount = waitCount;
    this.#host.store(this.#remaining());
  }

  #stopTimer(): void {
    this.#timer?.cancel();
    this.#awaitsPacket = false;
  }

  #restartTimer(): void {
    this.#stopTimer();
    this.#timer = this.#clock.setTimer(NEXT_SUBSCRIBE_WAIT_MS, () => {
      this.#awaitsPacket = this.#isWaiting && this.#unclaimed.length > 0 && !this.#session.durable?.isHolding;
      if (!this.#awaitsPacket) this.#finish();
      else if (!this.#session.connectInfo?.keepAliveSeconds)
        this.#timer = this.#clock.setTimer(SILENCE_WAIT_MS, () => this.#finish());
    });
  }

  /** The client's own subscriptions start later, so the prepared ones stay until their backlog has been sent. */
  #finish(): void {
    const session = this.#session;
    this.#stopTimer();
    // The client may still wait for its SUBACK.
    if (session.durable?.isHolding) {
      this.#restartTimer();
      return;
    }
    this.#isWaiting = false;
    const hasBacklog = Boolean(session.lag?.queueCursors().length);
    if (!hasBacklog && this.#unclaimed.length > 0) {
      this.#host.unsubscribe(this.#unclaimed);
      this.#unclaimed = [];
    }
    if (hasBacklog || session.remainders.length > 0) this.#restartTimer();
    else session.prepared = undefined;
    session.lag?.resume();
  }
}
