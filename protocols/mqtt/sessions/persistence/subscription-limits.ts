// Checks new subscriptions against the hub's memory, the user's share of it and the user's cap.
import { FairShare, shareRefusal } from '../../../../storage/base/fair-share.ts';
import type { MemoryPressure } from '../../../../storage/base/memory-budget.ts';
import { ShortageReserve } from '../../../../storage/base/shortage-reserve.ts';
import type { Owner } from '../../../access/owners.ts';
import type { Quotas } from '../../../port/index.ts';
import type { MqttOptions } from '../../options.ts';
import type { Session, SessionSubscription } from '../live/session.ts';
import type { SubscriptionTree } from '../subscriptions/subscription-tree.ts';
import { STORED_SUBSCRIPTION_BYTES } from './session-index.ts';
import type { SessionLimits } from './session-limits.ts';

/** The memory of a typical subscription, which is the unit of the reserve. */
const RESERVE_ENTRY_BYTES = 1024;

interface SubscriptionLimitsOptions {
  readonly pressure: MemoryPressure;
  readonly quotas: Quotas;
  readonly options: Pick<MqttOptions, 'subscriptionsMax' | 'subscriptionBytesTotalMax'>;
  readonly tree: SubscriptionTree<SessionSubscription>;
  readonly sessions: SessionLimits;
}

export class SubscriptionLimits {
  readonly #options: SubscriptionLimitsOptions;
  /** The subscriptions of sessions that end with their connection. */
  readonly #transient = new FairShare(Number.POSITIVE_INFINITY);
  readonly #transientCounts = new Map<Session, number>();
  /** Connected persistent sessions whose stored subscriptions may be outdated. A device has only one, which needs no set. */
  readonly #unstored = new Map<Owner, Session | Set<Session>>();
  readonly #reserve: ShortageReserve;

  constructor(options: SubscriptionLimitsOptions) {
    this.#options = options;
    this.#reserve = new ShortageReserve(options.pressure);
  }

  /** @param pendingBytes the memory of the subscriptions that are granted but not yet in the tree */
  isRefusedByShortage(owner: Owner, pendingBytes: number): boolean {
    const { bytesByOwner } = this.#options.tree;
    const entries = (bytes: number) => (bytes + pendingBytes) / RESERVE_ENTRY_BYTES;
    return this.#reserve.refuses(
      entries(bytesByOwner.total),
      owner === undefined ? undefined : entries(bytesByOwner.heldBy(owner)),
    );
  }

  /** How many subscriptions the session may add, apart from their memory. */
  remainingCount(session: Session): number {
    const { quotas, options } = this.#options;
    const remaining = options.subscriptionsMax - session.subscriptions.size;
    const cap = quotas.cap(session.principal, 'subscriptions_max');
    return cap === Number.POSITIVE_INFINITY
      ? remaining
      : Math.min(remaining, cap - this.#countOf(session.owner));
  }

  /** @param storedCount how many of the subscriptions are new to a persistent session */
  hasMemoryFor(owner: Owner, bytes: number, storedCount: number): boolean {
    const { options, tree, sessions } = this.#options;
    const held = owner === undefined ? undefined : tree.bytesByOwner.heldBy(owner);
    if (shareRefusal(options.subscriptionBytesTotalMax, tree.heldBytes, held, bytes)) return false;
    return sessions.hasMemoryFor(owner, storedCount * STORED_SUBSCRIPTION_BYTES);
  }

  /** Call after the session's subscriptions have changed, and after it has closed and lost them. */
  noteChanged(session: Session): void {
    const { owner, subscriptions } = session;
    if (session.durable !== undefined) {
      if (session.closed) this.#forgetUnstored(session);
      else this.#addUnstored(session);
      return;
    }
    this.#transient.take(owner, subscriptions.size - (this.#transientCounts.get(session) ?? 0));
    if (subscriptions.size === 0) this.#transientCounts.delete(session);
    else this.#transientCounts.set(session, subscriptions.size);
  }

  #addUnstored(session: Session): void {
    const others = this.#unstored.get(session.owner);
    if (others instanceof Set) others.add(session);
    else if (others !== session)
      this.#unstored.set(session.owner, others ? new Set([others, session]) : session);
  }

  #forgetUnstored(session: Session): void {
    const sessions = this.#unstored.get(session.owner);
    const isLast =
      sessions instanceof Set ? sessions.delete(session) && sessions.size === 0 : sessions === session;
    if (isLast) this.#unstored.delete(session.owner);
  }

  #countOf(owner: Owner): number {
    const { stored } = this.#options.sessions;
    let count = this.#transient.heldBy(owner) + stored.subscriptions.heldBy(owner);
    const sessions = this.#unstored.get(owner);
    if (sessions === undefined) return count;
    for (const session of sessions instanceof Set ? sessions : [sessions]) {
      const difference =
        session.subscriptions.size - (stored.summaryOf(session.clientId)?.subscriptionCount ?? 0);
      if (difference === 0) this.#forgetUnstored(session);
      count += difference;
    }
    return count;
  }
}
