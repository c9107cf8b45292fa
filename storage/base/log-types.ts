// Types shared by the store and the `Hub` interface that the protocol front ends use.

/** Complete batches in offset order. The bytes are valid until `release` is called. */
export interface RecordRange {
  readonly bytes: Buffer;
  /** A view of all of `bytes`, if one exists. Creating it costs more than decoding a short range. */
  readonly view?: DataView | undefined;
  readonly start: number;
  readonly end: number;
  /** The offset to read next. For an empty range, the requested offset. */
  readonly nextOffset: number;
  /** Set on an empty range if the read stopped at a batch above its `batchBytesMax`: the size of that batch. */
  readonly withheldBytes?: number | undefined;
  /** Aborted transactions that overlap the range, sorted by first offset. Set only by reads up to 'lastStable'. */
  readonly aborted?: readonly AbortedTransaction[] | undefined;
  /** Makes a cursor skip control batches and the transactions in `aborted`. Set by {@link Hub.follow}. */
  readonly committedOnly?: boolean | undefined;
  /** In an excerpt of a batch, the arrival stamp of the omitted records before it. */
  readonly inheritedStamp?: number | undefined;
  /**
   * Returns the memory to the buffer pool; `bytes` and its views must not be used afterwards. Optional, but reusing a
   * buffer is much cheaper than allocating one.
   */
  release?(): void;
}

/**
 * The flushed batches of a segment file from `offset` on. It is plain data, so that it can be sent to a worker thread.
 * Only the store interprets it.
 */
export interface FileSpan {
  readonly descriptor: number;
  /** Set if the file is compressed. Positions are still those of the uncompressed segment. */
  readonly blocks?: {
    /** Unique among the files that this process has opened. */
    readonly key: string;
    readonly blockBytes: number;
    readonly byteSize: number;
    readonly table: Uint8Array;
  };
  readonly position: number;
  readonly endPosition: number;
  readonly offset: number;
  readonly upToOffset: number;
}

/** How far a {@link FileSpan} has been read. */
export interface SpanProgress {
  readonly nextOffset: number;
  readonly position: number;
  /** Base offsets of the first and last transactional data batches read. */
  readonly transactional: { readonly first: number; readonly last: number } | undefined;
}

/** Reads a {@link FileSpan} in a worker thread. */
export interface SpanSource {
  readonly progress: SpanProgress;
  /**
   * Reads as many of the next batches as fit into `bytes` from `start` on, and verifies their checksums. Returns
   * undefined at the end of the span, or if the next batch is too large, damaged or unreadable.
   */
  next(bytes: Buffer, start: number): RecordRange | undefined;
}

/** Has a worker thread read a span. It must not settle while the thread can still use the span's descriptor. */
export type SpanRead<Result extends SpanProgress> = (span: FileSpan) => Promise<Result | undefined>;

/** The result of a {@link SpanRead} that the log has found to be still current. */
export type SpanResult<Result> = Result & Pick<RecordRange, 'aborted'>;

export interface AbortedTransaction {
  readonly producerId: number;
  readonly firstOffset: number;
  /** Offset of the abort marker. */
  readonly lastOffset: number;
}

/** A point-in-time description of a segment. */
export interface SegmentView {
  readonly file: string;
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  /** One past the last offset that the segment's batches cover. */
  readonly endOffset: number;
  /** Uncompressed size of the segment, including unflushed batches. */
  readonly byteSize: number;
  /** Less than `byteSize` if the segment is compressed. */
  readonly diskBytes: number;
  readonly flushedBytes: number;
  /** Undefined until the segment is indexed. */
  readonly firstTimestampMs: number | undefined;
  readonly maxTimestampMs: number | undefined;
  /** Can also be unknown for an indexed segment. */
  readonly minTimestampMs?: number | undefined;
  /** Whether the segment receives appends. */
  readonly active: boolean;
}

/** As in a log's config. An absent limit does not apply. */
export interface RetentionLimits {
  readonly retentionMs?: number;
  readonly retentionBytes?: number;
  readonly sparesBacklogs?: boolean;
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

/** Tests the key at `bytes[start, end)`, so that a scan allocates nothing for the records that it skips. */
export type StateKeyFilter = (bytes: Uint8Array, start: number, end: number) => boolean;

/** Batch-level fields of an append. */
export interface BatchOptions {
  /** The caller's leader epoch, for fencing. Omit to skip the check. */
  readonly leaderEpoch?: number;
  readonly producerId?: number;
  readonly producerEpoch?: number;
  readonly baseSequence?: number;
  /** Number of records in the batch. Required with a producer id, because sequences are validated before encoding. */
  readonly recordCount?: number;
  readonly transactional?: boolean;
  /** The user whose share the producer's state counts toward. */
  readonly user?: string | undefined;
  readonly logAppendTime?: boolean;
  /** Commits the batch once it is written, whatever the flush policy. For data that can be derived again. */
  readonly defersFlush?: boolean;
  /** Estimated upper bound of the encoded size, used to choose a large enough buffer. */
  readonly byteLengthHint?: number;
  /** The length that the writer will stage. Without room for it, the first buffer would be dropped unused. */
  readonly stagedBytes?: number | undefined;
}

/** The location of a batch on disk. */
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

/** The offsets from `offset` up to, but excluding, `endOffset`. */
export interface OffsetRange {
  readonly offset: number;
  readonly endOffset: number;
}

export interface LogIdentity {
  readonly topicId: string;
  readonly partition: number;
}

/**
 * Called before retention, compaction or DeleteRecords removes records below `endOffset`, and with infinity before
 * their topic is deleted. Resolves with the offset below which they may be removed. Must not reject.
 */
export type RemovalGuard = (log: LogIdentity, endOffset: number) => Promise<number>;
