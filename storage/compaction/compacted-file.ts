// The temporary file that will replace one or more adjacent segments. It is complete and durable when `finish`
// resolves, and can be discarded at any time before that.
import { join } from 'node:path';
import { errorCodeOf } from '../errors.ts';
import { cleanedFileName, segmentFileName } from '../files/file-names.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import { BATCH_FRAME_BYTES, batchBaseOffsetAt, viewOf } from '../format/frame.ts';
import { COMPACTION_BUFFER_BYTES, COMPACTION_FLUSH_BYTES } from '../limits.ts';
import { Segment } from '../segments/segment.ts';
import { SegmentIndex } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';
import { BatchCompactor } from './batch-compactor.ts';

const NO_TIMESTAMP_MS = -1;

export class CompactedFile {
  readonly path: string;
  readonly #context: StoreContext;
  readonly #throttle: Throttle;
  readonly #directory: string;
  readonly #firstSegment: Segment;
  readonly #index: SegmentIndex;
  readonly #compactor: BatchCompactor;
  /** The file position at which the compactor's buffer starts. */
  #position = 0;
  #flushedBytes = 0;
  /** The frame of the most recently dropped batch. The final batch is always kept, even if it is empty. */
  readonly #lastFrame = Buffer.alloc(BATCH_FRAME_BYTES);
  #lastWasDropped = false;

  /** @param first the oldest replaced segment, whose name the file will take */
  constructor(context: StoreContext, throttle: Throttle, directory: string, first: Segment) {
    this.#context = context;
    this.#throttle = throttle;
    this.#directory = directory;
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
  }

  /** If the cursor's batch does not fit, call `ensureCapacity` before `begin`. */
  fits(cursor: BatchCursor): boolean {
    return this.#compactor.fits(cursor.batchByteLength);
  }

  async ensureCapacity(cursor: BatchCursor): Promise<void> {
    await this.#write();
    const { pool } = this.#context;
    const { bytes } = this.#compactor;
    if (cursor.batchByteLength <= bytes.length) return;
    pool.release(bytes);
    this.#compactor.reset(pool.take(cursor.batchByteLength));
  }

  begin(cursor: BatchCursor): void {
    this.#compactor.begin(cursor);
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
    if (this.#lastWasDropped) await this.#addLastFrame();
    await this.#write();
    await this.#flush();
    const { leaderEpoch, baseOffset, firstAppendMonotonicMs } = this.#firstSegment;
    const { endOffset, appendedAtMonotonicMs } = replaced.at(-1) ?? this.#firstSegment;
    const byteSize = this.#position;
    const segment = new Segment(this.#directory, leaderEpoch, baseOffset, { byteSize, endOffset });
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
    this.#context.pool.release(this.#compactor.bytes);
  }

  /** The empty final batch preserves the segment's end offset and leader epoch. */
  async #addLastFrame(): Promise<void> {
    if (!this.#compactor.fits(BATCH_FRAME_BYTES)) await this.#write();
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
    this.#context.logDirs.containing(this.#directory).disk.recordAppend(length);
    await this.#context.files.with(this.path, (file) => file.write(bytes, 0, length, this.#position));
    this.#compactor.reset(bytes);
    this.#position += length;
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
