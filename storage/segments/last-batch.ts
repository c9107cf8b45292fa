// Finds the batch that ends at a position, without scanning the segment from its start.
import type { OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_MARK,
  BATCH_MARK_AT,
  batchByteLengthAt,
  batchLastOffsetAt,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';
import { BATCH_BYTES_MAX } from '../limits.ts';

const FIRST_READ_BYTES = 4096;

/**
 * The end offset of the intact batch that ends at `position`, or undefined. A record's value can imitate a batch, so the
 * result alone must never justify a deletion.
 */
export async function endOffsetAt(file: OpenFile, position: number): Promise<number | undefined> {
  const lengthMax = Math.min(position, BATCH_BYTES_MAX);
  for (let length = 0; length < lengthMax; ) {
    length = Math.min(lengthMax, length * 16 || FIRST_READ_BYTES);
    const bytes = Buffer.allocUnsafeSlow(length);
    if ((await file.read(bytes, 0, length, position - length)) < length) return undefined;
    const view = viewOf(bytes);
    for (let at = 0; at <= length - BATCH_FRAME_BYTES; at++) {
      if (bytes[at + BATCH_MARK_AT] !== BATCH_MARK || batchByteLengthAt(view, at) !== length - at) continue;
      return verifyBatch(bytes, view, at, length) === 'good' ? batchLastOffsetAt(view, at) + 1 : undefined;
    }
  }
  return undefined;
}
