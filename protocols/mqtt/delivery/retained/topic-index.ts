// A radix tree of the topics with a retained message. It stores locations, not payloads. Every node has an entry or
// several children, so a topic costs at most two nodes, however many levels it has. Filter walks are resumable, so a
// filter that matches a million topics does not block the event loop.
import type { Clock } from '../../../../storage/base/environment.ts';
import { ageMs, messageAgeMs } from '../../../../storage/base/wall-time.ts';
import type { Owner } from '../../../access/owners.ts';
import { detached } from '../../wire/limits/strings.ts';
import { indexBytesOf, RetainedUsage } from './retained-usage.ts';

/** Maximum cached results of `find`. A publish looks its topic up before and after its flush. */
const FOUND_NODES_MAX = 16_384;
const COVERING_FILTERS_MAX = 256;

/** The topic-partition that a retained message was published to. */
export interface SourcePartition {
  readonly topicId: string;
  readonly partition: number;
}

export interface RetainedEntry {
  /** The location of the topic's latest record in the state table. It holds this message unless `unwritten` is set. */
  readonly statePartition: number;
  readonly stateOffset: number;
  readonly source: SourcePartition;
  readonly sourceOffset: number;
  /** Arrival stamp of the source record; 0 if unknown. */
  readonly stamp: number;
  /** Timestamp of the source record. */
  readonly timestampMs: number;
  /** Milliseconds since the epoch; infinite without an expiry. */
  readonly expiresAtMs: number;
  readonly byteLength: number;
  /** The user who published the message, if known. */
  readonly owner?: Owner;
  /** The message, while it is only in memory and in its source record. */
  readonly unwritten?: UnwrittenMessage | undefined;
}

export interface UnwrittenMessage {
  readonly topic: string;
  /** A small value is held as Latin-1, which needs no allocation outside the heap and keeps no slab alive. */
  readonly value: Buffer | string;
}

/** The read-only view of a trie node. */
export interface RetainedTopic {
  readonly entry: RetainedEntry | undefined;
  /** The index version when the entry last changed. */
  readonly version: number;
}

class Node implements RetainedTopic {
  parent: Node | undefined;
  /** The whole topic name up to this node. */
  readonly name: string;
  /** The position in a descendant's name of the first level below this node. */
  readonly childrenStart: number;
  entry: RetainedEntry | undefined = undefined;
  version = 0;
  /** By their first level below this node. A removed branch keeps them, for the walks that are at it. */
  children: Map<string, Node> | undefined = undefined;

  constructor(parent: Node | undefined, name: string) {
    this.parent = parent;
    this.name = name;
    this.childrenStart = parent === undefined ? 0 : name.length + 1;
  }
}

export class RetainedIndex {
  /** Includes the publishes that have been admitted but are not indexed yet. */
  readonly usage = new RetainedUsage();
  readonly #root = new Node(undefined, '');
  readonly #expiringNodes = new Set<Node>();
  /** Recent results of `find`. Every node here has an entry, and is therefore in the tree. */
  readonly #foundNodes = new Map<string, Node>();
  #coveringFilters: readonly string[] | undefined;
  #size = 0;
  #version = 0;
  #retainedBytes = 0;

  get size(): number {
    return this.#size;
  }

  /** Incremented on every change. */
  get version(): number {
    return this.#version;
  }

  /** Estimated memory used by the index. */
  get heldBytes(): number {
    return this.usage.indexBytes.total;
  }

  /** Total stored size of the messages. */
  get retainedBytes(): number {
    return this.#retainedBytes;
  }

  /** Filters that together match every topic. The same array until a topic has a new first level. */
  get coveringFilters(): readonly string[] {
    const levels = this.#root.children ?? NO_CHILDREN;
    this.#coveringFilters ??=
      levels.size > COVERING_FILTERS_MAX ? ['#'] : Array.from(levels.keys(), (level) => `${level}/#`);
    return this.#coveringFilters;
  }

  find(topic: string): RetainedTopic | undefined {
    return this.#foundNodes.get(topic) ?? this.#findInTree(topic);
  }

  #findInTree(topic: string): Node | undefined {
    let node: Node | undefined = this.#root;
    do node = node.children?.get(levelAt(topic, node.childrenStart));
    while (node !== undefined && node.name.length < topic.length);
    if (node?.entry === undefined || node.name !== topic) return undefined;
    if (this.#foundNodes.size === FOUND_NODES_MAX) this.#foundNodes.clear();
    this.#foundNodes.set(node.name, node);
    return node;
  }

