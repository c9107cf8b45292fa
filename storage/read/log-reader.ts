// Reads complete batches from the tail cache or the segment files. File reads verify checksums, because Fetch computes
// new ones that would mask corruption. If a segment is removed during a read, the result or error is discarded and the
// read restarts. A log without another replica reads its damaged ranges as empty batches (damage-gaps.ts).

import { assert } from '../base/assert.ts';
import { POOLED_BUFFER_BYTES_MAX } from '../base/buffer-pool.ts';
import type { RecordRange, SpanProgress, SpanRead, SpanResult } from '../base/log-types.ts';
import { FileBlock, FileRange } from '../cache/file-block.ts';
import { ReadAhead } from '../cache/read-ahead.ts';
import { type Chunk, ChunkRange, type PartitionTail } from '../cache/tail-cache.ts';
import { StorageError, toStorageError } from '../errors.ts';
import { frameExcerpt, type LocatedExcerpt } from '../format/excerpt.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_PRODUCER_ID_AT,
  batchByteLengthAt,
  batchLastOffsetAt,
  readInt64,
  viewOf,
} from '../format/frame.ts';
import { type AbortedTransactions, transactionalSpan } from '../indexes/aborted-transactions.ts';
import type { OffsetIndex } from '../indexes/offset-index.ts';
import {
  BATCH_BYTES_MAX,
  FILE_READ_BYTES_MAX,
  ISOLATED_READ_BYTES_MIN,
  READ_AHEAD_BLOCK_BYTES,
  READ_BYTES_MIN,
  SCAN_BYTES,
  SKIPPED_BYTES_MAX,
  THREAD_READ_LAG_BYTES_MIN,
  UNINDEXED_BYTES_MAX,
} from '../limits.ts';
import type { Segment, SegmentList } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { type DamageGaps, intactBytesAt, intactPositionBefore } from './damage-gaps.ts';
import { ReadPositionCache } from './read-position-cache.ts';
import { spanSourceOf } from './span-file.ts';

interface LogReaderOptions {
  readonly segments: SegmentList;
  readonly tail: PartitionTail;
  readonly index: OffsetIndex;
  readonly aborted: AbortedTransactions;
  logStartOffset(): number;
  /** @throws StorageError closed, deleted */
  ensureOpen(): void;
  /** Called when an index entry is wrong or missing. */
  onBadIndex(segment: Segment, isEntryWrong: boolean): void;
  readonly gaps: DamageGaps;
}

/** A `committed` read must end at or below the last stable offset, and reports aborted transactions. */
export type Isolation = 'all' | 'committed';

interface ReadRequest {
  readonly offset: number;
  readonly maxBytes: number;
  readonly upToOffset: number;
  readonly batchBytesMax: number;
  /** No read continues where this one ends, so it neither starts a scan nor takes part in one. */
  readonly isIsolated: boolean;
}

interface ReadStart {
  readonly position: number;
  /** Expected base offset of the batch at `position`, or −1 for any. */
  readonly expectedOffset: number;
  /** Suggested read size, or 0 if unknown. */
  readonly byteLength: number;
  /** Number of consecutive sequential file reads so far. */
  readonly sequentialReads: number;
}

const SEGMENT_START: ReadStart = { position: 0, expectedOffset: -1, byteLength: 0, sequentialReads: 0 };

export class LogReader {
  readonly #store: StoreContext;
  readonly #options: LogReaderOptions;
  #positions: ReadPositionCache | undefined;
  #readAhead: ReadAhead | undefined;
  /**
   * The last batch that was too large for both its reader and the buffer pool. Fetch delivers such a batch in parts, and each
   * part would otherwise read and verify all of it again. The reference is weak, so that it pins no memory.
   */
  #oversizedBlock: WeakRef<FileBlock> | undefined;

  constructor(store: StoreContext, options: LogReaderOptions) {
    this.#store = store;
    this.#options = options;
  }

