// The storage API that only a cluster loads.
export type { LogReplica } from '../partition/log-replica.ts';
export { ReplicaCheckpoint, type ReplicaCheckpointEntry } from './checkpoint.ts';
export { deleteReplica, replicaExists, resetReplica, truncateReplica } from './truncation.ts';
