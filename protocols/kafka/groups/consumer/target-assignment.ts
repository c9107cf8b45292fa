// Computes the target assignment (KIP-848) whenever the group epoch is bumped by a change in members, subscriptions,
// regex matches or partition counts.

import { createHash } from 'node:crypto';
import type { AssignedMember, SubscribedTopic } from './assignor.ts';
import { ASSIGNORS, DEFAULT_ASSIGNOR } from './assignors.ts';
import {
  type ConsumerGroup,
  type ConsumerMember,
  groupEpochOf,
  NO_PARTITIONS,
  sameAssignment,
  subscriptionKey,
  targetEpochOf,
} from './consumer-group.ts';
import { appendGroupRecord, type ConsumerTransition, type TopicImage } from './transition.ts';

/** A group's subscriptions, resolved against the existing topics. */
interface ResolvedSubscriptions {
  readonly topicsVersion: number;
  readonly subscriptionsVersion: number;
  readonly byKey: ReadonlyMap<string, readonly SubscribedTopic[]>;
  readonly metadataHash: number;
}

const SUBSCRIPTION_CACHE = new WeakMap<ConsumerGroup, ResolvedSubscriptions>();

/** As in Kafka, a group starts at epoch 1 and its first member bumps it. */
const FIRST_EPOCH = 2;

/**
 * Bumps the group epoch if `isChanged` is set or the topics changed, then updates the target assignment. Call it after
 * applying a request's changes and before reconciling the member.
 */
export function refreshTarget(group: ConsumerGroup, isChanged: boolean, ctx: ConsumerTransition): void {
  const { metadataHash } = resolveSubscriptions(group, ctx.topics);
  const previousEpoch = group.epoch;
  if (isChanged || previousEpoch === null || previousEpoch.metadataHash !== metadataHash) {
    const epoch = (previousEpoch?.epoch ?? FIRST_EPOCH - 1) + 1;
    appendGroupRecord(group, ctx, { kind: 'epoch', value: { epoch, metadataHash } });
  }
  if (groupEpochOf(group) > targetEpochOf(group)) computeTargetAssignment(group, ctx);
}

/** The assignor requested by the most members, or the default. */
export function selectAssignor(group: ConsumerGroup): string {
  const votes = new Map<string, number>();
  let selectedAssignor = DEFAULT_ASSIGNOR;
  for (const { serverAssignor } of group.members.values()) {
    if (serverAssignor === null) continue;
    const count = (votes.get(serverAssignor) ?? 0) + 1;
    votes.set(serverAssignor, count);
    if (count > (votes.get(selectedAssignor) ?? 0) || votes.size === 1) selectedAssignor = serverAssignor;
  }
  return selectedAssignor;
}

/** Topics that a member is subscribed to by name or by expression. */
export function subscribedTopicsOf(group: ConsumerGroup, member: ConsumerMember): readonly string[] {
  const regexTopics = member.topicRegex === null ? undefined : group.regexes.get(member.topicRegex)?.topics;
  return regexTopics === undefined
    ? member.topicNames
    : [...new Set([...member.topicNames, ...regexTopics])].sort();
}

function computeTargetAssignment(group: ConsumerGroup, ctx: ConsumerTransition): void {
  const { byKey } = resolveSubscriptions(group, ctx.topics);
  const members: AssignedMember[] = [];
  for (const member of group.members.values()) {
    const { memberId, instanceId } = member;
    const topics = byKey.get(subscriptionKey(member)) ?? [];
    members.push({ memberId, instanceId, topics, previous: group.targets.get(memberId) ?? NO_PARTITIONS });
  }
  const assignor = ASSIGNORS.get(selectAssignor(group));
  for (const [memberId, target] of assignor?.(members) ?? []) {
    if (sameAssignment(target, group.targets.get(memberId) ?? NO_PARTITIONS)) continue;
    appendGroupRecord(group, ctx, { kind: 'target', memberId, value: target });
  }
  appendGroupRecord(group, ctx, { kind: 'target-epoch', value: groupEpochOf(group) });
}

function resolveSubscriptions(group: ConsumerGroup, topics: TopicImage): ResolvedSubscriptions {
  const cached = SUBSCRIPTION_CACHE.get(group);
  const { subscriptionsVersion } = group;
  if (cached?.topicsVersion === topics.version && cached.subscriptionsVersion === subscriptionsVersion)
    return cached;
  const byKey = new Map<string, readonly SubscribedTopic[]>();
  const byTopics = new Map<string, readonly SubscribedTopic[]>();
  const topicsById = new Map<string, SubscribedTopic>();
  for (const member of firstOfEachSubscription(group)) {
    const existingTopics = subscribedTopicsOf(group, member).flatMap((name) => topics.byName(name) ?? []);
    for (const topic of existingTopics)
      if (!topicsById.has(topic.topicId)) topicsById.set(topic.topicId, topic);
    // Share one array between equal topic sets, because assignors compare by identity.
    const key = existingTopics.map(({ topicId }) => topicId).join();
    const sharedTopics =
      byTopics.get(key) ?? existingTopics.flatMap(({ topicId }) => topicsById.get(topicId) ?? []);
    byTopics.set(key, sharedTopics);
    byKey.set(subscriptionKey(member), sharedTopics);
  }
  const resolved = {
    topicsVersion: topics.version,
    subscriptionsVersion,
    byKey,
    metadataHash: hashTopicMetadata([...topicsById.values()]),
  };
  SUBSCRIPTION_CACHE.set(group, resolved);
  return resolved;
}

function firstOfEachSubscription(group: ConsumerGroup): Iterable<ConsumerMember> {
  const membersByKey = new Map<string, ConsumerMember>();
  for (const member of group.members.values()) {
    const key = subscriptionKey(member);
    if (!membersByKey.has(key)) membersByKey.set(key, member);
    if (membersByKey.size === group.subscriptions.size) break;
  }
  return membersByKey.values();
}

const HASH_BYTES = 6;

/** Used only to detect changes. Six bytes fit in a safe integer. */
function hashTopicMetadata(topics: readonly SubscribedTopic[]): number {
  if (topics.length === 0) return 0;
  const hash = createHash('sha256');
  const sorted = topics.map(({ topicId, partitions }) => `${topicId} ${partitions}\n`).sort();
  for (const line of sorted) hash.update(line);
  return hash.digest().readUIntBE(0, HASH_BYTES);
}
