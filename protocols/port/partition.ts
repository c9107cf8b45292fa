// Appending to and reading from one partition.

import type {
  BatchOptions as BaseBatchOptions,
  BatchPosition as BaseBatchPosition,
  EpochEnd,
  RecordRange,
  RetentionLimits,
  SegmentView,
  SpanProgress,
  SpanRead,
  SpanResult,
  TimestampedOffset,
} from '../../storage/base/log-types.ts';
import type { ArrivalMark } from './arrivals.ts';
import type { RecordWriter } from './records.ts';

export type Acks = 'none' | 'written' | 'flushed';

export interface BatchOptions extends BaseBatchOptions {
  readonly acks: Acks;
  /** How long `acks: 'flushed'` waits for other replicas before it fails with `timeout`. The batch may still commit. */
  readonly timeoutMs?: number;
}

/**
 * The reason an append was rejected. Each front end maps these to its wire codes.
 * - `fenced-producer`, `fenced-coordinator`: the log has seen a higher producer or coordinator epoch.
 * - `gap`: the sequence number is out of order.
 * - `duplicate`: a retry so old that its offset is unknown. For recent retries see {@link Appended.duplicate}.
 * - `reused-sequence`: the sequence number is from before the producer's last transaction marker.
 * - `invalid-transaction`: the batch is not part of the producer's open transaction.
 */
export type AppendRejection =
  | 'not-leader'
  | 'fenced-epoch'
  | 'unknown-epoch'
  | 'not-enough-replicas'
  | 'not-enough-replicas-after-append'
  | 'timeout'
  | 'storage'
  | 'disk-full'
  | 'fenced-producer'
  | 'fenced-coordinator'
  | 'duplicate'
  | 'gap'
  | 'reused-sequence'
  | 'invalid-transaction'
  | 'too-large'
  | 'unknown-topic';

export interface AppendRejected {
  readonly refused: AppendRejection;
  readonly message: string;
  /** Set if a write that was forwarded to the leader may have committed, or may still commit. */
  readonly isUncertain?: true;
}

export interface Appended {
  readonly refused?: undefined;
  readonly baseOffset: number;
  readonly logStartOffset: number;
  /** The append time if `logAppendTime` was set, otherwise -1. */
  readonly logAppendTimeMs: number;
  /** Set for an idempotent retry: `fill` was not called, and the other fields refer to the original batch. */
  readonly duplicate?: true;
  /**
   * Resolves when the batch satisfies `acks` or has failed. Appends that share a flush get the same promise object, so
   * a connection can respond to them together. Never rejects.
   */
  readonly acknowledged: Promise<Published | AppendRejected>;
  /** Only with `acks: 'written'`: resolves when the batch is visible to readers or has failed. Never rejects. */
  readonly settled?: Promise<unknown>;
}

export interface Published {
  readonly refused?: undefined;
  /** Set in a cluster, where {@link RecordWriter.nextOffset} in `Hub.publish` is relative to this offset. */
  readonly baseOffset?: number;
}

/** A transaction marker for one partition. */
export interface TransactionEnd {
  readonly producerId: number;
  /** The producer's epoch after the marker. A new epoch restarts the sequence at 0. */
  readonly producerEpoch: number;
  readonly outcome: 'commit' | 'abort';
  readonly coordinatorEpoch: number;
}

/** The upper bound of a read. `logEnd` is for replication and tests only. */
export type Visibility = 'logEnd' | 'highWatermark' | 'lastStable';

export interface ReadOptions {
  readonly offset: number;
  /** Limit in stored bytes. The first batch is returned whole even if it is larger. */
  readonly maxBytes: number;
  /**
   * Lets the caller reserve memory first. A larger batch is not read from a file or another node: the range is empty, and
   * `withheldBytes` is the value to ask again with. A cache may return it anyway.
   */
  readonly batchBytesMax?: number | undefined;
  readonly upTo: Visibility;
}

export type ReadRejection = 'offset-out-of-range' | 'storage' | 'unknown-topic' | 'not-leader';

export type ReadResult = (RecordRange & { readonly refused?: undefined }) | ReadRejected;

export interface RecordsDeleted {
  readonly refused?: undefined;
  readonly logStartOffset: number;
}

