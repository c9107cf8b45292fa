// The interface between a partition's handle and its leader on any node of a cluster.
import type { AppendRejected, Partition, Published, RecordWriter } from '../../protocols/port/index.ts';

export type PartitionOffsets = Pick<
  Partition,
  'logStartOffset' | 'lastStableOffset' | 'highWatermark' | 'logEndOffset'
>;

export type LeaderQuery =
  'offsetForTime' | 'offsetOfMaxTimestamp' | 'segments' | 'previewStart' | 'positionOf' | 'deleteRecords';

/** Tells a follower whether its own logs suffice to order the leader's records; see src/cluster/forwarding/ordering. */
export interface OrderHints {
  /** The highest arrival stamp of a record that may follow an uncommitted one in another partition. */
  readonly dependentStamp: number;
  /** The latest change to the topics that the leader or a writer has seen. */
  readonly catalogRevision: number;
  /** The same for a node's removal from any ISR. */
  readonly isrRevision: number;
}

export interface LeaderProxy extends Pick<Partition, 'read' | LeaderQuery>, OrderHints {
  /** The offsets that a leader last reported. An in-sync replica usually knows later ones. */
  readonly reported: PartitionOffsets;
  /** Whether this node is in the ISR. Any other replica may hold keys whose tombstones the leader has purged. */
  readonly isInSync: boolean;
  /** Whether the leader let the last forwarded batch linger, as it does for the sporadic messages of many devices. */
  hasLingered: boolean;
  /** Whether the partition has been in the scope of a delivery on this node. */
  readonly isDelivered: boolean;
  /** Whether any leader has reported its committed offsets. */
  readonly hasCommittedReport: boolean;
  /** Raises `dependentStamp`. */
  noteDependent(stamp: number): void;
  /** Called for a batch that is acknowledged before the followers have it. */
  noteEarlyAcknowledgement(stamp: number): void;
  /** Called when the local follower has appended `batches` at `offset`. */
  onReplicated(leaderEpoch: number, offset: number, batches: Buffer, hints: OrderHints): void;
  publish(fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected>;
}
