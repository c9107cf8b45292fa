// The `range` assignor gives each subscriber a contiguous range of each topic's partitions. Topics with equal partition
// counts and subscribers are co-partitioned, as stream joins require.

import type { AssignedMember, SubscribedTopic } from './assignor.ts';
import type { Assignment } from './consumer-group.ts';

export function assignRanges(members: readonly AssignedMember[]): ReadonlyMap<string, Assignment> {
  const assigned = new Map(members.map(({ memberId }) => [memberId, new Map<string, readonly number[]>()]));
  for (const [topic, subscribers] of subscribersByTopic(members)) {
    const quota = Math.floor(topic.partitions / subscribers.length);
    const remainder = topic.partitions % subscribers.length;
    let next = 0;
    for (const [index, { memberId }] of subscribers.entries()) {
      const count = quota + (index < remainder ? 1 : 0);
      const first = next;
      if (count > 0)
        assigned.get(memberId)?.set(
          topic.topicId,
          Array.from({ length: count }, (_, i) => first + i),
        );
      next += count;
    }
  }
  return assigned;
}

/** Static members sort by instance id, so they keep their position across restarts. */
function subscribersByTopic(members: readonly AssignedMember[]): Map<SubscribedTopic, AssignedMember[]> {
  const sorted = [...members].sort((a, b) => compare(sortKey(a), sortKey(b)));
  const topics = new Map<string, SubscribedTopic>();
  const subscribers = new Map<SubscribedTopic, AssignedMember[]>();
  for (const member of sorted) {
    for (const subscribed of member.topics) {
      const topic = topics.get(subscribed.topicId) ?? subscribed;
      topics.set(topic.topicId, topic);
      const list = subscribers.get(topic);
      if (list === undefined) subscribers.set(topic, [member]);
      else list.push(member);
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