  /** `topic` is kept, so it should not be a substring of a longer string. */
  set(topic: string, entry: RetainedEntry): void {
    let node = this.#root;
    if (node.children?.has(levelAt(topic, 0)) !== true) this.#coveringFilters = undefined;
    do node = childToward(node, topic);
    while (node.name.length < topic.length);
    this.replace(node, entry);
  }

  /** Like {@link set}, for a topic that {@link find} has just returned. */
  replace(topic: RetainedTopic, entry: RetainedEntry): void {
    const node = topic as Node;
    const previous = node.entry;
    if (
      previous === undefined ||
      previous.owner !== entry.owner ||
      previous.byteLength !== entry.byteLength
    ) {
      if (previous !== undefined) this.#count(node, previous, -1);
      this.#count(node, entry, 1);
    }
    node.entry = entry;
    node.version = ++this.#version;
    if (entry.expiresAtMs !== Number.POSITIVE_INFINITY) this.#expiringNodes.add(node);
    else if (previous?.expiresAtMs !== entry.expiresAtMs) this.#expiringNodes.delete(node);
  }

  /** Attributes a topic's message to another user. The version stays, because the message is the same. */
  setOwner(topic: RetainedTopic, owner: Owner): void {
    const node = topic as Node;
    this.#count(node, node.entry!, -1);
    node.entry = { ...node.entry!, owner };
    this.#count(node, node.entry, 1);
  }

  /** Points an entry at a later record of the table. The version stays, because the message is the same. */
  relocate(topic: RetainedTopic, location: Pick<RetainedEntry, 'stateOffset' | 'unwritten'>): void {
    const node = topic as Node;
    node.entry = { ...node.entry!, ...location };
  }

  /** Returns the removed entry. */
  delete(topic: string): RetainedEntry | undefined {
    const node = this.find(topic);
    return node === undefined ? undefined : this.#clear(node as Node);
  }

  /** Removes all entries stored in one state partition. */
  deletePartition(statePartition: number): void {
    // One walk per first level, because `#` alone omits topics that start with `$`.
    for (const level of this.#root.children?.keys() ?? []) {
      const walk = this.walk(`${level}/#`);
      for (let topic = walk.next(); topic !== undefined; topic = walk.next()) {
        if (topic.entry?.statePartition === statePartition) this.#clear(topic as Node);
      }
    }
  }

  /** The expired messages that may be deleted. One that has expired only by a doubted clock stays, undelivered. */
  *expired(clock: Clock): Generator<string> {
    for (const { entry, name } of this.#expiringNodes) {
      if (entry === undefined || !hasExpired(entry, clock)) continue;
      if (entry.expiresAtMs - entry.timestampMs <= ageMs(clock, entry.timestampMs)) yield name;
    }
  }

  nameOf(topic: RetainedTopic): string {
    return (topic as Node).name;
  }

  walk(filter: string, includesDollarTopics = false): TopicWalk {
    return new TopicWalk(this.#root, filter.split('/'), includesDollarTopics);
  }

  #count({ name }: Node, { owner, byteLength }: RetainedEntry, sign: 1 | -1): void {
    this.#size += sign;
    this.#retainedBytes += sign * byteLength;
    this.usage.add({ owner, count: 1, indexBytes: indexBytesOf(name), storedBytes: byteLength }, sign);
  }

  #clear(node: Node): RetainedEntry {
    const entry = node.entry!;
    node.entry = undefined;
    node.version = ++this.#version;
    this.#expiringNodes.delete(node);
    this.#foundNodes.delete(node.name);
    this.#count(node, entry, -1);
    prune(node);
    return entry;
  }
}

/** A node on the walk's stack. */
interface Frame {
  readonly node: Node;
  /** The filter level to match the children against, or {@link UNDER_HASH} inside a `#` match. */
  readonly depth: number;
  /** The unvisited children; undefined before the first step. */
  unvisitedChildren: Iterator<Node> | undefined;
}

const UNDER_HASH = -1;

/**
 * Iterates over the topics that match a filter (section 4.7). The index may change between steps: removed topics are
 * not returned, and added topics may or may not be.
 */
export class TopicWalk {
  readonly #levels: readonly string[];
  readonly #includesDollarTopics: boolean;
  readonly #stack: Frame[];
  #steps = 0;

  constructor(root: unknown, levels: readonly string[], includesDollarTopics: boolean) {
    this.#levels = levels;
    this.#includesDollarTopics = includesDollarTopics;
    this.#stack = [{ node: root as Node, depth: 0, unvisitedChildren: undefined }];
  }

  /** Nodes visited so far. */
  get steps(): number {
    return this.#steps;
  }

