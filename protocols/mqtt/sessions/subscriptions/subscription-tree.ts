// A trie of all subscriptions, keyed by filter level (section 4.7). `+` and `#` are stored as ordinary levels. Memory
// use and matching steps are counted, because clients control both.
//
// A filter that would make matching slow for everyone is **deferred**: it is kept at the node of its literal prefix, and
// a topic below that node only names the subscriber, who then tests its filters in its own turns.

import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { levelCount, matchesFilter } from '../../../mapping/topic-filter.ts';
import { detached, stringBytes } from '../../wire/limits/strings.ts';
import type { QoS } from '../../wire/packets/publish.ts';
import { FilterShapes } from './filter-shapes.ts';

export interface Subscription<Subscriber> {
  readonly subscriber: Subscriber;
  readonly filter: string;
  readonly qos: QoS;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Subscription Identifier; 0 if absent. */
  readonly identifier: number;
  /** The filter had the prefix `$last/`. */
  readonly isLast?: boolean | undefined;
}

interface Node<Item> {
  readonly parent: Node<Item> | undefined;
  readonly level: string;
  /** The only child, which avoids a Map for most nodes. */
  child: Node<Item> | undefined;
  /** Replaces `child` once there are several children. */
  children: Map<string, Node<Item>> | undefined;
  /** Subscriptions whose filter ends here, one per subscriber [MQTT-3.8.4-3]. A single one needs no Map; never empty. */
  subscriptions: Item | Map<unknown, Item> | undefined;
  /** Deferred subscriptions whose first wildcard follows this node, by subscriber and filter; never empty. */
  deferred: Map<unknown, Map<string, Item>> | undefined;
}

/** Measured approximate memory per node. */
const NODE_BYTES = 128;
/** Approximate memory per subscription, including session state but not the filter text. */
const SUBSCRIPTION_BYTES = 640;
/** A node copies its level from a longer filter, because it can outlive that subscription. */
const SHARED_FILTER_LENGTH_MAX = 256;

/** Upper bound on how much a filter adds to {@link SubscriptionTree.heldBytes}. */
export function subscriptionBytesMax(filter: string): number {
  const levels = levelCount(filter);
  const copies = levels > 1 && filter.length > SHARED_FILTER_LENGTH_MAX ? 2 : 1;
  return SUBSCRIPTION_BYTES + copies * stringBytes(filter) + NODE_BYTES * levels;
}

/** The memory of a subscription apart from its nodes, which it may share with others. */
function ownBytes(filter: string): number {
  return subscriptionBytesMax(filter) - NODE_BYTES * levelCount(filter);
}

export interface TreeMatch<Item extends Subscription<unknown>> {
  /** The matching subscriptions that are not deferred, in no particular order. */
  readonly subscriptions: Item[];
  /** The deferred subscriptions that may match, by subscriber. */
  readonly deferred: Map<Item['subscriber'], ReadonlyMap<string, Item>>[];
}

export class SubscriptionTree<Item extends Subscription<unknown>> {
  /** The sum of {@link subscriptionBytesMax} by user. */
  readonly bytesByOwner = new FairShare(Number.POSITIVE_INFINITY);
  /** Leaves out of {@link find} the subscriptions to which a topic can never be delivered. See {@link outdateMatches}. */
  select: ((subscriptions: Item[], topic: string) => Item[]) | undefined;
  readonly #root: Node<Item> = newNode(undefined, '');
  readonly #shapes = new FilterShapes();
  readonly #ownerOf: (subscriber: Item['subscriber']) => Owner;
  /** Reused by {@link find}, which leaves no node in it. */
  readonly #visited: (Node<Item> | undefined)[] = [];
  #size = 0;
  #deferredCount = 0;
  #version = 0;
  #heldBytes = 0;
  #steps = 0;

  constructor(ownerOf: (subscriber: Item['subscriber']) => Owner = () => undefined) {
    this.#ownerOf = ownerOf;
  }

  get deferredCount(): number {
    return this.#deferredCount;
  }

  get size(): number {
    return this.#size;
  }

  /** Incremented on every change. */
  get version(): number {
    return this.#version;
  }

  /** Estimated memory used by all subscriptions. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Cumulative matching work: nodes visited plus subscriptions found. */
  get steps(): number {
    return this.#steps;
  }

