// The requests that nodes send to a partition's leader. A node that does not lead replies with undefined.
import type {
  AppendRejected,
  Published,
  ReadOptions,
  ReadRejected,
  RecordRange,
} from '../../../protocols/port/index.ts';
import type { EncodedBatch } from '../../../storage/index.ts';
import type { LeaderQuery, PartitionOffsets } from '../../hub/leader-proxy.ts';

export const METHOD = {
  APPEND: 'partition.append',
  COMMIT_TAIL: 'partition.commit-tail',
  READ: 'partition.read',
  QUERY: 'partition.query',
  OFFSETS: 'partition.offsets',
} as const;

export interface Addressed {
  /** The key of the partition's record. */
  readonly key: string;
  readonly leaderEpoch: number;
}

export interface Numbered extends Addressed {
  /** The sender's broker epoch when it made the request. */
  readonly brokerEpoch: number;
  /** Increases with each request of the sender. */
  readonly requestNumber: number;
}

export interface AppendRequest extends Numbered, EncodedBatch {
  readonly producerId: number;
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly logAppendTime: boolean;
  /** Whether an earlier batch of this producer is still unacknowledged. */
  readonly isPipelined: boolean;
  /** Decides whether the leader may linger. */
  readonly clientPauseMs: number;
  /** Set for a batch of a round. `stamps` has pairs of a record's index and the arrival stamp from that record on. */
  readonly round?: { readonly lockId: number; readonly stamps: readonly number[] };
  readonly group?: GroupPart;
  /** Whether a record may follow an uncommitted one in another partition. */
  readonly isDependent: boolean;
  /** See `ForwardingContext`. */
  readonly catalogRevision: number;
  readonly isrRevision: number;
}

/** Marks one of `size` consecutive requests that the leader appends together, with `stampCount` new stamps. */
export interface GroupPart {
  readonly id: number;
  readonly size: number;
  readonly stampCount: number;
  /** The keys of further partitions in which the sender's earlier batches go first. */
  readonly after: readonly string[];
  /** Pairs of a record's index and the number of its stamp, from that record on. */
  readonly ranks: readonly number[];
}

export type AppendReply =
  (Published & { readonly baseOffset: number; readonly isrRevision?: number }) | AppendRejected;

export interface CommitTailRequest extends Numbered {
  /** The last change to the metadata that the sender has seen. */
  readonly revision: number;
}

export interface OffsetReport extends Addressed {
  /** Undefined if the node no longer leads. */
  readonly offsets: PartitionOffsets | undefined;
  readonly isEpochCommitted: boolean;
}

export type ReadRequest = Addressed & Omit<ReadOptions, 'filter'>;

export interface QueryRequest extends Addressed {
  readonly query: LeaderQuery;
  readonly parameters: readonly unknown[];
}

export interface Reported<Result> {
  readonly result: Result;
  readonly report: OffsetReport;
}

export interface RemoteRange extends Omit<RecordRange, 'release'> {
  readonly refused?: undefined;
}

export type ReadReply = Reported<ReadRejected | RemoteRange>;

/** A position in one node's sequence of offset changes. */
export interface FeedPosition {
  readonly brokerEpoch: number;
  readonly version: number;
}

export interface OffsetsRequest {
  readonly after: FeedPosition;
  /** Waits for a change, and omits the partitions that the sender has in sync. */
  readonly isWatch: boolean;
}

export interface OffsetsReply {
  readonly position: FeedPosition;
  /** The metadata revision at which the reported partitions existed. */
  readonly revision: number;
  readonly reports: readonly OffsetReport[];
}
