// Encodes batches into the newest chunk, assigns their offsets and segment positions, and queues them for the flusher.
// Appends are synchronous. The first append creates the active segment, so a log that is only read creates no file.

import { assert } from '../base/assert.ts';
import type { BatchOptions } from '../base/log-types.ts';
import type { Chunk, DirtyRange } from '../cache/tail-cache.ts';
import { NO_OPTIONS } from '../format/batch-frame.ts';
import { encodeControlRecord } from '../format/control-record.ts';
import {
  ATTRIBUTE_ABORTS,
  ATTRIBUTE_CONTROL,
  BATCH_LEADER_EPOCH_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  batchRecordCountAt,
} from '../format/frame.ts';
import { RECORD_FIXED_BYTES_MAX } from '../format/record-frame.ts';
import {
  BATCH_BYTES_MAX,
  BATCH_INITIAL_BYTES,
  COMPRESSED_SEGMENT_AGE_MAX_MS,
  COMPRESSED_SEGMENT_BYTES_MAX,
  EARLY_ROLL_SEGMENTS_MAX,
  PREALLOCATION_IDLE_MS,
  SCARCE_SEGMENT_BYTES_MIN,
  SHARED_BATCH_BYTES_MAX,
  SHARED_BATCH_RECORDS_MAX,
} from '../limits.ts';
import type { LogConfig } from '../log-config.ts';
import { producerBatchAt } from '../producers/batch-header.ts';
import { type ProducerBatch, ProducerStates } from '../producers/producer-states.ts';
import { type EncodedSnapshot, encodeProducerSnapshot } from '../producers/snapshot.ts';
import type { RecoveredLog } from '../recovery/recovery.ts';
import { rollAfterMs } from '../segments/retention.ts';
import { Segment } from '../segments/segment.ts';
import { SegmentIndex } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import { BatchWriter } from '../write/batch-writer.ts';
import type { Flusher } from '../write/flusher.ts';
import { type Append, DuplicateAppend, GroupedAppend, type WriteGroup } from '../write/write-group.ts';
import type { LogContext } from './log-context.ts';

export interface TransactionEnd {
  readonly producerId: number;
  /** The producer's epoch from now on. A new epoch restarts the sequence at 0. */
  readonly producerEpoch: number;
  readonly aborts: boolean;
  readonly coordinatorEpoch: number;
}

type ControlFields = Pick<ProducerBatch, 'isControl' | 'coordinatorEpoch'>;
const NO_CONTROL: ControlFields = { isControl: false, coordinatorEpoch: -1 };

export class LogAppender {
  readonly #store: StoreContext;
  readonly #log: LogContext;
  readonly #flusher: Flusher;
  config: LogConfig;
  /** End offset of the last batch with {@link BatchWriter.needsFlush}. */
  flushRequiredOffset = 0;
  /** Created on first use. */
  #producers: ProducerStates | undefined;
  #logEndOffset: number;
  #markedEndOffset: number;
  #unflushedBytes = 0;
  #activeSegment: Segment | undefined;
  #isRollRequested = false;
  /** The batch encoder, reused between appends. It is dropped when its chunk is evicted from the tail cache. */
  #writer: BatchWriter | undefined;
  /** Whether the writer has an open shared batch: one that collects the single records appended through `join`. */
  #hasSharedBatch = false;
  #isInFillCallback = false;
  /** Start time of the current write group. */
  #nowMs = 0;
  #monotonicMs = 0;

  constructor(
    store: StoreContext,
    log: LogContext,
    flusher: Flusher,
    config: LogConfig,
    recovered: RecoveredLog,
  ) {
    this.#store = store;
    this.#log = log;
    this.#flusher = flusher;
    this.#logEndOffset = recovered.logEndOffset;
    this.#markedEndOffset = recovered.logEndOffset;
    this.config = config;
    this.#producers = recovered.producers;
  }

  get logEndOffset(): number {
    return this.#logEndOffset;
  }

  /**
   * End offset of the last batch that is flagged with {@link BatchWriter.isMarked}.
   * Batches from before the log was opened all count as flagged.
   */
  get markedEnd(): number {
    return this.#markedEndOffset;
  }

  get producers(): ProducerStates | undefined {
    return this.#producers;
  }

