// The segment file being written. Tracks its written, flushed and acknowledged sizes, and rolls back failed writes.

import { errorCodeOf, type StorageError, toStorageError } from '../errors.ts';
import { UNFLUSHED_LOG_BYTES_MAX } from '../limits.ts';
import { type PreallocationContext, Preallocator } from '../segments/preallocation.ts';
import type { Segment } from '../segments/segment.ts';
import type { GatheredWrites, SegmentWrite } from './segment-writes.ts';

export interface ActiveFileContext extends PreallocationContext {
  readonly gatheredWrites: GatheredWrites;
}

export class ActiveFile {
  readonly #store: ActiveFileContext;
  readonly #name: string;
  #segment: Segment | undefined;
  #segmentBytes = 0;
  #preallocator: Preallocator | undefined;
  #writtenBytes = 0;
  #acknowledgedBytes = 0;
  /** Bytes written but not yet flushed. Exceeds UNFLUSHED_LOG_BYTES_MAX only if a single chunk does. */
  #unsyncedBytes = 0;
  #datasyncFailed = false;
  /** Whether the last write used O_DSYNC. */
  #isSynchronous = false;

  /** @param name the log's name, for messages */
  constructor(store: ActiveFileContext, name: string) {
    this.#store = store;
    this.#name = name;
  }

  get segment(): Segment | undefined {
    return this.#segment;
  }

  get isSynchronous(): boolean {
    return this.#isSynchronous;
  }

  get hasUnsyncedBytes(): boolean {
    return this.#unsyncedBytes > 0;
  }

  /** Whether writing this range would exceed UNFLUSHED_LOG_BYTES_MAX, the limit that recovery relies on. */
  needsFlushBefore({ byteLength }: SegmentWrite): boolean {
    return this.#unsyncedBytes > 0 && this.#unsyncedBytes + byteLength > UNFLUSHED_LOG_BYTES_MAX;
  }

  /** Switches to a newly created segment. */
  begin(segment: Segment, segmentBytes: number): void {
    this.#segment = segment;
    this.#segmentBytes = segmentBytes;
    this.#preallocator = undefined;
    this.#writtenBytes = 0;
    this.#acknowledgedBytes = 0;
  }

  /** Stops tracking the current segment, which must be flushed and have no preallocated space. */
  detach(): void {
    this.#segment = undefined;
    this.#preallocator = undefined;
    this.#writtenBytes = 0;
    this.#acknowledgedBytes = 0;
  }

  /** Returns the preallocation write, if any, that could overwrite this range. Await it first; it never rejects. */
  pendingZeros({ position, byteLength }: SegmentWrite): Promise<void> | undefined {
    return this.#preallocator?.pendingZeros(position + byteLength);
  }

  /** Writes a range and returns whether it is already durable. Call `onWritten` afterwards, in range order. */
  async write(
    part: SegmentWrite,
    synchronous: boolean | undefined,
    usesSecondDescriptor: boolean,
  ): Promise<boolean> {
    const { ranges, position, byteLength } = part;
    const { chunk, start } = ranges[0]!;
    const { files, gatheredWrites } = this.#store;
    // `begin` has set `#segment`.
    const lease = files.lease(
      this.#segment!.path,
      // O_DSYNC covers only its own range, and recovery can mistake a torn batch before an intact one for damage. The
      // fdatasync that the earlier bytes need covers this range too.
      synchronous && !this.hasUnsyncedBytes,
      usesSecondDescriptor ? 'concurrent' : 'shared',
    );
    let isSynchronous = false;
    try {
      const file = lease.openFile ?? (await lease.file);
      isSynchronous = file.isSynchronous === true;
      if (ranges.length === 1) await file.write(chunk.bytes, start, byteLength, position);
      else await gatheredWrites.write(file, part);
      return isSynchronous;
    } catch (error) {
      // With O_DSYNC, a failed write is indistinguishable from a failed flush.
      if (isSynchronous) this.#datasyncFailed = true;
      throw error;
    } finally {
      files.release(lease);
    }
  }

