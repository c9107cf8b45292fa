// The work of a fetch thread: encodes stored batches into a buffer that the main thread has transferred to it.
//
// Stored batches are read into the back half of the buffer's free space and encoded into the front half, so the buffer
// is the only memory needed. A batch that is larger than half of the buffer is left to the main thread.

import type { FileSpan, RecordCursor, SpanProgress, SpanSource } from '../../port/index.ts';
import { BatchEncoder } from '../records/batch-encoder.ts';
import { hasRecordFrom } from '../records/empty-range.ts';
import { encodeBatches } from '../records/record-mapping.ts';

/** Reads halve with the free space, so the last quarter is not worth filling. */
const FILL_RATIO = 0.75;
/** Bounds the work for records that are much smaller encoded than stored. */
const READS_MAX = 8;

export interface EncodeJob {
  readonly span: FileSpan;
  /** Start where the thread's previous job ended, instead of at the start of the span. */
  readonly isContinuation: boolean;
  readonly memory: ArrayBuffer;
  readonly bytesMax: number;
}

export interface EncodeReply {
  readonly memory: ArrayBuffer;
  readonly encoded: EncodedSpan | undefined;
}

export interface EncodedSpan extends SpanProgress {
  readonly firstOffset: number;
  /** Length of the output, which is at the start of the buffer. */
  readonly byteLength: number;
  readonly records: number;
}

/** The span that a job reads. Undefined if it continues a job that encoded nothing. */
export function spanOf(
  { span, isContinuation }: EncodeJob,
  previous: SpanProgress | undefined,
): FileSpan | undefined {
  if (!isContinuation) return span;
  return previous && { ...span, position: previous.position, offset: previous.nextOffset };
}

/** Returns undefined if the span does not start with records that fit. */
export function encodeSpan(
  source: SpanSource,
  cursor: RecordCursor,
  output: Buffer,
): EncodedSpan | undefined {
  const encoder = new BatchEncoder(output);
  const firstOffset = source.progress.nextOffset;
  let encoded: EncodedSpan | undefined;
  for (let reads = 0; reads < READS_MAX && encoder.length < FILL_RATIO * output.length; reads++) {
    const fromOffset = source.progress.nextOffset;
    const range = source.next(output, Math.ceil((encoder.length + output.length) / 2));
    // `readItem` skips the ranges that compaction has emptied.
    if (range === undefined || !hasRecordFrom(cursor, range, fromOffset)) break;
    const options = { fromOffset, bytesMax: Number.POSITIVE_INFINITY, atLeastOne: true };
    const { bytes, records } = encodeBatches(encoder, cursor, range, options);
    // The encoder moves to a new arena if the records are larger encoded than stored.
    if (bytes.buffer !== output.buffer) break;
    const recordsSoFar = (encoded?.records ?? 0) + records;
    encoded = { ...source.progress, firstOffset, byteLength: encoder.length, records: recordsSoFar };
  }
  return encoded;
}