  /** Encodes the current producer state. Undefined if there are no producers. */
  get producerSnapshot(): EncodedSnapshot | undefined {
    const producers = this.#producers;
    if (producers === undefined || producers.size === 0) return undefined;
    return encodeProducerSnapshot(producers, this.#log.state.leaderEpoch, this.#logEndOffset);
  }

  get active(): Segment | undefined {
    return this.#activeSegment;
  }

  /** Whether the segment can receive no further appends or writes. */
  isClosed(segment: Segment): boolean {
    return segment !== this.#activeSegment && !this.#flusher.isWritingTo(segment);
  }

  hasIdlePreallocation(monotonicMs: number): boolean {
    const atMs = this.#activeSegment?.appendedAtMonotonicMs;
    return atMs !== undefined && monotonicMs - atMs >= PREALLOCATION_IDLE_MS && this.#flusher.isPreallocated;
  }

  async trimIdlePreallocation(monotonicMs: number): Promise<void> {
    if (this.hasIdlePreallocation(monotonicMs)) await this.#flusher.trimPreallocation();
  }

  /** Whether the active segment is due to roll by age. */
  isRollDueByAge(monotonicMs: number): boolean {
    const startMs = this.#activeSegment?.firstAppendMonotonicMs;
    if (startMs === undefined) return false;
    const ageMs = monotonicMs - startMs;
    return (
      ageMs >= rollAfterMs(this.config) || (ageMs >= COMPRESSED_SEGMENT_AGE_MAX_MS && this.#rollsEarly())
    );
  }

  /** Internal logs are small, and are read one record at a time. */
  get isCompressing(): boolean {
    const { compression } = this.#store;
    return compression === 'zstd' && this.config.compresses && !this.#log.state.isInternal;
  }

  get segmentBytes(): number {
    return Math.min(
      this.config.segmentBytes,
      this.#rollsEarly() ? COMPRESSED_SEGMENT_BYTES_MAX : Number.POSITIVE_INFINITY,
    );
  }

  #rollsEarly(): boolean {
    return this.isCompressing && this.#log.segments.length < EARLY_ROLL_SEGMENTS_MAX;
  }

  /** Makes the next append start a segment. */
  requestRoll(): void {
    this.#isRollRequested = true;
  }

  /**
   * Closes the active segment. Returns false if an append is in flight; the next append then checks whether to roll.
   */
  async sealActive(): Promise<boolean> {
    const segment = this.#activeSegment;
    if (segment === undefined) return true;
    const flusher = this.#flusher;
    await flusher.writeBack();
    await flusher.trimPreallocation();
    if (this.#activeSegment !== segment || this.#hasSharedBatch || this.#isInFillCallback) return false;
    if (segment.flushedBytes < segment.byteSize || !flusher.closeSegment(segment)) return false;
    this.#activeSegment = undefined;
    return true;
  }

  /**
   * Appends one batch, unless it is a duplicate. If `fill` throws, nothing is appended.
   * @throws StorageError fenced-producer, sequence-gap, old-duplicate, reused-sequence, invalid-transaction, busy
   */
  append(options: BatchOptions, fill: (writer: BatchWriter) => void, stamp = 0): Append {
    assert(!this.#isInFillCallback, 'fill does not append recursively');
    const { producerId = -1 } = options;
    if (producerId < 0) return this.#append(options, fill, 0, stamp);
    const duplicate = this.#ensuredProducers().validate(
      options,
      this.#log.partition.losses.stored.lossOffset,
    );
    if (duplicate === undefined) {
      const append = this.#append(options, fill, 0, stamp);
      this.#updateProducer(options, NO_CONTROL);
      return append;
    }
    const flusher = this.#flusher;
    const group = flusher.findGroup(duplicate.baseOffset + duplicate.recordCount);
    return new DuplicateAppend(duplicate, group, () => flusher.flush());
  }

  /** Appends a transaction marker. @throws StorageError fenced-producer, fenced-coordinator, busy */
  endTransaction(end: TransactionEnd): Append {
    assert(!this.#isInFillCallback, 'fill does not append recursively');
    const { producerId, producerEpoch, aborts, coordinatorEpoch } = end;
    const producers = this.#ensuredProducers();
    const firstOffset = producers.validateMarker(end);
    const stableOffset = producers.firstOpenOffsetExcept(producerId) ?? this.#logEndOffset + 1;
    const record = { coordinatorEpoch, firstOffset, stableOffset };
    const value = encodeControlRecord(record);
    const options = { producerId, producerEpoch, transactional: true };
    const attributes = ATTRIBUTE_CONTROL | (aborts ? ATTRIBUTE_ABORTS : 0);
    const nowMs = this.#store.clock.now();
    const fill = (writer: BatchWriter): void => {
      writer.startRecord(nowMs, value, -1, -1, 0);
      writer.endRecord(value, 0, value.length, null);
    };
    const append = this.#append(options, fill, attributes, 0);
    this.#updateProducer(options, { isControl: true, coordinatorEpoch });
    this.#activeSegment!.index!.addMarker(append.baseOffset, producerId, aborts, record);
    return append;
  }

  #ensuredProducers(): ProducerStates {
    this.#producers ??= new ProducerStates(this.#log.name, this.#store.producers);
    return this.#producers;
  }

  #append(
    options: BatchOptions,
    fill: (writer: BatchWriter) => void,
    controlAttributes: number,
    stamp: number,
  ): GroupedAppend {
    this.sealShared();
    const { byteLengthHint = 0, stagedBytes } = options;
    const stagingBytes = stagedBytes === undefined ? 0 : RECORD_FIXED_BYTES_MAX + stagedBytes;
    const minBytes = Math.min(byteLengthHint, BATCH_BYTES_MAX) + stagingBytes;
    const writer = this.#beginBatch(minBytes, options, controlAttributes);
    writer.stamp = stamp;
    this.#isInFillCallback = true;
    try {
      fill(writer);
      writer.finish();
      assert(
        writer.recordCount === (options.recordCount ?? writer.recordCount),
        'fill writes options.recordCount records',
      );
    } catch (error) {
      writer.chunk.hasOpenBatch = false;
      throw error;
    } finally {
      writer.unstage();
      this.#isInFillCallback = false;
    }
    const baseOffset = this.#logEndOffset;
    const group = this.#addFinishedBatch(writer, options.defersFlush);
    this.#store.scheduler.onAppended(writer.byteLength);
    return new GroupedAppend(baseOffset, group);
  }

  /** Updates producer state with the batch just accepted. */
  #updateProducer(options: BatchOptions, control: ControlFields): void {
    const writer = this.#writer!;
    // The producer fields have been validated.
    const batch = {
      producerId: options.producerId!,
      epoch: options.producerEpoch!,
      baseSequence: options.baseSequence ?? -1,
      recordCount: writer.recordCount,
      baseOffset: writer.baseOffset,
      maxTimestampMs: writer.maxTimestampMs,
      isTransactional: options.transactional === true,
      isControl: control.isControl,
      coordinatorEpoch: control.coordinatorEpoch,
    };
    const segment = this.#activeSegment!;
    if (batch.isTransactional) segment.hasTransactions = true;
    this.#producers!.onAppended(batch, segment.index!.appendedAtMs);
  }

