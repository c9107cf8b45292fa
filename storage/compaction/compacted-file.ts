// The temporary file that will replace one or more adjacent segments. It is complete and durable when `finish`
// resolves, and can be discarded at any time before that. Without `create`, it only counts the bytes that it would have.

import { join } from 'node:path';
import { errorCodeOf } from '../errors.ts';
import { type DiskSpace, NoSpaceForCopy } from '../files/disk-space.ts';
import { cleanedFileName, segmentFileName } from '../files/file-names.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import { BATCH_FRAME_BYTES, BATCH_LEADER_EPOCH_AT, batchBaseOffsetAt, viewOf } from '../format/frame.ts';
import { COMPACTION_BUFFER_BYTES, COMPACTION_FLUSH_BYTES } from '../limits.ts';
import type { LogContext } from '../partition/log-context.ts';
import { epochAt, epochStarts, laterEpochsOf } from '../segments/leader-epochs.ts';
import { Segment } from '../segments/segment.ts';
import { SegmentIndex } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';
import { BatchCompactor } from './batch-compactor.ts';

const NO_TIMESTAMP_MS = -1;

/** A copy that stays larger than its compressed original would never return the reserve, so it must leave it free. */
export function spaceForCopy(
  { disk, partition }: LogContext,
  segment: Segment,
  copyBytes = segment.byteSize,
): number {
  const expands = copyBytes > (segment.compressed?.fileBytes ?? copyBytes) && !partition.isCompressing;
  return expands ? copyBytes + disk.reserveBytes : copyBytes;
}

export class CompactedFile {
  readonly path: string;
  readonly #context: StoreContext;
  readonly #throttle: Throttle;
  readonly #directory: string;
  readonly #disk: DiskSpace;
  readonly #firstSegment: Segment;
  readonly #index: SegmentIndex;
  readonly #compactor: BatchCompactor;
  /** The file position at which the compactor's buffer starts. */
  #position = 0;
  #flushedBytes = 0;
  #borrowedBytes = 0;
  #isCreated = false;
  /** The frame of the most recently dropped batch. The final batch is always kept, even if it is empty. */
  readonly #lastFrame = Buffer.alloc(BATCH_FRAME_BYTES);
  #lastWasDropped = false;
  /** Whether each leader epoch keeps its last batch, so that the epoch ends at the same offset on every replica. */
  readonly #keepsEpochs: boolean;
  /** The leader epochs that have a batch in the file. */
  readonly #keptEpochs = new Set<number>();

  /** @param first the oldest replaced segment, whose name the file will take */
  constructor(
    context: StoreContext,
    throttle: Throttle,
    { directory, disk, partition }: LogContext,
    first: Segment,
  ) {
    this.#keepsEpochs = partition.replica !== undefined;
    this.#context = context;
    this.#throttle = throttle;
    this.#directory = directory;
    this.#disk = disk;
    this.#firstSegment = first;
    this.path = join(directory, cleanedFileName(segmentFileName(first.leaderEpoch, first.baseOffset)));
    this.#index = new SegmentIndex(context.indexIntervalBytes, 0);
    this.#compactor = new BatchCompactor(context.pool.take(COMPACTION_BUFFER_BYTES));
  }

  get byteSize(): number {
    return this.#position + this.#compactor.length;
  }

  /** Creates the file, replacing one left by an earlier attempt. */
  async create(): Promise<void> {
    await this.#unlink();
    await this.#context.files.create(this.path);
    this.#isCreated = true;
  }

  /** If the cursor's batch does not fit, call `ensureCapacity` before `begin`. */
  fits(cursor: BatchCursor): boolean {
    return this.#compactor.fits(cursor.batchByteLength + BATCH_FRAME_BYTES);
  }

  async ensureCapacity(cursor: BatchCursor): Promise<void> {
    await this.#write();
    const { pool } = this.#context;
    const { bytes } = this.#compactor;
    const neededBytes = cursor.batchByteLength + BATCH_FRAME_BYTES;
    if (neededBytes <= bytes.length) return;
    pool.release(bytes);
    this.#compactor.reset(pool.take(neededBytes));
  }

