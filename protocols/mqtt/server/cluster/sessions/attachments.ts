// The connections of this node. Answers their coordinators, and verifies them after an eviction or a failover.

import { withDeadline } from '../../../../../storage/base/timeout.ts';
import { hasStaleSecurity } from '../../../../access/stale-security.ts';
import { isLocalBridge } from '../../../../mapping/bridge-names.ts';
import type { Hub, MultiNode, Partition, Timer } from '../../../../port/index.ts';
import { ConnectedSessions } from '../../../delivery/durable/connected-sessions.ts';
import { MqttError, unavailableError } from '../../../errors.ts';
import { REASON } from '../../../reason-codes.ts';
import { type CursorBase, CursorBases } from '../../../sessions/state-records/cursor-base.ts';
import type { ConnectRequest, Grant, SessionsOptions } from '../../sessions.ts';
import { type AttachmentHost, ClusterAttachment, lostContactError } from './attachment.ts';
import { type CoordinatorClient, REQUEST_TIMEOUT_MS } from './coordinator-client.ts';
import {
  type ConnectionStatus,
  type HolderMethods,
  peerMethod,
  REVOCATION_WAIT_MS,
  type Revoked,
} from './messages.ts';

const DRAINED = 'This node is drained; connect to another';
const TICK_MS = 500;
const TICKS_PER_CHECKPOINT = 20;
/** Concurrent verifications per state partition. */
const VERIFICATIONS_MAX = 128;
/** CONNECT is refused while this many connections of its state partition wait to be released. */
const RELEASES_MAX = 10_000;
/** A shutdown stops waiting for the coordinators when they have released no connection for this long. */
const CLOSE_WAIT_MS = 700;

interface PartitionWork {
  /** Pending releases by client ID. */
  readonly releases: Map<string, Promise<unknown>>;
  releaseCount: number;
  readonly unverified: Set<ClusterAttachment>;
  verifierCount: number;
}

export class Attachments implements AttachmentHost {
  readonly coordinator: CoordinatorClient;
  readonly connectedSessions: ConnectedSessions;
  readonly options: SessionsOptions;
  readonly bases: CursorBases;
  readonly resolvedBases = new WeakSet<CursorBase>();
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  readonly #byConnectionId = new Map<string, ClusterAttachment>();
  readonly #work: readonly PartitionWork[];
  readonly #stopListening: (() => void)[];
  #timer: Timer | undefined;
  #tickCount = 0;
  #isolatedTicks = 0;

