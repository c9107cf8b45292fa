// A trie of the topics with a retained message. It stores locations, not payloads. Filter walks are resumable, so a
// filter that matches a million topics does not block the event loop.

/** The topic-partition that a retained message was published to. */
export interface SourcePartition {
  readonly topicId: string;
  readonly partition: number;
}

export interface RetainedEntry {
  /** The message's location in the state table. */
  readonly statePartition: number;
  readonly stateOffset: number;
  readonly source: SourcePartition;
  readonly sourceOffset: number;
  /** Timestamp of the source record. */
  readonly timestampMs: number;
  /** Milliseconds since the epoch; infinite without an expiry. */
  readonly expiresAtMs: number;
  readonly byteLength: number;
}

/** The read-only view of a trie node. */
export interface RetainedTopic {
  readonly entry: RetainedEntry | undefined;
  /** The index version when the entry last changed. */
  readonly version: number;
}

class Node implements RetainedTopic {
  readonly parent: Node | undefined;
  readonly level: string;
  entry: RetainedEntry | undefined = undefined;
  version = 0;
  /** The only child, which avoids a Map for most nodes. */
  child: Node | undefined = undefined;
  /** Replaces `child` once there are several children. */
  children: Map<string, Node> | undefined = undefined;

  constructor(parent: Node | undefined, level: string) {
    this.parent = parent;
    this.level = level;
  }
}

/** Measured approximate memory per node and per entry. */
const NODE_BYTES = 160;
const ENTRY_BYTES = 96;

export class TopicIndex {
  readonly #root = new Node(undefined, '');
  readonly #expiringNodes = new Set<Node>();
  #size = 0;
  #version = 0;
  #heldBytes = 0;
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
    return this.#heldBytes;
  }

  /** Total stored size of the messages. */
  get retainedBytes(): number {
    return this.#retainedBytes;
  }

  find(topic: string): RetainedTopic | undefined {
    const node = this.#findNode(topic);
    return node?.entry === undefined ? undefined : node;
  }

  /** Upper bound on the memory needed to add a topic. */
  static bytesMax(topic: string, levels: number): number {
    return ENTRY_BYTES + NODE_BYTES * levels + topic.length;
  }

  set(topic: string, entry: RetainedEntry): void {
    let node = this.#root;
    for (const level of topic.split('/')) {
      let child = childOf(node, level);
      if (child === undefined) {
        child = new Node(node, level);
        addChild(node, child);
        this.#heldBytes += NODE_BYTES + level.length;
      }
      node = child;
    }
    this.replace(node, entry);
  }

  /** Like {@link set}, for a topic that {@link find} has just returned. */
  replace(topic: RetainedTopic, entry: RetainedEntry): void {
    const node = topic as Node;
    if (node.entry === undefined) {
      this.#size++;
      this.#heldBytes += ENTRY_BYTES;
    } else {
      this.#retainedBytes -= node.entry.byteLength;
    }
    node.entry = entry;
    node.version = ++this.#version;
    this.#retainedBytes += entry.byteLength;
    if (entry.expiresAtMs === Number.POSITIVE_INFINITY) this.#expiringNodes.delete(node);
    else this.#expiringNodes.add(node);
  }

  /** Returns the removed entry. */
  delete(topic: string): RetainedEntry | undefined {
    const node = this.#findNode(topic);
    return node === undefined ? undefined : this.#clear(node);
  }

  /** Removes all entries stored in one state partition. */
  deletePartition(statePartition: number): void {
    // One walk per first level, because `#` alone omits topics that start with `$`.
    const firstLevels = childrenOf(this.#root);
    for (let next = firstLevels.next(); next.done !== true; next = firstLevels.next()) {
      const walk = this.walk(`${next.value.level}/#`);
      for (let topic = walk.next(); topic !== undefined; topic = walk.next()) {
        if (topic.entry?.statePartition === statePartition) this.#clear(topic as Node);
      }
    }
  }

  *expired(nowMs: number): Generator<string> {
    for (const node of this.#expiringNodes) {
      if (node.entry !== undefined && node.entry.expiresAtMs <= nowMs) yield buildTopicName(node);
    }
  }

  nameOf(topic: RetainedTopic): string {
    return buildTopicName(topic as Node);
  }

  walk(filter: string): TopicWalk {
    return new TopicWalk(this.#root, filter.split('/'));
  }

  #findNode(topic: string): Node | undefined {
    let node: Node | undefined = this.#root;
    for (let start = 0; node !== undefined; ) {
      const end = topic.indexOf('/', start);
      node = childOf(node, end < 0 ? topic.slice(start) : topic.slice(start, end));
      if (end < 0) return node;
      start = end + 1;
    }
    return undefined;
  }

  #clear(node: Node): RetainedEntry | undefined {
    const { entry } = node;
    if (entry === undefined) return undefined;
    node.entry = undefined;
    node.version = ++this.#version;
    this.#expiringNodes.delete(node);
    this.#size--;
    this.#retainedBytes -= entry.byteLength;
    this.#heldBytes -= ENTRY_BYTES + prune(node);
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
  readonly #stack: Frame[];
  #steps = 0;

  constructor(root: unknown, levels: readonly string[]) {
    this.#levels = levels;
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
    const child = childOf(node, level!);
    if (child !== undefined) this.#push(child, depth + 1);
    return undefined;
  }

  #stepWildcard(frame: Frame, level: string | undefined): Node | undefined {
    const { node, depth } = frame;
    const isFirst = frame.unvisitedChildren === undefined;
    frame.unvisitedChildren ??= childrenOf(node);
    const next = frame.unvisitedChildren.next();
    if (next.done === true) this.#stack.pop();
    // A leading wildcard does not match topics that start with `$` [MQTT-4.7.2-1].
    else if (node.parent !== undefined || !next.value.level.startsWith('$')) {
      this.#push(next.value, level === '+' && depth !== UNDER_HASH ? depth + 1 : UNDER_HASH);
    }
    // `a/#` matches `a` itself (section 4.7.1.2) and all of its descendants.
    return isFirst && level !== '+' ? node : undefined;
  }

  #push(node: Node, depth: number): void {
    this.#stack.push({ node, depth, unvisitedChildren: undefined });
  }
}

function buildTopicName(node: Node): string {
  const levels: string[] = [];
  for (let ancestor: Node = node; ancestor.parent !== undefined; ancestor = ancestor.parent)
    levels.push(ancestor.level);
  return levels.reverse().join('/');
}

function childOf(node: Node, level: string): Node | undefined {
  if (node.children !== undefined) return node.children.get(level);
  return node.child?.level === level ? node.child : undefined;
}

function childrenOf(node: Node): Iterator<Node> {
  if (node.children !== undefined) return node.children.values();
  return (node.child === undefined ? [] : [node.child]).values();
}

function addChild(node: Node, child: Node): void {
  if (node.children !== undefined) {
    node.children.set(child.level, child);
  } else if (node.child !== undefined) {
    node.children = new Map([
      [node.child.level, node.child],
      [child.level, child],
    ]);
    node.child = undefined;
  } else {
    node.child = child;
  }
}

/** Removes empty nodes from the leaf up. Returns the estimated bytes freed. */
function prune(leaf: Node): number {
  let bytes = 0;
  let node = leaf;
  while (node.parent && node.entry === undefined && !node.child && !node.children) {
    const { parent } = node;
    parent.child = undefined;
    parent.children?.delete(node.level);
    if (parent.children?.size === 0) parent.children = undefined;
    bytes += NODE_BYTES + node.level.length;
    node = parent;
  }
  return bytes;
}
