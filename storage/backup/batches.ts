// Operations on consecutive stored batches, for code that does not know their format.
import { emptyBatch } from '../format/empty-batch.ts';
import {
  BATCH_CHECKSUM_AT,
  BATCH_LEADER_EPOCH_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchChecksum,
  batchLastOffsetAt,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';

export interface StoredBatch {
  readonly bytes: Buffer;
  readonly baseOffset: number;
  readonly endOffset: number;
}

/** Ends before the first batch that is incomplete or fails its checksum. */
export function* intactBatches(bytes: Buffer): Generator<StoredBatch> {
  const view = viewOf(bytes);
  for (let at = 0; at < bytes.length && verifyBatch(bytes, view, at, bytes.length) === 'good';) {
    const end = at + batchByteLengthAt(view, at);
    yield {
      bytes: bytes.subarray(at, end),
      baseOffset: batchBaseOffsetAt(view, at),
      endOffset: batchLastOffsetAt(view, at) + 1,
    };
    at = end;
  }
}

/** Fits the batches that stand for lost records to a range of offsets and a leader epoch. */
export function fitGap(gap: Buffer, offset: number, endOffset: number, leaderEpoch: number): Buffer {
  const fitted = [...intactBatches(gap)].flatMap((batch) => {
    const [start, end] = [Math.max(batch.baseOffset, offset), Math.min(batch.endOffset, endOffset)];
    if (end <= start) return [];
    if (end - start < batch.endOffset - batch.baseOffset)
      return [emptyBatch(start, leaderEpoch, end - start)];
    // It may be a transaction marker.
    const bytes = Buffer.from(batch.bytes);
    bytes.writeUInt32BE(leaderEpoch, BATCH_LEADER_EPOCH_AT);
    bytes.writeUInt32BE(batchChecksum(bytes, viewOf(bytes), 0, bytes.length), BATCH_CHECKSUM_AT);
    return [bytes];
  });
  return Buffer.concat(fitted);
}
