// Groups dirty ranges into writes to segment files.

import type { BufferPool } from '../base/buffer-pool.ts';
import { Semaphore } from '../base/semaphore.ts';
import type { DirtyRange } from '../cache/tail-cache.ts';
import type { OpenFile } from '../files/file-system.ts';
import { GATHERED_WRITE_BYTES_MAX, GATHERED_WRITES_MAX } from '../limits.ts';
import type { Segment } from '../segments/segment.ts';

/** Adjacent ranges of one segment that share a system call. */
export interface SegmentWrite {
  readonly segment: Segment;
  readonly position: number;
  readonly ranges: DirtyRange[];
  byteLength: number;
}

export function toSegmentWrite(range: DirtyRange): SegmentWrite {
  const { chunk, start, end } = range;
  const segment = chunk.segment!; // set with the chunk's first finished batch
  return { segment, position: chunk.filePosition + start, ranges: [range], byteLength: end - start };
}

/** @param ranges contiguous and in log order */
export function toSegmentWrites(ranges: readonly DirtyRange[]): SegmentWrite[] {
  const writes: SegmentWrite[] = [];
  for (const range of ranges) {
    const byteLength = range.end - range.start;
    const last = writes.at(-1);
    if (
      last !== undefined &&
      last.segment === range.chunk.segment &&
      last.byteLength + byteLength <= GATHERED_WRITE_BYTES_MAX
    ) {
      last.ranges.push(range);
      last.byteLength += byteLength;
    } else {
      writes.push(toSegmentWrite(range));
    }
  }
  return writes;
}

/** Writes several ranges from one copy. A full journal makes every log write at once, so the copies are limited. */
export class GatheredWrites {
  readonly #pool: BufferPool;
  readonly #permits = new Semaphore(GATHERED_WRITES_MAX);

  constructor(pool: BufferPool) {
    this.#pool = pool;
  }

  write(file: OpenFile, { ranges, position, byteLength }: SegmentWrite): Promise<void> {
    return this.#permits.run(async () => {
      const copy = this.#pool.take(byteLength);
      let at = 0;
      for (const { chunk, start, end } of ranges) at += chunk.bytes.copy(copy, at, start, end);
      await file.write(copy, 0, byteLength, position);
      this.#pool.release(copy);
    });
  }
}