export interface ReadRejected {
  readonly refused: ReadRejection;
  /** Whether the fault ends without a repair. By default, only `not-leader` does. */
  readonly isTemporary?: boolean;
  readonly message: string;
}

export interface BatchPosition extends BaseBatchPosition {
  readonly refused?: undefined;
}

/**
 * A partition as seen from this node. Only the leader accepts `append`. Offsets and reads work on every node, but may
 * lag behind the leader's; see {@link DataPlane.refreshOffsets}. The handle becomes unusable once its topic is deleted.
 */
export interface Partition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** The latest leader epoch known to this node, whichever node leads. */
  readonly leaderEpoch: number;
  /** Whether this node may act as the leader now. Self-fencing changes this without notice, so check it per request. */
  readonly isLeader: boolean;
  /** Whether this node leads and has committed every record of earlier epochs. Until then its offsets may be stale. */
  readonly isEpochCommitted: boolean;
  /** False until this process has led the partition or heard from a leader. Its offsets can be arbitrarily old until then. */
  readonly hasKnownEnd: boolean;
  /** Disjoint ranges of offsets that recovery has skipped. A node without a replica knows only {@link restoreGap}. */
  readonly lostRanges?: readonly { readonly offset: number; readonly endOffset: number }[] | undefined;
  /** The offsets between the last committed record that the latest erasure has left, and the log's end at that time. */
  readonly erasedTail?: { readonly offset: number; readonly endOffset: number } | undefined;
  /** The offsets that the last restore has left out. It stays known after retention has passed it. */
  readonly restoreGap?: { readonly offset: number; readonly endOffset: number } | undefined;
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  /**
   * No record at or after this offset is marked ({@link RecordWriter.isMarked}), so searches for such records can stop
   * here. Records that existed when the log was opened count as marked.
   */
  readonly markedEnd: number;
  /** Whether records are acknowledged before they are flushed (`flush.messages` above 1). */
  readonly isFlushRelaxed?: boolean;
  /** Whether QoS 0 messages are read before they are flushed (`storage.qos0_flush_interval`). */
  readonly defersQos0Flush?: boolean;
  /** Starts the flushes that wait for more messages (`storage.flush_linger`), in all partitions. */
  endLinger?(): void;
  /** True in a cluster. */
  readonly isReplicated?: boolean;
  /** Increases whenever compaction rewrites the log. Cached records are stale once this or `leaderEpoch` changes. */
  readonly compactionCount: number;
  readonly deleted: boolean;
  /** Once the topic is deleted, the last stable offset that this node had seen. */
  readonly finalOffset?: number | undefined;
  /** Defined while a single node switches the log to another volume. Writers that cannot retry wait for it. Never rejects. */
  readonly reopening?: Promise<void> | undefined;
  /**
   * Defined while a batch with reserved arrival stamps is overdue. An append that does not wait for it can get a stamp
   * below those of earlier records in other partitions. Never rejects.
   */
  readonly reservation?: Promise<unknown> | undefined;
  /** A batch that starts below this offset ends the flush linger of all partitions. Set by MQTT delivery. */
  expeditedEnd?: number;
  /** The end of the local records that are committed or still may be. */
  readonly pendingEnd: number;
  /**
   * Calls `listener` with a mark when this node has appended a batch, or the first publish of a write. Calls it without one
   * when the log fails or the node's role changes. Returns a function that unsubscribes.
   */
  onArrival(listener: (mark: ArrivalMark | undefined) => void): () => void;
  /** The error message if the log could not be opened. All offsets then read as 0, unless it was open before. */
  readonly openError?: string | undefined;
  /** Whether {@link openError} ends without a repair. */
  readonly isOpenErrorTransient?: boolean;

  /** Confirms that no other node had taken over the partition when the call was made. Never rejects. */
  confirmLeadership(): Promise<boolean>;

  /**
   * Appends one batch, in call order; its offsets are final on return. `fill` runs once, synchronously. If it throws,
   * nothing is appended and the error is rethrown. Internal topics reject appends with `unknown-topic`.
   *
   * `acks` selects when the batch is acknowledged: 'none' at once, 'written' after the write, and 'flushed' after the
   * flush (after the write if `flush.messages` is above 1).
   */
  append(options: BatchOptions, fill: (writer: RecordWriter) => void): Appended | AppendRejected;

  /**
   * Writes and flushes a transaction marker. The marker is written, and raises the epoch, even if no transaction is
   * open. Fails for an internal topic or a stale producer or coordinator epoch. Never rejects.
   */
  endTransaction(end: TransactionEnd): Promise<Published | AppendRejected>;
  /** First offset of the producer's open transaction (in that epoch, if given), or -1. */
  transactionStart(producerId: number, producerEpoch?: number): number;

  /**
   * Reads whole batches. An offset below the log start or past `upTo` fails with `offset-out-of-range`. Reading at the
   * end returns no records.
   */
  read(options: ReadOptions): Promise<ReadResult>;
  /** A synchronous {@link Partition.read} from the tail cache. Returns undefined unless this node leads and has such records. */
  readCached?(offset: number, maxBytes: number, upTo: Visibility): RecordRange | undefined;

  /**
   * Continues a sequential backlog read in a worker thread: keeps the file open while `read` runs, and then checks that
   * its records are still in the log. Resolves with undefined if the caller must use {@link Partition.read} instead,
   * which also reports any error.
   */
  readInThread<Result extends SpanProgress>(
    options: Pick<ReadOptions, 'offset' | 'upTo'>,
    read: SpanRead<Result>,
  ): Promise<SpanResult<Result> | undefined>;

  /**
   * Durably advances the log start offset to `beforeOffset`. Fails with `offset-out-of-range` below 0 or above the high
   * watermark, and with `unknown-topic` for an internal topic.
   */
  deleteRecords(beforeOffset: number): Promise<RecordsDeleted | ReadRejected>;

  /** First record below `upTo` with timestamp ≥ `timestampMs`. Rejects when the log cannot be read. */
  offsetForTime(timestampMs: number, upTo: Visibility): Promise<TimestampedOffset | undefined>;
  /**
   * @param purpose `replay` moves the result past every record that is both dated and stored before that time.
   */
  offsetForTime(
    timestampMs: number,
    upTo: Visibility,
    purpose?: 'replay',
  ): Promise<TimestampedOffset | undefined>;
  /** First record with the largest timestamp among those below `upTo` (KIP-734). Rejects if the log cannot be read. */
  offsetOfMaxTimestamp(upTo: Visibility): Promise<TimestampedOffset | undefined>;

  /**
   * Calls `listener` synchronously when the high watermark or log start offset moves, the leader epoch or this node's
   * role changes, or the topic is deleted. Returns a function that unsubscribes.
   */
  onAdvance(listener: () => void): () => void;

  /** The largest epoch up to `leaderEpoch` and its end offset (KIP-101, KIP-279). Undefined if all are larger. */
  endOfEpoch(leaderEpoch: number): EpochEnd | undefined;
  producers(): readonly ProducerView[];

  /** Segments, oldest first. Reads only the index, and rejects if that fails. */
  segments(): Promise<readonly SegmentView[]>;
  /**
   * Whether transactions or compaction may have left offsets without a record. Reads no records, and never rejects.
   * It is true on a node without a replica.
   */
  mayBeSparse(): Promise<boolean>;
  /** The log start offset that retention would set now under these limits. Rejects if the log cannot be read. */
  previewStart(limits: RetentionLimits): Promise<number>;
  /** Locates the batch that contains the offset or, in a compaction gap, the next batch below the high watermark. */
  positionOf(offset: number): Promise<BatchPosition | ReadRejected>;

  /** Size of the stored records before compression. */
  readonly byteSize: number;
  readonly diskBytes: number;
  readonly segmentCount: number;
}

export interface ProducerView {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** -1 if the epoch has no records yet. */
  readonly lastSequence: number;
  readonly lastTimestampMs: number;
  /** First offset of the open transaction, or -1. */
  readonly transactionStartOffset: number;
  /** Coordinator epoch of the last transaction marker, or -1. */
  readonly coordinatorEpoch: number;
}

export interface TailerHandle {
  close(): void;
}

/** The offsets of a partition from `offset` up to, but without, `endOffset`. */
export interface Span {
  readonly partition: Partition;
  readonly offset: number;
  readonly endOffset: number;
}

export interface SpanCount {
  readonly records: number;
  /** Whether `records` is only an upper bound. */
  readonly isEstimate: boolean;
}
