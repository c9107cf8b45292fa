// The keys and JSON values in etcd that describe the cluster, its nodes and its deleted topics.

import type { Endpoint, NodeCondition } from '../../../protocols/port/index.ts';
import type { MetaCondition } from '../../../storage/index.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';

export const CLUSTER_KEY = 'cluster';
export const SETTINGS_KEY = 'settings';
/** Holds the controller's node ID, under the same lease as its `live` key. */
export const CONTROLLER_KEY = 'controller';
/** Guards, and is rewritten by, every change that an operator makes. */
export const OPERATION_KEY = 'operation';
/** Guards, and is rewritten by, every change to the set of topics and partitions. */
export const CATALOG_KEY = 'catalog';
export const CATALOG_WRITE = { key: CATALOG_KEY, value: {} } as const;

/** Holds the disk ID of the directory that `cluster init --from` is copying. */
export const MIGRATION_KEY = 'migration';
/** Holds the ID in the name of the volume's marker file. A migration or the first node to start writes both. */
export const VOLUME_KEY = 'volume';
/** Holds the same for a pool volume of a shared-volume cluster. */
export const poolVolumeKey = (name: string): string => `pool-volume/${name}`;
/** Holds the rate limit of reassignments, in bytes per second. */
export const MOVE_RATE_KEY = 'move-rate';

/** Holds the generation and newest point of continuous backup, for the next coordinator. */
export const BACKUP_KEY = 'backup';
/** Holds the ID and broker epoch of the node that takes the restore points. */
export const BACKUP_COORDINATOR_KEY = 'backup-coordinator';

export const cachedMoveRate = (metadata: ClusterStore): number =>
  Number(metadata.cached(MOVE_RATE_KEY)?.value ?? 0);

/** Holds a revision that the node has seen. Only that node writes it. */
export const markKey = (nodeId: number): string => `mark/${nodeId}`;
export const nodeKey = (nodeId: number): string => `node/${nodeId}`;
export const tombstoneKey = (topicId: string): string => `deleted/${topicId}`;

export const cachedFeatureLevel = (metadata: ClusterStore): number =>
  (metadata.cached(CLUSTER_KEY)?.value as ClusterRecord | undefined)?.featureLevel ?? 0;

/** Keeps a transaction below etcd's limit of 128 conditions and 128 operations. */
export const PARTITIONS_PER_TRANSACTION = 100;
/** A transaction must have room for a condition on each node's broker epoch. */
export const NODES_MAX = 25;

export interface ClusterRecord {
  readonly id: string;
  readonly mode: string;
  readonly featureLevel: number;
  /** The number of completed recoveries. Revisions are comparable only within a generation. */
  readonly generation?: number;
  /** Broker epochs from before the last recovery. MQTT sessions may still name them, so no node may get one again. */
  readonly retiredBrokerEpochs?: readonly number[];
  /** Present during `cluster recover`, when no node may serve. */
  readonly recovery?: RecoveryState;
}

export interface CopyVersion {
  readonly generation: number;
  readonly revision: number;
}

export interface RecoveryState {
  /** The version of the newest layout that was imported completely. */
  readonly imported: CopyVersion;
  /** Likewise for the supplement. Present only if etcd had no snapshot. */
  readonly supplement?: CopyVersion;
  /** Set once a run has seen evidence that the cluster had security on. */
  readonly isSecured?: boolean;
  /** The broker epochs and the highest feature level in the copies read so far. */
  readonly brokerEpochs?: readonly number[];
  readonly featureLevel?: number;
  /** The nodes whose survey has begun, and those whose survey is stored. */
  readonly started: readonly number[];
  readonly surveyed: readonly number[];
}

export interface NodeRecord {
  readonly diskId: string;
  readonly rack?: string;
  readonly peer: Endpoint;
  /** Absent if the peer listener is anonymous. */
  readonly hasPeerTls?: true;
  /** Client addresses, by listener name. */
  readonly endpoints: readonly (Endpoint & { readonly listener: string })[];
  readonly featureLevel: number;
  /** The release that the node last ran. A stored record can lack it. */
  readonly version?: string;
  /** Set by an operator, and kept across restarts. */
  readonly draining: boolean;
  /** Set during a graceful shutdown, and cleared by the next start. */
  readonly stopping: boolean;
  /** Absent while the node is healthy. */
  readonly health?: NodeHealthReport;
}

export interface NodeHealthReport {
  readonly conditions: readonly NodeCondition[];
  /** The broker epochs of the live nodes that this one cannot reach. */
  readonly unreachable: readonly number[];
}

export interface LiveRecord {
  /** Identifies the registration, so that its writer can recognize it after a lost reply. */
  readonly lease: string;
}

export interface Tombstone {
  readonly name: string;
  readonly logIds: readonly number[];
  /** The nodes that have not yet deleted the topic's files. */
  readonly nodes: readonly number[];
}

/** The condition that a key still has this revision, or is still absent. */
export function unchanged(key: string, revision: number | undefined): MetaCondition {
  return revision === undefined ? { key, absent: true } : { key, revision };
}

/** A cluster problem that the operator can fix, with a user-facing message. */
export class ClusterError extends Error {
  override readonly name = 'ClusterError';
  readonly code = 'cluster';
}
