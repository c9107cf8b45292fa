// A block is the summary of a range of offsets in one partition. Blocks are independent of files, so they also cover the
// active segment, and stay valid when a segment is compressed.
import { BucketTable, type PackedBuckets } from './buckets.ts';
import type { TimeRange } from './query.ts';

/** A query rescans the block in which its range starts, so blocks should be small. */
const SCANNED_BYTES_MIN = 896 * 1024;
export const SCANNED_BYTES_MAX = 16 * 1024 * 1024;
/** A block with many series grows until its buckets are this many times smaller than its records. */
const REDUCTION = 64;
/** Bounds the time that the main thread spends on one block. */
export const BUCKET_BYTES_MAX = 2 * 1024 * 1024;
/** A block of a large fleet may be larger. It would otherwise hold one reading per series, and summarize nothing. */
const BUCKET_BYTES_PER_SERIES = 768;
const FLEET_BUCKET_BYTES_MAX = 4 * BUCKET_BYTES_MAX;

/** The offsets from `start` up to, but excluding, `end`. */
export interface Offsets {
  readonly start: number;
  readonly end: number;
}

export interface Block extends Offsets {
  /** Bounds of the timestamps of all committed records, whether selected or not. Infinite if there are none. */
  readonly minMs: number;
  readonly maxMs: number;
  readonly scannedBytes: number;
  /** Undefined if only the timestamps are known. */
  readonly buckets: PackedBuckets | undefined;
  readonly bucketBytes: number;
  /** The GUID by ID of each schema that decoded a value, and undefined for one that was missing. */
  readonly schemas?: ReadonlyMap<number, string | undefined> | undefined;
}

export function isOutside({ minMs, maxMs }: Pick<Block, 'minMs' | 'maxMs'>, range: TimeRange): boolean {
  return maxMs < range.fromMs || minMs >= range.toMs;
}

export function bucketBytesMax(seriesCount: number): number {
  return Math.min(FLEET_BUCKET_BYTES_MAX, Math.max(BUCKET_BYTES_MAX, seriesCount * BUCKET_BYTES_PER_SERIES));
}

/** Whether a block is large enough to stay separate from the next one. */
export function isFullSize(scannedBytes: number, bucketBytes: number, seriesCount = 0): boolean {
  const wantedBytes = Math.min(SCANNED_BYTES_MAX, Math.max(SCANNED_BYTES_MIN, REDUCTION * bucketBytes));
  return scannedBytes >= wantedBytes || bucketBytes >= bucketBytesMax(seriesCount) / 2;
}

/** Joins adjacent blocks. */
export function joinBlocks(first: Block, second: Block): Block {
  const table =
    first.buckets && second.buckets && new BucketTable().addAll(first.buckets).addAll(second.buckets);
  return {
    start: first.start,
    end: second.end,
    minMs: Math.min(first.minMs, second.minMs),
    maxMs: Math.max(first.maxMs, second.maxMs),
    scannedBytes: first.scannedBytes + second.scannedBytes,
    buckets: table?.pack(),
    bucketBytes: table?.byteLength ?? 0,
    schemas: first.schemas && second.schemas && new Map([...first.schemas, ...second.schemas]),
  };
}

/** The parts of `range` that none of `covered` includes. */
export function subtract(range: Offsets, covered: readonly Offsets[]): Offsets[] {
  const gaps: Offsets[] = [];
  let position = range.start;
  for (const { start, end } of covered.toSorted((left, right) => left.start - right.start)) {
    if (start >= range.end) break;
    if (start > position) gaps.push({ start: position, end: start });
    position = Math.max(position, end);
  }
  if (position < range.end) gaps.push({ start: position, end: range.end });
  return gaps;
}
