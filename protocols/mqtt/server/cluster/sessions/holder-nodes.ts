// A coordinator's requests to the nodes that hold connections.
import { delay } from '../../../../../storage/base/timeout.ts';
import type { Hub, MultiNode, PeerIdentity } from '../../../../port/index.ts';
import type { Holder } from '../../../sessions/state-records/holder-record.ts';
import {
  type ConnectionStatus,
  type HolderMethods,
  peerMethod,
  REVOCATION_WAIT_MS,
  type RevocationCause,
  type Revoked,
} from './messages.ts';
import type { PartitionState } from './partition-state.ts';

const TIMEOUT_MS = REVOCATION_WAIT_MS + 500;
const RETRY_DELAY_MS = 200;
/** Longer than a node tries to forward a publish. It keeps one broken link from locking a client out indefinitely. */
const PUBLISHES_WAIT_MS = 20_000;

export class HolderNodes {
  readonly #hub: Hub;
  readonly #multiNode: MultiNode;
  readonly #state: PartitionState;
  /** Per node, the connections that were ended without its knowledge and not yet reported to it. */
  readonly #unreportedCounts = new Map<number, number>();
  /** Per node, a broker epoch known to have ended. Its sessions then share one read from etcd. */
  readonly #endedEpochs = new Map<number, number>();
  /** Per node, the last eviction that was announced to the other nodes. */
  readonly #announcements = new Map<number, { brokerEpoch: number; done: Promise<unknown> }>();
  /** When a takeover first found that the holder may still be publishing. */
  readonly #awaitedSinceMs = new WeakMap<Holder, number>();

  constructor(hub: Hub, multiNode: MultiNode, state: PartitionState) {
    this.#hub = hub;
    this.#multiNode = multiNode;
    this.#state = state;
  }

  /** According to the cached metadata, which may not have seen the broker epoch begin. */
  seemsEvicted({ nodeId, brokerEpoch }: PeerIdentity): boolean {
    return this.#multiNode.dataPlane.brokerEpochOf(nodeId) !== brokerEpoch;
  }

  async isEvicted(node: PeerIdentity): Promise<boolean> {
    const { nodeId, brokerEpoch } = node;
    if (this.#endedEpochs.get(nodeId) === brokerEpoch) return true;
    const hasEnded = this.seemsEvicted(node) && (await this.#hub.cluster.sync()) && this.seemsEvicted(node);
    if (hasEnded) this.#endedEpochs.set(nodeId, brokerEpoch);
    return hasEnded;
  }

  /** Whether a publish of a revoked connection could still be appended, after those of its successor. */
  async mayStillPublish(holder: Holder, reply: Revoked | undefined): Promise<boolean> {
    if (reply?.isPublishing !== true && (await this.isEvicted(holder))) {
      await this.#announceEviction(holder);
      return false;
    }
    if (reply?.isPublishing === false) return false;
    const nowMs = this.#hub.clock.monotonic();
    const sinceMs = this.#awaitedSinceMs.getOrInsert(holder, nowMs);
    return nowMs - sinceMs < PUBLISHES_WAIT_MS;
  }

  /** A leader accepts an evicted node's writes until its own metadata shows the eviction. */
  #announceEviction({ nodeId, brokerEpoch }: PeerIdentity): Promise<unknown> {
    const last = this.#announcements.get(nodeId);
    if (last !== undefined && last.brokerEpoch >= brokerEpoch) return last.done;
    const done = Promise.all(
      this.#hub.cluster.nodes().map((node) => this.#ask(node.nodeId, 'evicted', { nodeId, brokerEpoch })),
    );
    this.#announcements.set(nodeId, { brokerEpoch, done });
    return done;
  }

  isLive(nodeId: number): boolean {
    return this.#multiNode.dataPlane.brokerEpochOf(nodeId) !== undefined;
  }

  /** Returns undefined if the node does not answer. */
  statusOf(nodeId: number, connectionId: string, pollsInput = false): Promise<ConnectionStatus | undefined> {
    return this.#ask(nodeId, 'status', { connectionId, pollsInput });
  }

  /** Closes the connection and waits a limited time for its release. Returns undefined if the node does not answer. */
  async revoke(holder: Holder, cause: RevocationCause): Promise<Revoked | undefined> {
    const { nodeId, connectionId } = holder;
    const { clock } = this.#hub;
    const deadlineMs = clock.monotonic() + REVOCATION_WAIT_MS;
    while (this.#state.isLoaded && (this.isLive(nodeId) || !(await this.isEvicted(holder)))) {
      const ending = await this.#ask(nodeId, 'revoke', { connectionId, cause });
      if (ending !== undefined || clock.monotonic() >= deadlineMs) return ending;
      await delay(clock, RETRY_DELAY_MS);
    }
    return undefined;
  }

  /**
   * Tells a node, as soon as it answers, that it has lost a connection's session. The node checks by itself after its
   * eviction or a change of coordinator. Never rejects.
   */
  async reportFenced(nodeId: number): Promise<void> {
    const counts = this.#unreportedCounts;
    counts.set(nodeId, (counts.get(nodeId) ?? 0) + 1);
    if (counts.get(nodeId) !== 1) return;
    while (this.#state.isLoaded && this.isLive(nodeId)) {
      const count = counts.get(nodeId);
      const isReported = await this.#ask(nodeId, 'verify', { partition: this.#state.partition });
      if (isReported && counts.get(nodeId) === count) break;
      await delay(this.#hub.clock, RETRY_DELAY_MS);
    }
    counts.delete(nodeId);
  }

  async #ask<Name extends keyof HolderMethods>(
    nodeId: number,
    name: Name,
    request: HolderMethods[Name][0],
  ): Promise<HolderMethods[Name][1] | undefined> {
    const { peers } = this.#multiNode;
    const result = await peers.request<unknown, HolderMethods[Name][1]>(
      nodeId,
      peerMethod(name),
      request,
      TIMEOUT_MS,
    );
    return result.failed === undefined ? result.reply : undefined;
  }
}
