// Parses and resolves the bounds of a read. The CLI's ranges use the same syntax.

import type { Partition, Visibility } from '../../../protocols/port/index.ts';
import { offsetBefore } from '../../../protocols/records/lag.ts';
import { type InvalidTime, isRecentTime } from '../../../storage/base/time-spec.ts';
import { parseTimeQuery } from '../http/time-query.ts';

export type ReadPosition =
  | { readonly kind: 'start' | 'end' }
  | { readonly kind: 'offset' | 'before-end'; readonly count: number }
  | { readonly kind: 'time'; readonly timestampMs: number };

export const POSITION_FORMS =
  'start, end, 100 (an offset), -10 (relative to the end), @-1h, @2026-09-01T00:00:00Z, @1764000000000';

const POSITION_HINT = `one of ${POSITION_FORMS}`;

export function parseReadPosition(text: string, nowMs: number): ReadPosition | Required<InvalidTime> {
  if (/^-?\d+$/.test(text)) return parseOffset(text);
  const query = parseTimeQuery(text, nowMs);
  if ('message' in query) return { hint: POSITION_HINT, ...query };
  if (query.kind === 'earliest') return { kind: 'start' };
  if (query.kind === 'latest') return { kind: 'end' };
  if (query.kind === 'time') return { kind: 'time', timestampMs: query.timestampMs };
  return { message: `Invalid position "${text}"`, hint: POSITION_HINT };
}

function parseOffset(text: string): ReadPosition | Required<InvalidTime> {
  const count = Math.abs(Number(text));
  if (!Number.isSafeInteger(count))
    return { message: `Offset ${text} is too large`, hint: `at most ${Number.MAX_SAFE_INTEGER}` };
  return text.startsWith('-') ? { kind: 'before-end', count } : { kind: 'offset', count };
}

/**
 * Reads an offset as Unix seconds or milliseconds if it is a recent time, and over twice the end of every log.
 * A reader that pages through a very long log asks for offsets just beyond its end.
 */
export function withUnixTime(
  position: ReadPosition,
  partitions: readonly Pick<Partition, 'highWatermark'>[],
  nowMs: number,
): ReadPosition {
  if (position.kind !== 'offset') return position;
  const { count } = position;
  const timestampMs = [count, count * 1000].find((timeMs) => isRecentTime(timeMs, nowMs));
  return timestampMs !== undefined && partitions.every(({ highWatermark }) => count > 2 * highWatermark)
    ? { kind: 'time', timestampMs }
    : position;
}

/** Resolves a position to an offset between the log start and `end`, which is the end offset for `upTo`. */
export async function resolveReadPosition(
  partition: Partition,
  position: ReadPosition,
  end: number,
  upTo: Visibility,
): Promise<number> {
  const start = Math.min(partition.logStartOffset, end);
  const clamp = (offset: number): number => Math.max(start, Math.min(end, offset));
  switch (position.kind) {
    case 'start':
      return start;
    case 'end':
      return end;
    case 'offset':
      return clamp(position.count);
    case 'before-end':
      return clamp(offsetBefore(partition, end, position.count));
    case 'time': {
      const record = await partition.offsetForTime(position.timestampMs, upTo, 'replay');
      return record === undefined ? end : clamp(record.offset);
    }
    default:
      throw new TypeError(`unknown position ${position satisfies never}`);
  }
}
