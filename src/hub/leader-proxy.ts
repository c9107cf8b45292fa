// The interface between a partition's handle and its leader on any node of a cluster.
import type { AppendRejected, Partition, Published, RecordWriter } from '../../protocols/port/index.ts';

export type PartitionOffsets = Pick<
  Partition,
  'logStartOffset' | 'lastStableOffset' | 'highWatermark' | 'logEndOffset'
>;

export type LeaderQuery =
  | 'offsetForTime'
  | 'offsetOfMaxTimestamp'
  | 'segments'
  | 'positionOf'
  | 'deleteRecords';

export interface LeaderProxy extends Pick<Partition, 'read' | LeaderQuery> {
  /** The offsets that a leader last reported. An in-sync replica usually knows later ones. */
  readonly reported: PartitionOffsets;
  /** Whether this node is in the ISR. Any other replica may hold keys whose tombstones the leader has purged. */
  readonly isInSync: boolean;
  /** Whether any leader has reported its committed offsets. */
  readonly hasCommittedReport: boolean;
  publish(fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected>;
}
