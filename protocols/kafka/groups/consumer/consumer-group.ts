// The state of a KIP-848 consumer group. Every change is a record, applied by `applyRecord` both live and on replay.
// Members, assignments and resolved regexes are immutable values.

import { estimateProtocolBytes, MEMBER_BYTES, type Protocol } from '../classic/group.ts';

/** topicId → partitions, ascending. */
export type Assignment = ReadonlyMap<string, readonly number[]>;

export const NO_PARTITIONS: Assignment = new Map();

/** JoinGroup fields of a member that uses the classic protocol. */
export interface ClassicMetadata {
  readonly sessionTimeoutMs: number;
  readonly protocols: readonly Protocol[];
}

export interface ConsumerMember {
  readonly memberId: string;
  readonly instanceId: string | null;
  readonly rackId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  /** Sorted and unique. */
  readonly topicNames: readonly string[];
  readonly topicRegex: string | null;
  readonly rebalanceTimeoutMs: number;
  readonly serverAssignor: string | null;
  /** Null if the member uses the consumer protocol. */
  readonly classic: ClassicMetadata | null;
}

/** 'unrevoked': the member must revoke partitions. 'unreleased': other members still own part of its target. */
export type MemberState = 'stable' | 'unrevoked' | 'unreleased';

export interface CurrentAssignment {
  /** STATIC_LEAVE_EPOCH for a static member that has left temporarily. */
  readonly epoch: number;
  readonly previousEpoch: number;
  readonly state: MemberState;
  readonly assigned: Assignment;
  readonly pendingRevocation: Assignment;
  /** The epoch in which each partition was assigned (KIP-1251). Defaults to `epoch`. */
  readonly assignmentEpochs?: AssignmentEpochs;
}

/** topicId → partition → epoch. */
export type AssignmentEpochs = ReadonlyMap<string, ReadonlyMap<number, number>>;

export const STATIC_LEAVE_EPOCH = -2;

const INITIAL_ASSIGNMENT: CurrentAssignment = {
  epoch: 0,
  previousEpoch: 0,
  state: 'stable',
  assigned: NO_PARTITIONS,
  pendingRevocation: NO_PARTITIONS,
};

export interface ResolvedRegex {
  /** Sorted. */
  readonly topics: readonly string[];
  readonly resolvedAtMs: number;
}

export interface GroupEpoch {
  readonly epoch: number;
  /** Hash of the ids and partition counts of the subscribed topics (KIP-1101). */
  readonly metadataHash: number;
}

export type ConsumerRecord =
  | { readonly kind: 'epoch'; readonly value: GroupEpoch | null }
  | { readonly kind: 'member'; readonly memberId: string; readonly value: ConsumerMember | null }
  | { readonly kind: 'target-epoch'; readonly value: number | null }
  | { readonly kind: 'target'; readonly memberId: string; readonly value: Assignment | null }
  | { readonly kind: 'current'; readonly memberId: string; readonly value: CurrentAssignment | null }
  | { readonly kind: 'regex'; readonly regex: string; readonly value: ResolvedRegex | null };

export interface ConsumerGroup {
  readonly groupId: string;
  epoch: GroupEpoch | null;
  targetEpoch: number | null;
  readonly members: Map<string, ConsumerMember>;
  readonly targets: Map<string, Assignment>;
  readonly currentAssignments: Map<string, CurrentAssignment>;
  readonly regexes: Map<string, ResolvedRegex>;
  /** instanceId → memberId. */
  readonly staticMembers: Map<string, string>;
  /** topicId → partition → owning member, including partitions pending revocation. */
  readonly owners: Map<string, Map<number, string>>;
  /** Member count by subscription key. */
  readonly subscriptions: Map<string, number>;
  /** Incremented when the set of subscriptions or a resolved regex changes. */
  subscriptionsVersion: number;
  /** When the last member left. Offset retention counts from this time. */
  emptySinceMs: number;
  /** Estimated memory of members, assignments and resolved regexes. */
  heldBytes: number;
}

export function createConsumerGroup(groupId: string, nowMs: number): ConsumerGroup {
  return {
    groupId,
    epoch: null,
    targetEpoch: null,
    members: new Map(),
    targets: new Map(),
    currentAssignments: new Map(),
    regexes: new Map(),
    staticMembers: new Map(),
    owners: new Map(),
    subscriptions: new Map(),
    subscriptionsVersion: 0,
    emptySinceMs: nowMs,
    heldBytes: 0,
  };
}

