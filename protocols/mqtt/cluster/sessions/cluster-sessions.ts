// Sessions in a cluster. A node has two roles: it holds the connections of its own clients (attachments.ts), and it
// coordinates the client IDs of the state partitions that it leads (coordinators.ts). The synchronous queries cover
// only the sessions that this node coordinates.

import type { AppendRejected, MultiNode, StateTable, TailerHandle } from '../../../port/index.ts';
import type { BacklogIndexer } from '../../delivery/backlog-indexer.ts';
import { SessionIndex, type SessionSummary } from '../../persistence/session-index.ts';
import { SessionLimits } from '../../persistence/session-limits.ts';
import type { SessionsOptions } from '../../persistence/sessions.ts';
import { Attachments } from './attachments.ts';
import { CoordinatorClient } from './coordinator-client.ts';
import { Coordinators, type PartitionListener } from './coordinators.ts';
import { followFilters } from './filter-follower.ts';
import type { PeekedSession } from './messages.ts';
import type { OfflineOptions } from './offline-sessions.ts';

const NO_COORDINATOR: AppendRejected = {
  refused: 'not-leader',
  message: 'The session coordinator is unavailable',
};

export class ClusterSessions {
  readonly isClustered = true;
  readonly attachments: Attachments;
  readonly limits: SessionLimits;
  readonly #coordinators: Coordinators;
  readonly #client: CoordinatorClient;
  readonly #indexer: BacklogIndexer;
  readonly #followers: readonly TailerHandle[];

  private constructor(
    multiNode: MultiNode,
    coordinators: Coordinators,
    limits: SessionLimits,
    options: SessionsOptions,
  ) {
    const { hub } = options;
    this.limits = limits;
    this.#coordinators = coordinators;
    this.#client = new CoordinatorClient(hub, multiNode, coordinators.table);
    this.attachments = new Attachments(this.#client, options);
    this.#indexer = options.indexer;
    // Each node has its own index, so it is not stored.
    this.#indexer.open(undefined, () => Promise.resolve());
    this.#followers = this.#client.partitions.map((partition) =>
      followFilters(hub, partition, this.#indexer, limits.stored),
    );
  }

  static async open(
    multiNode: MultiNode,
    options: SessionsOptions,
    tryPublishWill: OfflineOptions['tryPublishWill'],
  ): Promise<ClusterSessions> {
    const { hub } = options;
    const stored = new SessionIndex(hub.clock.now(), () => false);
    const limits = new SessionLimits(hub, options.limits, stored, () => countSessions(coordinators));
    const coordinators: Coordinators = new Coordinators({
      hub,
      multiNode,
      counters: options.resumption.counters,
      tryPublishWill,
      onEnded: options.onEnded,
      limits,
    });
    await coordinators.open();
    return new ClusterSessions(multiNode, coordinators, limits, options);
  }

  get table(): StateTable {
    return this.#coordinators.table;
  }

  /** Calls `listener` for the partitions that this node coordinates now, and on every later load and unload. */
  onPartition(listener: PartitionListener): void {
    this.#coordinators.onPartition(listener);
  }

  get count(): number {
    return countSessions(this.#coordinators);
  }

  get offlineCount(): number {
    let { count } = this;
    for (const { holders, store } of this.#coordinators.states())
      for (const clientId of holders.keys()) if (store.index.has(clientId)) count--;
    return count;
  }

  *clientIds(): Iterable<string> {
    for (const { store } of this.#coordinators.states()) yield* store.index.clientIds();
  }

  /** Schedules the end of the sessions whose owner has been deleted. */
  onUserDeleted(): void {
    this.#coordinators.onUserDeleted();
  }

  summaryOf(clientId: string): SessionSummary | undefined {
    return this.#coordinators.stateOf(clientId)?.store.index.summaryOf(clientId);
  }

  /** Infinity if the session is connected or never expires. */
  deadlineMs(clientId: string): number {
    const state = this.#coordinators.stateOf(clientId);
    if (state === undefined || state.holders.has(clientId)) return Number.POSITIVE_INFINITY;
    return state.store.index.deadlineMs(clientId);
  }

  connectedNodeOf(clientId: string): number | undefined {
    return this.#coordinators.stateOf(clientId)?.holders.get(clientId)?.nodeId;
  }

  /** Reads the stored state of any session in the cluster. Rejects if its coordinator is unavailable. */
  async peek(clientId: string, { isLinearizable = false } = {}): Promise<PeekedSession | undefined> {
    const reply = await this.#client.ask('peek', { clientId, isLinearizable });
    if (reply === undefined) throw new Error(NO_COORDINATOR.message);
    return reply.session;
  }

  /** Disconnects and deletes any session in the cluster. Returns false if there is none. */
  async terminate(clientId: string): Promise<boolean | AppendRejected> {
    return (await this.#client.ask('terminate', { clientId }))?.existed ?? NO_COORDINATOR;
  }

  settled(clientId: string): Promise<void> {
    return this.attachments.settled(clientId);
  }

  /** Call after all clients have disconnected. */
  async close(): Promise<void> {
    await this.attachments.close();
    this.#coordinators.close();
    for (const follower of this.#followers) follower.close();
    await this.#indexer.close();
  }
}

function countSessions(coordinators: Coordinators): number {
  return coordinators.states().reduce((sum, { store }) => sum + store.index.size, 0);
}
