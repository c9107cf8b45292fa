// Writing and reading protocol-neutral records without allocating per record.
import type { RecordRange } from '../../storage/base/log-types.ts';
import type { PlainRecords } from '../../storage/base/plain-records.ts';

/**
 * Encodes records into the partition's write buffer. For each record, synchronously call `startRecord`, `header` once
 * per header, and `endRecord`. A `start, end` pair is a slice of `source`; `end < 0` means null and `start === end`
 * means empty.
 */
export interface RecordWriter {
  /**
   * Copies `bytes` next to the write buffer, so that later slices are cheap moves within one buffer. Afterwards, pass
   * {@link staged} as the source and add the returned shift to each position. Pays off from about 4 slices.
   */
  stage(bytes: Uint8Array): number;
  readonly staged: Uint8Array;
  /** @param timestampMs Unix time, or -1 for no timestamp */
  startRecord(
    timestampMs: number,
    source: Uint8Array,
    keyStart: number,
    keyEnd: number,
    headerCount: number,
  ): void;
  header(source: Uint8Array, nameStart: number, nameEnd: number, valueStart: number, valueEnd: number): void;
  endRecord(
    source: Uint8Array,
    valueStart: number,
    valueEnd: number,
    attributes: SourceAttributes | null,
  ): void;
  /**
   * Writes the table's first `count` records, at least one, with consecutive offsets. Their slices must be in order.
   * @param shift the result of {@link stage}, for the bytes that the table's positions refer to
   */
  plainRecords(table: PlainRecords, count: number, shift: number): void;
  /**
   * Fast path for a record with a non-null value and the same key and attributes as the previous record; neither may
   * have headers. Key and attributes are compared by identity and must not have been modified.
   * @returns false, without writing, if the batch has no matching previous record
   */
  repeatRecord(
    timestampMs: number,
    key: Uint8Array,
    source: Uint8Array,
    valueStart: number,
    valueEnd: number,
    attributes: SourceAttributes | null,
  ): boolean;
  /**
   * Set this to a source buffer that will stay unmodified while the batch is open, so that the writer can reuse its
   * earlier copy of that buffer. With {@link Hub.publish}, the batch stays open after `fill` returns.
   */
  lastingSource: Uint8Array | undefined;
  /**
   * Flags the batch as one that searches, such as for retained messages, must read: {@link Partition.markedEnd}
   * advances past it. Writing the header `mqtt.retain` sets the flag automatically.
   */
  isMarked: boolean;
  /**
   * Commits the batch only once it is flushed, whatever the topic's flush policy. Set it if other state will be stored
   * on the strength of the acknowledgement. A transactional batch has it set.
   */
  needsFlush?: boolean;
  /**
   * With {@link Hub.publish}, the time since the client's previous input. After a long pause, the record's flush may wait
   * for others (`storage.flush_linger`). Default: 0.
   */
  clientPauseMs: number;
  /**
   * With {@link Hub.publish}, whether the client gets no acknowledgement. Such a record may be read before its flush
   * (`storage.qos0_flush_interval`). Default: false.
   */
  isUnacknowledged?: boolean;
  /** Offset of the next record. */
  readonly nextOffset: number;
}

/** Records that are encoded outside any log, so that the work can pause. */
export interface RecordDraft {
  readonly writer: RecordWriter;
  /** Fills the empty batch of an append. @param logAppendTimeMs replaces the records' timestamps, unless it is −1 */
  copyTo(target: RecordWriter, logAppendTimeMs: number): void;
  /** Call once, after the last use. */
  release(): void;
}

/**
 * Protocol-specific record metadata, stored as `protocol_data`. Encoded like headers: a MessagePack array `[name,
 * value, …]` with str names and bin or nil values, or zero bytes if empty. Other protocols expose attributes as headers
 * (`mqtt.topic`, `mqtt.qos`), except for private ones, whose names start with a single `_`.
 */
export type SourceAttributes = Uint8Array;

/**
 * Iterates over the batches and records of a {@link RecordRange} without allocating. The fields describe the current
 * batch and record. Positions index into `bytes`; -1 means null.
 */
export interface RecordCursor {
  readonly bytes: Buffer;
  /** A view of all of `bytes`. */
  readonly view: DataView;

  /** Advances to the next batch. In a `committedOnly` range, skips control batches and aborted batches. */
  nextBatch(): boolean;
  readonly batchBaseOffset: number;
  /** Last offset of the batch, even if compaction has removed that record. */
  readonly batchLastOffset: number;
  readonly batchRecordCount: number;
  readonly batchMaxTimestampMs: number;
  readonly batchFirstTimestampMs: number;
  readonly batchLeaderEpoch: number;
  readonly batchIsTransactional: boolean;
  readonly batchIsControl: boolean;
  /** For a control batch: true for an abort marker, false for a commit marker. */
  readonly batchAborts: boolean;
  /** Coordinator epoch of a control batch; -1 for other batches. */
  readonly controlCoordinatorEpoch: number;
  readonly batchIsLogAppendTime: boolean;
  /** -1 for a non-idempotent batch, as are the epoch and the sequence. */
  readonly batchProducerId: number;
  readonly batchProducerEpoch: number;
  readonly batchBaseSequence: number;
  /** Stored size of the batch, including its frame. */
  readonly batchByteLength: number;

  /** Advances to the next record of the current batch. */
  nextRecord(): boolean;
  readonly offset: number;
  readonly timestampMs: number;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly valueStart: number;
  readonly valueEnd: number;
  readonly headerCount: number;
  readonly attributeCount: number;
  /** Bounds of the encoded attributes, which are often identical in records from one publisher. */
  readonly attributesStart: number;
  readonly attributesEnd: number;
  /**
   * The current record's place in the order of arrival; 0 if it was stored without one. Stamps do not
   * decrease within a partition. Records of different partitions with equal stamps are concurrent.
   */
  readonly arrivalStamp: number;

  /**
   * Consumes plain records that follow in the batch, enters them in the table and returns their count, which may be 0.
   * The fields still describe the current record.
   */
  nextPlainRecords(table: PlainRecords): number;

  /** Advances to the next header of the current record. Headers may be left unread. */
  nextHeader(): boolean;
  rewindHeaders(): void;
  /** Advances to the next source attribute of the current record, including private ones. */
  nextAttribute(): boolean;
  rewindAttributes(): void;
  /** Bounds of the name and value (`item`) of the current header or attribute. */
  readonly nameStart: number;
  readonly nameEnd: number;
  readonly itemStart: number;
  readonly itemEnd: number;

  reset(range: RecordRange): void;
}
