// The `uniform` assignor balances partition counts first and keeps existing assignments second. With identical
// subscriptions, counts differ by at most one. Otherwise partitions move from the most to the least loaded subscriber
// of each topic while that improves the balance.

import type { AssignedMember, SubscribedTopic } from './assignor.ts';
import { type Assignment, NO_PARTITIONS } from './consumer-group.ts';

export function assignUniformly(members: readonly AssignedMember[]): ReadonlyMap<string, Assignment> {
  const builders = members.map((member) => new AssignmentBuilder(member));
  const states = topicStatesOf(members);
  keepPrevious(builders, states);
  const first = members[0]?.topics;
  if (members.every(({ topics }) => topics === first)) assignHomogeneous(builders, states);
  else assignHeterogeneous(builders, states);
  return new Map(builders.map((builder) => [builder.member.memberId, builder.assignment()]));
}

/** One member's assignment under construction. Copy-on-write, because most members keep their partitions. */
class AssignmentBuilder {
  readonly member: AssignedMember;
  #kept: Assignment;
  #changed: Map<string, number[]> | undefined;
  count = 0;

  constructor(member: AssignedMember) {
    this.member = member;
    this.#kept = NO_PARTITIONS;
  }

  /** Keeps the entire previous assignment without copying it. */
  keep(previous: Assignment, count: number): void {
    this.#kept = previous;
    this.count = count;
  }

  add(topicId: string, partition: number): void {
    const partitions = this.#partitions();
    const list = partitions.get(topicId);
    if (list === undefined) partitions.set(topicId, [partition]);
    else list.push(partition);
    this.count++;
  }

  /** Removes the last partition of the given topic, or of any topic. */
  take(topicId?: string): { readonly topicId: string; readonly partition: number } | undefined {
    const partitions = this.#partitions();
    for (const from of topicId === undefined ? [...partitions.keys()].reverse() : [topicId]) {
      const list = partitions.get(from);
      const partition = list?.pop();
      if (partition === undefined) continue;
      if (list?.length === 0) partitions.delete(from);
      this.count--;
      return { topicId: from, partition };
    }
    return undefined;
  }

  has(topicId: string): boolean {
    return (this.#changed ?? this.#kept).has(topicId);
  }

  assignment(): Assignment {
    for (const list of this.#changed?.values() ?? []) list.sort((a, b) => a - b);
    return this.#changed ?? this.#kept;
  }

  #partitions(): Map<string, number[]> {
    this.#changed ??= new Map([...this.#kept].map(([topicId, partitions]) => [topicId, [...partitions]]));
    return this.#changed;
  }
}

interface TopicState {
  readonly topic: SubscribedTopic;
  readonly isTaken: Uint8Array;
}

function topicStatesOf(members: readonly AssignedMember[]): ReadonlyMap<string, TopicState> {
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
  const subscribed = new Map<readonly SubscribedTopic[], ReadonlySet<string>>();
  for (const builder of builders) {
    const { topics, previous } = builder.member;
    const topicIds = subscribed.get(topics) ?? new Set(topics.map(({ topicId }) => topicId));
    subscribed.set(topics, topicIds);
    const stateOf = (topicId: string) => (topicIds.has(topicId) ? states.get(topicId) : undefined);
    const count = countIfAllFree(previous, stateOf);
    if (count !== undefined) builder.keep(previous, count);
    for (const [topicId, partitions] of previous) {
      const state = stateOf(topicId);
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
  stateOf: (topicId: string) => TopicState | undefined,
): number | undefined {
  let count = 0;
  for (const [topicId, partitions] of assignment) {
    const isTaken = stateOf(topicId)?.isTaken;
    if (isTaken === undefined) return undefined;
    let before = -1;
    for (const partition of partitions) {
      if (partition <= before || isTaken[partition] !== 0) return undefined;
      before = partition;
    }
    count += partitions.length;
  }
  return count;
}

function* unassigned(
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
  let total = 0;
  for (const { topic } of states.values()) total += topic.partitions;
  const minQuota = Math.floor(total / Math.max(1, builders.length));
  let remainder = total % Math.max(1, builders.length);
  const free = [...unassigned(states.values())].reverse();
  for (const builder of builders) {
    // Members that already have an extra partition keep it.
    const quota = builder.count > minQuota && remainder > 0 ? minQuota + 1 : minQuota;
    if (quota > minQuota) remainder--;
    while (builder.count > quota) {
      const taken = builder.take();
      if (taken === undefined) break;
      free.push(taken);
    }
  }
  for (const builder of builders) {
    let quota = minQuota;
    if (builder.count <= minQuota && remainder > 0) {
      quota = minQuota + 1;
      remainder--;
    }
    while (builder.count < quota) {
      const next = free.pop();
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
      const list = subscribers.get(topicId);
      if (list === undefined) subscribers.set(topicId, [builder]);
      else list.push(builder);
    }
  }
  if (subscriptions > BALANCED_SUBSCRIPTIONS_MAX) {
    let next = 0;
    for (const { topicId, partition } of unassigned(states.values())) {
      const list = subscribers.get(topicId) ?? [];
      list[next++ % list.length]?.add(topicId, partition);
    }
    return;
  }
  // Assign the topics with the fewest subscribers first.
  const ordered = [...states.values()].sort(
    (a, b) =>
      (subscribers.get(a.topic.topicId)?.length ?? 0) - (subscribers.get(b.topic.topicId)?.length ?? 0),
  );
  for (const state of ordered) assignUnassigned(state, subscribers.get(state.topic.topicId) ?? []);
  for (let pass = 0; pass < BALANCING_PASSES_MAX; pass++) {
    let moved = false;
    for (const { topic } of ordered) {
      if (balance(topic.topicId, subscribers.get(topic.topicId) ?? [])) moved = true;
    }
    if (!moved) return;
  }
}

/** Gives a topic's unassigned partitions to its least loaded subscribers. */
function assignUnassigned(state: TopicState, subscribers: readonly AssignmentBuilder[]): void {
  const free = [...unassigned([state])];
  if (free.length === 0 || subscribers.length === 0) return;
  const byCount = [...subscribers].sort((a, b) => a.count - b.count);
  let next = 0;
  for (const { topicId, partition } of free) {
    byCount[next]?.add(topicId, partition);
    // Advance while the following member has fewer partitions; otherwise start over.
    const following = byCount[next + 1];
    const level = byCount[next]?.count ?? 0;
    next = following !== undefined && following.count < level ? next + 1 : 0;
  }
}

/** Moves one topic's partitions from its most to its least loaded subscribers. */
function balance(topicId: string, subscribers: readonly AssignmentBuilder[]): boolean {
  if (subscribers.length < 2) return false;
  const byCount = [...subscribers].sort((a, b) => b.count - a.count);
  let moved = false;
  let leastLoaded = byCount.length - 1;
  for (const [index, donor] of byCount.entries()) {
    while (donor.has(topicId)) {
      while (leastLoaded > index && (byCount[leastLoaded]?.count ?? 0) + 1 >= donor.count) leastLoaded--;
      const recipient = byCount[leastLoaded];
      if (recipient === undefined || leastLoaded <= index || recipient.count + 1 >= donor.count) break;
      const taken = donor.take(topicId);
      if (taken === undefined) break;
      recipient.add(topicId, taken.partition);
      moved = true;
    }
    leastLoaded = byCount.length - 1;
  }
  return moved;
}