  /** Returns undefined on a cache miss. Requires `offset < upToOffset`. */
  readCached(
    offset: number,
    maxBytes: number,
    upToOffset: number,
    isolation: Isolation,
  ): RecordRange | undefined {
    const chunk = this.#options.tail.find(offset);
    if (chunk === undefined) return undefined;
    const segment = chunk.segment!; // set with the chunk's first finished batch
    // Chunks of a compacted segment stay cached until its replacement has been renamed.
    if (segment.isRemoved) return undefined;
    const { view } = chunk;
    const isLive = offset === (chunk.readBytes === 0 ? chunk.firstOffset : chunk.readOffset);
    let at = isLive ? chunk.readBytes : this.#positionInChunk(chunk, segment, offset);
    // The batches of a chunk are contiguous and hold `offset`.
    while (batchLastOffsetAt(view, at) < offset) at += batchByteLengthAt(view, at);

    const start = at;
    let nextOffset = offset;
    if (upToOffset >= chunk.endOffset && chunk.filledBytes - start <= maxBytes) {
      at = chunk.filledBytes;
      nextOffset = chunk.endOffset;
    }
    while (at < chunk.filledBytes) {
      const lastOffset = batchLastOffsetAt(view, at);
      const end = at + batchByteLengthAt(view, at);
      if (lastOffset >= upToOffset || (at > start && end - start > maxBytes)) break;
      at = end;
      nextOffset = lastOffset + 1;
    }
    if (at > start && at > chunk.readBytes) {
      chunk.readBytes = at;
      chunk.readOffset = nextOffset;
    }
    if (at > start && !isLive) this.#positions!.put(nextOffset, segment, chunk.filePosition + at, 0);
    const range = new ChunkRange(chunk, start, at, nextOffset);
    if (isolation === 'committed' && segment.hasTransactions) return this.#withAborted(range, segment);
    return range;
  }

