import type { Partition } from '../../protocols/port/index.ts';
import { BatchCursor } from '../../storage/format/batch-cursor.ts';

/** Visits the batches of one node's copy, up to its high watermark. Stops early if the log is closed meanwhile. */
export async function scanReplica(
  replica: Partition,
  fromOffset: number,
  onBatch: (cursor: BatchCursor) => void,
): Promise<void> {
  const cursor = new BatchCursor();
  for (let offset = Math.max(fromOffset, replica.logStartOffset); offset < replica.highWatermark;) {
    const range = await replica.read({ offset, maxBytes: 16_384, upTo: 'highWatermark' });
    if (range.refused !== undefined || range.nextOffset <= offset) return;
    cursor.reset(range);
    while (cursor.nextBatch()) onBatch(cursor);
    range.release?.();
    offset = range.nextOffset;
  }
}

/** The latest value of each key in one node's copy, without padding. */
export async function readTable(replica: Partition): Promise<Map<string, string>> {
  const table = new Map<string, string>();
  await scanReplica(replica, 0, (cursor) => {
    while (cursor.nextRecord()) {
      const key = cursor.bytes.toString('utf8', cursor.keyStart, cursor.keyEnd);
      if (cursor.valueStart < 0) table.delete(key);
      else table.set(key, cursor.bytes.toString('utf8', cursor.valueStart, cursor.valueEnd).trim());
    }
  });
  return table;
}
