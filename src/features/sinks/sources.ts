// Selects the partitions that a sink copies, and gives new ones their first cursor.
import { isDeepStrictEqual } from 'node:util';
import type { Hub, Partition, SinkOptions, TopicView } from '../../../protocols/port/index.ts';
import type { CursorChange, CursorTable } from './cursor-table.ts';
import { Undelivered } from './undelivered.ts';

export function isSource({ topics, deadLetterTopic }: SinkOptions, topic: TopicView): boolean {
  return !topic.internal && topic.name !== deadLetterTopic && matchesAny(topics, topic.name);
}

export function sourcePartitions(hub: Hub, sink: SinkOptions): Partition[] {
  return hub.topics.list().flatMap((topic) => (isSource(sink, topic) ? topic.partitions : []));
}

/** The names and prefixes that select no topic, and may be misspelt. */
export function unmatchedPatterns(hub: Hub, sink: SinkOptions): string[] {
  const sources = hub.topics.list().filter((topic) => isSource(sink, topic));
  return sink.topics.filter((pattern) => !sources.some(({ name }) => matchesAny([pattern], name)));
}

export function matchesAny(patterns: readonly string[], name: string): boolean {
  return patterns.some((pattern) =>
    pattern.endsWith('*') ? name.startsWith(pattern.slice(0, -1)) : name === pattern,
  );
}

/**
 * Applies `from` to the topics that the sink selects for the first time, and drops the cursors of deleted topics.
 * Afterwards, a partition without a cursor is newer than the sink and starts at offset 0. Throws if it must be retried.
 * @param counted the deleted partitions whose losses an earlier attempt has added
 */
export async function initializeCursors(
  hub: Hub,
  sink: SinkOptions,
  table: CursorTable,
  counted: Set<string>,
): Promise<void> {
  const knownPatterns = table.patternsOf(sink.name);
  const hasNewPatterns = !isDeepStrictEqual(knownPatterns, sink.topics);
  const { multiNode } = hub.cluster;
  const isCurrent = multiNode === undefined || (await hub.cluster.sync());
  if (hasNewPatterns && !isCurrent)
    throw new Error('The sink cannot list its topics while etcd is unreachable.');
  const stale = new Set(hasNewPatterns && multiNode ? await multiNode.dataPlane.refreshOffsets() : []);
  const changes: CursorChange[] = [];
  for (const partition of sourcePartitions(hub, sink)) {
    if (matchesAny(knownPatterns, partition.topic) || table.cursorOf(sink.name, partition)) continue;
    const isLatest = sink.from === 'latest';
    if (isLatest && (stale.has(partition) || partition.openError !== undefined))
      throw new Error(
        `The end of ${partition.topic}-${partition.partition} is unknown, because it has no leader.`,
      );
    const offset = isLatest ? partition.lastStableOffset : partition.logStartOffset;
    changes.push([partition, { offset, start: offset }]);
  }
  for (const partition of isCurrent ? table.partitionsOf(sink.name) : []) {
    if (hub.topics.getById(partition.topicId) !== undefined) continue;
    changes.push([partition, null]);
    const key = `${partition.topicId}/${partition.partition}`;
    if (counted.has(key)) continue;
    counted.add(key);
    // The topic was deleted while the sink was not running, so its end is unknown.
    const { lost = 0, deadLetters } = table.cursorOf(sink.name, partition)!;
    const losses = new Undelivered(table.givenUpOf(sink.name, partition), lost, deadLetters).afterDeletion(0);
    hub.losses.add({ kind: 'sink', name: sink.name }, { ...losses, unknown: 1 });
  }
  await table.write(sink.name, changes, hasNewPatterns ? sink.topics : undefined);
}
