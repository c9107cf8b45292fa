// A trie of all subscriptions, keyed by filter level (section 4.7). `+` and `#` are stored as ordinary levels. Memory
// use and matching steps are counted, because clients control both.

import type { QoS } from '../packets/publish.ts';
import { levelCount } from '../topic-filter.ts';

export interface Subscription<Subscriber> {
  readonly subscriber: Subscriber;
  readonly filter: string;
  readonly qos: QoS;
  readonly noLocal: boolean;
  readonly retainAsPublished: boolean;
  /** Subscription Identifier; 0 if absent. */
  readonly identifier: number;
}

interface Node<Item> {
  readonly parent: Node<Item> | undefined;
  readonly level: string;
  /** The only child, which avoids a Map for most nodes. */
  child: Node<Item> | undefined;
  /** Replaces `child` once there are several children. */
  children: Map<string, Node<Item>> | undefined;
  /** Subscriptions whose filter ends here, one per subscriber [MQTT-3.8.4-3]; never empty. */
  subscriptions: Map<unknown, Item> | undefined;
}

/** Measured approximate memory per node. */
const NODE_BYTES = 128;
/** Approximate memory per subscription, including session state but not the filter text. */
const SUBSCRIPTION_BYTES = 512;

/** Upper bound on how much a filter adds to {@link SubscriptionTree.heldBytes}. */
export function subscriptionBytesMax(filter: string): number {
  return SUBSCRIPTION_BYTES + filter.length + NODE_BYTES * levelCount(filter);
}

export class SubscriptionTree<Item extends Subscription<unknown>> {
  readonly #root: Node<Item> = newRoot();
  #size = 0;
  #version = 0;
  #generation = 0;
  #heldBytes = 0;
  #steps = 0;

  get size(): number {
    return this.#size;
  }

  /** Incremented on every change. */
  get version(): number {
    return this.#version;
  }

  /** Incremented when a filter gets its first subscription. */
  get generation(): number {
    return this.#generation;
  }

  /** Estimated memory used by all subscriptions. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Cumulative matching work: nodes visited plus subscriptions found. */
  get steps(): number {
    return this.#steps;
  }

  /** Adds a subscription. Returns the one it replaces, if any. */
  set(subscription: Item): Item | undefined {
    let node = this.#root;
    for (const level of subscription.filter.split('/')) {
      let child = childOf(node, level);
      if (!child) {
        child = { parent: node, level, child: undefined, children: undefined, subscriptions: undefined };
        addChild(node, child);
        this.#heldBytes += NODE_BYTES;
      }
      node = child;
    }
    if (!node.subscriptions) this.#generation++;
    node.subscriptions ??= new Map();
    const previous = node.subscriptions.get(subscription.subscriber);
    node.subscriptions.set(subscription.subscriber, subscription);
    if (!previous) {
      this.#size++;
      this.#heldBytes += SUBSCRIPTION_BYTES + subscription.filter.length;
    }
    this.#version++;
    return previous;
  }

  /** Returns the removed subscription, if any. */
  delete(filter: string, subscriber: Item['subscriber']): Item | undefined {
    let node: Node<Item> | undefined = this.#root;
    for (const level of filter.split('/')) {
      node = childOf(node, level);
      if (!node) return undefined;
    }
    const previous = node.subscriptions?.get(subscriber);
    if (!previous || !node.subscriptions) return undefined;
    node.subscriptions.delete(subscriber);
    if (node.subscriptions.size === 0) node.subscriptions = undefined;
    this.#heldBytes -= SUBSCRIPTION_BYTES + filter.length + NODE_BYTES * prune(node);
    this.#size--;
    this.#version++;
    return previous;
  }

  /** The distinct filters. */
  *filters(): Iterable<string> {
    const pending: Iterator<Node<Item>, undefined>[] = [[this.#root].values()];
    while (pending.length > 0) {
      const node = pending.at(-1)!.next().value;
      if (!node) pending.pop();
      else {
        if (node.subscriptions) yield node.subscriptions.values().next().value!.filter;
        pending.push((node.children ?? (node.child ? [node.child] : [])).values());
      }
    }
  }

  /** Returns all matching subscriptions, in no particular order. */
  match(topic: string): Item[] {
    const matches: Item[] = [];
    const collect = (node: Node<Item> | undefined) => {
      if (node?.subscriptions)
        for (const subscription of node.subscriptions.values()) matches.push(subscription);
    };
    const levels = topic.split('/');
    // A leading wildcard does not match topics that start with `$` [MQTT-4.7.2-1].
    const isDollarTopic = topic.startsWith('$');
    let nodes: Node<Item>[] = [this.#root];
    for (let depth = 0; depth < levels.length && nodes.length > 0; depth++) {
      const next: Node<Item>[] = [];
      const allowsWildcards = depth > 0 || !isDollarTopic;
      this.#steps += nodes.length;
      for (const node of nodes) {
        const literal = childOf(node, levels[depth]!);
        if (literal) next.push(literal);
        if (!allowsWildcards) continue;
        const plus = childOf(node, '+');
        if (plus) next.push(plus);
        collect(childOf(node, '#'));
      }
      nodes = next;
    }
    for (const node of nodes) {
      collect(node);
      // `a/#` matches `a` too (section 4.7.1.2).
      collect(childOf(node, '#'));
    }
    this.#steps += nodes.length + matches.length;
    return matches;
  }
}

function newRoot<Item>(): Node<Item> {
  return { parent: undefined, level: '', child: undefined, children: undefined, subscriptions: undefined };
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
  while (node.parent && !node.subscriptions && !node.child && !node.children) {
    const { parent } = node;
    parent.child = undefined;
    parent.children?.delete(node.level);
    if (parent.children?.size === 0) parent.children = undefined;
    node = parent;
    removedCount++;
  }
  return removedCount;
}
