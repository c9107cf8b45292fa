// Encodes the batches that stand for a damaged range: a marker for each transaction that ended in it, and empty batches
// for the other offsets. Consumers, replicas and backups therefore need no knowledge of gaps.
import { assert } from '../base/assert.ts';
import type { AbortedTransaction, OffsetRange } from '../base/log-types.ts';
import { Chunk } from '../cache/tail-cache.ts';
import { encodeControlRecord } from '../format/control-record.ts';
import { emptyBatches } from '../format/empty-batch.ts';
import { ATTRIBUTE_ABORTS, ATTRIBUTE_CONTROL } from '../format/frame.ts';
import type { GapTransaction, GapTransactions } from '../indexes/gap-transactions.ts';
import { BATCH_INITIAL_BYTES } from '../limits.ts';
import { epochAt } from '../segments/leader-epochs.ts';
import type { Segment } from '../segments/segment.ts';
import { BatchWriter } from '../write/batch-writer.ts';

export interface GapMarker extends GapTransaction {
  readonly offset: number;
  readonly aborts: boolean;
  readonly stableOffset: number;
}

/**
 * Returns the markers in offset order.
 * @param aborted the aborted transactions that were open at the gap. Without them, every transaction is aborted.
 */
export function gapMarkers(
  gap: OffsetRange,
  { ended, stableOffset }: GapTransactions,
  aborted: readonly AbortedTransaction[] | 'unknown',
): GapMarker[] {
  const unplaced = new Map(ended.map((transaction) => [transaction.producerId, transaction]));
  const markers = new Map<number, GapMarker>();
  for (const { producerId, firstOffset, lastOffset: offset } of aborted === 'unknown' ? [] : aborted) {
    const producerEpoch = unplaced.get(producerId)?.producerEpoch ?? 0;
    unplaced.delete(producerId);
    markers.set(offset, { producerId, producerEpoch, firstOffset, offset, aborts: true, stableOffset });
  }
  let { offset } = gap;
  for (const transaction of unplaced.values()) {
    while (markers.has(offset)) offset++;
    markers.set(offset, { ...transaction, offset, aborts: aborted === 'unknown', stableOffset });
  }
  return [...markers.values()]
    .filter((marker) => marker.offset < gap.endOffset)
    .sort((a, b) => a.offset - b.offset);
}

/** @param range any part of the gap that the markers belong to */
export function gapBatches(segment: Segment, range: OffsetRange, markers: readonly GapMarker[]): Buffer {
  const batches: Buffer[] = [];
  for (let { offset } = range; offset < range.endOffset;) {
    const epoch = epochAt(segment, offset);
    const marker = markers.find((next) => next.offset >= offset);
    if (marker?.offset === offset) {
      batches.push(markerBatch(marker, epoch.leaderEpoch));
      offset++;
      continue;
    }
    const endOffset = Math.min(range.endOffset, epoch.endOffset, marker?.offset ?? range.endOffset);
    assert(endOffset > offset, 'a gap lies within its segment');
    batches.push(...emptyBatches({ offset, endOffset }, epoch.leaderEpoch));
    offset = endOffset;
  }
  return Buffer.concat(batches);
}

function markerBatch(marker: GapMarker, leaderEpoch: number): Buffer {
  const { producerId, producerEpoch, offset, aborts } = marker;
  const allocate = (byteLength: number): Chunk => new Chunk(Buffer.alloc(byteLength), { evict: () => {} });
  const writer = new BatchWriter(allocate(BATCH_INITIAL_BYTES), allocate);
  const attributes = ATTRIBUTE_CONTROL | (aborts ? ATTRIBUTE_ABORTS : 0);
  const value = encodeControlRecord({ ...marker, coordinatorEpoch: 0 });
  writer.begin(
    writer.chunk,
    offset,
    leaderEpoch,
    { producerId, producerEpoch, transactional: true },
    attributes,
  );
  writer.startRecord(-1, value, -1, -1, 0);
  writer.endRecord(value, 0, value.length, null);
  writer.finish();
  return writer.chunk.bytes.subarray(0, writer.byteLength);
}
