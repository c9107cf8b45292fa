// Sessions in a cluster. A node has two roles: it holds the connections of its own clients (attachments.ts), and it
// coordinates the client IDs of the state partitions that it leads (coordinators.ts).

import { withDeadline } from '../../../../../storage/base/timeout.ts';
import type {
  AppendRejected,
  Cancellation,
  MultiNode,
  StateTable,
  TailerHandle,
} from '../../../../port/index.ts';
import { unavailableError } from '../../../errors.ts';
import type { Devices } from '../../../fleet/devices/devices.ts';
import type { Session } from '../../../sessions/live/session.ts';
import {
  type IndexEntry,
  SessionIndex,
  type SessionSummary,
} from '../../../sessions/persistence/session-index.ts';
import { SessionLimits } from '../../../sessions/persistence/session-limits.ts';
import type { SessionStore } from '../../../sessions/persistence/session-store.ts';
import type { PublishFlow } from '../../../sessions/publish/publish-flow.ts';
import { containsQos0Publish } from '../../../wire/packets/framing.ts';
import type { ClientIdUse, ConnectRequest, Grant, Sessions, SessionsOptions } from '../../sessions.ts';
import type { WillContext } from '../../system/will.ts';
import { Attachments } from './attachments.ts';
import { CoordinatorClient } from './coordinator-client.ts';
import { Coordinators, type PartitionListener } from './coordinators.ts';
import type { PeekedSession } from './messages.ts';
import { followSessions } from './session-follower.ts';

const DELIVERY_WAIT_MS = 1000;
/** A share of the shutdown's 5 s. The next coordinators write the client events that remain. */
const EVENTS_WAIT_MS = 300;
/** A cancellation reads the whole queue. */
const CANCEL_TIMEOUT_MS = 25_000;
const NO_COORDINATOR: AppendRejected = {
  refused: 'not-leader',
  message: 'The session coordinator is unavailable',
};

export class ClusterSessions implements Sessions {
  /**
   * Longer than a bridge's wait for acknowledgements, and well within the shutdown's limit for draining. A session
   * cannot be stored while its partition is below the minimum ISR; the next owner then resumes from its last position.
   */
  readonly stopWaitMs = 800;
  readonly #attachments: Attachments;
  readonly limits: SessionLimits;
  readonly multiNode: MultiNode;
  readonly #coordinators: Coordinators;
  readonly #client: CoordinatorClient;
  readonly #devices: Devices;
  readonly #followers: readonly TailerHandle[];

