import { BatchCursor } from '../../../storage/format/batch-cursor.ts';
import type { PartitionLog } from '../../../storage/index.ts';

/** Reads like a Kafka consumer, which discards a producer's records from an aborted transaction's start to an abort marker. */
export async function committedValues(log: PartitionLog): Promise<string[]> {
  const endOffset = Math.min(log.highWatermark, log.firstUnstableOffset);
  const cursor = new BatchCursor();
  const aborting = new Set<number>();
  const values: string[] = [];
  for (let offset = log.logStartOffset; offset < endOffset;) {
    const range = await log.read(offset, 1 << 20, endOffset, 'committed');
    const aborted = [...(range.aborted ?? [])];
    for (cursor.reset(range); cursor.nextBatch();) {
      while (aborted[0] && aborted[0].firstOffset <= cursor.batchLastOffset)
        aborting.add(aborted.shift()!.producerId);
      if (cursor.batchAborts) aborting.delete(cursor.batchProducerId);
      if (cursor.batchIsControl || aborting.has(cursor.batchProducerId)) continue;
      while (cursor.nextRecord())
        values.push(cursor.bytes.toString('utf8', cursor.valueStart, cursor.valueEnd));
    }
    offset = range.nextOffset;
  }
  return values;
}
