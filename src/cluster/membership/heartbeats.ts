// Failure detection. Each node sends heartbeats to every other live node, listing the nodes that it suspects. A node that
// all others suspect is evicted without waiting for its lease.

import type { Timer } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import type { ClockReport } from '../../../storage/base/environment.ts';
import type { ArrivalClock } from '../../../storage/index.ts';
import type { ClusterConfig } from '../../config/cluster.ts';
import { CONTROLLER_KEY, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { conditionsOf } from '../metadata/impairment.ts';
import { liveKey } from '../metadata/records.ts';
import type { PeerChannel, PeerNetwork } from '../peers/peer-network.ts';

export const HEARTBEAT_SERVICE = 'heartbeat';

type Timing = Pick<ClusterConfig, 'heartbeatIntervalMs' | 'suspectAfterMs'>;

interface Heartbeat {
  /** The broker epochs of the suspected nodes. No two registrations have the same one. */
  readonly suspects: readonly number[];
  /** Set in the only reply that a heartbeat gets: the sender's broker epoch has ended. */
  readonly isEvicted?: true;
  readonly clock?: ClockReport;
  /** The sender's arrival clock. */
  readonly stamp?: number;
}

/** One registration of another node. */
interface Peer {
  readonly nodeId: number;
  readonly brokerEpoch: number;
  outgoing: PeerChannel<Heartbeat> | 'connecting' | undefined;
  connectedAtMs: number;
  refusesConnections: boolean;
  /** Monotonic time of the last heartbeat. */
  heardAtMs: number;
  /** The same in running time, or the time at which monitoring began. */
  silentSinceMs: number;
  suspects: readonly number[];
}

export class Heartbeats {
  /** Nodes evicted by this node since it started. */
  evictions = 0;
  /** Whether another node has said that this node's broker epoch has ended. */
  isEvicted = false;
  readonly #context: NodeContext;
  readonly #network: PeerNetwork;
  readonly #arrivals: ArrivalClock;
  readonly #timing: Timing;
  readonly #peers = new Map<number, Peer>();
  #brokerEpoch: number | undefined;
  #timer: Timer | undefined;
  #tickedAtMs = 0;
  #runningAtTickMs = 0;
  #isEvicting = false;
  /** Whether a heartbeat has arrived in this broker epoch, or there has been no node to expect one from. */
  #hasJoined = false;
  /** How long no heartbeat has arrived although one was expected. It carries over to the next broker epoch. */
  #unheardMs = 0;

  constructor(context: NodeContext, network: PeerNetwork, timing: Timing, arrivals: ArrivalClock) {
    this.#arrivals = arrivals;
    this.#context = context;
    this.#network = network;
    this.#timing = timing;
    network.accept<Heartbeat>(HEARTBEAT_SERVICE, (channel) =>
      channel.listen(
        (heartbeat) => this.#receive(channel, heartbeat),
        () => {},
      ),
    );
  }

  /** Call after each change to the metadata or to this node's broker epoch. Undefined stops the heartbeats. */
  update(brokerEpoch: number | undefined): void {
    const { view, nodeId: ownId } = this.#context;
    const isNewEpoch = brokerEpoch !== this.#brokerEpoch;
    this.#brokerEpoch = brokerEpoch;
    for (const peer of this.#peers.values()) {
      if (!isNewEpoch && view.live.get(peer.nodeId) === peer.brokerEpoch) continue;
      this.#peers.delete(peer.nodeId);
      if (typeof peer.outgoing === 'object') peer.outgoing.close();
    }
    if (isNewEpoch) {
      this.#timer?.cancel();
      this.isEvicted = false;
      this.#hasJoined = false;
    }
    if (brokerEpoch === undefined) return;
    if ([...view.live.keys()].every((nodeId) => nodeId === ownId)) this.#onContact();
    if (isNewEpoch) this.#tick();
    for (const [nodeId, peerEpoch] of view.live) {
      if (nodeId === ownId || this.#peers.has(nodeId)) continue;
      const peer: Peer = {
        nodeId,
        brokerEpoch: peerEpoch,
        outgoing: undefined,
        connectedAtMs: 0,
        refusesConnections: false,
        heardAtMs: Number.NEGATIVE_INFINITY,
        silentSinceMs: this.#runningMs(),
        suspects: [],
      };
      this.#peers.set(nodeId, peer);
      void this.#connect(peer);
    }
  }

  /** Whether this node has heard from no other for `suspect_after`. Only a heartbeat or being alone ends that. */
  get isCutOff(): boolean {
    return this.#unheardMs > this.#timing.suspectAfterMs;
  }

  /** Whether this node is known to reach the others. After registering, that takes a heartbeat. */
  get hasContact(): boolean {
    return !this.isCutOff && (this.#hasJoined || !this.#expectsHeartbeats());
  }

  suspectedEpochs(): number[] {
    return [...this.#peers.values()]
      .filter((peer) => this.#suspects(peer))
      .map(({ brokerEpoch }) => brokerEpoch);
  }

  /** Time since a node's last heartbeat, without this node's own stalls. Infinity if the node is not live. */
  silenceMs(nodeId: number): number {
    const peer = this.#peers.get(nodeId);
    if (peer !== undefined) return this.#runningMs() - peer.silentSinceMs;
    return this.#context.view.live.has(nodeId) ? 0 : Number.POSITIVE_INFINITY;
  }

  /** Whether a heartbeat arrived recently. A node stops sending them once it learns that this node's epoch has ended. */
  hears(nodeId: number): boolean {
    const peer = this.isEvicted ? undefined : this.#peers.get(nodeId);
    return (
      peer !== undefined && this.#context.clock.monotonic() - peer.heardAtMs < this.#timing.suspectAfterMs
    );
  }

  #expectsHeartbeats(): boolean {
    return [...this.#peers.keys()].some((id) => !conditionsOf(this.#context.view, id).includes('isolated'));
  }

  #onContact(): void {
    this.#hasJoined = true;
    this.#unheardMs = 0;
  }

  /** A clock that stops while a tick is overdue, because a stalled process cannot receive heartbeats. */
  #runningMs(): number {
    const sinceTickMs = this.#context.clock.monotonic() - this.#tickedAtMs;
    return this.#runningAtTickMs + Math.min(sinceTickMs, this.#timing.heartbeatIntervalMs);
  }

  #tick(): void {
    assert(this.#brokerEpoch !== undefined, 'only a registered node sends heartbeats');
    const { clock } = this.#context;
    const { heartbeatIntervalMs, suspectAfterMs } = this.#timing;
    this.#runningAtTickMs = this.#runningMs();
    this.#tickedAtMs = clock.monotonic();
    this.#timer = clock.setTimer(heartbeatIntervalMs, () => this.#tick());
    if (this.#expectsHeartbeats()) this.#unheardMs += heartbeatIntervalMs;
    for (const peer of this.#peers.values()) {
      if (peer.outgoing === undefined) void this.#connect(peer);
      else if (peer.outgoing !== 'connecting' && this.#tickedAtMs - peer.connectedAtMs > suspectAfterMs) {
        // Replacing a connection that may be half-open also bounds the heartbeats queued on it.
        if (this.#suspects(peer) || peer.suspects.includes(this.#brokerEpoch)) peer.outgoing.close();
      }
    }
    this.#broadcast();
  }

  async #connect(peer: Peer): Promise<void> {
    const { clock } = this.#context;
    const isCurrent = () => this.#peers.get(peer.nodeId) === peer;
    peer.outgoing = 'connecting';
    const channel = await this.#network.connect<Heartbeat>(peer.nodeId, HEARTBEAT_SERVICE);
    peer.outgoing = undefined;
    if ('failed' in channel) {
      peer.refusesConnections = channel.failed === 'refused';
      if (peer.refusesConnections) this.#broadcast();
      return;
    }
    if (!isCurrent()) return channel.close();
    peer.outgoing = channel;
    peer.connectedAtMs = clock.monotonic();
    peer.refusesConnections = false;
    channel.listen(
      ({ isEvicted }) => {
        if (isEvicted && isCurrent()) this.isEvicted = true;
      },
      () => {
        peer.outgoing = undefined;
        // An immediate attempt detects a killed process. Short-lived connections wait for the next tick.
        const ageMs = clock.monotonic() - peer.connectedAtMs;
        if (isCurrent() && ageMs >= this.#timing.heartbeatIntervalMs) void this.#connect(peer);
      },
    );
    this.#broadcast();
  }

  #broadcast(): void {
    const suspects = this.suspectedEpochs();
    const clock = this.#context.clock.guard?.report();
    const stamp = this.#arrivals.next();
    for (const { outgoing } of this.#peers.values())
      if (typeof outgoing === 'object') outgoing.send({ suspects, stamp, ...(clock && { clock }) });
    if (suspects.length > 0) void this.#evictIfAgreed();
  }

  #receive(channel: PeerChannel<Heartbeat>, { suspects, clock, stamp }: Heartbeat): void {
    const { peer: sender } = channel;
    const { metadata, view } = this.#context;
    if (!Array.isArray(suspects)) throw new Error('malformed heartbeat');
    const peer = this.#peers.get(sender.nodeId);
    if (peer?.brokerEpoch !== sender.brokerEpoch) {
      // A node that is cut off from etcd could not otherwise tell its eviction from an outage of etcd.
      if (
        metadata.cachedRevision >= sender.brokerEpoch &&
        view.live.get(sender.nodeId) !== sender.brokerEpoch
      )
        channel.send({ suspects: [], isEvicted: true });
      return;
    }
    this.#onContact();
    peer.heardAtMs = this.#context.clock.monotonic();
    peer.silentSinceMs = this.#runningMs();
    peer.suspects = suspects;
    this.#arrivals.observe(stamp);
    if (Number.isFinite(clock?.timeMs))
      this.#context.clock.guard?.onPeerReport(peer.nodeId, clock!, view.nodes.size);
    if (suspects.length > 0) void this.#evictIfAgreed();
  }

  #suspects(peer: Peer): boolean {
    return peer.refusesConnections || this.silenceMs(peer.nodeId) >= this.#timing.suspectAfterMs;
  }

  /** The lowest remaining node evicts. One that suspects several nodes may itself be isolated, and leaves it to the leases. */
  async #evictIfAgreed(): Promise<void> {
    const { nodeId, metadata, view, log } = this.#context;
    const peers = [...this.#peers.values()];
    const suspect = peers.find((peer) => this.#suspects(peer));
    // Two nodes without a link between them would otherwise evict each other in turn.
    if (suspect === undefined || this.#isEvicting || !this.#hasJoined) return;
    const agrees = (peer: Peer) => !this.#suspects(peer) && peer.suspects.includes(suspect.brokerEpoch);
    if (!peers.every((peer) => peer === suspect || (peer.nodeId > nodeId && agrees(peer)))) return;
    const { controller } = view;
    assert(this.#brokerEpoch !== undefined, 'an eviction is guarded by #brokerEpoch');
    this.#isEvicting = true;
    // A single attempt: after an etcd outage the suspicion may be obsolete.
    const { outcome } = await metadata.transact({
      if: [
        unchanged(liveKey(nodeId), this.#brokerEpoch),
        unchanged(liveKey(suspect.nodeId), suspect.brokerEpoch),
        unchanged(CONTROLLER_KEY, controller?.revision),
      ],
      delete: [liveKey(suspect.nodeId), ...(controller?.nodeId === suspect.nodeId ? [CONTROLLER_KEY] : [])],
    });
    this.#isEvicting = false;
    if (outcome === 'applied') {
      this.evictions++;
      const reason = suspect.refusesConnections ? 'it refuses connections' : 'it sends no heartbeats';
      log.warn('node-evicted', { nodeId: suspect.nodeId, reason });
    }
    await metadata.sync();
  }
}
