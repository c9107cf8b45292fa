// Segment files and their list. Only the log instance that created a segment appends to it. It holds one leader epoch,
// unless it is the result of a merge.

import { join, sep } from 'node:path';
import { assert } from '../base/assert.ts';
import { partitionPoint } from '../base/binary-search.ts';
import type { Clock } from '../base/environment.ts';
import type { OffsetRange } from '../base/log-types.ts';
import { fileStampMs } from '../base/wall-time.ts';
import { StorageError } from '../errors.ts';
import { segmentFileName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { CompressedHeader } from '../zstd-files/compressed-format.ts';
import type { SegmentIndex, SegmentTimes } from './segment-index.ts';

/** Offsets of a segment, and the bytes that hold them or should. */
export interface SegmentRange extends OffsetRange {
  readonly position: number;
  readonly endPosition: number;
}

export class Segment {
  /** The epoch at the base offset. */
  readonly leaderEpoch: number;
  readonly baseOffset: number;
  /** The epochs that start inside a merged segment: epoch, start offset, epoch, … Pairs would need five times the memory. */
  readonly laterEpochs: readonly number[] | undefined;
  path: string;
  /** Uncompressed size of the segment, including unflushed batches. */
  byteSize: number;
  /** File reads never go past this position. */
  flushedBytes: number;
  /** End of the last commit that went through the journal. The file may be shorter until it is written back. */
  journaledBytes = 0;
  /** One past the last offset that the segment's batches cover. */
  endOffset: number;
  /** Set once the file is compressed, or is about to be replaced by its compressed form. */
  compressed: CompressedHeader | undefined;
  /** Set once deleted or replaced by compaction. Readers must check it after each await, and restart if it is set. */
  isRemoved = false;
  /**
   * Set once a corrupt batch has been found. `ranges` lists all damaged offsets once the file has been verified.
   * `isConfirmed` rules out a passing read error as their cause.
   */
  damage: { readonly ranges?: readonly SegmentRange[]; readonly isConfirmed?: true } | undefined = undefined;
  /** Whether this log instance appended a transactional batch or marker. */
  hasTransactions = false;
  /** The in-memory index. It is dropped once the segment is closed and its entries are persisted. */
  index: SegmentIndex | undefined = undefined;
  /** Loaded lazily from the index once the segment is closed. */
  times: SegmentTimes | undefined = undefined;
  /**
   * Monotonic times of the first and last appends. Undefined if an earlier process wrote the segment. A compacted
   * segment inherits them from its sources, like `times.appendedAtMs`, so that compaction does not reset its age.
   */
  firstAppendMonotonicMs: number | undefined = undefined;
  appendedAtMonotonicMs: number | undefined = undefined;

  constructor(
    directory: string,
    leaderEpoch: number,
    baseOffset: number,
    existing?: {
      readonly byteSize: number;
      readonly endOffset: number;
      readonly compressed?: CompressedHeader | undefined;
      readonly laterEpochs?: readonly number[] | undefined;
    },
  ) {
    this.leaderEpoch = leaderEpoch;
    this.baseOffset = baseOffset;
    // `path.join` returns a tree of string pieces, which takes six times the memory of the flat copy.
    this.path = join(directory, segmentFileName(leaderEpoch, baseOffset)).split(sep).join(sep);
    this.byteSize = existing?.byteSize ?? 0;
    this.flushedBytes = this.byteSize;
    this.endOffset = existing?.endOffset ?? baseOffset;
    this.compressed = existing?.compressed;
    this.laterEpochs = existing?.laterEpochs;
  }

  get lastEpoch(): number {
    return this.laterEpochs?.at(-2) ?? this.leaderEpoch;
  }

  get diskBytes(): number {
    return this.compressed?.fileBytes ?? this.byteSize;
  }
}

/** The modification time of the segment's uncompressed file, as a stamp of `clock`. */
export async function modifiedAtMs(
  { fileSystem, clock }: { readonly fileSystem: FileSystem; readonly clock: Clock },
  segment: Segment,
): Promise<number> {
  const { mtimeMs } = await fileSystem.stat(segment.path);
  return fileStampMs(clock, segment.compressed?.mtimeMs ?? mtimeMs);
}

export interface DamageListener {
  /** Whether no other replica can repair damage, so that reads, indexing and compaction continue behind it. */
  readonly isSoleCopy: boolean;
  reportDamage(segment: Segment, error: StorageError): void;
}

/** Returns the error that it has reported. */
export function reportCorruptBatch(log: DamageListener, segment: Segment, position: number): StorageError {
  const error = new StorageError('corrupt', `${segment.path}: the batch at byte ${position} is corrupt`);
  log.reportDamage(segment, error);
  return error;
}

/** Reports a segment whose file ends before the next one begins. Returns the error. */
export function reportMissingRecords(log: DamageListener, segment: Segment): StorageError {
  const message = `${segment.path} lacks records before offset ${segment.endOffset}: a segment file is empty, short or missing`;
  const error = new StorageError('corrupt', message);
  log.reportDamage(segment, error);
  return error;
}

export interface RangeLocation {
  readonly segment: Segment;
  readonly position: number;
}

/** Segments in offset order. The array is copy-on-write, so it is safe to iterate across awaits. */
export class SegmentList {
  #segments: readonly Segment[];
  #rewriteCount = 0;
  /** The size of all segments but the newest. Undefined after the list has changed. */
  #olderBytes: number | undefined;

  constructor(segments: readonly Segment[]) {
    this.#segments = segments;
  }

  /** Number of times that segments were replaced by others with different records. Removal alone does not count. */
  get rewriteCount(): number {
    return this.#rewriteCount;
  }

  get all(): readonly Segment[] {
    return this.#segments;
  }

  get length(): number {
    return this.#segments.length;
  }

  /** Read after every flush, so it must not depend on the number of segments. Only the newest segment grows. */
  get byteSize(): number {
    this.#olderBytes ??= this.#segments.slice(0, -1).reduce((bytes, { byteSize }) => bytes + byteSize, 0);
    return this.#olderBytes + (this.newest?.byteSize ?? 0);
  }

  get diskBytes(): number {
    let bytes = 0;
    for (const segment of this.#segments) bytes += segment.diskBytes;
    return bytes;
  }

  at(index: number): Segment | undefined {
    return this.#segments[index];
  }

  get newest(): Segment | undefined {
    return this.#segments.at(-1);
  }

  push(segment: Segment): void {
    this.#segments = [...this.#segments, segment];
    this.#olderBytes = undefined;
  }

  /** Replaces adjacent segments and marks them as removed. */
  replace(replaced: readonly Segment[], replacements: readonly Segment[], keepsRecords = false): void {
    const startIndex = replaced[0] === undefined ? -1 : this.#segments.indexOf(replaced[0]);
    assert(
      startIndex >= 0 && replaced.every((segment, index) => this.#segments[startIndex + index] === segment),
      'the replaced segments are adjacent',
    );
    this.#segments = this.#segments
      .slice(0, startIndex)
      .concat(replacements, this.#segments.slice(startIndex + replaced.length));
    this.#olderBytes = undefined;
    for (const segment of replaced) segment.isRemoved = true;
    for (const segment of replacements) segment.isRemoved = false;
    if (replacements.length > 0 && !keepsRecords) this.#rewriteCount++;
  }

  /** Index of the last segment whose base is at or below `offset`; 0 when `offset` is below all. */
  floorIndex(offset: number): number {
    return partitionPoint(
      this.#segments.length - 1,
      (index) => this.#segments[index + 1]!.baseOffset <= offset,
    );
  }

  [Symbol.iterator](): IterableIterator<Segment> {
    return this.#segments[Symbol.iterator]();
  }
}
