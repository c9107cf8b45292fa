// The `uniform` assignor balances partition counts first and keeps existing assignments second. With identical
// subscriptions, counts differ by at most one. Otherwise partitions move from the most to the least loaded subscriber
// of each topic while that improves the balance.

import type { AssignedMember, SubscribedTopic } from './assignor.ts';
import { type Assignment, NO_PARTITIONS } from './consumer-group.ts';

export function assignUniformly(members: readonly AssignedMember[]): ReadonlyMap<string, Assignment> {
  const builders = members.map((member) => new AssignmentBuilder(member));
  const states = createTopicStates(members);
  keepPrevious(builders, states);
  const firstSubscription = members[0]?.topics;
  if (members.every(({ topics }) => topics === firstSubscription)) assignHomogeneous(builders, states);
  else assignHeterogeneous(builders, states);
  return new Map(builders.map((builder) => [builder.member.memberId, builder.assignment()]));
}

/** One member's assignment under construction. Copy-on-write, because most members keep their partitions. */
class AssignmentBuilder {
  readonly member: AssignedMember;
  #previousAssignment: Assignment;
  #modifiedAssignment: Map<string, number[]> | undefined;
  count = 0;

  constructor(member: AssignedMember) {
    this.member = member;
    this.#previousAssignment = NO_PARTITIONS;
  }

  /** Keeps the entire previous assignment without copying it. */
  keep(previous: Assignment, count: number): void {
    this.#previousAssignment = previous;
    this.count = count;
  }

  add(topicId: string, partition: number): void {
    const partitions = this.#mutableAssignment();
    partitions.getOrInsert(topicId, []).push(partition);
    this.count++;
  }

  /** Removes the last partition of the given topic, or of any topic. */
  take(topicId?: string): { readonly topicId: string; readonly partition: number } | undefined {
    const partitions = this.#mutableAssignment();
    for (const candidateId of topicId === undefined ? [...partitions.keys()].reverse() : [topicId]) {
      const list = partitions.get(candidateId);
      const partition = list?.pop();
      if (partition === undefined) continue;
      if (list?.length === 0) partitions.delete(candidateId);
      this.count--;
      return { topicId: candidateId, partition };
    }
    return undefined;
  }

