// Finds the batch that ends at a position, without scanning the segment from its start.
import type { EpochEnd } from '../base/log-types.ts';
import { ignoreBadSector } from '../errors.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_LEADER_EPOCH_AT,
  BATCH_MARK,
  BATCH_MARK_AT,
  batchByteLengthAt,
  batchLastOffsetAt,
  verifyBatch,
  viewOf,
} from '../format/frame.ts';
import { BATCH_BYTES_MAX } from '../limits.ts';
import { openSegment } from '../zstd-files/either-form.ts';

const FIRST_READ_BYTES = 4096;

/**
 * Describes the intact batch that ends at `position`, if there is one. A record's value can imitate a batch, so the
 * result alone must never justify a deletion.
 */
export async function batchEndingAt(file: OpenFile, position: number): Promise<EpochEnd | undefined> {
  const lengthMax = Math.min(position, BATCH_BYTES_MAX);
  for (let length = 0; length < lengthMax;) {
    length = Math.min(lengthMax, length * 16 || FIRST_READ_BYTES);
    const bytes = Buffer.allocUnsafeSlow(length);
    if ((await file.read(bytes, 0, length, position - length)) < length) return undefined;
    const view = viewOf(bytes);
    for (let at = 0; at <= length - BATCH_FRAME_BYTES; at++) {
      if (bytes[at + BATCH_MARK_AT] !== BATCH_MARK || batchByteLengthAt(view, at) !== length - at) continue;
      if (verifyBatch(bytes, view, at, length) !== 'good') return undefined;
      return {
        leaderEpoch: view.getUint32(at + BATCH_LEADER_EPOCH_AT),
        endOffset: batchLastOffsetAt(view, at) + 1,
      };
    }
  }
  return undefined;
}

/** Undefined if the segment's last batch is damaged or unreadable. */
export async function lastBatchOf(
  fileSystem: FileSystem,
  path: string,
  byteSize: number,
): Promise<EpochEnd | undefined> {
  const file = await openSegment(fileSystem, path).catch(ignoreBadSector);
  if (file === undefined) return undefined;
  return batchEndingAt(file, byteSize)
    .catch(ignoreBadSector)
    .finally(() => file.close());
}