  /** Every subscription, in no particular order. */
  list(): Item[] {
    const items: Item[] = [];
    const nodes = [this.#root];
    for (const { child, children, subscriptions, deferred } of nodes) {
      for (const next of children?.values() ?? (child ? [child] : [])) nodes.push(next);
      collect(subscriptions, items);
      for (const byFilter of deferred?.values() ?? []) for (const item of byFilter.values()) items.push(item);
    }
    return items;
  }

  /** Adds a subscription. Returns the one it replaces, if any. */
  set(subscription: Item): Item | undefined {
    const { filter, subscriber } = subscription;
    const levels = filter.split('/');
    this.#version++;
    const deferred = this.#deferredOf(levels, subscriber);
    const node = this.#find(levels);
    const previous = deferred?.get(filter) ?? subscriptionOf(node, subscriber);
    if (previous !== undefined) {
      if (deferred?.has(filter)) deferred.set(filter, subscription);
      else putSubscription(node!, subscription);
      return previous;
    }
    this.#count(subscription, 1);
    if (!this.#shapes.tryAdd(levels, this.#ownerOf(subscriber))) {
      this.#addDeferred(subscription, levels);
      return undefined;
    }
    putSubscription(this.#ensure(levels, filter), subscription);
    return undefined;
  }

  /** Returns the removed subscription, if any. */
  delete(filter: string, subscriber: Item['subscriber']): Item | undefined {
    const levels = filter.split('/');
    const previous = this.#removeDeferred(levels, filter, subscriber) ?? this.#remove(levels, subscriber);
    if (previous === undefined) return undefined;
    this.#count(previous, -1);
    this.#version++;
    return previous;
  }

  isDeferred({ filter, subscriber }: Item): boolean {
    return this.#deferredCount > 0 && this.#deferredOf(filter.split('/'), subscriber)?.has(filter) === true;
  }

  /** Defers a subscription that {@link find} has returned, if it has a wildcard. */
  defer(subscription: Item): void {
    const levels = subscription.filter.split('/');
    if (!levels.some(isWildcard)) return;
    this.#remove(levels, subscription.subscriber);
    this.#addDeferred(subscription, levels);
    this.#version++;
  }

  /** Returns all matching subscriptions, in no particular order. Unlike {@link find}, its cost has no small bound. */
  match(topic: string): Item[] {
    const { subscriptions, deferred } = this.#findAll(topic);
    for (const bySubscriber of deferred)
      for (const byFilter of bySubscriber.values())
        for (const item of byFilter.values()) if (matchesFilter(item.filter, topic)) subscriptions.push(item);
    return subscriptions;
  }

  /** False if no subscription matches a topic with this first level. */
  mayMatchUnder(firstLevel: string): boolean {
    const root = this.#root;
    return (
      (root.deferred ?? childOf(root, firstLevel) ?? childOf(root, '+') ?? childOf(root, '#')) !== undefined
    );
  }

  /** Call when {@link select} may give other results. */
  outdateMatches(): void {
    this.#version++;
  }

  find(topic: string): TreeMatch<Item> {
    const match = this.#findAll(topic);
    const subscriptions = this.select?.(match.subscriptions, topic) ?? match.subscriptions;
    return subscriptions === match.subscriptions ? match : { subscriptions, deferred: match.deferred };
  }

  #findAll(topic: string): TreeMatch<Item> {
    const match: TreeMatch<Item> = { subscriptions: [], deferred: [] };
    // A leading wildcard does not match topics that start with `$` [MQTT-4.7.2-1].
    const isDollarTopic = topic.startsWith('$');
    // The nodes of all levels, in order. Those from `first` on belong to the current one.
    const nodes = this.#visited;
    nodes[0] = this.#root;
    let first = 0;
    let count = 1;
    for (let start = 0; start <= topic.length && first < count;) {
      const slash = topic.indexOf('/', start);
      const end = slash < 0 ? topic.length : slash;
      const level = topic.slice(start, end);
      const allowsWildcards = start > 0 || !isDollarTopic;
      for (const last = count; first < last; first++) {
        const node = nodes[first]!;
        nodes[first] = undefined;
        const literal = childOf(node, level);
        if (literal) nodes[count++] = literal;
        if (!allowsWildcards) continue;
        const plus = childOf(node, '+');
        if (plus) nodes[count++] = plus;
        collectBelow(node, match);
      }
      start = end + 1;
    }
    for (; first < count; first++) {
      const node = nodes[first]!;
      nodes[first] = undefined;
      collect(node.subscriptions, match.subscriptions);
      // `a/#` matches `a` too (section 4.7.1.2).
      collectBelow(node, match);
    }
    this.#steps += count + match.subscriptions.length;
    return match;
  }

  #count({ filter, subscriber }: Item, sign: 1 | -1): void {
    this.#size += sign;
    this.#heldBytes += sign * ownBytes(filter);
    this.bytesByOwner.take(this.#ownerOf(subscriber), sign * subscriptionBytesMax(filter));
  }

  #find(levels: readonly string[]): Node<Item> | undefined {
    let node: Node<Item> | undefined = this.#root;
    for (let depth = 0; node !== undefined && depth < levels.length; depth++)
      node = childOf(node, levels[depth]!);
    return node;
  }

