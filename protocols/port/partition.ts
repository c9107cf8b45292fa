// Appending to and reading from one partition.
import type {
  BatchOptions as BaseBatchOptions,
  BatchPosition as BaseBatchPosition,
  EpochEnd,
  RecordRange,
  SegmentView,
  TimestampedOffset,
} from '../../storage/base/log-types.ts';
import type { RecordWriter } from './records.ts';

export type Acks = 'none' | 'written' | 'flushed';

export interface BatchOptions extends BaseBatchOptions {
  readonly acks: Acks;
}

/**
 * Why the log did not take what it was given. Each front end has one table from these to its wire codes.
 * Of producers: `fenced-producer`, a higher epoch has written; `fenced-coordinator`, a later coordinator has ended a
 * transaction of it; `gap`, a sequence is missing before this one;
 * `duplicate`, it was appended so long ago that nobody knows where (a recent one is answered, see {@link Appended});
 * `invalid-transaction`, it has a transaction open here that this batch is not part of.
 */
export type Refusal =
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
  | 'invalid-transaction'
  | 'too-large'
  | 'unknown-topic';

export interface Refused {
  readonly refused: Refusal;
  readonly message: string;
}

export interface Appended {
  readonly refused?: undefined;
  readonly baseOffset: number;
  readonly logStartOffset: number;
  /** The hub's time when the batch was appended with `logAppendTime`, else −1. */
  readonly logAppendTimeMs: number;
  /**
   * Set when the batch lies in the log already, by an earlier append of its producer: `fill` was not called, the offset
   * and the time are those of then, and it is acknowledged when that one is as safe as `acks` asks.
   */
  readonly duplicate?: true;
  /**
   * Resolves when the batch is as safe as `acks` asks, or with why it never will be. Appends that share a group
   * commit get **the same promise object**, so that a connection can answer them together. Never rejects.
   */
  readonly acknowledged: Promise<Published | Refused>;
  /** With acks 'written' alone: resolves when readers see the batch, or never will. Never rejects. */
  readonly settled?: Promise<unknown>;
}

export interface Published {
  readonly refused?: undefined;
}

/** How a producer's transaction ends in one partition. */
export interface TransactionEnd {
  readonly producerId: number;
  /** What the producer has from now on: an epoch that is new begins its sequence at 0. */
  readonly producerEpoch: number;
  readonly outcome: 'commit' | 'abort';
  readonly coordinatorEpoch: number;
}

/** Which records a reader may see. `logEnd` is for replication and tests only. */
export type Visibility = 'logEnd' | 'highWatermark' | 'lastStable';

export interface ReadOptions {
  readonly offset: number;
  /** Stored bytes to return at most; the first batch comes back whole, however large. */
  readonly maxBytes: number;
  readonly upTo: Visibility;
}

export type ReadRefusal = 'offset-out-of-range' | 'storage' | 'unknown-topic' | 'not-leader';

export type ReadResult = (RecordRange & { readonly refused?: undefined }) | ReadRefused;

export interface RecordsDeleted {
  readonly refused?: undefined;
  readonly logStartOffset: number;
}

export interface ReadRefused {
  readonly refused: ReadRefusal;
  readonly message: string;
}

/** A batch and where it lies. */
export interface BatchPosition extends BaseBatchPosition {
  readonly refused?: undefined;
}

/** One partition that this node leads. A handle is dead (`deleted`) once its topic is deleted. */
export interface Partition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly leaderEpoch: number;
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  readonly highWatermark: number;
  readonly lastStableOffset: number;
  /**
   * From here on no record has headers, or attributes that their writer has marked: whoever looks for some of those need not
   * read. Nothing is known of what was in the log when it was opened: it may all be marked.
   */
  readonly markedEnd: number;
  /** Increases whenever compaction rewrites the log. Cached records are stale once this or `leaderEpoch` changes. */
  readonly compactionCount: number;
  readonly deleted: boolean;
  /** The error message if the log could not be opened. All offsets then read as 0. */
  readonly openError?: string | undefined;

  /**
   * Appends one batch. `fill` is called before `append` returns, once, and must not await; if it throws,
   * nothing is appended and `append` throws the same error. Batches of several calls keep the order of the calls.
   * Offsets are final when it returns. The batch is acknowledged as `acks` says: 'flushed' after the flush that
   * covers it (after the write, if the topic's `flush.messages` is above 1), 'written' after the write, 'none' at once.
   * An internal topic takes no appends and no publishes (`unknown-topic`): its state is written through its table.
   */
  append(options: BatchOptions, fill: (writer: RecordWriter) => void): Appended | Refused;

  /**
   * Ends the producer's transaction with a control batch: on disk when it resolves. With no transaction open here it is
   * written all the same, and raises the epoch; an epoch below the one that the log knows is `fenced-producer`, one of a
   * coordinator `fenced-coordinator`. Refused for an internal topic. Never rejects.
   */
  endTransaction(end: TransactionEnd): Promise<Published | Refused>;
  /** First offset of the producer's open transaction; −1 = none is open, or none of the epoch that is asked for. */
  transactionStart(producerId: number, producerEpoch?: number): number;

  /** Offset below the log start or above the bound's end is `offset-out-of-range`; the end itself is an empty range. */
  read(options: ReadOptions): Promise<ReadResult>;

  /**
   * The log starts at `beforeOffset` from now on, unless it does already or later: durable when it resolves. Above the
   * high watermark, or below 0, is `offset-out-of-range`. An internal topic keeps what it has (`unknown-topic`).
   */
  deleteRecords(beforeOffset: number): Promise<RecordsDeleted | ReadRefused>;

  /** First record with timestamp ≥ `timestampMs`, below the bound. Rejects when the log cannot be read. */
  offsetForTime(timestampMs: number, upTo: Visibility): Promise<TimestampedOffset | undefined>;
  /** First record among those with the largest timestamp, below the bound (KIP-734). Rejects as above. */
  offsetOfMaxTimestamp(upTo: Visibility): Promise<TimestampedOffset | undefined>;

  /** `listener` is called in the tick in which the high watermark or the log start moved, or the topic was deleted. Returns its removal. */
  onAdvance(listener: () => void): () => void;

  /**
   * The newest leader epoch at or below `leaderEpoch`, and where it ends: at the start of the next one, or at the log's
   * end (KIP-101, KIP-279). Undefined when the log has newer ones only.
   */
  endOfEpoch(leaderEpoch: number): EpochEnd | undefined;
  /** Producers that the log remembers. */
  producers(): readonly ProducerView[];

  /** Its files, oldest first. Reads no log. Rejects when the index cannot be read. */
  segments(): Promise<readonly SegmentView[]>;
  /** Where the batch lies that covers the offset, in a hole the next one below the high watermark. */
  positionOf(offset: number): Promise<BatchPosition | ReadRefused>;

  /** Bytes on disk and number of segments. */
  readonly byteSize: number;
  readonly segmentCount: number;
}

export interface ProducerView {
  readonly producerId: number;
  readonly producerEpoch: number;
  /** −1 = none. */
  readonly lastSequence: number;
  readonly lastTimestampMs: number;
  /** First offset of its open transaction; −1 = none. */
  readonly transactionStartOffset: number;
  /** Of the coordinator that ended a transaction of it last; −1 = none is known. */
  readonly coordinatorEpoch: number;
}

export interface Followed {
  close(): void;
}
