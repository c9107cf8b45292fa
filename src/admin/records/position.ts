// Parses and resolves the bounds of a read. The CLI's ranges use the same syntax.

import type { Partition, Visibility } from '../../../protocols/port/index.ts';
import { unixTimeInsteadOfOffset } from '../../../protocols/records/offset-or-time.ts';
import type { InvalidTime } from '../../../storage/base/time-text.ts';
import { parseTimeQuery } from '../http/time-query.ts';

export type ReadPosition =
  | { readonly kind: 'start' | 'end' }
  | { readonly kind: 'offset'; readonly count: number }
  | { readonly kind: 'before-end'; readonly count: number }
  | { readonly kind: 'time'; readonly timestampMs: number };

export const POSITION_FORMS =
  'start, end, 100 (an offset), -10 (records before the end), @-1h, @2026-09-01T00:00:00Z, @1764000000000';

const POSITION_HINT = `one of ${POSITION_FORMS}`;
/** A reader that pages through a very long log asks for offsets just beyond its ends. */
const PAGING_MARGIN = 1_000_000;

export function parseReadPosition(text: string, nowMs: number): ReadPosition | Required<InvalidTime> {
  // Nineteen digits are a time in nanoseconds.
  if (/^-?\d+$/.test(text) && !/^\d{19}$/.test(text)) return parseOffset(text);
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

/** Reads an offset as Unix time if it is a recent time, and far from the offsets of every log. */
export function withUnixTime(
  position: ReadPosition,
  partitions: readonly Partition[],
  nowMs: number,
): ReadPosition {
  if (position.kind !== 'offset') return position;
  const timestampMs = unixTimeInsteadOfOffset(position.count, partitions, nowMs, PAGING_MARGIN);
  return timestampMs === undefined ? position : { kind: 'time', timestampMs };
}

/** Resolves a position to an offset between the log start and `end`, which is the end offset for `upTo`. */
export async function resolveReadPosition(
  partition: Partition,
  position: Exclude<ReadPosition, { readonly kind: 'before-end' }>,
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
    case 'time': {
      const record = await partition.offsetForTime(position.timestampMs, upTo, 'replay');
      return record === undefined ? end : clamp(record.offset);
    }
    default:
      throw new TypeError(`unknown position ${position satisfies never}`);
  }
}
