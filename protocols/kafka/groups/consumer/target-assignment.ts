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
import { type ConsumerTransition, type TopicImage, write } from './transition.ts';

/** A group's subscriptions, resolved against the existing topics. */
interface ResolvedSubscriptions {
  readonly topicsVersion: number;
  readonly subscriptionsVersion: number;
  readonly byKey: ReadonlyMap<string, readonly SubscribedTopic[]>;
  readonly metadataHash: number;
}

const RESOLVED = new WeakMap<ConsumerGroup, ResolvedSubscriptions>();

/** As in Kafka, a group starts at epoch 1 and its first member bumps it. */
const FIRST_EPOCH = 2;

/**
 * Bumps the group epoch if `isChanged` is set or the topics changed, then updates the target assignment. Call it after
 * applying a request's changes and before reconciling the member.
 */
export function refreshTarget(group: ConsumerGroup, isChanged: boolean, ctx: ConsumerTransition): void {
  const { metadataHash } = resolve(group, ctx.topics);
  const before = group.epoch;
  if (isChanged || before === null || before.metadataHash !== metadataHash) {
    const epoch = (before?.epoch ?? FIRST_EPOCH - 1) + 1;
    write(group, ctx, { kind: 'epoch', value: { epoch, metadataHash } });
  }
  if (groupEpochOf(group) > targetEpochOf(group)) assign(group, ctx);
}

/** The assignor requested by the most members, or the default. */
export function assignorOf(group: ConsumerGroup): string {
  const votes = new Map<string, number>();
  let chosen = DEFAULT_ASSIGNOR;
  for (const { serverAssignor } of group.members.values()) {
    if (serverAssignor === null) continue;
    const count = (votes.get(serverAssignor) ?? 0) + 1;
    votes.set(serverAssignor, count);
    if (count > (votes.get(chosen) ?? 0) || votes.size === 1) chosen = serverAssignor;
  }
  return chosen;
}

/** Topics that a member is subscribed to by name or by expression. */
export function topicNamesOf(group: ConsumerGroup, member: ConsumerMember): readonly string[] {
  const matched = member.topicRegex === null ? undefined : group.regexes.get(member.topicRegex)?.topics;
  return matched === undefined ? member.topicNames : [...new Set([...member.topicNames, ...matched])].sort();
}

function assign(group: ConsumerGroup, ctx: ConsumerTransition): void {
  const { byKey } = resolve(group, ctx.topics);
  const members: AssignedMember[] = [];
  for (const member of group.members.values()) {
    const { memberId, instanceId } = member;
    const topics = byKey.get(subscriptionKey(member)) ?? [];
    members.push({ memberId, instanceId, topics, previous: group.targets.get(memberId) ?? NO_PARTITIONS });
  }
  const assignor = ASSIGNORS.get(assignorOf(group));
  for (const [memberId, target] of assignor?.(members) ?? []) {
    if (sameAssignment(target, group.targets.get(memberId) ?? NO_PARTITIONS)) continue;
    write(group, ctx, { kind: 'target', memberId, value: target });
  }
  write(group, ctx, { kind: 'target-epoch', value: groupEpochOf(group) });
}

function resolve(group: ConsumerGroup, topics: TopicImage): ResolvedSubscriptions {
  const known = RESOLVED.get(group);
  const { subscriptionsVersion } = group;
  if (known?.topicsVersion === topics.version && known.subscriptionsVersion === subscriptionsVersion)
    return known;
  const byKey = new Map<string, readonly SubscribedTopic[]>();
  const byTopics = new Map<string, readonly SubscribedTopic[]>();
  const all = new Map<string, SubscribedTopic>();
  for (const member of firstOfEachSubscription(group)) {
    const found = topicNamesOf(group, member).flatMap((name) => topics.byName(name) ?? []);
    for (const topic of found) if (!all.has(topic.topicId)) all.set(topic.topicId, topic);
    // Share one array between equal topic sets, because assignors compare by identity.
    const key = found.map(({ topicId }) => topicId).join();
    const list = byTopics.get(key) ?? found.flatMap(({ topicId }) => all.get(topicId) ?? []);
    byTopics.set(key, list);
    byKey.set(subscriptionKey(member), list);
  }
  const resolved = {
    topicsVersion: topics.version,
    subscriptionsVersion,
    byKey,
    metadataHash: hashOf([...all.values()]),
  };
  RESOLVED.set(group, resolved);
  return resolved;
}

function firstOfEachSubscription(group: ConsumerGroup): Iterable<ConsumerMember> {
  const first = new Map<string, ConsumerMember>();
  for (const member of group.members.values()) {
    const key = subscriptionKey(member);
    if (!first.has(key)) first.set(key, member);
    if (first.size === group.subscriptions.size) break;
  }
  return first.values();
}

const HASH_BYTES = 6;

/** Used only to detect changes. Six bytes fit in a safe integer. */
function hashOf(topics: readonly SubscribedTopic[]): number {
  if (topics.length === 0) return 0;
  const hash = createHash('sha256');
  const sorted = topics.map(({ topicId, partitions }) => `${topicId} ${partitions}\n`).sort();
  for (const line of sorted) hash.update(line);
  return hash.digest().readUIntBE(0, HASH_BYTES);
}
