// Finds the offset at which the records of a name's previous device end. Buckets and extracts have no arrival stamps.
import type { Predecessor } from '../../protocols/mapping/own-history.ts';
import type { Hub, ReadResult } from '../../protocols/port/index.ts';
import type { Offsets } from './block.ts';

interface Search {
  readonly hub: Hub;
  readonly predecessor: Predecessor;
  read(offset: number): Promise<ReadResult>;
}

/** A binary search, because stamps do not decrease within a partition. Rejects if the partition cannot be read. */
export async function findPredecessorEnd(search: Search, { start, end }: Offsets): Promise<number> {
  let [low, high] = [start, end];
  // Most ranges begin after the removal, so the first read is at the start.
  for (let middle = start; low < high; middle = Math.floor((low + high) / 2)) {
    const earlierEnd = await endOfEarlier(search, middle, high);
    if (earlierEnd === undefined) high = middle;
    else low = Math.min(earlierEnd, high);
  }
  return low;
}

/** The offset after the first record in `[start, end)`, if that arrived before the removal. */
async function endOfEarlier({ hub, predecessor, read }: Search, start: number, end: number) {
  for (let offset = start; offset < end;) {
    const range = await read(offset);
    if (range.refused !== undefined) throw new Error(range.message);
    try {
      const cursor = hub.cursor();
      for (cursor.reset(range); cursor.nextBatch();)
        while (!cursor.batchIsControl && cursor.nextRecord()) {
          if (cursor.offset < start) continue;
          const { arrivalStamp: stamp, timestampMs } = cursor;
          return predecessor.hasTime({ stamp, timestampMs }) ? cursor.offset + 1 : undefined;
        }
    } finally {
      range.release?.();
    }
    if (range.nextOffset <= offset) throw new Error(`offset ${offset} is not readable`);
    offset = range.nextOffset;
  }
  return undefined;
}
