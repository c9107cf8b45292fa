// Merges the subscriptions matching a topic into one delivery per client [MQTT-3.3.4-2], and caches the result until a
// subscription changes.

import { Slabs } from '../../../../storage/base/slabs.ts';
import { ByteKeyedCache } from '../../../mapping/byte-keyed-cache.ts';
import type { Mappings } from '../../../mapping/mappings.ts';
import { NO_MAPPINGS } from '../../../mapping/mappings.ts';
import { DEFAULT_QOS } from '../../../mapping/record-topic.ts';
import { matchesFilter } from '../../../mapping/topic-filter.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import type { Subscription, SubscriptionTree } from './subscription-tree.ts';

export interface Delivery<Subscriber> {
  readonly subscriber: Subscriber;
  /** The highest QoS of the matching subscriptions. */
  readonly qos: QoS;
  readonly retainAsPublished: boolean;
  /** Subscription Identifiers of all matching subscriptions [MQTT-3.3.4-3] [MQTT-3.3.4-4]. */
  readonly identifiers: readonly number[];
  /**
   * Override for the client's own publishes under No Local [MQTT-3.8.3-3]: null skips them; undefined is no override.
   */
  readonly noLocalOverride: Delivery<Subscriber> | null | undefined;
  /**
   * Messages with RETAIN carry their time. Set for a `$last/` subscription, and for the retained messages of a replay.
   * It covers live messages too, because a resend cannot tell them from last values.
   */
  readonly datesRetained?: boolean;
}

export interface Match<Subscriber> {
  /** The topic name's bytes. */
  readonly key: Buffer;
  /** The index of the downlink rule that governs the delivery, or 0. The first rule is never a downlink. */
  readonly seed: number;
  readonly topic: string;
  /** The topic name with its two-byte length prefix. */
  readonly encodedTopic: Buffer;
  readonly deliveries: readonly Delivery<Subscriber>[];
  /** Subscribers with a deferred filter that may match. For them, `deliveries` is incomplete; see {@link scanSubscriptions}. */
  readonly deferred: ReadonlySet<Subscriber> | undefined;
  /** False if the mapping rule has `direction = "in"`. */
  readonly delivers: boolean;
  /** True if the mapping rule has `retain = "ignore"`, or the record's copied headers are ignored. */
  readonly ignoresRetain: boolean;
  /** QoS of records that were not published over MQTT. */
  readonly defaultQos: QoS;
  /** The subscription tree's version at which the match was last known to be valid. */
  version: number;
  /** The Kafka topic with which `Scopes.observe` last saw this topic. */
  observedIn: string | object | undefined;
}

const CACHE_SLOTS = 16_384;
const CACHED_TOPIC_BYTES_MAX = 512;
/** Outdated matches keep closed sessions alive, so the cache is cleared after this many subscription changes. */
const CHANGES_PER_CLEAR = 10_000;
/** A subscriber with more filters that match one topic has them deferred. */
const OVERLAPS_MAX = 8;
const FEW_FILTERS_MAX = 32;
/** Up to this many deliveries are searched without an index, and are cheap to merge again. */
const FEW_DELIVERIES_MAX = 3;
const MERGES_MAX = 1024;

type MatchedTree<Subscriber> = Pick<SubscriptionTree<Subscription<Subscriber>>, 'find' | 'defer' | 'version'>;

interface Merge<Subscriber> extends Pick<Match<Subscriber>, 'deliveries'> {
  readonly subscriptions: readonly Subscription<Subscriber>[];
}

export class MatchCache<Subscriber> {
  readonly #tree: MatchedTree<Subscriber>;
  readonly #cache = new ByteKeyedCache<Match<Subscriber>>(CACHE_SLOTS, CACHED_TOPIC_BYTES_MAX);
  readonly #cachedSlabs = new Slabs();
  readonly #uncachedSlabs = new Slabs();
  readonly #mappings: Mappings;
  readonly #cachedSubscriptionsMax: number;
  #cachedSubscriptions = 0;
  #clearedAtVersion = 0;
  /** Recent merges by their last subscription, which has the longest filter. Small ones share one entry. */
  readonly #merges = new Map<Subscription<Subscriber> | undefined, Merge<Subscriber>>();

  /** @param cachedSubscriptionsMax the cache is cleared when its matches have this many subscriptions in total */
  constructor(
    tree: MatchedTree<Subscriber>,
    mappings: Mappings = NO_MAPPINGS,
    cachedSubscriptionsMax = 1_000_000,
  ) {
    this.#cachedSubscriptionsMax = cachedSubscriptionsMax;
    this.#tree = tree;
    this.#mappings = mappings;
    mappings.onReplaced(() => this.clear());
  }