  private constructor(
    multiNode: MultiNode,
    coordinators: Coordinators,
    limits: SessionLimits,
    options: SessionsOptions,
  ) {
    const { hub } = options;
    this.limits = limits;
    this.multiNode = multiNode;
    this.#coordinators = coordinators;
    this.#client = new CoordinatorClient(hub, multiNode, coordinators.table);
    this.#attachments = new Attachments(this.#client, options);
    this.#devices = options.devices;
    limits.stored.keepCurrent(hub.topicIndex);
    this.#followers = this.#client.partitions.map((partition) =>
      followSessions(hub, partition, limits.stored),
    );
  }

  static async open(
    multiNode: MultiNode,
    options: SessionsOptions,
    willContext: WillContext,
  ): Promise<ClusterSessions> {
    const { hub } = options;
    const stored = new SessionIndex(hub.clock, () => false);
    const limits = new SessionLimits(hub, options.settings, stored, () => countSessions(coordinators));
    const coordinators: Coordinators = new Coordinators(
      {
        ...willContext,
        multiNode,
        onEnded: options.onEnded,
        ended: options.ended,
        commands: options.commands,
        limits,
        cacheBytes: options.settings.sessionCacheBytesMax / hub.settings.statePartitions,
      },
      options.devices,
    );
    await coordinators.open();
    return new ClusterSessions(multiNode, coordinators, limits, options);
  }

  get table(): StateTable {
    return this.#coordinators.table;
  }

  /** Calls `listener` for the partitions that this node coordinates now, and on every later load and unload. */
  onCoordinationChange(listener: PartitionListener): void {
    this.#coordinators.onPartition(listener);
  }

  get count(): number {
    return countSessions(this.#coordinators);
  }

  get waitingWriteCount(): number {
    return this.#client.waitingCount;
  }

  get offlineCount(): number {
    let { count } = this;
    for (const { holders, store } of this.#coordinators.states())
      for (const clientId of holders.keys()) if (store.index.has(clientId)) count--;
    return count;
  }

  connect(request: ConnectRequest): Promise<Grant | undefined> {
    return this.#attachments.connect(request);
  }

  /** A paused node can hold a CONNECT indefinitely, so only a publish that is never repeated counts. */
  keepsConnectAlive(bytes: Buffer, start: number, end: number): boolean {
    return containsQos0Publish(bytes, start, end);
  }

  async prepareUnsubscribe(session: Session, publishes: PublishFlow): Promise<void> {
    const { clock } = this.#client.hub;
    // The subscription ends after this client's earlier publishes, whose offsets are known only once they commit.
    await publishes.settled();
    // A new subscription's messages wait for the retained index, which takes round trips between the nodes.
    const sent = session.lag?.awaitSent();
    if (sent !== undefined) await withDeadline(clock, DELIVERY_WAIT_MS, sent);
  }

  coordinates(clientId: string): boolean {
    const partition = this.table.partitionOf(clientId);
    return this.table.stateOf(partition) === 'serving' && this.#client.partitions[partition]!.isLeader;
  }

  *clientIds(): Iterable<string> {
    for (const { store } of this.#coordinators.states()) yield* store.index.clientIds();
  }

  stores(): readonly SessionStore[] {
    return this.#coordinators.states().map(({ store }) => store);
  }

  storeOf(clientId: string): SessionStore | undefined {
    return this.#coordinators.stateOf(clientId)?.store;
  }

  serialize(clientId: string, task: () => Promise<void>): Promise<void> {
    return (
      this.#coordinators.of(clientId)?.serialize(clientId, task) ??
      Promise.reject(new Error(NO_COORDINATOR.message))
    );
  }

  onUserDeleted(users?: readonly string[]): void {
    this.#coordinators.onUserDeleted(users);
  }

  summaryOf(clientId: string): SessionSummary | undefined {
    const state = this.#coordinators.stateOf(clientId);
    const summary = state?.store.index.summaryOf(clientId);
    const holder = state?.holders.get(clientId);
    return summary && holder ? { ...summary, expiresAtMs: Number.POSITIVE_INFINITY } : summary;
  }

  entryOf(clientId: string): Readonly<IndexEntry> | undefined {
    return this.#coordinators.stateOf(clientId)?.store.index.get(clientId);
  }

  connectedNodeOf(clientId: string): number | undefined {
    return this.#coordinators.stateOf(clientId)?.holders.get(clientId)?.nodeId;
  }

  async peek(clientId: string, { isLinearizable = false } = {}): Promise<PeekedSession | undefined> {
    if (!isLinearizable) await this.settled(clientId);
    const reply = await this.#client.ask('peek', { clientId, isLinearizable });
    if (reply === undefined) throw new Error(NO_COORDINATOR.message);
    return reply.session;
  }

  async useOf(clientId: string): Promise<ClientIdUse | undefined> {
    const reply = await this.#client.ask('use', { clientId });
    if (reply === undefined) throw unavailableError(NO_COORDINATOR.message);
    return reply.use;
  }

  async terminate(clientId: string): Promise<boolean | AppendRejected> {
    return (await this.#client.ask('terminate', { clientId }))?.existed ?? NO_COORDINATOR;
  }

  async cancel(clientId: string): Promise<Cancellation> {
    const reply = await this.#client.ask('cancel', { clientId }, CANCEL_TIMEOUT_MS);
    return reply ?? { refused: 'unavailable', message: NO_COORDINATOR.message };
  }

  settled(clientId: string): Promise<void> {
    return this.#attachments.settled(clientId);
  }

  async close(): Promise<void> {
    await this.#attachments.close();
    await withDeadline(this.#client.hub.clock, EVENTS_WAIT_MS, this.#devices.settled());
    this.#coordinators.close();
    for (const follower of this.#followers) follower.close();
    this.limits.stored.keepCurrent(undefined);
  }
}

function countSessions(coordinators: Coordinators): number {
  return coordinators.states().reduce((sum, { store }) => sum + store.index.size, 0);
}
