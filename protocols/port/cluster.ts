// Nodes, partition leaders and coordinators.

import type { ClusterOperations } from './cluster-operations.ts';
import type { DataPlane } from './data-plane.ts';
import type { Partition } from './partition.ts';
import type { Peers } from './peers.ts';

export interface Node {
  readonly nodeId: number;
  readonly rack: string | undefined;
}

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/**
 * A fault that a running node reports about itself.
 * - `disk-full`: its free space is below the reserve.
 * - `disk-stalled`: a write has recently taken more than half of `cluster.replica_lag_max`, or the node has lost the shared volume.
 * - `isolated`: it reaches etcd, but no other node.
 */
export type NodeCondition = 'disk-full' | 'disk-stalled' | 'isolated';

export interface Member extends Node {
  readonly state: 'live' | 'draining' | 'down';
  readonly peer: Endpoint;
  /** The release that the node last ran. Undefined if its record names none. */
  readonly version?: string | undefined;
  /** For a node that is down, those that it reported last. */
  readonly conditions: readonly NodeCondition[];
  /** The live nodes to which its link is cut. */
  readonly unreachableNodes: readonly number[];
}

/** etcd as one node sees it. */
export interface EtcdHealth {
  /** `failure` is set while a member keeps failing. */
  readonly members: readonly { readonly address: string; readonly failure: string | undefined }[];
  /** The node's client certificate. In a generated cluster, the machine's member also serves with it. */
  readonly certificate?:
    | { readonly file: string; readonly expiresAtMs: number; readonly warningMs: number }
    | undefined;
}

/** The parts of {@link Cluster} that a single node lacks. */
export interface MultiNode {
  readonly peers: Peers;
  readonly operations: ClusterOperations;
  readonly dataPlane: DataPlane;
  readonly leaseTtlMs: number;
  /** Whether partitions are copied between nodes. False on a shared volume. */
  readonly isReplicated: boolean;
  /** Whether this node is unregistered, or has neither a valid lease nor contact with a majority of the nodes. */
  isIsolated(): boolean;
  /** Whether this node is isolated, or hears from no other node although it may still reach etcd. */
  isCutOff(): boolean;
  /** The level of formats and features that every member supports. `cluster upgrade` raises it. */
  featureLevel(): number;
  /** Whether etcd refuses writes because it has reached its quota. */
  isMetadataFull(): boolean;
  etcdHealth(): EtcdHealth;
  /** Whether the cluster may have evicted this node and changed users or rules without its knowledge. */
  hasStaleMetadata(): boolean;
  /** Every node that has joined, live or not. */
  members(): readonly Member[];
  /** Whether the elected leader has yet to open the log on a shared volume. */
  awaitsTakeover(topic: string, partition: number): boolean;
  /** Whether a replica refuses to follow, because it holds committed records that a leader lacks. */
  hasDiverged(topic: string, partition: number): boolean;
  /** The number of in-sync replicas required to commit. */
  minIsrOf(topic: string, partition: number): number;
  /** On a partition's leader, the offset that each follower has acknowledged, by node ID. */
  followerOffsetsOf(partition: Partition): ReadonlyMap<number, number> | undefined;
}

export interface Cluster {
  readonly clusterId: string;
  readonly nodeId: number;
  /** Undefined on a single node. Defined in every cluster, even one with one member. */
  readonly multiNode?: MultiNode;
  /**
   * Waits until `hub.topics` and the leaders reflect every change that completed before the call, so that a missing topic
   * is known not to exist. False if the metadata store is unreachable.
   */
  sync(): Promise<boolean>;
  /** The live nodes. */
  nodes(): readonly Node[];
  /** Node ID of the partition's leader, or -1 if it has none. */
  leaderOf(topic: string, partition: number): number;
  replicasOf(topic: string, partition: number): readonly number[];
  inSyncReplicasOf(topic: string, partition: number): readonly number[];
  /** Replicas outside the in-sync set that can still be elected (KIP-966). */
  eligibleReplicasOf(topic: string, partition: number): readonly number[];
  controller(): number;
  coordinatorOf(kind: 'group' | 'transaction' | 'session', id: string): number;
  /** A node's advertised address on a listener. If undefined, use the address that the client connected to. */
  endpoint(nodeId: number, listener: string): Endpoint | undefined;
  /** Returns a producer ID that is never reused, even after a crash. */
  allocateProducerId(): Promise<number>;
}
