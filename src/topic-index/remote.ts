// Lookups on a node without an in-sync replica, which asks the partition's leader.
import type { Candidates, Partition, Peers } from '../../protocols/port/index.ts';
import { Semaphore } from '../../storage/base/semaphore.ts';
import { everyOffset, type Lookup, type RunList, RunWindow } from './candidates.ts';
import type { IndexHost } from './context.ts';

const METHOD = 'topic-index.find';
const TIMEOUT_MS = 10_000;
const REQUESTS_PER_NODE_MAX = 256;
/** After a failure, the node is not asked for this long. A node of release 0.5.0 or earlier lacks the method. */
const RETRY_MS = 1000;
const UNKNOWN_METHOD_RETRY_MS = 10_000;
const FILTER_CHARACTERS_MAX = 256 * 1024;

export interface RemoteLookup extends Lookup {
  readonly filters: readonly string[];
  readonly withAborted: boolean;
}

interface Request extends RemoteLookup {
  readonly topicId: string;
  readonly partition: number;
}

/** Without a list, every offset of the window is a candidate. */
interface Reply {
  readonly from: number;
  readonly to: number;
  readonly routing: string;
  readonly list: RunList | null;
}

interface LocalIndex {
  /** A hash of the mapping's settings. */
  routing(): string;
  find(partition: Partition, lookup: RemoteLookup): Candidates | Promise<Candidates>;
}

export class RemoteIndex {
  readonly close: () => void;
  readonly #hub: IndexHost;
  readonly #peers: Peers;
  readonly #local: LocalIndex;
  readonly #nodes = new Map<number, { readonly requests: Semaphore; retryAtMs: number }>();

  constructor(hub: IndexHost, peers: Peers, local: LocalIndex) {
    this.#hub = hub;
    this.#peers = peers;
    this.#local = local;
    this.close = peers.handle<Request, Reply | null>(METHOD, (request) => this.#serve(request));
  }

  /** Returns undefined if the leader cannot answer. Never rejects. */
  async find(
    { topic, topicId, partition }: Partition,
    lookup: RemoteLookup,
  ): Promise<Candidates | undefined> {
    const { cluster, clock } = this.#hub;
    const leader = cluster.leaderOf(topic, partition);
    const characters = lookup.filters.reduce((total, { length }) => total + length, 0);
    if (leader < 0 || characters > FILTER_CHARACTERS_MAX) return undefined;
    const node = this.#nodes.get(leader) ?? {
      requests: new Semaphore(REQUESTS_PER_NODE_MAX),
      retryAtMs: Number.NEGATIVE_INFINITY,
    };
    this.#nodes.set(leader, node);
    const reply = await node.requests.run(async () => {
      if (clock.monotonic() < node.retryAtMs) return null;
      const request = { ...lookup, topicId, partition };
      const result = await this.#peers.request<Request, Reply | null>(leader, METHOD, request, TIMEOUT_MS);
      if (result.failed === undefined) return result.reply;
      node.retryAtMs =
        clock.monotonic() + (result.failed === 'unknown-method' ? UNKNOWN_METHOD_RETRY_MS : RETRY_MS);
      return null;
    });
    if (reply === null) return undefined;
    const { from, to, list, routing } = reply;
    const isUsable = list !== null && (!list.usesRouting || routing === this.#local.routing());
    return isUsable ? new RunWindow(list) : everyOffset(from, to);
  }

  async #serve(request: Request): Promise<Reply | null> {
    const partition = this.#hub.topics.getById(request.topicId)?.partitions[request.partition];
    if (partition?.isLeader !== true) return null;
    const routing = this.#local.routing();
    const found = await this.#local.find(partition, request);
    if (routing !== this.#local.routing()) return null;
    return { from: found.from, to: found.to, routing, list: found instanceof RunWindow ? found.list : null };
  }
}
