// Parses and resolves offset reset targets: `earliest`, `latest`, `offset:N`, `time:T` and `shift:N`.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import { offsetAfter } from '../../../protocols/records/lag.ts';
import type { InvalidTime } from '../../../storage/base/time-text.ts';
import { AdminError } from '../http/errors.ts';
import { count } from '../http/schemas.ts';
import { parseTimeQuery } from '../http/time-query.ts';
import { DIRECT_READER, startOfLastRecords } from '../records/last-matches.ts';

export type ResetTarget =
  | { readonly kind: 'earliest' | 'latest' }
  | { readonly kind: 'offset' | 'shift'; readonly count: number }
  | { readonly kind: 'time'; readonly timestampMs: number };

/** Fits 10,000 partitions with the longest topic name. */
export const RESET_BODY_BYTES_MAX = 4 * 1024 * 1024;

export const RESET_FORMS =
  'earliest, latest, offset:N, time:T (2026-09-01T00:00:00Z, now, -1h or Unix time), shift:N (negative to rewind)';

const RESET_HINT = `one of ${RESET_FORMS}`;

export function parseResetTarget(to: string, nowMs: number): ResetTarget | Required<InvalidTime> {
  const colon = to.indexOf(':');
  const [kind, value] = [to.slice(0, Math.max(0, colon)), to.slice(colon + 1)];
  if (kind === 'offset' && isInteger(value) && !value.startsWith('-')) return { kind, count: Number(value) };
  if (kind === 'shift' && isInteger(value)) return { kind, count: Number(value) };
  const invalidTarget = { message: `Invalid reset target "${to}"`, hint: RESET_HINT };
  // A bare integer could be an offset, a shift or a time.
  if (kind === 'offset' || kind === 'shift' || isInteger(to)) return invalidTarget;
  const time = parseTimeQuery(kind === 'time' ? value : to, nowMs);
  if ('message' in time) return { hint: RESET_HINT, ...time };
  if (time.kind === 'time') return { kind: 'time', timestampMs: time.timestampMs };
  return time.kind === 'max-timestamp' ? invalidTarget : { kind: time.kind };
}

/** Like {@link parseResetTarget}. @throws AdminError `invalid_request` */
export function readResetTarget(to: string, nowMs: number): ResetTarget {
  const target = parseResetTarget(to, nowMs);
  if ('message' in target)
    throw new AdminError('invalid_request', `to: ${target.message}`, { field: 'to', hint: target.hint });
  return target;
}

export const partitionRequest = count.optional().meta({
  description: 'Resets only this partition of each topic. An offset above 0 needs exactly one partition.',
});

/**
 * Applies {@link partitionRequest}. Each partition has its own offsets, so `offset:N` would skip records in the others.
 * @throws AdminError
 */
export function narrowToPartition(
  all: readonly Partition[],
  number: number | undefined,
  target: ResetTarget,
): readonly Partition[] {
  const selected = number === undefined ? all : all.filter(({ partition }) => partition === number);
  if (number !== undefined && selected.length === 0)
    throw new AdminError('not_found', `the selected topics have no partition ${number}`, {
      field: 'partition',
    });
  if (target.kind === 'offset' && target.count > 0 && selected.length > 1)
    throw new AdminError(
      'invalid_request',
      `offset:${target.count} needs exactly one partition, but ${selected.length} are selected`,
      {
        field: 'partition',
        hint: 'select a topic and a partition (--topic, --partition), or reset to earliest, latest or a time',
      },
    );
  return selected;
}

function isInteger(text: string): boolean {
  return /^[+-]?\d{1,16}$/.test(text) && Number.isSafeInteger(Number(text));
}

/** Resolves a target to a readable offset. Returns undefined for a shift without a committed offset. */
export async function targetOffset(
  hub: Hub,
  partition: Partition,
  target: ResetTarget,
  committed: number | undefined,
): Promise<number | undefined> {
  switch (target.kind) {
    case 'earliest':
      return partition.logStartOffset;
    case 'latest':
      return partition.highWatermark;
    case 'offset':
      return clamp(partition, target.count);
    case 'shift':
      return committed === undefined
        ? undefined
        : clamp(partition, await shifted(hub, partition, committed, target.count));
    case 'time': {
      const record = await partition.offsetForTime(target.timestampMs, 'highWatermark', 'replay');
      return record?.offset ?? partition.highWatermark;
    }
    default:
      throw new TypeError(`unknown target ${target satisfies never}`);
  }
}

/** A rewind counts records. A skip counts as the lag does, because it must also pass records that cannot be read. */
async function shifted(hub: Hub, partition: Partition, offset: number, count: number): Promise<number> {
  if (count >= 0) return offsetAfter(partition, offset, count);
  const search = { hub, upTo: 'highWatermark', reader: DIRECT_READER } as const;
  return startOfLastRecords(partition, clamp(partition, offset), -count, search);
}

function clamp({ logStartOffset, highWatermark }: Partition, offset: number): number {
  return Math.max(logStartOffset, Math.min(highWatermark, offset));
}

export function partitionKey({ topic, partition }: Pick<Partition, 'topic' | 'partition'>): string {
  return `${topic}/${partition}`;
}
