// Excerpts: consecutive records of a large batch, with their own checksum, so that they can be read without the rest.
import { crc32c } from '../base/crc32c.ts';
import type { RecordRange } from '../base/log-types.ts';
import { StampScanner } from './arrival-stamp.ts';
import {
  BATCH_BYTE_LENGTH_AT,
  BATCH_FRAME_BYTES,
  BATCH_RECORD_COUNT_AT,
  batchByteLengthAt,
  FRAME_FIXED_BYTES,
  FRAME_TOTAL_LEN_AT,
  readInt64,
  viewOf,
} from './frame.ts';

const EXCERPT_BYTES_MIN = 4096;

export interface Excerpt {
  /** The offset after its last record. */
  readonly endOffset: number;
  readonly byteLength: number;
  readonly recordCount: number;
  readonly checksum: number;
  /** The arrival stamp that its first record may inherit, or 0. */
  readonly stamp: number;
}

export interface LocatedExcerpt extends Excerpt {
  /** The batch's header frame, in Latin-1. */
  readonly header: string;
  /** In the segment. */
  readonly position: number;
}

/** Divides all records of a verified batch. */
export function excerptsOf({ bytes, view = viewOf(bytes) }: RecordRange, batchStart: number): Excerpt[] {
  const excerpts: Excerpt[] = [];
  const end = batchStart + batchByteLengthAt(view, batchStart);
  const stamps = new StampScanner();
  stamps.reset(batchStart + BATCH_FRAME_BYTES);
  for (let at = batchStart + BATCH_FRAME_BYTES; at < end;) {
    const start = at;
    let lastAt = at;
    let recordCount = 0;
    for (; at < end && at - start < EXCERPT_BYTES_MIN; recordCount++) {
      lastAt = at;
      at += FRAME_FIXED_BYTES + view.getUint32(at + FRAME_TOTAL_LEN_AT);
    }
    excerpts.push({
      endOffset: readInt64(view, lastAt) + 1,
      byteLength: at - start,
      recordCount,
      checksum: crc32c(bytes, view, start, at),
      stamp: stamps.scanTo(view, start).isTimed ? stamps.stamp : 0,
    });
  }
  return excerpts;
}

/**
 * Frames an excerpt as a batch that only a cursor may read. Returns undefined if its checksum differs.
 * @param bytes has the records after room for a header frame
 */
export function frameExcerpt(
  bytes: Buffer,
  excerpt: LocatedExcerpt,
  release: () => void,
): RecordRange | undefined {
  const end = BATCH_FRAME_BYTES + excerpt.byteLength;
  if (crc32c(bytes, undefined, BATCH_FRAME_BYTES, end) !== excerpt.checksum) return undefined;
  bytes.write(excerpt.header, 'latin1');
  bytes.writeUInt32BE(excerpt.recordCount, BATCH_RECORD_COUNT_AT);
  bytes.writeUInt32BE(end, BATCH_BYTE_LENGTH_AT);
  return { bytes, start: 0, end, nextOffset: excerpt.endOffset, inheritedStamp: excerpt.stamp, release };
}