  /**
   * Like {@link write}, for the usual case that one O_DSYNC call on an open descriptor makes a single range durable.
   * Returns undefined in any other case.
   */
  writeAtOnce(part: SegmentWrite): Promise<void> | undefined {
    const { segment, ranges, position, byteLength } = part;
    if (segment !== this.#segment || !this.#isSynchronous || this.hasUnsyncedBytes) return undefined;
    if (this.pendingZeros(part) !== undefined) return undefined;
    const { files } = this.#store;
    const lease = files.lease(segment.path, true, 'shared');
    if (lease.openFile?.isSynchronous !== true) {
      files.release(lease);
      return undefined;
    }
    const { chunk, start } = ranges[0]!;
    const written = lease.openFile.write(chunk.bytes, start, byteLength, position);
    written.then(
      () => files.release(lease),
      () => {
        this.#datasyncFailed = true;
        files.release(lease);
      },
    );
    return written;
  }

  onWritten({ segment, position, byteLength }: SegmentWrite, isOnDisk: boolean): void {
    this.#isSynchronous = isOnDisk;
    this.#writtenBytes = position + byteLength;
    if (!isOnDisk) this.#unsyncedBytes += byteLength;
    // Preallocation pays only for a log that keeps flushing its own segment.
    const wasJournaledRecently =
      segment.journaledBytes > 0 && position < segment.journaledBytes + this.#store.preallocateAfterBytes;
    if (isOnDisk && !wasJournaledRecently) this.#preallocate(byteLength);
    else this.#preallocator?.advance(this.#writtenBytes);
  }

  #preallocate(length: number): void {
    const segment = this.#segment;
    if (segment === undefined || this.#writtenBytes < this.#store.preallocateAfterBytes) return;
    this.#preallocator ??= new Preallocator(this.#store, segment, this.#segmentBytes);
    this.#preallocator.onDurableWrite(this.#writtenBytes, length);
  }

  /** Records that everything written so far has been acknowledged. */
  acknowledge(): void {
    this.#acknowledgedBytes = this.#writtenBytes;
  }

  async datasync(): Promise<void> {
    const segment = this.#segment;
    if (segment === undefined) return;
    try {
      await this.#store.files.with(segment.path, (file) => file.datasync());
      this.#unsyncedBytes = 0;
    } catch (error) {
      this.#datasyncFailed = true;
      throw error;
    }
  }

  get isPreallocated(): boolean {
    return this.#preallocator?.isAllocated === true;
  }

  get isFilling(): boolean {
    return this.#preallocator?.isFilling === true;
  }

  /** Truncates preallocated space and flushes. Requires `stopPreallocation` first, and no write in flight. */
  async trimAndFlush(): Promise<void> {
    const preallocator = this.#preallocator;
    const segment = this.#segment;
    if (segment === undefined) return;
    if (preallocator?.isAllocated)
      await this.#store.files.with(segment.path, (file) => file.truncate(this.#writtenBytes));
    await this.datasync();
    preallocator?.release();
    this.#preallocator = undefined;
  }

  /**
   * Stops preallocating and waits for the preallocation write in flight, indefinitely if the disk hangs. Never rejects.
   */
  async stopPreallocation(): Promise<void> {
    await this.#preallocator?.stop();
  }

  releasePreallocation(): void {
    this.#preallocator?.release();
  }

  /**
   * Truncates unacknowledged data and anything that a failed flush may have left only in the page cache. The next
   * process would otherwise flush it without error and lose it on power failure. If only a write failed, as on a full
   * disk, earlier acknowledged data is kept and flushed. A failed truncation is logged, returned and left to recovery.
   */
  async rollBack(): Promise<StorageError | undefined> {
    const segment = this.#segment;
    if (segment === undefined) return undefined;
    const writtenBackBytes = Math.min(segment.journaledBytes, segment.flushedBytes);
    const position = this.#datasyncFailed
      ? segment.flushedBytes
      : Math.max(this.#acknowledgedBytes, writtenBackBytes);
    // Update first, so that readers stay out of the truncated range.
    segment.flushedBytes = Math.min(segment.flushedBytes, position);
    const { files, log } = this.#store;
    try {
      await files.with(segment.path, async (file) => {
        await file.truncate(position);
        await file.datasync();
      });
      segment.flushedBytes = position;
      this.#preallocator?.release();
      return undefined;
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return undefined;
      log.warn('log.not-taken-back', { log: this.#name, position, error });
      return toStorageError(error, `truncating ${this.#name}`);
    }
  }
}