  /** Returns the cached match, or undefined if the caller must use {@link find}. */
  getCached(bytes: Uint8Array, start: number, end: number, seed = 0): Match<Subscriber> | undefined {
    const match = this.#cache.get(bytes, start, end, seed);
    return match !== undefined && (this.isCurrent(match) || this.#renew(match)) ? match : undefined;
  }

  /** Every subscription of a connecting fleet outdates all matches. Those that still have no subscriber are kept. */
  #renew(match: Match<Subscriber>): boolean {
    if (match.deliveries.length > 0 || match.deferred !== undefined) return false;
    if (this.#tree.version - this.#clearedAtVersion > CHANGES_PER_CLEAR) return false;
    const { subscriptions, deferred } = this.#tree.find(match.topic);
    if (subscriptions.length + deferred.length > 0) return false;
    match.version = this.#tree.version;
    return true;
  }

  /** Whether the subscriptions are unchanged since the match. */
  isCurrent(match: Match<Subscriber>): boolean {
    return match.version === this.#tree.version;
  }

  /**
   * Computes the match for a valid topic name, and caches it if the topic is likely to return soon.
   * @param isLone the record is not part of a burst, so a match is worth caching only if it has many subscriptions
   */
  find(bytes: Buffer, start: number, end: number, seed = 0, isLone = false): Match<Subscriber> {
    const topic = bytes.toString('utf8', start, end);
    const rule = (seed > 0 ? this.#mappings.rules[seed] : this.#mappings.findRule(topic))?.rule;
    const delivers = rule?.direction !== 'in';
    const { subscriptions, deferred } = delivers
      ? this.#tree.find(topic)
      : { subscriptions: [], deferred: [] };
    const isOutdated = this.#cache.get(bytes, start, end, seed) !== undefined;
    const isCheap = isLone && subscriptions.length <= FEW_DELIVERIES_MAX && deferred.length === 0;
    const isCached = isOutdated || (!isCheap && this.#cache.admits(bytes, start, end, seed));
    const encodedTopic = (isCached ? this.#cachedSlabs : this.#uncachedSlabs).allocate(2 + end - start);
    encodedTopic.writeUInt16BE(end - start, 0);
    bytes.copy(encodedTopic, 2, start, end);
    const match: Match<Subscriber> = {
      key: encodedTopic.subarray(2),
      seed,
      topic,
      encodedTopic,
      deliveries: this.#merge(subscriptions),
      deferred:
        deferred.length === 0
          ? undefined
          : new Set(deferred.flatMap((bySubscriber) => [...bySubscriber.keys()])),
      delivers,
      ignoresRetain: rule?.retain === 'ignore',
      defaultQos: rule?.qos ?? DEFAULT_QOS,
      version: this.#tree.version,
      observedIn: undefined,
    };
    if (subscriptions.length >= match.deliveries.length + OVERLAPS_MAX) this.#deferOverlaps(subscriptions);
    // The match must name the subscribers that were just deferred, because the caller may search the tree again.
    if (!this.isCurrent(match)) return this.find(bytes, start, end, seed, isLone);
    if (isCached) this.#addToCache(match, 1 + subscriptions.length + (match.deferred?.size ?? 0));
    return match;
  }

  /** A fleet's topics usually match the same subscriptions. They share their deliveries, which then stay in the CPU cache. */
  #merge(subscriptions: readonly Subscription<Subscriber>[]): readonly Delivery<Subscriber>[] {
    const key = subscriptions.length > FEW_DELIVERIES_MAX ? subscriptions.at(-1) : undefined;
    const last = this.#merges.get(key);
    const isSame =
      last?.subscriptions.length === subscriptions.length &&
      subscriptions.every((subscription, index) => subscription === last.subscriptions[index]);
    if (isSame) return last.deliveries;
    const deliveries = mergeSubscriptions(subscriptions);
    if (this.#merges.size >= MERGES_MAX) this.#merges.clear();
    this.#merges.set(key, { subscriptions, deliveries });
    return deliveries;
  }

  #deferOverlaps(subscriptions: readonly Subscription<Subscriber>[]): void {
    for (const overlapping of groupBySubscriber(subscriptions).values())
      if (overlapping.length > OVERLAPS_MAX)
        for (const subscription of overlapping) this.#tree.defer(subscription);
  }

  #addToCache(match: Match<Subscriber>, subscriptionCount: number): void {
    this.#cachedSubscriptions += subscriptionCount;
    const isStale = match.version - this.#clearedAtVersion > CHANGES_PER_CLEAR;
    if (isStale || this.#cachedSubscriptions > this.#cachedSubscriptionsMax) this.clear();
    this.#cache.set(match);
  }

  clear(): void {
    this.#cache.clear();
    this.#merges.clear();
    this.#cachedSubscriptions = 0;
    this.#clearedAtVersion = this.#tree.version;
  }
}

interface SubscriberFilters<Item> {
  readonly subscriptions: ReadonlyMap<string, Item>;
}

/**
 * Finds a subscriber's delivery by testing each of its filters. It costs {@link scanSteps}.
 * @param matching further matches; the array is modified
 */
export function scanSubscriptions<Subscriber, Item extends Subscription<Subscriber>>(
  { subscriptions }: Subscriber & SubscriberFilters<Item>,
  topic: string,
  isIncluded: (subscription: Item) => boolean = () => true,
  matching: Item[] = [],
): Delivery<Subscriber> | undefined {
  for (const subscription of subscriptions.values())
    if (matchesFilter(subscription.filter, topic) && isIncluded(subscription)) matching.push(subscription);
  return mergeSubscriptions<Subscriber>(matching)[0];
}

/** Whether {@link scanSubscriptions} costs about as much as a match that is not cached and has few subscribers. */
export function hasFewFilters({ subscriptions }: SubscriberFilters<unknown>): boolean {
  return subscriptions.size <= FEW_FILTERS_MAX;
}

export function scanSteps(
  { subscriptions }: SubscriberFilters<unknown>,
  topic: string,
  endedCount = 0,
): number {
  return (subscriptions.size + endedCount) * (1 + (topic.length >> 3));
}

const deliveryIndexes = new WeakMap<readonly Delivery<unknown>[], ReadonlyMap<unknown, number>>();

/** Ignores deferred filters. */
export function findDelivery<Subscriber>(
  deliveries: readonly Delivery<Subscriber>[],
  subscriber: Subscriber,
): Delivery<Subscriber> | undefined {
  if (deliveries.length <= FEW_DELIVERIES_MAX)
    return deliveries.find((each) => each.subscriber === subscriber);
  let indexes = deliveryIndexes.get(deliveries);
  if (indexes === undefined) {
    indexes = new Map(deliveries.map((each, index) => [each.subscriber, index]));
    deliveryIndexes.set(deliveries, indexes);
  }
  const index = indexes.get(subscriber);
  return index === undefined ? undefined : deliveries[index];
}

/** Returns one delivery per subscriber, in order of first appearance. */
export function mergeSubscriptions<Subscriber>(
  subscriptions: readonly Subscription<Subscriber>[],
): Delivery<Subscriber>[] {
  if (subscriptions.length === 0) return [];
  const first = subscriptions[0]!;
  // A command usually has one subscription.
  if (subscriptions.length === 1 && !first.noLocal)
    return [mergeIntoDelivery(first.subscriber, subscriptions)];
  return [...groupBySubscriber(subscriptions)].map(([subscriber, matching]) => {
    const allowingLocal = matching.filter((subscription) => !subscription.noLocal);
    const delivery = mergeIntoDelivery(subscriber, matching);
    if (allowingLocal.length === matching.length) return delivery;
    return {
      ...delivery,
      noLocalOverride: allowingLocal.length === 0 ? null : mergeIntoDelivery(subscriber, allowingLocal),
    };
  });
}

function groupBySubscriber<Subscriber>(
  subscriptions: readonly Subscription<Subscriber>[],
): Map<Subscriber, Subscription<Subscriber>[]> {
  const bySubscriber = new Map<Subscriber, Subscription<Subscriber>[]>();
  for (const subscription of subscriptions) {
    const subscriberMatches = bySubscriber.get(subscription.subscriber);
    if (subscriberMatches) subscriberMatches.push(subscription);
    else bySubscriber.set(subscription.subscriber, [subscription]);
  }
  return bySubscriber;
}

function mergeIntoDelivery<Subscriber>(
  subscriber: Subscriber,
  subscriptions: readonly Subscription<Subscriber>[],
): Delivery<Subscriber> {
  let qos: QoS = 0;
  let retainAsPublished = false;
  let datesRetained = false;
  const identifiers: number[] = [];
  for (const subscription of subscriptions) {
    if (subscription.qos > qos) qos = subscription.qos;
    if (subscription.retainAsPublished) retainAsPublished = true;
    if (subscription.isLast) datesRetained = true;
    if (subscription.identifier > 0) identifiers.push(subscription.identifier);
  }
  return {
    subscriber,
    qos,
    retainAsPublished,
    identifiers: identifiers.length > 0 ? identifiers : NO_IDENTIFIERS,
    noLocalOverride: undefined,
    datesRetained,
  };
}

const NO_IDENTIFIERS: readonly number[] = [];
