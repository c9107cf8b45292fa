// The opaque cursor that continues a range read. It encodes the topic ID, each partition's remaining offsets and any times.
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import * as z from 'zod';
import { invalidCursorError } from '../http/paging.ts';
import type { TimeRange } from './time-range.ts';

/** The unread offsets of a partition. `to` is exclusive. */
export interface PartitionSpan {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

/** The records that a read has yet to return. */
export interface RecordSelection {
  readonly spans: readonly PartitionSpan[];
  readonly times: TimeRange | undefined;
}

/** Limits decompression, because the cursor is untrusted input. */
const CURSOR_BYTES_MAX = 4 * 1024 * 1024;

const offset = z.int().min(0);
const time = z.number().nullable();
const cursorSchema = z.tuple([
  z.string(),
  z.array(z.tuple([offset, offset, offset])),
  z.tuple([time, time]).optional(),
]);

export function writeRecordCursor(topicId: string, { spans, times }: RecordSelection): string {
  const offsets = spans.map(({ partition, from, to }) => [partition, from, to]);
  const text = JSON.stringify(times === undefined ? [topicId, offsets] : [topicId, offsets, times]);
  return deflateRawSync(text).toString('base64url');
}

/** @throws AdminError if the cursor is malformed or belongs to another topic */
export function readRecordCursor(cursor: string, topicId: string): RecordSelection {
  const parsed = cursorSchema.safeParse(decompress(cursor));
  if (!parsed.success || parsed.data[0] !== topicId) throw invalidCursorError();
  const [, offsets, times] = parsed.data;
  return { spans: offsets.map(([partition, from, to]) => ({ partition, from, to })), times };
}

function decompress(cursor: string): unknown {
  try {
    const bytes = Buffer.from(cursor, 'base64url');
    return JSON.parse(inflateRawSync(bytes, { maxOutputLength: CURSOR_BYTES_MAX }).toString());
  } catch {
    throw invalidCursorError();
  }
}
