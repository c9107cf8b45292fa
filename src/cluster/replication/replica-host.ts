// The boundary between replication and the node that hosts the replicas.
import type { Clock, Logger, MetricSink, NodeCondition } from '../../../protocols/port/index.ts';
import type { LogConfig, LogStore } from '../../../storage/index.ts';
import type { Placements } from '../../hub/log-dirs.ts';
import type { HubPartition } from '../../hub/partition.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import type { PeerNetwork } from '../peers/peer-network.ts';

export interface ReplicaHost {
  readonly nodeId: number;
  /** Undefined while this node is not registered. */
  readonly brokerEpoch: number | undefined;
  /** Whether the node last registered with another disk. */
  readonly isDiskNew: boolean;
  /** Changes when the operating system restarts. Without it, every unclean stop counts as a reboot. */
  readonly bootId?: string | undefined;
  readonly store: LogStore;
  readonly metadata: ClusterStore;
  readonly network: PeerNetwork;
  readonly clock: Clock;
  readonly log: Logger;
  readonly replicaLagMaxMs: number;
  /** Bytes per second to followers outside the ISR; 0 for no limit. */
  readonly catchUpRateMax: number;
  /** The part of that rate for replicas that a reassignment adds; 0 or absent for no limit. */
  readonly moveRateMax?: number;
  /** Self-fencing: whether the node holds its lease, or has recently heard from all of these possible successors. */
  mayLead(successors: readonly number[]): boolean;
  /** Milliseconds since the node's last heartbeat arrived, not counting this node's own stalls. */
  silenceMs(nodeId: number): number;
  isDraining(nodeId: number): boolean;
  conditionsOf(nodeId: number): readonly NodeCondition[];
}

/** Applies each partition's record to its handle: opens or deletes the local replica, and leads or follows. */
export interface Replicas {
  /**
   * Starts to manage a partition, whether or not this node has a replica of it. Resolves once a local log is recovered
   * and flushed and, if it may have lost data, has left the ISR and ELR. A starting node awaits this before it registers.
   */
  add(partition: HubPartition, logConfig: () => LogConfig): Promise<void>;
  /** Stops managing a deleted topic's partition. The caller deletes its files afterwards. */
  remove(partition: HubPartition): Promise<void>;
  /** Reopens a failed log. Returns whether it works now. */
  reopen(partition: HubPartition): Promise<boolean>;
  /** Call once, after the logs are recovered. */
  startPlacements(): Placements;
  onBrokerEpochChanged(): void;
  /** Brackets the handover before a shutdown. */
  setHandingOver?(isHandingOver: boolean): void;
  /** The offset that each follower has acknowledged. Undefined unless this node leads the partition. */
  followerOffsets(partition: HubPartition): ReadonlyMap<number, number> | undefined;
  collect(sink: MetricSink): void;
  close(): Promise<void>;
}
