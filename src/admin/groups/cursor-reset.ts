// The request, result and steps that the resets of sinks and bridges share.

import * as z from 'zod';
import type { Hub, Partition, Principal, Span, SpanCount } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError } from '../http/errors.ts';
import { count, topicParam } from '../http/schemas.ts';
import { countFields, countRequest, spanOf } from './reset-counts.ts';
import {
  narrowToPartition,
  partitionKey,
  partitionRequest,
  RESET_FORMS,
  type ResetTarget,
  readResetTarget,
  targetOffset,
} from './reset-target.ts';

const LOOKUP_CONCURRENCY = 32;

interface Position {
  readonly partition: Partition;
  readonly offset: number;
}

interface Move extends Position {
  readonly reset: ResetTarget;
}

interface Cursors {
  /** Returns the positions in the requested topics. */
  read(): readonly Position[] | Promise<readonly Position[]>;
  count(spans: readonly Span[]): Promise<readonly SpanCount[]>;
  /** Throws if the cursors must not be moved there. A dry run calls it too. */
  check?(positions: readonly Position[]): Promise<void>;
  write(positions: readonly Position[]): Promise<void>;
}

export const cursorResetBody = z.strictObject({
  to: z.string().max(256).meta({ description: RESET_FORMS }),
  topics: z
    .array(topicParam)
    .min(1)
    .max(1000)
    .optional()
    .meta({ description: 'Default: all that are copied.' }),
  partition: partitionRequest,
  partitions: z
    .array(z.strictObject({ topic: topicParam, partition: count, offset: count }))
    .min(1)
    .optional()
    .meta({
      description:
        'Moves only these partitions, and overrides `to`, for example with the result of a dry run.',
    }),
  dryRun: z.boolean().optional().meta({ description: 'Returns the result without applying it.' }),
  count: countRequest,
});

export const cursorResetResult = z.strictObject({
  name: z.string(),
  dryRun: z.boolean(),
  partitions: z.array(
    z.strictObject({ topic: z.string(), partition: count, before: count, after: count, ...countFields }),
  ),
});
export type CursorReset = z.output<typeof cursorResetResult>;

export async function resetCursors(
  hub: Hub,
  principal: Principal,
  body: z.output<typeof cursorResetBody>,
  cursors: Cursors,
): Promise<Omit<CursorReset, 'name'>> {
  const { to, topics, dryRun = false, count: isCounted } = body;
  requireAccess(hub.access, principal, 'describe', 'cluster', hub.cluster.clusterId);
  const reset = readResetTarget(to, hub.clock.now());
  for (const topic of topics ?? []) requireAccess(hub.access, principal, 'read', 'topic', topic);
  const stale = new Set(await hub.cluster.multiNode?.dataPlane.refreshOffsets());
  const moves = selectMoves(await cursors.read(), reset, body);
  for (const { partition } of moves) {
    requireAccess(hub.access, principal, 'read', 'topic', partition.topic);
    // Offsets are clamped to the log, so a stale end would rewind the cursor.
    if (stale.has(partition) || partition.openError !== undefined)
      throw new AdminError('not_ready', `partition ${partitionKey(partition)} has no available leader`);
  }
  const after = await mapConcurrently(moves, LOOKUP_CONCURRENCY, (move) => resolve(hub, move));
  const spans = after.map(({ partition, offset }, index) => spanOf(partition, moves[index]!.offset, offset));
  const counts = isCounted ? await cursors.count(spans) : [];
  await cursors.check?.(after);
  if (!dryRun) await cursors.write(after);
  const partitions = after.map(({ partition: { topic, partition }, offset }, index) => ({
    topic,
    partition,
    before: moves[index]!.offset,
    after: offset,
    ...counts[index],
  }));
  return { dryRun, partitions };
}

/** @param subject names the owner of the positions in an error, such as `sink "warehouse"` */
export function selectTopics(
  subject: string,
  positions: readonly Position[],
  topics: readonly string[] | undefined,
): readonly Position[] {
  if (topics === undefined) return positions;
  const copied = new Set(positions.map(({ partition }) => partition.topic));
  const other = topics.find((topic) => !copied.has(topic));
  if (other !== undefined)
    throw new AdminError('not_found', `${subject} does not copy topic "${other}"`, { field: 'topics' });
  const selected = new Set(topics);
  return positions.filter(({ partition }) => selected.has(partition.topic));
}

function selectMoves(
  positions: readonly Position[],
  reset: ResetTarget,
  { partition: number, partitions: offsets }: z.output<typeof cursorResetBody>,
): Move[] {
  const byKey = new Map(positions.map((position) => [partitionKey(position.partition), position]));
  if (offsets === undefined) {
    const all = positions.map(({ partition }) => partition);
    return narrowToPartition(all, number, reset).map((each) => ({
      ...byKey.get(partitionKey(each))!,
      reset,
    }));
  }
  return offsets.map((requested) => {
    const key = partitionKey(requested);
    const position = byKey.get(key);
    if (position === undefined)
      throw new AdminError('invalid_request', `partition ${key} is not copied, or is listed twice`, {
        field: 'partitions',
      });
    byKey.delete(key);
    return { ...position, reset: { kind: 'offset', count: requested.offset } };
  });
}

async function resolve(hub: Hub, { partition, offset, reset }: Move): Promise<Position> {
  try {
    return { partition, offset: (await targetOffset(hub, partition, reset, offset))! };
  } catch (cause) {
    throw new AdminError('storage', `partition ${partitionKey(partition)} cannot be read`, {
      field: 'to',
      cause,
    });
  }
}
