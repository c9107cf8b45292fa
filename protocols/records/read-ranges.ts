// Sequential reads for background work that derives data from a log.

import { nextSlice } from '../../storage/base/scheduler.ts';
import type { Partition, RecordRange } from '../port/index.ts';
import { markCommittedOnly } from './committed.ts';

const READ_BYTES = 512 * 1024;

/**
 * Yields the committed batches that overlap the offsets from `start` up to `end`, and skips deleted ones. A range is
 * valid until the next one is requested.
 * @throws Error if the partition cannot be read
 */
export async function* readRanges(
  partition: Partition,
  start: number,
  end: number,
  maxBytes = READ_BYTES,
): AsyncGenerator<RecordRange> {
  const failure = (cause: string) =>
    new Error(`${partition.topic}-${partition.partition} cannot be read: ${cause}`);
  for (let next = start; Math.max(next, partition.logStartOffset) < end;) {
    const offset = Math.max(next, partition.logStartOffset);
    // Cached reads resolve without I/O and would starve the event loop.
    await nextSlice('indexes');
    const range = await partition.read({ offset, maxBytes, upTo: 'lastStable' });
    if (range.refused === 'offset-out-of-range' && partition.logStartOffset > offset) continue;
    if (range.refused !== undefined) throw failure(range.message);
    try {
      const { bytes, nextOffset, aborted } = range;
      if (nextOffset <= offset) throw failure(`offset ${offset} is not readable`);
      yield markCommittedOnly({ bytes, start: range.start, end: range.end, nextOffset, aborted });
      next = nextOffset;
    } finally {
      range.release?.();
    }
  }
}
