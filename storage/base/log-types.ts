// Types shared by the store and the port.

/** Whole batches, in offset order. The bytes stay as they are until `release` is called. */
export interface RecordRange {
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  /** Where to read on: one past the last offset that the last batch covers; the offset asked for if empty. */
  readonly nextOffset: number;
  /**
   * Transactions that were aborted and overlap the range, by their first offset. Set by reads up to 'lastStable', where
   * there are any: the batches of such a producer from the first offset to the last one are void.
   */
  readonly aborted?: readonly AbortedTransaction[] | undefined;
  /**
   * A cursor passes over control batches, and over what is void by `aborted`. Set by {@link Hub.follow}: a follower of
   * all that is below the high watermark is told of no aborted transactions, so it passes over control batches alone.
   */
  readonly committedOnly?: boolean | undefined;
  /**
   * Says that neither `bytes` nor any view of it is looked at any more, so that the memory can be used again. Worth
   * calling by who has copied what it wants: fresh memory costs more than what is done with it. Nobody has to.
   */
  release?(): void;
}

export interface AbortedTransaction {
  readonly producerId: number;
  readonly firstOffset: number;
  /** Of the control batch that ended it. */
  readonly lastOffset: number;
}

/** A file of a partition's log, as it is now. */
export interface SegmentView {
  readonly file: string;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  /** One past the last offset that its batches cover. */
  readonly endOffset: number;
  /** All batches, and those that are on disk. */
  readonly byteSize: number;
  readonly flushedBytes: number;
  /** Undefined while its index does not tell. */
  readonly firstTimestampMs: number | undefined;
  readonly maxTimestampMs: number | undefined;
  /** The next append goes to it. */
  readonly active: boolean;
}

export interface TimestampedOffset {
  readonly offset: number;
  readonly timestampMs: number;
  readonly leaderEpoch: number;
}

export interface EpochEnd {
  readonly leaderEpoch: number;
  readonly endOffset: number;
}

export type StatePartitionState = 'loading' | 'serving' | 'gone';

/** What a batch says about itself besides its records. Structurally a part of the port's BatchOptions. */
export interface BatchOptions {
  /** Leader epoch that the caller believes in; absent = the log's own. */
  readonly leaderEpoch?: number;
  readonly producerId?: number;
  readonly producerEpoch?: number;
  readonly baseSequence?: number;
  /** How many records `fill` writes: a producer's batch is judged before it is encoded. Only with a producer id. */
  readonly recordCount?: number;
  readonly transactional?: boolean;
  readonly logAppendTime?: boolean;
  /** Upper bound of the encoded size in bytes: a hint, to find a chunk with enough room at once. */
  readonly byteLengthHint?: number;
}

/** A batch and where it lies. */
export interface BatchPosition {
  readonly segmentBaseOffset: number;
  readonly file: string;
  readonly position: number;
  readonly byteLength: number;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly recordCount: number;
}
