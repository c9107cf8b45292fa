import type { RecordRange } from '../base/log-types.ts';
import { BatchCursor } from '../format/batch-cursor.ts';

interface ReadableLog {
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
}

/**
 * A log's last timestamp and arrival stamp. Each is 0 if the log has none.
 * @param batchesMax limits the search, which passes transaction markers and empty batches because they have no stamp
 */
export async function readLastRecord(
  log: ReadableLog,
  batchesMax = Number.POSITIVE_INFINITY,
): Promise<{ timestampMs: number; stamp: number }> {
  const last = { timestampMs: 0, stamp: 0 };
  const cursor = new BatchCursor();
  let offset = log.logEndOffset - 1;
  for (let count = 0; count < batchesMax && offset >= log.logStartOffset; count++) {
    const range = await log.read(offset, 1, log.logEndOffset);
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord()) {
        if (count === 0) last.timestampMs = cursor.timestampMs;
        last.stamp = Math.max(last.stamp, cursor.arrivalStamp);
      }
    range.release?.();
    if (cursor.batchRecordCount > 0 && !cursor.batchIsControl) break;
    offset = Math.min(offset, cursor.batchBaseOffset) - 1;
  }
  return last;
}