  /** Appends exactly one record to the shared batch, which combines consecutive single-record appends. */
  join(fill: (writer: BatchWriter) => void, stamp = 0): WriteGroup {
    assert(!this.#isInFillCallback, 'fill does not append recursively');
    const writer = this.#hasSharedBatch && this.#writer ? this.#writer : this.#beginBatch(0, NO_OPTIONS, 0);
    const { recordCount, byteLength, maxTimestampMs } = writer;
    writer.clientPauseMs = 0;
    writer.isUnacknowledged = false;
    writer.stamp = stamp;
    this.#isInFillCallback = true;
    try {
      fill(writer);
      assert(writer.recordCount === recordCount + 1 && !writer.inRecord, 'join is given exactly one record');
    } catch (error) {
      writer.rewind(recordCount, byteLength, maxTimestampMs);
      if (recordCount === 0) writer.chunk.hasOpenBatch = false;
      throw error;
    } finally {
      writer.unstage();
      this.#isInFillCallback = false;
    }
    this.#hasSharedBatch = true;
    const { linger, scheduler, unacknowledgedFlushMs } = this.#store;
    const group =
      writer.isUnacknowledged && unacknowledgedFlushMs > 0
        ? this.#flusher.joinUnflushed(unacknowledgedFlushMs)
        : this.#flusher.join(false, linger.admits(writer.clientPauseMs));
    this.#logEndOffset++;
    if (writer.needsFlush) group.requireFlush();
    scheduler.onAppended(writer.byteLength - byteLength);
    if (writer.byteLength >= SHARED_BATCH_BYTES_MAX || writer.recordCount >= SHARED_BATCH_RECORDS_MAX) {
      this.sealShared();
    }
    return group;
  }

  /** Finishes the batch that collects records from `join`, if one is open. */
  sealShared(): void {
    if (!this.#hasSharedBatch) return;
    this.#hasSharedBatch = false;
    const writer = this.#writer;
    assert(writer !== undefined, 'an open batch has a writer');
    writer.finish();
    // A record that is sent after the acknowledgement of this batch must get a higher stamp.
    this.#store.arrivals.advance();
    // Its records have already decided whether the group needs a flush.
    this.#addFinishedBatch(writer, true);
  }

  onFlushed(ranges: readonly DirtyRange[]): void {
    let bytes = 0;
    for (const { chunk, end } of ranges) {
      bytes += end - chunk.flushedBytes;
      chunk.flushedBytes = end;
      this.#store.cache.onFlushed(chunk);
      chunk.segment!.flushedBytes = chunk.filePosition + end; // set with the chunk's first finished batch
    }
    this.#unflushedBytes -= bytes;
    this.#store.counters.unflushedBytes -= bytes;
  }

  /** Stops counting this log's unflushed bytes, which will never be flushed. */
  discardUnflushed(): void {
    this.#store.counters.unflushedBytes -= this.#unflushedBytes;
    this.#unflushedBytes = 0;
  }

  /** Drops the writer's reference to an evicted chunk. */
  onChunkEvicted(chunk: Chunk): void {
    if (this.#writer?.chunk === chunk) this.#writer = undefined;
  }

  #beginBatch(minBytes: number, options: BatchOptions, controlAttributes: number): BatchWriter {
    const { tail, state } = this.#log;
    const chunk = tail.withCapacity(Math.max(minBytes, BATCH_INITIAL_BYTES));
    chunk.hasOpenBatch = true;
    this.#writer ??= this.#newWriter(chunk);
    this.#writer.begin(chunk, this.#logEndOffset, state.leaderEpoch, options, controlAttributes);
    return this.#writer;
  }

  #newWriter(chunk: Chunk): BatchWriter {
    const writer: BatchWriter = new BatchWriter(chunk, (minBytes) => {
      const previous = writer.chunk;
      const next = this.#log.tail.addChunk(minBytes);
      // Unpin only after allocating, which may evict: the open batch has yet to be copied out.
      previous.hasOpenBatch = false;
      return next;
    });
    return writer;
  }

  /** Adds a finished batch to the log. */
  #addFinishedBatch(writer: BatchWriter, defersFlush = false): WriteGroup {
    const { byteLength, baseOffset, recordCount } = writer;
    // A replica must hold every committed batch after a power failure, because it can still be elected.
    const group = this.#flusher.join(defersFlush && this.#log.partition.replica === undefined);
    const segment = this.#segmentFor(group, baseOffset, this.#log.state.leaderEpoch, byteLength);
    // A chunk mirrors a single segment file, so the first batch after a roll needs a new chunk.
    if (writer.chunk.filledBytes > 0 && writer.chunk.segment !== segment) writer.moveToNextChunk();
    segment.index!.addBatch(
      baseOffset,
      segment.byteSize,
      writer.firstTimestampMs,
      writer.maxTimestampMs,
      writer.findMinTimestampMs(),
    );
    this.#extend(group, writer.chunk, byteLength, recordCount, baseOffset + recordCount);
    if (writer.isMarked) this.#markedEndOffset = segment.endOffset;
    if (writer.needsFlush) {
      group.requireFlush();
      this.flushRequiredOffset = segment.endOffset;
    }
    this.#log.partition.replica?.onSealed?.();
    return group;
  }

