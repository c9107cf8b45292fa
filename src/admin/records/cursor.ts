// The opaque cursor that continues a range read. It encodes the topic ID and each partition's remaining offsets.
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import * as z from 'zod';
import { invalidCursorError } from '../http/paging.ts';

/** The unread offsets of a partition. `to` is exclusive. */
export interface PartitionSpan {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

/** Limits decompression, because the cursor is untrusted input. */
const CURSOR_BYTES_MAX = 4 * 1024 * 1024;

const offset = z.int().min(0);
const cursorSchema = z.tuple([z.string(), z.array(z.tuple([offset, offset, offset]))]);

export function writeRecordCursor(topicId: string, spans: readonly PartitionSpan[]): string {
  const text = JSON.stringify([topicId, spans.map(({ partition, from, to }) => [partition, from, to])]);
  return deflateRawSync(text).toString('base64url');
}

/** @throws AdminError if the cursor is malformed or belongs to another topic */
export function readRecordCursor(cursor: string, topicId: string): readonly PartitionSpan[] {
  const parsed = cursorSchema.safeParse(decompress(cursor));
  if (!parsed.success || parsed.data[0] !== topicId) throw invalidCursorError();
  return parsed.data[1].map(([partition, from, to]) => ({ partition, from, to }));
}

function decompress(cursor: string): unknown {
  try {
    const bytes = Buffer.from(cursor, 'base64url');
    return JSON.parse(inflateRawSync(bytes, { maxOutputLength: CURSOR_BYTES_MAX }).toString());
  } catch {
    throw invalidCursorError();
  }
}
