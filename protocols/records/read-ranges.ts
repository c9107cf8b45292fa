// Sequential reads for background work that searches a log or derives data from it.

import { nextSlice } from '../../storage/base/scheduler.ts';
import type { WorkKind } from '../../storage/base/work-scheduler.ts';
import type { Partition, RecordRange } from '../port/index.ts';
import { markCommittedOnly } from './committed.ts';

const READ_BYTES = 512 * 1024;

interface ScanOptions {
  readonly maxBytes?: number;
  /** With `highWatermark`, cursors also see markers, and open and aborted transactions. */
  readonly upTo?: 'lastStable' | 'highWatermark';
  readonly work?: WorkKind;
}

export class UnreadableLog extends Error {
  constructor({ topic, partition }: Partition, cause: string) {
    super(`${topic}-${partition} cannot be read: ${cause}`);
  }
}

/**
 * Yields the batches that overlap the offsets from `start` up to `end`, and skips deleted ones. A range is valid until
 * the next one is requested.
 * @param end Infinity reads at least once, and follows a growing log until a read reaches its end
 * @throws UnreadableLog
 */
export async function* readRanges(
  partition: Partition,
  start: number,
  end: number,
  { maxBytes = READ_BYTES, upTo = 'lastStable', work = 'indexes' }: ScanOptions = {},
): AsyncGenerator<RecordRange> {
  const isStable = upTo === 'lastStable';
  for (let next = start; Math.max(next, partition.logStartOffset) < end;) {
    const offset = Math.max(next, partition.logStartOffset);
    // Cached reads resolve without I/O and would starve the event loop.
    await nextSlice(work);
    const range = await partition.read({ offset, maxBytes, upTo });
    if (range.refused === 'offset-out-of-range' && partition.logStartOffset > offset) continue;
    if (range.refused !== undefined) throw new UnreadableLog(partition, range.message);
    try {
      const { bytes, nextOffset, aborted } = range;
      const logEnd = isStable ? partition.lastStableOffset : partition.highWatermark;
      const isLast = end === Number.POSITIVE_INFINITY && nextOffset >= logEnd;
      if (nextOffset <= offset && !isLast)
        throw new UnreadableLog(partition, `offset ${offset} is not readable`);
      const view = { bytes, start: range.start, end: range.end, nextOffset, aborted };
      yield isStable ? markCommittedOnly(view) : view;
      if (isLast) return;
      next = nextOffset;
    } finally {
      range.release?.();
    }
  }
}