  /** Appends another replica's batch, which the caller has validated, without changing it. */
  appendCopy(bytes: Buffer, view: DataView, at: number, isMarked: boolean): void {
    assert(!this.#hasSharedBatch, 'a follower has no open batch');
    const { tail } = this.#log;
    const byteLength = batchByteLengthAt(view, at);
    const group = this.#flusher.join();
    // A new segment includes any compaction gap before the batch, so that epochs end where they do on the leader.
    const baseOffset = Math.min(this.#logEndOffset, batchBaseOffsetAt(view, at));
    const segment = this.#segmentFor(
      group,
      baseOffset,
      view.getUint32(at + BATCH_LEADER_EPOCH_AT),
      byteLength,
    );
    let chunk = tail.withCapacity(byteLength);
    if (chunk.filledBytes > 0 && chunk.segment !== segment) chunk = tail.addChunk(byteLength);
    // The writer may refer to source bytes that it staged in the chunk's free space.
    this.#writer = undefined;
    bytes.copy(chunk.bytes, chunk.filledBytes, at, at + byteLength);
    segment.index!.addStoredBatch(view, at, segment.byteSize);
    this.#extend(group, chunk, byteLength, batchRecordCountAt(view, at), batchLastOffsetAt(view, at) + 1);
    if (isMarked) this.#markedEndOffset = segment.endOffset;
    const batch = producerBatchAt(view, at);
    if (batch === undefined) return;
    if (batch.isTransactional) segment.hasTransactions = true;
    this.#ensuredProducers().replay(batch, this.#nowMs);
  }

  /** Returns the segment for the next batch, and rolls if necessary. An active segment has its index in memory. */
  #segmentFor(group: WriteGroup, baseOffset: number, leaderEpoch: number, byteLength: number): Segment {
    const { clock } = this.#store;
    if (group.batchCount === 0) {
      // Read the clocks once per group. Its batches arrive within one tick or one flush.
      this.#nowMs = clock.now();
      this.#monotonicMs = clock.monotonic();
    }
    const monotonicMs = this.#monotonicMs;
    let segment = this.#activeSegment;
    if (segment?.leaderEpoch !== leaderEpoch || this.#shouldRoll(segment, byteLength, monotonicMs)) {
      segment = this.#roll(baseOffset, leaderEpoch);
    }
    segment.firstAppendMonotonicMs ??= monotonicMs;
    segment.appendedAtMonotonicMs = monotonicMs;
    segment.index!.appendedAtMs = this.#nowMs;
    return segment;
  }

