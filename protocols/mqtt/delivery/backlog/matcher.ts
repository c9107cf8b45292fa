// Matches records against one subscriber's filters, at a cost that does not depend on the other subscribers.

import { mayRun, nextSlice } from '../../../../storage/base/scheduler.ts';
import type { Owner } from '../../../access/owners.ts';
import type { TopicQueryOptions } from '../../../port/index.ts';
import { Session } from '../../sessions/live/session.ts';
import type { Delivery, Match } from '../../sessions/subscriptions/deliveries.ts';
import {
  findDelivery,
  hasFewFilters,
  scanSteps,
  scanSubscriptions,
} from '../../sessions/subscriptions/deliveries.ts';
import type { LogSource, Remainder, StartedSubscription } from '../../sessions/subscriptions/log-source.ts';
import { matchRemainders } from '../../sessions/subscriptions/remainder.ts';
import { hasStarted } from '../../sessions/subscriptions/session-subscription.ts';
import type { RestrictedSubscriber } from './readable-filters.ts';
import type { DeliveryReader } from './record-reader.ts';
import type { Subscriber } from './rule.ts';

/** A connected session, a shared group or a stored session. */
export interface QueueOwner extends Subscriber, RestrictedSubscriber {
  readonly owner: Owner;
  readonly subscriptions: ReadonlyMap<string, StartedSubscription>;
  readonly remainders?: readonly Remainder[];
  /** See `CheckpointReference.passedStamp`. */
  readonly passedStamp?: number | undefined;
  readonly writesReceipts?: boolean;
  /** Narrows the records that must be read. Their neighbours can still be offered. */
  readonly queryOptions?: TopicQueryOptions;
  mayRead(mqttTopic: string, kafkaTopic: string, stamp?: number): boolean;
}

export interface MatcherOptions {
  readonly tree: { readonly version: number };
}

/** A matching step takes about 50 ns. */
const STEPS_PER_CHECK = 2000;
/**
 * Any change of subscriptions outdates the cached matches, and a new match visits every subscriber of its topic. So for
 * this many records after a change, a session tests its own filters. Otherwise a returning fleet would be quadratic.
 */
const OWN_MATCHES = 256;
const NO_START = Number.POSITIVE_INFINITY;

export class Matcher {
  readonly #subscriber: QueueOwner;
  /** Undefined for a stored session, whose filters are not in the subscription tree. */
  readonly #session: Session | undefined;
  readonly #options: MatcherOptions;
  #uncheckedSteps = 0;
  /** The next offset at which a subscription starts in the partition being read; −1 until it is needed. */
  #nextStart = -1;
  /** The last scan holds before `#nextStart`, for its topic, or for all topics that share a delivery in the tree. */
  #scannedFor: string | Delivery<unknown> | undefined;
  #scanned: Delivery<unknown> | undefined;
  #treeVersion = -1;
  #ownMatchesLeft = 0;

  constructor(subscriber: QueueOwner, options: MatcherOptions) {
    this.#subscriber = subscriber;
    this.#session = subscriber instanceof Session ? subscriber : undefined;
    this.#options = options;
  }

  /** Call before each synchronous run of records from one partition, and when the subscriptions change. */
  begin(): void {
    this.#nextStart = -1;
    const { version } = this.#options.tree;
    if (version !== this.#treeVersion)
      this.#ownMatchesLeft = hasFewFilters(this.#subscriber) ? OWN_MATCHES : 0;
    this.#treeVersion = version;
  }

  topicOf(record: DeliveryReader, source: LogSource, wasOffline: boolean): Match<Session> {
    const name = wasOffline ? record.queuedName(source, this.#subscriber.passedStamp) : source.name;
    return this.#ownMatchesLeft > 0 || this.#session === undefined
      ? record.matchName(source, name)
      : record.match(source, name);
  }

  /** Takes the result of {@link topicOf}. After `costly`, call {@link waitForTurn} and try again. */
  deliveryOf(
    match: Match<Session>,
    source: LogSource,
    offset: number,
  ): Delivery<unknown> | 'costly' | undefined {
    if (!match.delivers) return undefined;
    const { remainders } = this.#subscriber;
    if (remainders?.length) {
      const endedCount = remainders.reduce((sum, { subscriptions }) => sum + subscriptions.length, 0);
      if (!this.#mayScan(scanSteps(this.#subscriber, match.topic, endedCount))) return 'costly';
      return this.#scan(
        match.topic,
        source,
        offset,
        matchRemainders(remainders, match.topic, source, offset),
      );
    }
    const session = this.#session;
    let key: string | Delivery<unknown> = match.topic;
    if (this.#ownMatchesLeft > 0) this.#ownMatchesLeft--;
    else if (session !== undefined && match.deferred?.has(session) !== true) {
      const delivery = findDelivery(match.deliveries, session);
      if (!delivery || this.#nextStartAfter(source, offset) === NO_START) return delivery;
      key = delivery;
    }
    this.#nextStartAfter(source, offset);
    if (key !== this.#scannedFor) {
      if (!this.#mayScan(scanSteps(this.#subscriber, match.topic))) return 'costly';
      this.#scanned = this.#scan(match.topic, source, offset);
      this.#scannedFor = key;
    }
    return this.#scanned;
  }

  async waitForTurn(): Promise<void> {
    await nextSlice('backlog', this.#subscriber.owner);
    this.#uncheckedSteps = 0;
  }

  #scan(
    topic: string,
    source: LogSource,
    offset: number,
    ended?: StartedSubscription[],
  ): Delivery<unknown> | undefined {
    return scanSubscriptions<unknown, StartedSubscription>(
      this.#subscriber,
      topic,
      (subscription) => hasStarted(subscription, source, offset),
      ended,
    );
  }

  /** Forgets the last scan if a subscription may have started since. */
  #nextStartAfter(source: LogSource, offset: number): number {
    if (offset < this.#nextStart) return this.#nextStart;
    this.#scannedFor = undefined;
    this.#nextStart = NO_START;
    for (const { starts } of this.#subscriber.subscriptions.values()) {
      const start = starts.get(source) ?? 0;
      if (start > offset) this.#nextStart = Math.min(this.#nextStart, start);
    }
    return this.#nextStart;
  }

  #mayScan(steps: number): boolean {
    if (this.#uncheckedSteps >= STEPS_PER_CHECK) {
      if (!mayRun('backlog', this.#subscriber.owner)) return false;
      this.#uncheckedSteps = 0;
    }
    this.#uncheckedSteps += steps;
    return true;
  }
}
