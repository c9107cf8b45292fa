// A consumer group's total lag, and the part of it that is unknown for lack of commits.
import type { GroupOffset, GroupView, Partition, Topics } from '../../../protocols/port/index.ts';
import { count } from '../http/schemas.ts';

export interface GroupLag {
  readonly lag: number;
  readonly uncommittedRecords: number;
}

export const uncommittedRecordsSchema = count.optional().meta({
  description:
    "Records in the partitions of a group's topics that have no committed offset. If positive, `lag` is a lower bound.",
});

export function lagIn(partition: Partition | undefined, offset: number | null): number {
  return partition === undefined || offset === null || offset < 0
    ? 0
    : Math.max(0, partition.highWatermark - offset);
}

export function recordsIn(partition: Partition | undefined): number {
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