  /** Returns the position of a batch at or before the one that holds `offset`. Creates `#positions`. */
  #positionInChunk({ filePosition }: Chunk, segment: Segment, offset: number): number {
    this.#positions ??= new ReadPositionCache();
    const slot = this.#positions.find(offset, segment);
    const cachedPosition = slot < 0 ? -1 : this.#positions.positionAt(slot);
    if (cachedPosition >= filePosition) return cachedPosition - filePosition;
    const entry = segment.index?.floor(offset);
    return typeof entry === 'object' ? Math.max(0, entry.position - filePosition) : 0;
  }

  /** Sets `range.aborted` from memory. If the index database is needed, releases the range and returns undefined. */
  #withAborted(range: ChunkRange, segment: Segment): ChunkRange | undefined {
    const span = transactionalSpan(range);
    if (span === undefined) return range;
    const aborted = this.#options.aborted.inMemory(segment, span);
    if (aborted === 'not-in-memory') {
      range.release();
      return undefined;
    }
    range.aborted = aborted;
    return range;
  }

  /**
   * Reads from the segment files. Instead of allocating for a batch above `batchBytesMax`, returns its size as `withheldBytes`.
   * @throws StorageError offset-out-of-range, corrupt, io
   */
  read(
    offset: number,
    maxBytes: number,
    upToOffset: number,
    isolation: Isolation,
    batchBytesMax = BATCH_BYTES_MAX,
  ): Promise<RecordRange> {
    return this.#read({ offset, maxBytes, upToOffset, batchBytesMax, isIsolated: false }, isolation);
  }

  /** Like {@link read}, for a search. It never prefetches, even if it starts where another read ended. */
  readIsolated(offset: number, maxBytes: number, upToOffset: number): Promise<RecordRange> {
    return this.#read(
      { offset, maxBytes, upToOffset, batchBytesMax: BATCH_BYTES_MAX, isIsolated: true },
      'all',
    );
  }

  async #read(asked: ReadRequest, isolation: Isolation): Promise<RecordRange> {
    const { offset, maxBytes, upToOffset } = asked;
    // A single offset is in one batch, which is returned whatever its size.
    const usefulBytes = upToOffset === offset + 1 ? 1 : FILE_READ_BYTES_MAX;
    const request = { ...asked, maxBytes: Math.min(maxBytes, usefulBytes) };
    for (;;) {
      const range = await this.#readSegments(request);
      const isComplete =
        range !== 'segment-removed' && (isolation === 'all' || (await this.#findAborted(range)));
      if (isComplete) return range;
      const logStartOffset = this.#options.logStartOffset();
      if (offset < logStartOffset) {
        throw new StorageError(
          'offset-out-of-range',
          `offset ${offset} was deleted during the read; the log start offset is ${logStartOffset}`,
        );
      }
    }
  }

  /** Sets `range.aborted`. If a segment was removed during the lookup, releases the range and returns false. */
  async #findAborted(range: RecordRange): Promise<boolean> {
    if (!(range instanceof FileRange)) return true;
    const span = transactionalSpan(range);
    if (span === undefined) return true;
    try {
      const aborted = await this.#options.aborted.find(range.segment, span);
      if (aborted !== 'segment-removed') {
        range.aborted = aborted;
        return true;
      }
    } catch (error) {
      range.release();
      throw toStorageError(error, `looking up aborted transactions in ${range.segment.path}`);
    }
    range.release();
    return false;
  }

  /**
   * Lends the file to `read`, if `offset` starts a segment or is where an earlier read ended. Returns undefined if it is
   * not, or if the segment changed meanwhile.
   * @throws StorageError closed, deleted, io
   */
  async readInThread<Result extends SpanProgress>(
    offset: number,
    upToOffset: number,
    isolation: Isolation,
    read: SpanRead<Result>,
  ): Promise<SpanResult<Result> | undefined> {
    const { segments, tail } = this.#options;
    this.#options.ensureOpen();
    const segment = segments.all[segments.floorIndex(offset)];
    const start = segment && this.#startWithoutIndex(segment, offset, 0);
    if (segment === undefined || start === undefined || segment.isRemoved) return undefined;
    const { path, flushedBytes } = segment;
    const bytesMin = tail.find(offset) === undefined ? 1 : THREAD_READ_LAG_BYTES_MIN;
    if (flushedBytes - start.position < bytesMin) return undefined;
    const span = {
      position: start.position,
      endPosition: flushedBytes,
      offset,
      upToOffset: Math.min(upToOffset, segment.endOffset),
    };
    try {
      const result = await this.#store.segmentFiles.read(segment, async (file) => {
        const source = await spanSourceOf(file);
        return source && read({ ...span, ...source });
      });
      if (result === undefined) return undefined;
      this.#options.ensureOpen();
      const aborted =
        isolation === 'committed' && result.transactional !== undefined
          ? await this.#options.aborted.find(segment, result.transactional)
          : undefined;
      const hasChanged = segment.isRemoved || segment.path !== path || segment.flushedBytes < flushedBytes;
      if (hasChanged || aborted === 'segment-removed') return undefined;
      this.#positions ??= new ReadPositionCache();
      this.#positions.put(result.nextOffset, segment, result.position, start.sequentialReads + 1);
      return { ...result, aborted };
    } catch (error) {
      throw toStorageError(error, `reading ${path}`);
    }
  }

  /**
   * Returns undefined if the records are no longer at that position, are aborted, or cannot be read. {@link read} then
   * finds them, or reports the error. The records must be below the last stable offset.
   */
  async readExcerpt(excerpt: LocatedExcerpt): Promise<RecordRange | undefined> {
    const { segments, tail } = this.#options;
    const { pool, reads, segmentFiles } = this.#store;
    const { position, byteLength, endOffset } = excerpt;
    const segment = segments.all[segments.floorIndex(endOffset - 1)];
    if (segment === undefined) return undefined;
    const chunk = tail.find(endOffset - 1);
    let bytes: Buffer | undefined;
    const allocate = (): Buffer => (bytes = pool.take(BATCH_FRAME_BYTES + byteLength));
    const release = (): void => {
      if (bytes !== undefined) pool.release(bytes);
      bytes = undefined;
    };
    const readFile = async (): Promise<number> => {
      this.#options.ensureOpen();
      if (segment.isRemoved) return 0;
      return segmentFiles.read(segment, (file) =>
        file.read(allocate(), BATCH_FRAME_BYTES, byteLength, position),
      );
    };
    const at = position - (chunk?.filePosition ?? 0);
    const count =
      chunk?.segment === segment && at >= 0 && at + byteLength <= chunk.filledBytes
        ? chunk.bytes.copy(allocate(), BATCH_FRAME_BYTES, at, at + byteLength)
        : await reads.run(readFile, segment.path, byteLength).catch(() => 0);
    const range =
      count === byteLength && !segment.isRemoved ? frameExcerpt(bytes!, excerpt, release) : undefined;
    if (range !== undefined && (await this.#isCommitted(range, segment))) return range;
    release();
    return undefined;
  }

  /** Whether a range's only batch is known not to be aborted. Never rejects. */
  async #isCommitted(range: RecordRange, segment: Segment): Promise<boolean> {
    const span = transactionalSpan(range);
    if (span === undefined) return true;
    const aborted = await this.#options.aborted.find(segment, span).catch(() => 'unknown' as const);
    const own = readInt64(viewOf(range.bytes), range.start + BATCH_PRODUCER_ID_AT);
    return typeof aborted !== 'string' && !aborted?.some(({ producerId }) => producerId === own);
  }

  /** Whether a transaction that reads report as aborted may prove committed when damaged files are restored. */
  get hasProvisionalAborts(): boolean {
    return this.#options.aborted.areProvisional;
  }

  /** Stops prefetching. */
  async close(): Promise<void> {
    await this.#readAhead?.close();
  }

  /** Continues into later segments if compaction left a gap at the offset. */
  async #readSegments(request: ReadRequest): Promise<RecordRange | 'segment-removed'> {
    const { segments } = this.#options;
    const { all } = segments;
    let sequentialReads = 0;
    for (let index = segments.floorIndex(request.offset); index < all.length; index++) {
      const segment = all[index]!;
      if (segment.isRemoved) return 'segment-removed';
      if (segment.baseOffset >= request.upToOffset) break;
      const cachedStart = request.isIsolated
        ? undefined
        : this.#startWithoutIndex(segment, request.offset, sequentialReads);
      sequentialReads = cachedStart?.sequentialReads ?? 0;
      const { path, flushedBytes, compressed } = segment;
      try {
        const range = await this.#readAroundDamage(segment, cachedStart, request);
        if (range !== undefined) return range;
      } catch (error) {
        // Retry if the segment was removed, renamed or compressed.
        if (segment.isRemoved || segment.path !== path || segment.compressed !== compressed)
          return 'segment-removed';
        // Retry if a failed write was rolled back during the read.
        if (segment.flushedBytes < flushedBytes) return 'segment-removed';
        throw toStorageError(error, `reading ${path}`);
      }
    }
    return emptyRange(request.offset);
  }

  /** Finds the start without the index, if possible. @param sequentialReads carried over from the previous segment */
  #startWithoutIndex(segment: Segment, offset: number, sequentialReads: number): ReadStart | undefined {
    if (offset <= segment.baseOffset) return { ...SEGMENT_START, sequentialReads };
    const slot = this.#positions?.find(offset, segment) ?? -1;
    if (this.#positions === undefined || slot < 0) return undefined;
    return {
      ...SEGMENT_START,
      position: this.#positions.positionAt(slot),
      sequentialReads: this.#positions.sequentialReadsAt(slot),
    };
  }

  async #readAroundDamage(
    segment: Segment,
    cachedStart: ReadStart | undefined,
    request: ReadRequest,
  ): Promise<RecordRange | 'segment-removed' | undefined> {
    const { gaps } = this.#options;
    const { path, compressed } = segment;
    for (let isLocated = false; ; isLocated = true) {
      const gap = gaps.read(segment, request.offset, request.upToOffset);
      if (gap !== undefined) return gap;
      try {
        // A flush during the read does not make the end of the file the end of the segment.
        const endOffset = segment.flushedBytes === segment.byteSize ? segment.endOffset : 0;
        const bytes = Math.min(Math.max(request.maxBytes, READ_BYTES_MIN), segment.flushedBytes);
        const range = await this.#store.reads.run(
          () => this.#readSegment(segment, cachedStart, request),
          path,
          bytes,
        );
        if (range !== 'end-of-file') return range;
        const offset = Math.max(request.offset, segment.baseOffset);
        if (offset >= endOffset) return undefined;
        // Compaction keeps a segment's last batch, so the file has lost records.
        throw gaps.report(segment, `${segment.path}: offsets ${offset} to ${endOffset - 1} are missing`);
      } catch (error) {
        const hasChanged = segment.isRemoved || segment.path !== path || segment.compressed !== compressed;
        if (isLocated || hasChanged || !gaps.arePassable || !(await gaps.locate(segment, error))) throw error;
      }
    }
  }

  /** Returns undefined if the next batch belongs to the next segment. */
  async #readSegment(
    segment: Segment,
    cachedStart: ReadStart | undefined,
    request: ReadRequest,
  ): Promise<RecordRange | 'segment-removed' | 'end-of-file' | undefined> {
    // Both can change while the read is queued.
    this.#options.ensureOpen();
    if (segment.isRemoved) return 'segment-removed';
    const intactStart = { ...SEGMENT_START, position: intactPositionBefore(segment, request.offset) };
    if (cachedStart !== undefined && cachedStart.position >= intactStart.position) {
      if (cachedStart.position >= segment.flushedBytes) return 'end-of-file';
      const block = await this.#readAhead?.take(segment, cachedStart.position);
      if (block !== undefined) {
        if (segment.isRemoved) return releaseAndReturn(block, 'segment-removed');
        // Prefetch first, so that the I/O overlaps checksum verification.
        this.#readAhead?.prefetchAfter(block);
        return this.#takeRange(
          block,
          cachedStart.position - block.position,
          request,
          cachedStart.sequentialReads,
        );
      }
    }
    const start = cachedStart ?? (await this.#startFromIndex(segment, request.offset));
    if (segment.isRemoved) return 'segment-removed';
    let result = await this.#search(
      segment,
      start.position < intactStart.position ? intactStart : start,
      request,
    );
    if (result === 'mismatch') {
      result = await this.#search(segment, intactStart, request);
      // Not reached if the entry points to a damaged batch. A rebuild would lose what the index knows about that batch.
      this.#options.onBadIndex(segment, true);
    }
    assert(result !== 'mismatch', 'a search from the segment start cannot mismatch');
    return result;
  }

  async #startFromIndex(segment: Segment, offset: number): Promise<ReadStart> {
    if (offset <= segment.baseOffset) return SEGMENT_START;
    const inMemory = segment.index?.floor(offset) ?? 'not-in-memory';
    if (inMemory === 'start') return SEGMENT_START;
    const entry = inMemory === 'not-in-memory' ? await this.#options.index.floor(segment, offset) : inMemory;
    if (entry === undefined) {
      if (segment.byteSize > UNINDEXED_BYTES_MAX && !segment.isRemoved)
        this.#options.onBadIndex(segment, false);
      return SEGMENT_START;
    }
    const byteLength = entry.nextPosition - entry.position;
    return { position: entry.position, expectedOffset: entry.offset, byteLength, sequentialReads: 0 };
  }

  /** Scans to the batch that contains or follows the offset. Returns `mismatch` if the index entry was wrong. */
  async #search(
    segment: Segment,
    start: ReadStart,
    request: ReadRequest,
  ): Promise<RecordRange | 'segment-removed' | 'mismatch' | 'end-of-file' | undefined> {
    const isSequential = start.sequentialReads > 0 && this.#canReadAhead();
    // The batch ends at or before the next index entry.
    const guessedBytes = request.isIsolated ? ISOLATED_READ_BYTES_MIN : READ_BYTES_MIN;
    const randomBytesMin = start.byteLength > 0 ? 0 : guessedBytes;
    const byteLengthMin = isSequential ? READ_AHEAD_BLOCK_BYTES : randomBytesMin;
    let byteLength = Math.max(request.maxBytes, Math.min(start.byteLength, SCAN_BYTES), byteLengthMin);
    let { position, expectedOffset } = start;
    if (position >= segment.flushedBytes) return expectedOffset >= 0 ? 'mismatch' : 'end-of-file';
    for (;;) {
      const block = await this.#load(segment, position, byteLength, request.batchBytesMax);
      if (segment.isRemoved) return releaseAndReturn(block, 'segment-removed');
      const { withheldBytes } = block;
      if (withheldBytes > 0) return releaseAndReturn(block, { ...emptyRange(request.offset), withheldBytes });
      let at = 0;
      let status = block.verifyBatchAt(at);
      if (expectedOffset >= 0 && (status !== 'good' || block.baseOffsetAt(at) !== expectedOffset)) {
        return releaseAndReturn(block, 'mismatch');
      }
      while (status === 'good' && block.lastOffsetAt(at) < request.offset) {
        at = block.batchEndAt(at);
        status = block.verifyBatchAt(at);
      }
      if (status === 'good') {
        if (position + at - start.position > this.#store.indexIntervalBytes + SKIPPED_BYTES_MAX)
          this.#options.onBadIndex(segment, false);
        if (isSequential) this.#readAhead?.cacheAndPrefetch(block);
        if (block.batchEndAt(at) - at > Math.max(request.maxBytes, POOLED_BUFFER_BYTES_MAX)) {
          // The pool never reuses a buffer of this size, so its contents stay valid after release.
          this.#oversizedBlock = new WeakRef(block);
        }
        return this.#takeRange(block, at, request, start.sequentialReads);
      }
      const isAtEnd = position + block.length === segment.flushedBytes;
      if (isAtEnd && at === block.length) return releaseAndReturn(block, 'end-of-file');
      if (isAtEnd || status !== 'short')
        throw this.#reportCorruption(releaseAndReturn(block, segment), position + at, status);
      block.release();
      position += at;
      expectedOffset = -1;
      byteLength = Math.max(byteLength, Math.min(4 * byteLength, SCAN_BYTES));
    }
  }

  #load(segment: Segment, position: number, byteLength: number, batchBytesMax: number): Promise<FileBlock> {
    const block = this.#oversizedBlock?.deref();
    if (
      block?.segment === segment &&
      block.position === position &&
      position + block.length <= segment.flushedBytes
    ) {
      block.retain();
      return Promise.resolve(block);
    }
    // A descriptor opened after the log has released its files would stay cached.
    this.#options.ensureOpen();
    const { segmentFiles, pool } = this.#store;
    return segmentFiles.read(segment, (file) =>
      FileBlock.load(
        pool,
        file,
        segment,
        position,
        Math.min(byteLength, intactBytesAt(segment, position)),
        batchBytesMax,
      ),
    );
  }

  /** Returns the batches from `at` and releases the block. Undefined if they are past the segment's end offset. */
  #takeRange(
    block: FileBlock,
    at: number,
    request: ReadRequest,
    sequentialReads: number,
  ): RecordRange | undefined {
    const { segment } = block;
    const status = block.verifyBatchAt(at);
    if (status !== 'good') {
      this.#readAhead?.evict(block);
      throw this.#reportCorruption(releaseAndReturn(block, segment), block.position + at, status);
    }
    // Ignore batches that overlap the next segment. They remain when a crash undoes a truncation.
    const upToOffset = Math.min(request.upToOffset, segment.endOffset);
    if (block.lastOffsetAt(at) >= upToOffset) {
      return releaseAndReturn(
        block,
        upToOffset < request.upToOffset ? undefined : emptyRange(request.offset),
      );
    }
    const range = block.rangeFrom(at, request.maxBytes, upToOffset);
    if (request.isIsolated) return releaseAndReturn(block, range);
    const end = block.position + range.end;
    this.#positions ??= new ReadPositionCache();
    // Lookups of small records are not a scan, even if the records are adjacent.
    const isLookup = Math.max(request.maxBytes, range.end - range.start) < READ_BYTES_MIN;
    this.#positions.put(range.nextOffset, segment, end, isLookup ? 0 : sequentialReads + 1);
    this.#readAhead?.markRead(block, end);
    return releaseAndReturn(block, range);
  }

  #canReadAhead(): boolean {
    this.#readAhead ??= new ReadAhead(this.#store.readAhead);
    return this.#readAhead.ensureCapacity();
  }

  #reportCorruption(segment: Segment, position: number, status: 'short' | 'bad' | 'newer'): StorageError {
    const problem = status === 'newer' ? 'is in a newer format' : 'has an invalid checksum or length';
    return this.#options.gaps.report(segment, `${segment.path}: the batch at byte ${position} ${problem}`);
  }
}

export function emptyRange(offset: number): RecordRange {
  return { bytes: NO_BYTES, start: 0, end: 0, nextOffset: offset };
}

const NO_BYTES = Buffer.alloc(0);

function releaseAndReturn<Result>(block: FileBlock, result: Result): Result {
  block.release();
  return result;
}