/** Applies a record and returns its inverse, which is used to roll back a failed write. */
export function applyRecord(group: ConsumerGroup, record: ConsumerRecord, nowMs: number): ConsumerRecord {
  const inverseRecord = applyChange(group, record, nowMs);
  group.heldBytes += estimateRecordBytes(record) - estimateRecordBytes(inverseRecord);
  return inverseRecord;
}

function applyChange(group: ConsumerGroup, record: ConsumerRecord, nowMs: number): ConsumerRecord {
  switch (record.kind) {
    case 'epoch': {
      const previousEpoch = group.epoch;
      group.epoch = record.value;
      if (group.members.size === 0) group.emptySinceMs = nowMs;
      return { kind: 'epoch', value: previousEpoch };
    }
    case 'target-epoch': {
      const previousEpoch = group.targetEpoch;
      group.targetEpoch = record.value;
      return { kind: 'target-epoch', value: previousEpoch };
    }
    case 'member':
      return { ...record, value: applyMember(group, record.memberId, record.value, nowMs) };
    case 'target':
      return { ...record, value: replaceEntry(group.targets, record.memberId, record.value) };
    case 'current':
      return { ...record, value: applyCurrentAssignment(group, record.memberId, record.value) };
    case 'regex':
      group.subscriptionsVersion++;
      return { ...record, value: replaceEntry(group.regexes, record.regex, record.value) };
    default:
      return record satisfies never;
  }
}

function replaceEntry<Value>(map: Map<string, Value>, key: string, value: Value | null): Value | null {
  const previousValue = map.get(key) ?? null;
  if (value === null) map.delete(key);
  else map.set(key, value);
  return previousValue;
}

function applyMember(
  group: ConsumerGroup,
  memberId: string,
  member: ConsumerMember | null,
  nowMs: number,
): ConsumerMember | null {
  const previousMember = replaceEntry(group.members, memberId, member);
  // Another member may have taken the instance id over meanwhile.
  const previousInstanceId = previousMember?.instanceId ?? null;
  if (previousInstanceId !== null && group.staticMembers.get(previousInstanceId) === memberId)
    group.staticMembers.delete(previousInstanceId);
  const instanceId = member?.instanceId ?? null;
  if (instanceId !== null) group.staticMembers.set(instanceId, memberId);
  countSubscription(group, previousMember, -1);
  countSubscription(group, member, 1);
  if (group.members.size === 0) group.emptySinceMs = nowMs;
  return previousMember;
}

function countSubscription(group: ConsumerGroup, member: ConsumerMember | null, delta: 1 | -1): void {
  if (member === null) return;
  const key = subscriptionKey(member);
  const previousCount = group.subscriptions.get(key) ?? 0;
  if (previousCount + delta > 0) group.subscriptions.set(key, previousCount + delta);
  else group.subscriptions.delete(key);
  if (previousCount === 0 || previousCount + delta === 0) group.subscriptionsVersion++;
}

const SUBSCRIPTION_KEY_CACHE = new WeakMap<ConsumerMember, string>();

/** A key that is equal for equal subscriptions. Topic names cannot contain the separators. */
export function subscriptionKey(member: ConsumerMember): string {
  const cachedKey = SUBSCRIPTION_KEY_CACHE.get(member);
  if (cachedKey !== undefined) return cachedKey;
  const key = `${member.topicNames.join(' ')}\n${member.topicRegex ?? ''}`;
  SUBSCRIPTION_KEY_CACHE.set(member, key);
  return key;
}

function applyCurrentAssignment(
  group: ConsumerGroup,
  memberId: string,
  current: CurrentAssignment | null,
): CurrentAssignment | null {
  const previous = replaceEntry(group.currentAssignments, memberId, current);
  if (
    previous !== null &&
    previous.assigned === current?.assigned &&
    previous.pendingRevocation === current.pendingRevocation
  )
    return previous;
  for (const assignment of ownedAssignments(previous)) removeOwnership(group, memberId, assignment);
  for (const assignment of ownedAssignments(current)) addOwnership(group, memberId, assignment);
  return previous;
}

function ownedAssignments(current: CurrentAssignment | null): readonly Assignment[] {
  return current === null ? [] : [current.assigned, current.pendingRevocation];
}

function addOwnership({ owners }: ConsumerGroup, memberId: string, assignment: Assignment): void {
  for (const [topicId, partitions] of assignment) {
    const byPartition = owners.getOrInsertComputed(topicId, () => new Map<number, string>());
    for (const partition of partitions) byPartition.set(partition, memberId);
  }
}

function removeOwnership({ owners }: ConsumerGroup, memberId: string, assignment: Assignment): void {
  for (const [topicId, partitions] of assignment) {
    const byPartition = owners.get(topicId);
    if (byPartition === undefined) continue;
    for (const partition of partitions)
      if (byPartition.get(partition) === memberId) byPartition.delete(partition);
    if (byPartition.size === 0) owners.delete(topicId);
  }
}