  /** Extends the active segment by the batch that follows the chunk's filled bytes. */
  #extend(group: WriteGroup, chunk: Chunk, byteLength: number, recordCount: number, endOffset: number): void {
    const segment = this.#activeSegment!;
    if (chunk.filledBytes === 0) {
      chunk.segment = segment;
      chunk.filePosition = segment.byteSize;
      chunk.firstOffset = segment.endOffset;
    }
    assert(chunk.filePosition + chunk.filledBytes === segment.byteSize, 'a batch continues its segment');
    segment.byteSize += byteLength;
    segment.endOffset = endOffset;
    chunk.filledBytes += byteLength;
    chunk.endOffset = segment.endOffset;
    chunk.hasOpenBatch = false;
    this.#logEndOffset = segment.endOffset;
    this.#unflushedBytes += byteLength;
    const { counters } = this.#store;
    counters.unflushedBytes += byteLength;
    counters.appendedBytes += byteLength;
    if (this.config.compacts) counters.dirtiedBytes += byteLength;
    this.#store.disk.recordAppend(byteLength);
    counters.appendedRecords += recordCount;
    group.batchCount++;
    group.recordCount += recordCount;
    group.byteLength += byteLength;
    group.endOffset = segment.endOffset;
  }

  #shouldRoll(segment: Segment, byteLength: number, monotonicMs: number): boolean {
    const { segmentBytes, indexBytesMax } = this.config;
    return (
      segment.byteSize + byteLength > segmentBytes ||
      (segment.byteSize + byteLength > this.#compressibleBytesMax() && this.#rollsEarly()) ||
      this.#isRollRequested ||
      segment.index!.byteLength >= indexBytesMax ||
      segment.damage !== undefined ||
      this.isRollDueByAge(monotonicMs)
    );
  }

  /** On a nearly full disk, a segment closes while its compressed copy is still sure to fit. */
  #compressibleBytesMax(): number {
    const spaceBytes = Math.max(this.#store.disk.rewriteSpaceBytes, SCARCE_SEGMENT_BYTES_MIN);
    return Math.min(spaceBytes, COMPRESSED_SEGMENT_BYTES_MAX);
  }

  #roll(baseOffset: number, leaderEpoch: number): Segment {
    const { directory, segments } = this.#log;
    const segment = new Segment(directory, leaderEpoch, baseOffset);
    segment.index = new SegmentIndex(this.#store.indexIntervalBytes, 0);
    segments.push(segment);
    this.#activeSegment = segment;
    this.#isRollRequested = false;
    return segment;
  }
}
