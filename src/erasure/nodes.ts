// Calls the `Participant` of this or another node.
import type { Cluster } from '../../protocols/port/index.ts';
import type { Participant } from './participant.ts';

const METHODS = ['cutoff', 'offsets', 'cancelDelayed', 'rewrite', 'tails', 'dropCopies'] as const;
const TIMEOUT_MS = 60_000;

type Method = (typeof METHODS)[number];
type Handler = (request: unknown) => Promise<unknown>;
type Reply = { readonly value?: unknown; readonly obstacle?: string };

export class Nodes {
  readonly #cluster: Cluster;
  readonly #local: Participant;

  constructor(cluster: Cluster, local: Participant) {
    this.#cluster = cluster;
    this.#local = local;
  }

  /** Also those that are down. */
  get all(): number[] {
    const { multiNode, nodeId } = this.#cluster;
    return multiNode?.members().map((member) => member.nodeId) ?? [nodeId];
  }

  get live(): number[] {
    return this.#cluster.nodes().map(({ nodeId }) => nodeId);
  }

  /** Serves the other nodes. Returns the functions that stop it. */
  serve(): (() => void)[] {
    return METHODS.flatMap(
      (method) =>
        this.#cluster.multiNode?.peers.handle(`erasure/${method}`, (request) => this.#run(method, request)) ??
        [],
    );
  }

  /** Rejects with the reason why the erasure has to wait. */
  async call<Name extends Method>(
    nodeId: number,
    method: Name,
    request: Parameters<Participant[Name]>[0],
  ): Promise<Awaited<ReturnType<Participant[Name]>>> {
    const { value, obstacle } = await this.#send(nodeId, method, request);
    if (obstacle !== undefined) throw new Error(this.describe(nodeId, obstacle));
    return value as Awaited<ReturnType<Participant[Name]>>;
  }

  describe(nodeId: number, obstacle: string): string {
    return this.#cluster.multiNode === undefined ? obstacle : `node ${nodeId}: ${obstacle}`;
  }

  async #send(nodeId: number, method: Method, request: unknown): Promise<Reply> {
    const { multiNode } = this.#cluster;
    if (multiNode === undefined || nodeId === this.#cluster.nodeId) return this.#run(method, request);
    if (!this.live.includes(nodeId))
      return { obstacle: 'it is down. Start it, or remove it from the cluster' };
    const result = await multiNode.peers.request<unknown, Reply>(
      nodeId,
      `erasure/${method}`,
      request,
      TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : { obstacle: result.message };
  }

  #run(method: Method, request: unknown): Promise<Reply> {
    return (this.#local[method] as Handler)(request).then(
      (value) => ({ value }),
      (error: Error) => ({ obstacle: error.message }),
    );
  }
}