/** The tombstones that delete the group. The group's own record comes last. */
export function groupTombstones(group: ConsumerGroup): ConsumerRecord[] {
  return [
    ...[...group.currentAssignments.keys()].map((memberId) => ({
      kind: 'current' as const,
      memberId,
      value: null,
    })),
    ...[...group.targets.keys()].map((memberId) => ({ kind: 'target' as const, memberId, value: null })),
    ...[...group.members.keys()].map((memberId) => ({ kind: 'member' as const, memberId, value: null })),
    ...[...group.regexes.keys()].map((regex) => ({ kind: 'regex' as const, regex, value: null })),
    { kind: 'target-epoch', value: null },
    { kind: 'epoch', value: null },
  ];
}

/** Estimated memory per partition, including its owner and assignment epoch. */
const PARTITION_BYTES = 64;
const TOPIC_NAME_BYTES = 16;

function estimateRecordBytes(record: ConsumerRecord): number {
  switch (record.kind) {
    case 'member':
      return record.value === null ? 0 : memberBytes(record.value);
    case 'target':
      return record.value === null ? 0 : PARTITION_BYTES * partitionCountOf(record.value);
    case 'current':
      return record.value === null ? 0 : PARTITION_BYTES * partitionCountOf(record.value.assigned);
    case 'regex':
      return record.value === null ? 0 : record.regex.length + TOPIC_NAME_BYTES * record.value.topics.length;
    default:
      return 0;
  }
}

function memberBytes(member: ConsumerMember): number {
  const protocolBytes = member.classic === null ? 0 : estimateProtocolBytes(member.classic.protocols);
  const idBytes = 2 * member.memberId.length + member.clientId.length;
  // The subscription and its lookup key together are estimated at three bytes per character of the key.
  return MEMBER_BYTES + idBytes + 3 * subscriptionKey(member).length + protocolBytes;
}

export type ConsumerGroupState = 'empty' | 'assigning' | 'reconciling' | 'stable';

export function consumerGroupState(group: ConsumerGroup): ConsumerGroupState {
  if (group.members.size === 0) return 'empty';
  if (groupEpochOf(group) > targetEpochOf(group)) return 'assigning';
  for (const memberId of group.members.keys()) if (!isReconciled(group, memberId)) return 'reconciling';
  return 'stable';
}

export function groupEpochOf(group: ConsumerGroup): number {
  return group.epoch?.epoch ?? 0;
}

export function targetEpochOf(group: ConsumerGroup): number {
  return group.targetEpoch ?? 0;
}

export function currentAssignmentOf(group: ConsumerGroup, memberId: string): CurrentAssignment {
  return group.currentAssignments.get(memberId) ?? INITIAL_ASSIGNMENT;
}

/** The epoch in which a partition was assigned, if the member owns it or has yet to revoke it. */
export function assignmentEpochOf(
  current: CurrentAssignment,
  topicId: string,
  partition: number,
): number | undefined {
  const isOwned = ownedAssignments(current).some(
    (assignment) => assignment.get(topicId)?.includes(partition) === true,
  );
  return isOwned ? (current.assignmentEpochs?.get(topicId)?.get(partition) ?? current.epoch) : undefined;
}

function isReconciled(group: ConsumerGroup, memberId: string): boolean {
  const { state, epoch } = currentAssignmentOf(group, memberId);
  return state === 'stable' && epoch === targetEpochOf(group);
}

/** Whether only classic members remain. */
export function shouldDowngrade(group: ConsumerGroup): boolean {
  if (group.members.size === 0) return false;
  for (const { classic } of group.members.values()) if (classic === null) return false;
  return true;
}

export function sameAssignment(left: Assignment, right: Assignment): boolean {
  if (left === right) return true;
  if (left.size !== right.size) return false;
  for (const [topicId, partitions] of left) {
    const rightPartitions = right.get(topicId);
    if (rightPartitions === undefined || rightPartitions.length !== partitions.length) return false;
    if (!partitions.every((partition, index) => partition === rightPartitions[index])) return false;
  }
  return true;
}

export function mergeAssignments(left: Assignment, right: Assignment): Assignment {
  const merged = new Map(left);
  for (const [topicId, partitions] of right)
    merged.set(
      topicId,
      [...(left.get(topicId) ?? []), ...partitions].sort((a, b) => a - b),
    );
  return merged;
}

export function partitionCountOf(assignment: Assignment): number {
  let count = 0;
  for (const partitions of assignment.values()) count += partitions.length;
  return count;
}
