// A consumer group's total lag, and the part of it that is unknown for lack of commits.

import * as z from 'zod';
import type { GroupOffset, GroupView, Partition, Topics } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { count } from '../http/schemas.ts';

export interface GroupLag {
  readonly lag: number;
  readonly uncommittedRecords: number;
}

export const uncommittedRecordsSchema = count.optional().meta({
  description:
    "Records in the partitions of a group's topics that have no committed offset. If positive, `lag` is a lower bound.",
});

const uncommittedPartitionSchema = z.strictObject({ topic: z.string(), partition: count, records: count });

export const uncommittedPartitionsSchema = z.array(uncommittedPartitionSchema).optional().meta({
  description:
    "The partitions of a group's topics that have records but no committed offset. `partitions` lists them only if a member owns them.",
});

export function lagIn(partition: Partition | undefined, offset: number | null): number {
  return partition === undefined || offset === null || offset < 0 ? 0 : lagFrom(partition, offset);
}

function recordsIn(partition: Partition | undefined): number {
  return lagIn(partition, partition?.logStartOffset ?? null);
}

/** Counts every partition of the visible topics in which the group has a commit or an assignment. */
export function groupLag(
  topics: Topics,
  { members }: GroupView,
  offsets: readonly GroupOffset[],
  isVisible: (item: { topic: string }) => boolean,
): GroupLag {
  const commitsByTopic = new Map<string, Map<number, number>>();
  for (const { topic } of [...offsets, ...members.flatMap(({ assignment }) => assignment)])
    if (!commitsByTopic.has(topic)) commitsByTopic.set(topic, new Map());
  for (const { topic, partition, committed } of offsets)
    if (committed >= 0) commitsByTopic.get(topic)!.set(partition, committed);
  const totals = { lag: 0, uncommittedRecords: 0 };
  for (const [topic, commits] of commitsByTopic) {
    if (!isVisible({ topic })) continue;
    for (const partition of topics.get(topic)?.partitions ?? []) {
      const committed = commits.get(partition.partition);
      if (committed === undefined) totals.uncommittedRecords += recordsIn(partition);
      else totals.lag += lagIn(partition, committed);
    }
  }
  return totals;
}

/** @param listed the group's partitions that have a commit or an owner, sorted by topic */
export function uncommittedPartitions(
  topics: Topics,
  listed: readonly { topic: string; partition: number; committed: number | null }[],
): z.output<typeof uncommittedPartitionSchema>[] {
  const committedKeys = new Set(
    listed
      .filter(({ committed }) => committed !== null)
      .map(({ topic, partition }) => `${topic}/${partition}`),
  );
  return [...new Set(listed.map(({ topic }) => topic))]
    .flatMap((topic) => topics.get(topic)?.partitions ?? [])
    .map((log) => ({ topic: log.topic, partition: log.partition, records: recordsIn(log) }))
    .filter(({ topic, partition, records }) => records > 0 && !committedKeys.has(`${topic}/${partition}`));
}
