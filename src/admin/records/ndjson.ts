// Streams records as NDJSON with backpressure. The last line holds totals, the next cursor and any error.

import * as z from 'zod';
import type { Hub, Mapping } from '../../../protocols/port/index.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Decoder } from '../decoding/decoding.ts';
import type { HttpCounters } from '../http/counters.ts';
import { AdminError } from '../http/errors.ts';
import { count } from '../http/schemas.ts';
import { type PartitionSpan, writeRecordCursor } from './cursor.ts';
import { type RecordEncodings, recordJson, recordSchema } from './json.ts';
import type { RecordMerge } from './merge.ts';
import { mqttTopicMember } from './mqtt-topic.ts';
import type { ReadBudget } from './source.ts';
import type { TimeRange } from './time-range.ts';

const CHUNK_CHARACTERS = 64 * 1024;

const endSchema = z
  .strictObject({
    end: z.strictObject({
      records: count.meta({ description: 'Records returned.' }),
      scannedBytes: count.meta({ description: 'Log bytes scanned, including non-matching records.' }),
      scannedOffsets: count
        .optional()
        .meta({ description: 'With `scanBytes`: the offsets that this response covers.' }),
      remainingOffsets: count
        .optional()
        .meta({ description: 'With `scanBytes`: the offsets left in the range.' }),
      range: z
        .string()
        .optional()
        .meta({ description: 'With `scanBytes`: a `cursor` that reads the range of this request again.' }),
      topicId: z.string().optional().meta({ description: 'With `scanBytes`: the ID of the topic.' }),
      next: z.string().nullable().meta({ description: 'The next `cursor`; null at the end of the range.' }),
      warning: z
        .string()
        .optional()
        .meta({ description: 'If the range begins before the log or is reversed.' }),
      heldPartitions: z.array(count).optional().meta({
        description:
          'In the first response: the partitions in which an open transaction holds later records back.',
      }),
      error: z
        .strictObject({ code: z.string(), message: z.string() })
        .optional()
        .meta({ description: 'The error that ended the read early.' }),
    }),
  })
  .meta({
    id: 'RecordsEnd',
    description: 'The last line of a read.',
    examples: [{ end: { records: 50, scannedBytes: 81920, next: null } }],
  });
export type RecordsEnd = z.output<typeof endSchema>['end'];

export const recordLineSchema = z
  .union([recordSchema, endSchema])
  .meta({ id: 'RecordLine', description: 'A record or the final summary.' });

export interface RecordLinesOptions {
  readonly counters: Pick<HttpCounters, 'recordsDelivered'>;
  readonly mapping: Mapping;
  readonly topic: string;
  readonly topicId: string;
  readonly times: TimeRange | undefined;
  readonly warning: string | undefined;
  readonly heldPartitions: readonly number[] | undefined;
  /** Adds `arrivedAtMs` to the records whose source has a stamp. */
  readonly arrivals: Pick<Hub['arrivals'], 'timeOf'>;
  readonly merge: RecordMerge;
  readonly budget: ReadBudget;
  /** The initial scan budget. */
  readonly bytesMax: number;
  /** The requested spans, if progress is to be reported. */
  readonly requestedSpans?: readonly PartitionSpan[] | undefined;
  /** Maximum records to return. */
  readonly limit: number;
  readonly encodings: RecordEncodings;
  readonly decoder?: Decoder | undefined;
  /** Checked before each chunk, because a slow client can keep a read open indefinitely. */
  isAuthorized(): boolean;
  /** Called with the length of each chunk, before it is sent. */
  onChunk(length: number): void;
  onError(error: unknown): void;
}

/** Yields chunks of lines. */
export async function* recordLines(options: RecordLinesOptions): AsyncGenerator<string, void> {
  const { merge, budget, limit, decoder } = options;
  const topicJson = JSON.stringify(options.topic);
  let records = 0;
  let chunk = '';
  let error: AdminError | undefined;
  try {
    for (let source = merge.current; source !== undefined && !budget.isCancelled; source = merge.current) {
      if (chunk === '' && !options.isAuthorized()) {
        error = new AdminError('forbidden', 'access was revoked');
        break;
      }
      const { partition } = source.partition;
      const decoding = decoder?.members(source.cursor, partition);
      const members =
        mqttTopicMember(options.mapping, source.cursor, options.topic, partition) +
        (source.arrivalStamp > 0 ? `,"arrivedAtMs":${options.arrivals.timeOf(source.arrivalStamp)}` : '') +
        (decoding === undefined ? '' : await decoding);
      chunk += `${recordJson(source.cursor, topicJson, partition, options.encodings, members)}\n`;
      records++;
      options.counters.recordsDelivered++;
      if (records === limit || decoder?.isExhausted) {
        merge.stop();
        break;
      }
      const pendingRead = merge.next();
      if (chunk.length >= CHUNK_CHARACTERS) {
        // The read can fail before it is awaited below, and an unhandled rejection would end the process.
        pendingRead?.catch(() => undefined);
        options.onChunk(chunk.length);
        yield chunk;
        chunk = '';
        await nextSlice('queries');
      }
      if (pendingRead !== undefined) await pendingRead;
    }
  } catch (thrown) {
    options.onError(thrown);
    error = thrown instanceof AdminError ? thrown : new AdminError('internal', 'internal error during read');
  } finally {
    // Also runs when the client disconnects.
    merge.close();
  }
  const { remainingSpans } = merge;
  const { topicId, times, requestedSpans } = options;
  const cursorOf = (spans: readonly PartitionSpan[]): string => writeRecordCursor(topicId, { spans, times });
  const end = {
    records,
    scannedBytes: options.bytesMax - budget.bytesLeft,
    ...(requestedSpans && {
      ...scanProgress(requestedSpans, remainingSpans),
      range: cursorOf(requestedSpans),
      topicId,
    }),
    next: remainingSpans.length === 0 ? null : cursorOf(remainingSpans),
    warning: options.warning,
    heldPartitions: options.heldPartitions,
    ...(error === undefined ? {} : { error: { code: error.code, message: error.message } }),
  };
  options.onChunk(chunk.length);
  yield `${chunk}${JSON.stringify({ end })}\n`;
}

function scanProgress(requestedSpans: readonly PartitionSpan[], remainingSpans: readonly PartitionSpan[]) {
  const countOffsets = (spans: readonly PartitionSpan[]) =>
    spans.reduce((sum, { from, to }) => sum + Math.max(0, to - from), 0);
  return {
    scannedOffsets: countOffsets(requestedSpans) - countOffsets(remainingSpans),
    remainingOffsets: countOffsets(remainingSpans),
  };
}