  constructor(coordinator: CoordinatorClient, options: SessionsOptions) {
    const { hub, multiNode, partitions } = coordinator;
    this.coordinator = coordinator;
    this.connectedSessions = new ConnectedSessions(hub.clock);
    this.options = options;
    this.bases = new CursorBases(options.settings.sessionCacheBytesMax);
    hub.memory.pressure.caches.add(() => this.bases.clear());
    this.#hub = hub;
    this.#multiNode = multiNode;
    this.#work = partitions.map(() => ({
      releases: new Map(),
      releaseCount: 0,
      unverified: new Set(),
      verifierCount: 0,
    }));
    this.#stopListening = [
      this.#serve('status', (request) => this.#statusOf(request)),
      this.#serve('revoke', (request) => this.#revoke(request)),
      this.#serve(
        'evicted',
        ({ nodeId, brokerEpoch }) =>
          multiNode.dataPlane.brokerEpochOf(nodeId) !== brokerEpoch || hub.cluster.sync(),
      ),
      this.#serve('verify', ({ partition }) => {
        this.#verify((attachment) => attachment.partition === partition);
        return true;
      }),
      multiNode.dataPlane.onBrokerEpochChange(() => {
        if (multiNode.dataPlane.brokerEpoch !== undefined)
          this.#verify((attachment) => !attachment.isRegistered());
      }),
      ...partitions.map((partition) => this.#watchCoordinator(partition)),
    ];
  }

  /** Obtains the client ID from its coordinator. */
  async connect(request: ConnectRequest): Promise<Grant | undefined> {
    const { client, clientId, principal, clean, expirySeconds, protocol, keepsCommands, isStandIn } = request;
    if (!request.checkConnack()) return undefined;
    if (this.#multiNode.operations.isDrained && !isLocalBridge(principal)) throw unavailableError(DRAINED);
    const attachment = new ClusterAttachment(this, client, clientId);
    if (this.#isIsolated() || this.#work[attachment.partition]!.releaseCount >= RELEASES_MAX)
      throw unavailableError('This node cannot reach the session coordinator');
    this.#byConnectionId.set(attachment.ref.connectionId, attachment);
    this.#timer ??= this.#hub.clock.setTimer(TICK_MS, () => this.#tick());
    try {
      const fields = {
        clientId,
        principal,
        expirySeconds,
        clean,
        protocol,
        ...(keepsCommands && { keepsCommands }),
        ...(isStandIn && { isStandIn }),
        will: this.#allowedWill(request),
      };
      // Leaves time to send a refusal before the CONNECT timeout closes the connection.
      return await attachment.attach(fields, this.options.settings.connectTimeoutMs / 2);
    } catch (error) {
      attachment.release(false);
      throw error;
    }
  }

  /** The coordinator publishes the will, and may not have this node's hooks. */
  #allowedWill({ client, clientId, will }: ConnectRequest): ConnectRequest['will'] {
    if (will === undefined) return undefined;
    const { context, listener, remoteAddress } = client;
    const publish = { topic: will.topic, qos: will.qos, retain: will.retain };
    const reasonCode = context.hooks.authorizePublish?.({ clientId, listener, remoteAddress }, publish);
    if (reasonCode === undefined) return will;
    this.#hub.log.warn('mqtt-will-refused', { clientId, reasonCode });
    return undefined;
  }

  onRelease(attachment: ClusterAttachment, released: Promise<void>): void {
    const { clientId, connectionId } = attachment.ref;
    const work = this.#work[attachment.partition]!;
    work.unverified.delete(attachment);
    work.releaseCount++;
    const done = Promise.all([work.releases.get(clientId), released]).then(() => {
      work.releaseCount--;
      if (work.releases.get(clientId) === done) work.releases.delete(clientId);
      this.#byConnectionId.delete(connectionId);
      this.options.onProgress();
    });
    work.releases.set(clientId, done);
  }

  /** Waits a limited time for the client's closed connections to be released. */
  async settled(clientId: string): Promise<void> {
    const release = this.#work[this.coordinator.partitionOf(clientId)]!.releases.get(clientId);
    if (release !== undefined) await withDeadline(this.#hub.clock, REQUEST_TIMEOUT_MS, release);
  }

  /** Call after all clients have disconnected. The coordinators treat a connection that is not released as crashed. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    this.connectedSessions.close();
    for (const attachment of this.#byConnectionId.values()) attachment.release(false);
    const releases = this.#work.flatMap((work) => [...work.releases.values()]);
    const { clock } = this.#hub;
    let deadlineMs = clock.monotonic() + CLOSE_WAIT_MS;
    const onReleased = (): void => {
      deadlineMs = clock.monotonic() + CLOSE_WAIT_MS;
    };
    const released = Promise.all(releases.map((release) => release.then(onReleased)));
    for (let waitMs = CLOSE_WAIT_MS; waitMs >= 1; waitMs = deadlineMs - clock.monotonic())
      if ((await withDeadline(clock, waitMs, released)) !== 'deadline') break;
    this.coordinator.close();
    for (const stop of this.#stopListening.splice(0)) stop();
  }

  #serve<Name extends keyof HolderMethods>(
    name: Name,
    handler: (request: HolderMethods[Name][0]) => HolderMethods[Name][1] | Promise<HolderMethods[Name][1]>,
  ): () => void {
    return this.#multiNode.peers.handle(peerMethod(name), handler);
  }

  async #statusOf({ connectionId, pollsInput }: HolderMethods['status'][0]): Promise<ConnectionStatus> {
    if (pollsInput) await this.#byConnectionId.get(connectionId)?.client.pollInput();
    const attachment = this.#byConnectionId.get(connectionId);
    if (attachment === undefined) return 'unknown';
    if (!attachment.isConnecting) return 'attached';
    return attachment.client.isAbandoned ? 'half-closed' : 'connecting';
  }

  async #revoke({ connectionId, cause }: HolderMethods['revoke'][0]): Promise<Revoked> {
    const attachment = this.#byConnectionId.get(connectionId);
    const finishing = cause === 'takeover' ? attachment?.client.finishInput() : undefined;
    if (attachment !== undefined && finishing !== undefined) {
      const released = finishing.then(() => {
        attachment.revoke(cause);
        return attachment.released;
      });
      // The coordinator asks again while the connection is publishing.
      const isPublishing = (await withDeadline(this.#hub.clock, REVOCATION_WAIT_MS, released)) === 'deadline';
      return { keepsWill: true, ...attachment.ending, isPublishing };
    }
    attachment?.revoke(cause);
    if (attachment?.released) await withDeadline(this.#hub.clock, REVOCATION_WAIT_MS, attachment.released);
    return { keepsWill: true, ...attachment?.ending, isPublishing: attachment?.isPublishing ?? false };
  }

  /** A deposed coordinator may have fenced a connection without reaching this node. */
  #watchCoordinator(handle: Partition): () => void {
    let { leaderEpoch } = handle;
    return handle.onAdvance(() => {
      if (handle.leaderEpoch === leaderEpoch) return;
      leaderEpoch = handle.leaderEpoch;
      this.#verify(({ partition }) => partition === handle.partition);
    });
  }

  #verify(isSelected: (attachment: ClusterAttachment) => boolean): void {
    for (const attachment of this.#byConnectionId.values()) {
      if (attachment.ending !== undefined || !isSelected(attachment)) continue;
      const work = this.#work[attachment.partition]!;
      work.unverified.add(attachment);
      if (work.verifierCount < VERIFICATIONS_MAX) void runVerifier(work);
    }
  }

  /** Whether the other nodes have had time to declare this node's clients disconnected. */
  #isIsolated(): boolean {
    return this.#isolatedTicks * TICK_MS > this.#multiNode.leaseTtlMs && this.#multiNode.isIsolated();
  }

  /** Isolation is counted in ticks, so that a pause of the process does not disconnect every client. */
  #tick(): void {
    const { clock } = this.#hub;
    const attachments = this.#byConnectionId;
    this.#isolatedTicks = attachments.size > 0 && this.#multiNode.isIsolated() ? this.#isolatedTicks + 1 : 0;
    this.#timer = attachments.size === 0 ? undefined : clock.setTimer(TICK_MS, () => this.#tick());
    if (this.#isIsolated() || (this.#isolatedTicks > 1 && hasStaleSecurity(this.#hub))) {
      const error = lostContactError();
      for (const { client } of attachments.values()) if (!client.isAwaitingConnect) client.fail(error);
    }
    if (this.#multiNode.operations.isDrained) {
      const error = new MqttError('unavailable', REASON.SERVER_SHUTTING_DOWN, DRAINED);
      for (const { client } of attachments.values()) {
        if (client.session === undefined || isLocalBridge(client.session.principal)) continue;
        client.session.queues?.onDisconnect('shutdown');
        client.fail(error);
      }
    }
    if (++this.#tickCount % TICKS_PER_CHECKPOINT === 0)
      for (const attachment of attachments.values()) attachment.checkpoint();
  }
}

async function runVerifier(work: PartitionWork): Promise<void> {
  work.verifierCount++;
  for (const attachment of work.unverified) {
    work.unverified.delete(attachment);
    await attachment.verify();
  }
  work.verifierCount--;
}