  begin(cursor: BatchCursor): void {
    const followsDropped = this.#lastWasDropped && this.#keepsEpochs;
    if (followsDropped && cursor.batchLeaderEpoch !== this.#lastFrame.readUInt32BE(BATCH_LEADER_EPOCH_AT))
      this.#addLastFrame();
    this.#compactor.begin(cursor);
  }

  /** Whether the batch ends a leader epoch inside a merged segment, and therefore stays even if it is empty. */
  endsKeptEpoch({ batchBaseOffset, batchLastOffset }: BatchCursor): boolean {
    const first = this.#firstSegment;
    if (!this.#keepsEpochs || first.laterEpochs === undefined) return false;
    return epochAt(first, batchBaseOffset).endOffset === batchLastOffset + 1;
  }

  keep(cursor: BatchCursor): void {
    this.#compactor.keep(cursor);
  }

  clearTransactionalFlag(): void {
    this.#compactor.clearTransactionalFlag();
  }

  /** Finishes the batch and returns whether it was kept. */
  end(cursor: BatchCursor, keepIfEmpty: boolean): boolean {
    const compactor = this.#compactor;
    const position = this.byteSize;
    const byteLength = compactor.end(cursor, keepIfEmpty);
    this.#lastWasDropped = byteLength === 0;
    if (byteLength > 0) {
      this.#keptEpochs.add(cursor.batchLeaderEpoch);
      this.#index.addBatch(
        cursor.batchBaseOffset,
        position,
        compactor.firstTimestampMs,
        compactor.maxTimestampMs,
      );
      const { batchBaseOffset, batchProducerId, batchAborts, controlRecord } = cursor;
      if (controlRecord !== undefined) {
        this.#index.addMarker(batchBaseOffset, batchProducerId, batchAborts, controlRecord);
      }
    } else {
      cursor.bytes.copy(this.#lastFrame, 0, cursor.batchStart, cursor.batchStart + BATCH_FRAME_BYTES);
    }
    return byteLength > 0;
  }

  /**
   * Flushes the file and returns it as a segment, still under its temporary path and with its index in memory.
   * @param replaced the source segments, oldest first
   * @param appendedAtMs the wall-clock time of their last append
   */
  async finish(replaced: readonly Segment[], appendedAtMs: number): Promise<Segment> {
    if (!this.#compactor.fits(BATCH_FRAME_BYTES)) await this.#write();
    if (this.#lastWasDropped) this.#addLastFrame();
    await this.#write();
    await this.#flush();
    const { leaderEpoch, baseOffset, firstAppendMonotonicMs } = this.#firstSegment;
    const { endOffset, appendedAtMonotonicMs } = replaced.at(-1) ?? this.#firstSegment;
    const byteSize = this.#position;
    // The offsets of an epoch without batches join the epoch before it, so that no consumer infers a truncation.
    const starts = epochStarts(replaced).filter(
      ([epoch]) => this.#keepsEpochs || this.#keptEpochs.has(epoch),
    );
    const laterEpochs = laterEpochsOf(starts, this.#firstSegment, endOffset);
    const segment = new Segment(this.#directory, leaderEpoch, baseOffset, {
      byteSize,
      endOffset,
      laterEpochs,
    });
    segment.path = this.path;
    segment.index = this.#index;
    segment.firstAppendMonotonicMs = firstAppendMonotonicMs;
    segment.appendedAtMonotonicMs = appendedAtMonotonicMs;
    this.#index.appendedAtMs = appendedAtMs;
    return segment;
  }

  async discard(): Promise<void> {
    this.#context.files.drop(this.path);
    try {
      await this.#unlink();
    } catch (error) {
      // The next attempt or recovery removes it.
      this.#context.log.warn('compaction.file-not-removed', { path: this.path, error });
    }
  }

  release(): void {
    this.#disk.repay(this.#borrowedBytes);
    this.#context.pool.release(this.#compactor.bytes);
  }

  /** The empty final batch preserves the segment's end offset and leader epoch. */
  #addLastFrame(): void {
    this.#keptEpochs.add(this.#lastFrame.readUInt32BE(BATCH_LEADER_EPOCH_AT));
    const position = this.byteSize;
    this.#compactor.addEmpty(this.#lastFrame);
    this.#index.addBatch(
      batchBaseOffsetAt(viewOf(this.#lastFrame), 0),
      position,
      NO_TIMESTAMP_MS,
      NO_TIMESTAMP_MS,
    );
  }

  async #write(): Promise<void> {
    const { bytes, length } = this.#compactor;
    if (length === 0) return;
    const position = this.#position;
    this.#compactor.reset(bytes);
    this.#position += length;
    if (!this.#isCreated) return;
    // Appends may have taken the space since the pass checked it.
    if (!(await this.#disk.hasSpaceToRewrite(length)))
      throw new NoSpaceForCopy(`compacting ${this.#directory}`, this.#position, this.#disk.rewriteFloorBytes);
    this.#disk.borrow(length);
    this.#borrowedBytes += length;
    await this.#context.files.with(this.path, (file) => file.write(bytes, 0, length, position));
    this.#context.counters.compactedBytes += length;
    this.#throttle.spend(length);
    if (this.#position - this.#flushedBytes >= COMPACTION_FLUSH_BYTES) await this.#flush();
    if (this.#throttle.shouldPause()) await this.#throttle.pause();
  }

  async #flush(): Promise<void> {
    await this.#context.files.with(this.path, (file) => file.datasync());
    this.#flushedBytes = this.#position;
  }

  async #unlink(): Promise<void> {
    try {
      await this.#context.fileSystem.unlink(this.path);
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    }
  }
}
