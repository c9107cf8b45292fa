// The `range` assignor gives each subscriber a contiguous range of each topic's partitions. Topics with equal partition
// counts and subscribers are co-partitioned, as stream joins require.

import type { AssignedMember, SubscribedTopic } from './assignor.ts';
import type { Assignment } from './consumer-group.ts';

export function assignRanges(members: readonly AssignedMember[]): ReadonlyMap<string, Assignment> {
  const assignments = new Map(
    members.map(({ memberId }) => [memberId, new Map<string, readonly number[]>()]),
  );
  for (const [topic, subscribers] of subscribersByTopic(members)) {
    const quota = Math.floor(topic.partitions / subscribers.length);
    const remainder = topic.partitions % subscribers.length;
    let nextPartition = 0;
    for (const [index, { memberId }] of subscribers.entries()) {
      const count = quota + (index < remainder ? 1 : 0);
      const firstPartition = nextPartition;
      if (count > 0)
        assignments.get(memberId)?.set(
          topic.topicId,
          Array.from({ length: count }, (_, i) => firstPartition + i),
        );
      nextPartition += count;
    }
  }
  return assignments;
}

/** Static members sort by instance id, so they keep their position across restarts. */
function subscribersByTopic(members: readonly AssignedMember[]): Map<SubscribedTopic, AssignedMember[]> {
  const sorted = [...members].sort((a, b) => compare(sortKey(a), sortKey(b)));
  const topics = new Map<string, SubscribedTopic>();
  const subscribers = new Map<SubscribedTopic, AssignedMember[]>();
  for (const member of sorted) {
    for (const subscribedTopic of member.topics) {
      const topic = topics.get(subscribedTopic.topicId) ?? subscribedTopic;
      topics.set(topic.topicId, topic);
      subscribers.getOrInsert(topic, []).push(member);
    }
  }
  return subscribers;
}

function sortKey({ instanceId, memberId }: AssignedMember): string {
  return instanceId === null ? `1${memberId}` : `0${instanceId}`;
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