  /** Returns undefined at the end or after `stepsMax` nodes; check {@link ended} to distinguish the two. */
  next(stepsMax = Number.POSITIVE_INFINITY): RetainedTopic | undefined {
    for (let steps = 0; this.#stack.length > 0 && steps < stepsMax; steps++) {
      this.#steps++;
      const matchingNode = this.#step();
      if (matchingNode?.entry !== undefined) return matchingNode;
    }
    return undefined;
  }

  get ended(): boolean {
    return this.#stack.length === 0;
  }

  /** @returns a node whose topic matches, whether or not it has a message. */
  #step(): Node | undefined {
    const frame = this.#stack.at(-1) as Frame;
    const { node, depth } = frame;
    if (depth === this.#levels.length) {
      this.#stack.pop();
      return node;
    }
    const level = this.#levels[depth];
    if (depth === UNDER_HASH || level === '+' || level === '#') return this.#stepWildcard(frame, level);
    this.#stack.pop();
    const child = node.children?.get(level!);
    if (child !== undefined) this.#enter(node, child, depth);
    return undefined;
  }

  #stepWildcard(frame: Frame, level: string | undefined): Node | undefined {
    const { node, depth } = frame;
    const isFirst = frame.unvisitedChildren === undefined;
    frame.unvisitedChildren ??= (node.children ?? NO_CHILDREN).values();
    const next = frame.unvisitedChildren.next();
    if (next.done === true) this.#stack.pop();
    // A leading wildcard does not match topics that start with `$` [MQTT-4.7.2-1].
    else if (node.parent !== undefined || this.#includesDollarTopics || !next.value.name.startsWith('$'))
      this.#enter(node, next.value, depth);
    // `a/#` matches `a` itself (section 4.7.1.2) and all of its descendants.
    return isFirst && level !== '+' ? node : undefined;
  }

  /** Pushes the child if the levels between it and its parent match the filter from `fromDepth` on. */
  #enter(parent: Node, child: Node, fromDepth: number): void {
    const { name } = child;
    let depth = fromDepth;
    for (let start = parent.childrenStart; depth !== UNDER_HASH && start <= name.length;) {
      const level = this.#levels[depth];
      const end = levelEnd(name, start);
      if (level === '#') depth = UNDER_HASH;
      else if (level === '+' || (level?.length === end - start && name.startsWith(level, start))) depth++;
      else return;
      start = end + 1;
    }
    this.#stack.push({ node: child, depth, unvisitedChildren: undefined });
  }
}

const NO_CHILDREN: ReadonlyMap<string, Node> = new Map();

function levelEnd(topic: string, start: number): number {
  const end = topic.indexOf('/', start);
  return end < 0 ? topic.length : end;
}

function levelAt(topic: string, start: number): string {
  return topic.slice(start, levelEnd(topic, start));
}

/** Returns the child whose name is `topic` or a prefix of it. Adds a leaf or a branch if there is none. */
function childToward(parent: Node, topic: string): Node {
  const child = parent.children?.get(levelAt(topic, parent.childrenStart));
  if (child === undefined) return attach(parent, new Node(parent, topic));
  const { name } = child;
  let sharedEnd = levelEnd(topic, parent.childrenStart);
  while (sharedEnd < name.length && sharedEnd < topic.length) {
    const level = levelAt(topic, sharedEnd + 1);
    if (level !== levelAt(name, sharedEnd + 1)) break;
    sharedEnd += 1 + level.length;
  }
  if (sharedEnd === name.length) return child;
  const branch = attach(parent, new Node(parent, detached(topic.slice(0, sharedEnd))));
  attach(branch, child);
  return branch;
}

/** A node that replaces a child takes its place in the iteration order, so that no walk visits a topic twice. */
function attach(parent: Node, child: Node): Node {
  child.parent = parent;
  parent.children ??= new Map();
  parent.children.set(detached(levelAt(child.name, parent.childrenStart)), child);
  return child;
}

/** Removes a node without an entry, unless it has several children. */
function prune(node: Node): void {
  const { parent, children } = node;
  if (parent === undefined || node.entry !== undefined || (children?.size ?? 0) > 1) return;
  const [onlyChild] = children?.values() ?? [];
  if (onlyChild !== undefined) {
    attach(parent, onlyChild);
    return;
  }
  parent.children?.delete(levelAt(node.name, parent.childrenStart));
  if (parent.children?.size === 0) parent.children = undefined;
  prune(parent);
}

export function hasExpired({ timestampMs, expiresAtMs }: RetainedEntry, clock: Clock): boolean {
  return (
    expiresAtMs !== Number.POSITIVE_INFINITY && expiresAtMs - timestampMs <= messageAgeMs(clock, timestampMs)
  );
}
