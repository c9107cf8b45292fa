// Lookups on a node without an in-sync replica, which asks the partition's leader.
import type { Candidates, Partition, Peers, RecordRange } from '../../protocols/port/index.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { everyOffset, type Lookup, type RunList, RunWindow } from './candidates.ts';
import type { IndexHost } from './context.ts';
import type { PartitionIndex } from './partition-index.ts';

const FIND = 'topic-index.find';
const READ_EXCERPT = 'topic-index.read-excerpt';
const TIMEOUT_MS = 10_000;
const REQUESTS_PER_NODE_MAX = 256;
/** After a failure, the node is not asked for this long. */
const RETRY_MS = 1000;
/** The same for a node whose index is closed. */
const UNKNOWN_METHOD_RETRY_MS = 10_000;
const FILTER_CHARACTERS_MAX = 256 * 1024;

export interface RemoteLookup extends Lookup {
  readonly filters: readonly string[];
  readonly withAborted: boolean;
  readonly onlyRequests?: boolean;
}

type PartitionId = Pick<Partition, 'topicId' | 'partition'>;

/** Without a list, every offset of the window is a candidate. */
interface Reply {
  readonly from: number;
  readonly to: number;
  readonly routing: string;
  readonly list: RunList | null;
  readonly hasExcerpts: boolean;
  /** Applies to the whole requested range. */
  readonly firstLevel: string | null;
}

interface KnownLevel extends Pick<Reply, 'from' | 'to' | 'routing'> {
  readonly firstLevel: string;
  readonly leaderEpoch: number;
}

interface LocalIndex {
  /** A hash of the mapping's settings. */
  routing(): string;
  indexOf(partition: Partition): PartitionIndex | undefined;
  find(partition: Partition, lookup: RemoteLookup): Candidates | Promise<Candidates>;
}

export class RemoteIndex {
  readonly close: () => void;
  readonly #hub: IndexHost;
  readonly #peers: Peers;
  readonly #local: LocalIndex;
  readonly #nodes = new Map<number, { readonly requests: Semaphore; retryAtMs: number }>();
  /** The partitions in which a lookup has met large batches. */
  readonly #withExcerpts = new WeakSet<Partition>();
  readonly #levels = new WeakMap<Partition, KnownLevel>();

  constructor(hub: IndexHost, peers: Peers, local: LocalIndex) {
    this.#hub = hub;
    this.#peers = peers;
    this.#local = local;
    const handlers = [
      peers.handle(FIND, (request: RemoteLookup & PartitionId) => this.#serveFind(request)),
      peers.handle(READ_EXCERPT, (request: { offset: number } & PartitionId) => this.#serveExcerpt(request)),
    ];
    this.close = () => {
      for (const remove of handlers) remove();
    };
  }

  /** Returns undefined if the leader cannot answer. Never rejects. */
  async find(partition: Partition, lookup: RemoteLookup): Promise<Candidates | undefined> {
    if (lookup.filters.reduce((total, { length }) => total + length, 0) > FILTER_CHARACTERS_MAX)
      return undefined;
    const { leaderEpoch } = partition;
    const reply = await this.#ask<Reply>(partition, FIND, lookup);
    if (reply === undefined) return undefined;
    const { from, to, list, routing, hasExcerpts, firstLevel } = reply;
    if (firstLevel !== null && this.firstLevelOf(partition, lookup.from, lookup.to) === undefined)
      this.#levels.set(partition, { from: lookup.from, to: lookup.to, firstLevel, routing, leaderEpoch });
    if (hasExcerpts) this.#withExcerpts.add(partition);
    const isUsable = list !== null && (!list.usesRouting || routing === this.#local.routing());
    return isUsable ? new RunWindow(list) : everyOffset(from, to);
  }

  /** Answers from an earlier lookup that included the range. */
  firstLevelOf(partition: Partition, from: number, to: number): string | undefined {
    const known = this.#levels.get(partition);
    if (known?.leaderEpoch !== partition.leaderEpoch || known.routing !== this.#local.routing())
      return undefined;
    return known.from <= from && to <= known.to ? known.firstLevel : undefined;
  }

  readExcerpt(partition: Partition, offset: number): Promise<RecordRange | undefined> | undefined {
    return this.#withExcerpts.has(partition) ? this.#ask(partition, READ_EXCERPT, { offset }) : undefined;
  }

  async #ask<Result>(
    { topic, topicId, partition }: Partition,
    method: string,
    fields: object,
  ): Promise<Result | undefined> {
    const { cluster, clock } = this.#hub;
    const leader = cluster.leaderOf(topic, partition);
    if (leader < 0) return undefined;
    const node = this.#nodes.getOrInsertComputed(leader, () => ({
      requests: new Semaphore(REQUESTS_PER_NODE_MAX),
      retryAtMs: Number.NEGATIVE_INFINITY,
    }));
    return node.requests.run(async () => {
      if (clock.monotonic() < node.retryAtMs) return undefined;
      const request = { ...fields, topicId, partition };
      const result = await this.#peers.request<object, Result | null>(leader, method, request, TIMEOUT_MS);
      if (result.failed === undefined) return result.reply ?? undefined;
      node.retryAtMs =
        clock.monotonic() + (result.failed === 'unknown-method' ? UNKNOWN_METHOD_RETRY_MS : RETRY_MS);
      return undefined;
    });
  }

  #led({ topicId, partition: number }: PartitionId): Partition | undefined {
    const partition = this.#hub.topics.getById(topicId)?.partitions[number];
    return partition?.isLeader ? partition : undefined;
  }

  async #serveFind(request: RemoteLookup & PartitionId): Promise<Reply | null> {
    const partition = this.#led(request);
    if (partition === undefined) return null;
    const routing = this.#local.routing();
    const found = await this.#local.find(partition, request);
    if (routing !== this.#local.routing()) return null;
    const { from, to } = found;
    const index = this.#local.indexOf(partition);
    const firstLevel = (index?.isValid ? index.firstLevelOf(request.from, request.to) : undefined) ?? null;
    const hasExcerpts = index?.hasExcerptsAt(from) === true;
    return {
      from,
      to,
      routing,
      hasExcerpts,
      firstLevel,
      list: found instanceof RunWindow ? found.list : null,
    };
  }

  async #serveExcerpt(request: { offset: number } & PartitionId): Promise<RecordRange | null> {
    const partition = this.#led(request);
    const index = partition && this.#local.indexOf(partition);
    const range = index?.hasExcerptsAt(request.offset) ? await index.readExcerpt(request.offset) : undefined;
    if (range === undefined) return null;
    const { release, ...fields } = range;
    const bytes = Buffer.from(range.bytes.subarray(0, range.end));
    release?.();
    return { ...fields, bytes };
  }
}
