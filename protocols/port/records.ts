// Writing and reading protocol-neutral records without allocating per record.
import type { RecordRange } from '../../storage/base/log-types.ts';

/**
 * Encodes one record into the partition's open write buffer. The calls come in this order, synchronously:
 * `startRecord`, `header` × headerCount, `endRecord`; the last takes the source attributes, already encoded.
 * A range `start, end` is a slice of the `source` given to `startRecord`; `end < 0` (by convention −1, −1)
 * means null, `start === end` means empty.
 */
export interface RecordWriter {
  /**
   * Offers bytes that the following calls slice from: they are copied once next to the write buffer, so that
   * each slice is then a move inside one buffer. Returns what to add to a position in `bytes` before it is
   * passed on; the source to pass on is the writer's own {@link staged}. Worth it from about 4 slices.
   */
  stage(bytes: Uint8Array): number;
  readonly staged: Uint8Array;
  /** @param timestampMs milliseconds since the epoch; −1 = none. */
  startRecord(
    timestampMs: number,
    source: Uint8Array,
    keyStart: number,
    keyEnd: number,
    headerCount: number,
  ): void;
  header(source: Uint8Array, nameStart: number, nameEnd: number, valueStart: number, valueEnd: number): void;
  /**
   * @param attributes the record's source attributes, encoded (see {@link SourceAttributes}); null = none.
   */
  endRecord(source: Uint8Array, valueStart: number, valueEnd: number, attributes: Uint8Array | null): void;
  /**
   * A whole record that has the key and the attributes of the one written before and no headers, as that one: cheaper
   * than the calls above. They are told by their objects, which must not have changed since. The value is not null.
   * @returns false when the one before is another, or there is none in this batch: nothing was written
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
   * To be set to what stays as it is for as long as the batch is open, which with {@link Hub.publish} is longer than the
   * call of `fill`: values that are slices of it may then be taken from a copy that was made before.
   */
  lastingSource: Uint8Array | undefined;
  /**
   * Somebody looks for a record of the batch: see {@link Partition.markedEnd}. Set by whoever writes attributes that are
   * looked for; where a record has headers it is set by itself.
   */
  isMarked: boolean;
  /** Offset that the next `startRecord` gets. */
  readonly nextOffset: number;
}

/**
 * Source attributes: what only the protocol that a record came by means. Stored as `protocol_data`: a
 * MessagePack array `[name, value, name, value, …]`, names str, values bin or nil; the grammar of headers.
 * Names are the header names under which other protocols show them (`mqtt.topic`, `mqtt.qos`, …), values are
 * the bytes they show. A name that starts with `_` is private to its source and shown to nobody.
 * A record without attributes has a `protocol_data` of zero bytes.
 */
export type SourceAttributes = Uint8Array;

/**
 * Steps through the batches and records of a {@link RecordRange}. It is a cursor: its fields describe where it
 * stands, and positions are indices into `bytes`. No object is made per record. −1 stands for null.
 */
export interface RecordCursor {
  readonly bytes: Buffer;

  /** Next batch; of a range that is `committedOnly`, the next one with records of applications that count. */
  nextBatch(): boolean;
  readonly batchBaseOffset: number;
  /** Last offset that the batch covers, whether or not a record stands there (holes after compaction). */
  readonly batchLastOffset: number;
  readonly batchRecordCount: number;
  readonly batchMaxTimestampMs: number;
  readonly batchFirstTimestampMs: number;
  readonly batchLeaderEpoch: number;
  readonly batchIsTransactional: boolean;
  readonly batchIsControl: boolean;
  /** Of a control batch: the transaction that it ends is void. Else its records count. */
  readonly batchAborts: boolean;
  /** Of a control batch: epoch of the coordinator that ended the transaction; −1 for any other batch. */
  readonly controlCoordinatorEpoch: number;
  readonly batchIsLogAppendTime: boolean;
  /** −1 when the batch has no producer identity; then epoch and sequence are −1 too. */
  readonly batchProducerId: number;
  readonly batchProducerEpoch: number;
  readonly batchBaseSequence: number;
  /** Bytes that the batch takes in the range, its own frame included. */
  readonly batchByteLength: number;

  /** Next record of the current batch. */
  nextRecord(): boolean;
  readonly offset: number;
  readonly timestampMs: number;
  readonly keyStart: number;
  readonly keyEnd: number;
  readonly valueStart: number;
  readonly valueEnd: number;
  readonly headerCount: number;
  readonly attributeCount: number;
  /** Of all source attributes together, as they are stored: records of one sender often have the same. */
  readonly attributesStart: number;
  readonly attributesEnd: number;

  /** Next header of the current record, then false. Calling it is optional; `rewindHeaders` starts over. */
  nextHeader(): boolean;
  rewindHeaders(): void;
  /** Next source attribute of the current record, then false; private ones (`_…`) included. */
  nextAttribute(): boolean;
  rewindAttributes(): void;
  /** Of the header or attribute the cursor stands on. */
  readonly nameStart: number;
  readonly nameEnd: number;
  readonly itemStart: number;
  readonly itemEnd: number;

  /** Starts over on another range. */
  reset(range: RecordRange): void;
}