  #ensure(levels: readonly string[], filter: string): Node<Item> {
    let node = this.#root;
    for (const level of levels) {
      let child = childOf(node, level);
      if (!child) {
        const isPinning = filter.length > SHARED_FILTER_LENGTH_MAX && level.length < filter.length;
        child = newNode(node, isPinning ? detached(level) : level);
        addChild(node, child);
        this.#heldBytes += NODE_BYTES;
      }
      node = child;
    }
    return node;
  }

  #remove(levels: readonly string[], subscriber: Item['subscriber']): Item | undefined {
    const node = this.#find(levels);
    const previous = subscriptionOf(node, subscriber);
    if (!previous || !node) return undefined;
    if (node.subscriptions instanceof Map && node.subscriptions.size > 1)
      node.subscriptions.delete(subscriber);
    else node.subscriptions = undefined;
    this.#heldBytes -= NODE_BYTES * prune(node);
    this.#shapes.remove(levels);
    return previous;
  }

  #deferredOf(levels: readonly string[], subscriber: Item['subscriber']): Map<string, Item> | undefined {
    return this.#deferredCount === 0
      ? undefined
      : this.#find(literalPrefix(levels))?.deferred?.get(subscriber);
  }

  #addDeferred(subscription: Item, levels: readonly string[]): void {
    const { filter, subscriber } = subscription;
    const node = this.#ensure(literalPrefix(levels), filter);
    node.deferred ??= new Map();
    node.deferred.set(subscriber, (node.deferred.get(subscriber) ?? new Map()).set(filter, subscription));
    this.#deferredCount++;
  }

  #removeDeferred(
    levels: readonly string[],
    filter: string,
    subscriber: Item['subscriber'],
  ): Item | undefined {
    const byFilter = this.#deferredOf(levels, subscriber);
    const previous = byFilter?.get(filter);
    if (!previous || !byFilter) return undefined;
    const node = this.#find(literalPrefix(levels))!;
    byFilter.delete(filter);
    if (byFilter.size === 0) node.deferred?.delete(subscriber);
    if (node.deferred?.size === 0) node.deferred = undefined;
    this.#heldBytes -= NODE_BYTES * prune(node);
    this.#deferredCount--;
    return previous;
  }
}

function subscriptionOf<Item extends Subscription<unknown>>(
  node: Node<Item> | undefined,
  subscriber: unknown,
): Item | undefined {
  const subscriptions = node?.subscriptions;
  if (subscriptions instanceof Map) return subscriptions.get(subscriber);
  return subscriptions?.subscriber === subscriber ? subscriptions : undefined;
}

function putSubscription<Item extends Subscription<unknown>>(node: Node<Item>, item: Item): void {
  const others = node.subscriptions;
  if (others instanceof Map) others.set(item.subscriber, item);
  else if (others === undefined || others.subscriber === item.subscriber) node.subscriptions = item;
  else node.subscriptions = new Map([others, item].map((each) => [each.subscriber, each]));
}

function collect<Item>(subscriptions: Node<Item>['subscriptions'], found: Item[]): void {
  if (subscriptions instanceof Map) for (const item of subscriptions.values()) found.push(item);
  else if (subscriptions !== undefined) found.push(subscriptions);
}

/** Adds the subscriptions that apply to all topics from this node down. */
function collectBelow<Item extends Subscription<unknown>>(node: Node<Item>, match: TreeMatch<Item>): void {
  collect(childOf(node, '#')?.subscriptions, match.subscriptions);
  if (node.deferred) match.deferred.push(node.deferred);
}

function isWildcard(level: string): boolean {
  return level === '+' || level === '#';
}

function literalPrefix(levels: readonly string[]): readonly string[] {
  const end = levels.findIndex(isWildcard);
  return end < 0 ? levels : levels.slice(0, end);
}

function newNode<Item>(parent: Node<Item> | undefined, level: string): Node<Item> {
  return {
    parent,
    level,
    child: undefined,
    children: undefined,
    subscriptions: undefined,
    deferred: undefined,
  };
}

function childOf<Item>(node: Node<Item>, level: string): Node<Item> | undefined {
  if (node.children) return node.children.get(level);
  return node.child?.level === level ? node.child : undefined;
}

function addChild<Item>(node: Node<Item>, child: Node<Item>): void {
  if (node.children) {
    node.children.set(child.level, child);
  } else if (node.child) {
    node.children = new Map([
      [node.child.level, node.child],
      [child.level, child],
    ]);
    node.child = undefined;
  } else {
    node.child = child;
  }
}

/** Removes empty nodes from the leaf up and returns their count. */
function prune<Item>(leaf: Node<Item>): number {
  let removedCount = 0;
  let node = leaf;
  while (node.parent && !node.subscriptions && !node.deferred && !node.child && !node.children) {
    const { parent } = node;
    parent.child = undefined;
    parent.children?.delete(node.level);
    if (parent.children?.size === 0) parent.children = undefined;
    node = parent;
    removedCount++;
  }
  return removedCount;
}