  has(topicId: string): boolean {
    return (this.#modifiedAssignment ?? this.#previousAssignment).has(topicId);
  }

  assignment(): Assignment {
    for (const list of this.#modifiedAssignment?.values() ?? []) list.sort((a, b) => a - b);
    return this.#modifiedAssignment ?? this.#previousAssignment;
  }

  #mutableAssignment(): Map<string, number[]> {
    this.#modifiedAssignment ??= new Map(
      [...this.#previousAssignment].map(([topicId, partitions]) => [topicId, [...partitions]]),
    );
    return this.#modifiedAssignment;
  }
}

interface TopicState {
  readonly topic: SubscribedTopic;
  readonly isTaken: Uint8Array;
}

function createTopicStates(members: readonly AssignedMember[]): ReadonlyMap<string, TopicState> {
  const states = new Map<string, TopicState>();
  for (const topics of new Set(members.map((member) => member.topics))) {
    for (const topic of topics) {
      if (!states.has(topic.topicId))
        states.set(topic.topicId, { topic, isTaken: new Uint8Array(topic.partitions) });
    }
  }
  return states;
}

/** Members keep their partitions of topics they still subscribe to. The first owner wins a conflict. */
function keepPrevious(builders: readonly AssignmentBuilder[], states: ReadonlyMap<string, TopicState>): void {
  const topicIdsBySubscription = new Map<readonly SubscribedTopic[], ReadonlySet<string>>();
  for (const builder of builders) {
    const { topics, previous } = builder.member;
    const topicIds = topicIdsBySubscription.getOrInsertComputed(
      topics,
      () => new Set(topics.map(({ topicId }) => topicId)),
    );
    const findTopicState = (topicId: string) => (topicIds.has(topicId) ? states.get(topicId) : undefined);
    const count = countIfAllFree(previous, findTopicState);
    if (count !== undefined) builder.keep(previous, count);
    for (const [topicId, partitions] of previous) {
      const state = findTopicState(topicId);
      if (state === undefined) continue;
      for (const partition of partitions) {
        if (state.isTaken[partition] !== 0) continue;
        state.isTaken[partition] = 1;
        if (count === undefined) builder.add(topicId, partition);
      }
    }
  }
}

/** Returns the partition count if all partitions exist and are sorted, unique and unassigned. */
function countIfAllFree(
  assignment: Assignment,
  findTopicState: (topicId: string) => TopicState | undefined,
): number | undefined {
  let count = 0;
  for (const [topicId, partitions] of assignment) {
    const isTaken = findTopicState(topicId)?.isTaken;
    if (isTaken === undefined) return undefined;
    let previousPartition = -1;
    for (const partition of partitions) {
      if (partition <= previousPartition || isTaken[partition] !== 0) return undefined;
      previousPartition = partition;
    }
    count += partitions.length;
  }
  return count;
}

function* unassignedPartitions(
  states: Iterable<TopicState>,
): Generator<{ readonly topicId: string; readonly partition: number }> {
  for (const { topic, isTaken } of states) {
    for (let partition = 0; partition < topic.partitions; partition++)
      if (isTaken[partition] === 0) yield { topicId: topic.topicId, partition };
  }
}

function assignHomogeneous(
  builders: readonly AssignmentBuilder[],
  states: ReadonlyMap<string, TopicState>,
): void {
  let totalPartitions = 0;
  for (const { topic } of states.values()) totalPartitions += topic.partitions;
  const minQuota = Math.floor(totalPartitions / Math.max(1, builders.length));
  let remainder = totalPartitions % Math.max(1, builders.length);
  const freePartitions = [...unassignedPartitions(states.values())].reverse();
  for (const builder of builders) {
    // Members that already have an extra partition keep it.
    const quota = builder.count > minQuota && remainder > 0 ? minQuota + 1 : minQuota;
    if (quota > minQuota) remainder--;
    while (builder.count > quota) {
      const revokedPartition = builder.take();
      if (revokedPartition === undefined) break;
      freePartitions.push(revokedPartition);
    }
  }
  for (const builder of builders) {
    let quota = minQuota;
    if (builder.count <= minQuota && remainder > 0) {
      quota = minQuota + 1;
      remainder--;
    }
    while (builder.count < quota) {
      const next = freePartitions.pop();
      if (next === undefined) break;
      builder.add(next.topicId, next.partition);
    }
  }
}

/** Balancing always converges, but is capped to bound the time. */
const BALANCING_PASSES_MAX = 8;
/** Above this many topic subscriptions, partitions are assigned round-robin instead of balanced. */
const BALANCED_SUBSCRIPTIONS_MAX = 200_000;

function assignHeterogeneous(
  builders: readonly AssignmentBuilder[],
  states: ReadonlyMap<string, TopicState>,
): void {
  const subscribers = new Map<string, AssignmentBuilder[]>();
  let subscriptions = 0;
  for (const builder of builders) {
    subscriptions += builder.member.topics.length;
    for (const { topicId } of builder.member.topics) {
      subscribers.getOrInsert(topicId, []).push(builder);
    }
  }
  if (subscriptions > BALANCED_SUBSCRIPTIONS_MAX) {
    let next = 0;
    for (const { topicId, partition } of unassignedPartitions(states.values())) {
      const list = subscribers.get(topicId) ?? [];
      list[next++ % list.length]?.add(topicId, partition);
    }
    return;
  }
  // Assign the topics with the fewest subscribers first.
  const sortedTopics = [...states.values()].sort(
    (a, b) =>
      (subscribers.get(a.topic.topicId)?.length ?? 0) - (subscribers.get(b.topic.topicId)?.length ?? 0),
  );
  for (const state of sortedTopics) assignUnassigned(state, subscribers.get(state.topic.topicId) ?? []);
  for (let pass = 0; pass < BALANCING_PASSES_MAX; pass++) {
    let hasMoved = false;
    for (const { topic } of sortedTopics) {
      if (balance(topic.topicId, subscribers.get(topic.topicId) ?? [])) hasMoved = true;
    }
    if (!hasMoved) return;
  }
}

/** Gives a topic's unassigned partitions to its least loaded subscribers. */
function assignUnassigned(state: TopicState, subscribers: readonly AssignmentBuilder[]): void {
  const freePartitions = [...unassignedPartitions([state])];
  if (freePartitions.length === 0 || subscribers.length === 0) return;
  const byCount = [...subscribers].sort((a, b) => a.count - b.count);
  let next = 0;
  for (const { topicId, partition } of freePartitions) {
    byCount[next]?.add(topicId, partition);
    // Advance while the following member has fewer partitions; otherwise start over.
    const nextMember = byCount[next + 1];
    const currentCount = byCount[next]?.count ?? 0;
    next = nextMember !== undefined && nextMember.count < currentCount ? next + 1 : 0;
  }
}

/** Moves one topic's partitions from its most to its least loaded subscribers. */
function balance(topicId: string, subscribers: readonly AssignmentBuilder[]): boolean {
  if (subscribers.length < 2) return false;
  const byCount = [...subscribers].sort((a, b) => b.count - a.count);
  let hasMoved = false;
  let leastLoaded = byCount.length - 1;
  for (const [index, donor] of byCount.entries()) {
    while (donor.has(topicId)) {
      while (leastLoaded > index && (byCount[leastLoaded]?.count ?? 0) + 1 >= donor.count) leastLoaded--;
      const recipient = byCount[leastLoaded];
      if (recipient === undefined || leastLoaded <= index || recipient.count + 1 >= donor.count) break;
      const revokedPartition = donor.take(topicId);
      if (revokedPartition === undefined) break;
      recipient.add(topicId, revokedPartition.partition);
      hasMoved = true;
    }
    leastLoaded = byCount.length - 1;
  }
  return hasMoved;
}
