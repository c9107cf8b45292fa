// Groups dirty ranges into writes to segment files.
import type { DirtyRange } from '../cache/tail-cache.ts';
import { GATHERED_WRITE_BYTES_MAX } from '../limits.ts';
import type { Segment } from '../segments/segment.ts';

/** Adjacent ranges of one segment that share a system call. */
export interface SegmentWrite {
  readonly segment: Segment;
  readonly position: number;
  readonly ranges: DirtyRange[];
  byteLength: number;
}

/** @param ranges contiguous and in log order */
export function toSegmentWrites(ranges: readonly DirtyRange[]): SegmentWrite[] {
  const writes: SegmentWrite[] = [];
  for (const range of ranges) {
    const segment = range.chunk.segment!; // set with the chunk's first finished batch
    const byteLength = range.end - range.start;
    const last = writes.at(-1);
    if (last?.segment === segment && last.byteLength + byteLength <= GATHERED_WRITE_BYTES_MAX) {
      last.ranges.push(range);
      last.byteLength += byteLength;
    } else {
      writes.push({ segment, position: range.chunk.filePosition + range.start, ranges: [range], byteLength });
    }
  }
  return writes;
}

/** Copies the ranges to the start of `buffer` and returns it. */
export function gather(ranges: readonly DirtyRange[], buffer: Buffer): Buffer {
  let at = 0;
  for (const { chunk, start, end } of ranges) at += chunk.bytes.copy(buffer, at, start, end);
  return buffer;
}
