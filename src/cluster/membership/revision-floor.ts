// Detects an etcd that was restored from a backup or replaced. Its ISRs and counters are stale, so serving from it could
// lose committed records.
import type { LogStore } from '../../../storage/index.ts';
import { CLUSTER_KEY, ClusterError, type ClusterRecord } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { Reconciler } from '../metadata/reconciler.ts';

export class RevisionFloor {
  readonly #context: NodeContext;
  readonly #clusterId: string;
  readonly #writer: Reconciler;
  #revision: number;
  #problem: string | undefined;

  private constructor(context: NodeContext, store: LogStore, revision: number) {
    this.#context = context;
    this.#clusterId = store.identity.clusterId;
    this.#revision = revision;
    this.#writer = new Reconciler(context, 'persist revision', () =>
      store.metadataRevision.write(this.#revision),
    );
  }

  /** @throws ClusterError if etcd is older than the data directory */
  static async open(context: NodeContext, store: LogStore): Promise<RevisionFloor> {
    const floor = new RevisionFloor(context, store, await store.metadataRevision.read());
    const problem = floor.check();
    if (problem !== undefined) throw new ClusterError(problem);
    return floor;
  }

  /** Returns why the metadata must not be used, or raises the floor to its revision. A problem is permanent. */
  check(): string | undefined {
    const { metadata } = this.#context;
    const { cachedRevision } = metadata;
    const cluster = metadata.cached(CLUSTER_KEY)?.value as ClusterRecord | undefined;
    this.#problem ??= metadata.failure;
    if (cluster?.id !== this.#clusterId) this.#problem ??= `etcd no longer holds cluster ${this.#clusterId}`;
    if (cachedRevision < this.#revision)
      this.#problem ??= `etcd is at revision ${cachedRevision}, but this node has seen revision ${this.#revision}; etcd was probably restored from a backup (see docs/cluster.md)`;
    if (this.#problem === undefined && cachedRevision > this.#revision) {
      this.#revision = cachedRevision;
      this.#writer.request();
    }
    return this.#problem;
  }

  async close(): Promise<void> {
    await this.#writer.idle();
    this.#writer.close();
  }
}
