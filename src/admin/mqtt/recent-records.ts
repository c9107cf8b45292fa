// Visits the newest committed records of many partitions within a fixed budget.

import type { Hub, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { lagFrom, offsetBefore } from '../../../protocols/records/lag.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { RecordFilter } from '../records/filter.ts';
import { startOfLastRecords } from '../records/last-matches.ts';
import type { RequestReader } from '../records/reader.ts';
import { RecordSource } from '../records/source.ts';

/** The record and byte budgets of one call. Each is divided equally among the partitions. */
const RECORDS_MAX = 20_000;
const BYTES_MAX = 16 * 1024 * 1024;
const READ_BYTES = 64 * 1024;
/**
 * A read may exceed its byte budget by this factor, because its start offset is estimated from the average record size.
 */
const OVERRUN_FACTOR = 4;

/** Returns false if a partition could not be read to its end. @param endOffset leaves out the records from there on */
export async function visitRecentRecords(
  hub: Hub,
  reader: RequestReader,
  partitions: readonly Partition[],
  visit: (cursor: RecordCursor, partition: Partition) => void,
  endOffset = Number.POSITIVE_INFINITY,
): Promise<boolean> {
  const options = {
    cursor: hub.cursor(),
    upTo: 'lastStable',
    filter: new RecordFilter(undefined, undefined),
    readBytes: READ_BYTES,
    reader,
  } as const;
  const bytesMax = BYTES_MAX / partitions.length;
  let isComplete = true;
  for (const partition of partitions) {
    const { logStartOffset: start, lastStableOffset, byteSize } = partition;
    const to = Math.max(start, Math.min(lastStableOffset, endOffset));
    const count = Math.ceil(
      Math.min(
        RECORDS_MAX / partitions.length,
        (bytesMax * lagFrom(partition, start, lastStableOffset)) / Math.max(1, byteSize),
      ),
    );
    const budget = { bytesLeft: bytesMax * OVERRUN_FACTOR, heldBytes: 0, isCancelled: false };
    // Counting costs a second read, which only the long gaps of an erasure justify.
    const from =
      hub.erasures.versionOf(partition.topicId) === undefined
        ? offsetBefore(partition, to, count)
        : await startOfLastRecords(partition, to, count, { ...options, hub }).catch(() => start);
    const source = new RecordSource(partition, { from, to }, { ...options, budget });
    while (!source.hasEnded) {
      await nextSlice('queries');
      // One unreadable partition makes the result incomplete instead of failing it.
      await source.load().catch(() => undefined);
      if (source.state !== 'record') break;
      do visit(source.cursor, partition);
      while (source.next());
    }
    isComplete &&= source.hasEnded;
  }
  return isComplete;
}
