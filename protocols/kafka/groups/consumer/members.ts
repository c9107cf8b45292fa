// Member removal, static member replacement, timeouts and epoch validation for consumer groups.

import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';
import {
  assignmentEpochOf,
  type ConsumerGroup,
  currentAssignmentOf,
  NO_PARTITIONS,
  STATIC_LEAVE_EPOCH,
  shouldDowngrade,
} from './consumer-group.ts';
import { refreshTarget } from './target-assignment.ts';
import {
  appendGroupRecord,
  type ConsumerTimerKind,
  type ConsumerTransition,
  clearTimer,
  clearTimers,
  type GroupFailure,
  groupFailure,
  setTimer,
} from './transition.ts';

export const LEAVE_EPOCH = -1;

export interface LeaveRequest {
  readonly memberId: string;
  readonly instanceId: string | null;
  /** LEAVE_EPOCH, or STATIC_LEAVE_EPOCH for a static member that will return. */
  readonly memberEpoch: number;
}

export function leave(
  group: ConsumerGroup,
  request: LeaveRequest,
  ctx: ConsumerTransition,
): LeaveRequest | GroupFailure {
  const { memberId, instanceId, memberEpoch } = request;
  const holderId = instanceId === null ? undefined : group.staticMembers.get(instanceId);
  if (instanceId !== null && holderId === undefined)
    return groupFailure('UNKNOWN_MEMBER_ID', `Instance id ${instanceId} is unknown.`);
  if (holderId !== undefined && holderId !== memberId)
    return groupFailure('FENCED_INSTANCE_ID', `Instance id ${instanceId} is held by member ${holderId}.`);
  if (!group.members.has(memberId))
    return groupFailure('UNKNOWN_MEMBER_ID', `Member ${memberId} is not a member of the group.`);
  if (memberEpoch === STATIC_LEAVE_EPOCH) leaveTemporarily(group, memberId, ctx);
  else removeMembers(group, [memberId], ctx);
  return request;
}

/** The member keeps its partitions until it returns or its session expires. */
function leaveTemporarily(group: ConsumerGroup, memberId: string, ctx: ConsumerTransition): void {
  const current = currentAssignmentOf(group, memberId);
  const { epoch, assigned } = current;
  const assignmentEpochs = [...assigned].map(
    ([topicId, partitions]) =>
      [
        topicId,
        new Map(
          partitions.map((partition) => [partition, assignmentEpochOf(current, topicId, partition) ?? epoch]),
        ),
      ] as const,
  );
  const value = {
    epoch: STATIC_LEAVE_EPOCH,
    previousEpoch: epoch,
    state: 'stable' as const,
    assigned,
    assignmentEpochs: new Map(assignmentEpochs),
  };
  appendGroupRecord(group, ctx, {
    kind: 'current',
    memberId,
    value: { ...value, pendingRevocation: NO_PARTITIONS },
  });
  clearTimer(ctx, 'rebalance', memberId);
}

export function removeMembers(
  group: ConsumerGroup,
  memberIds: readonly string[],
  ctx: ConsumerTransition,
): void {
  for (const memberId of memberIds) {
    const member = group.members.get(memberId);
    deleteMember(group, memberId, ctx);
    dropUnusedRegex(group, member?.topicRegex ?? null, ctx);
  }
  // A downgraded group keeps its epoch, which classic members use as the generation in offset commits.
  if (!shouldDowngrade(group)) refreshTarget(group, true, ctx);
}

function deleteMember(group: ConsumerGroup, memberId: string, ctx: ConsumerTransition): void {
  clearTimers(ctx, memberId);
  if (group.currentAssignments.has(memberId))
    appendGroupRecord(group, ctx, { kind: 'current', memberId, value: null });
  if (group.targets.has(memberId)) appendGroupRecord(group, ctx, { kind: 'target', memberId, value: null });
  appendGroupRecord(group, ctx, { kind: 'member', memberId, value: null });
}

/** Transfers the old member's assignment to the new id, without a rebalance. */
export function replaceStaticMember(
  group: ConsumerGroup,
  oldMemberId: string,
  memberId: string,
  ctx: ConsumerTransition,
): void {
  const member = group.members.get(oldMemberId);
  if (member === undefined) return;
  const target = group.targets.get(oldMemberId);
  const current = currentAssignmentOf(group, oldMemberId);
  deleteMember(group, oldMemberId, ctx);
  appendGroupRecord(group, ctx, { kind: 'member', memberId, value: { ...member, memberId } });
  if (target !== undefined) appendGroupRecord(group, ctx, { kind: 'target', memberId, value: target });
  appendGroupRecord(group, ctx, {
    kind: 'current',
    memberId,
    value: { ...current, epoch: 0, previousEpoch: 0 },
  });
}

export function dropUnusedRegex(group: ConsumerGroup, regex: string | null, ctx: ConsumerTransition): void {
  if (regex === null || !group.regexes.has(regex)) return;
  for (const { topicRegex } of group.members.values()) if (topicRegex === regex) return;
  appendGroupRecord(group, ctx, { kind: 'regex', regex, value: null });
}

/** Stores new results for the regexes that are still in use. */
export function updateResolvedRegexes(
  group: ConsumerGroup,
  topicsByRegex: ReadonlyMap<string, readonly string[]>,
  ctx: ConsumerTransition,
): void {
  const regexesInUse = new Set([...group.members.values()].map(({ topicRegex }) => topicRegex));
  let isChanged = false;
  for (const [regex, topics] of topicsByRegex) {
    const previousTopics = group.regexes.get(regex)?.topics;
    if (!regexesInUse.has(regex) || (previousTopics !== undefined && previousTopics.join() === topics.join()))
      continue;
    appendGroupRecord(group, ctx, { kind: 'regex', regex, value: { topics, resolvedAtMs: ctx.nowMs } });
    if (topics.length > 0 || previousTopics !== undefined) isChanged = true;
  }
  if (isChanged) refreshTarget(group, true, ctx);
}

/** Removes a member whose session, revocation, join or sync timed out. */
export function timerFired(
  group: ConsumerGroup,
  kind: ConsumerTimerKind,
  memberId: string,
  ctx: ConsumerTransition,
): void {
  if (!group.members.has(memberId)) return;
  if (kind === 'rebalance' && currentAssignmentOf(group, memberId).state !== 'unrevoked') return;
  removeMembers(group, [memberId], ctx);
}

/** Gives every member a full session timeout after a restart. */
export function startSessions(group: ConsumerGroup, ctx: ConsumerTransition): void {
  for (const { memberId, classic, rebalanceTimeoutMs } of group.members.values()) {
    setTimer(ctx, 'session', memberId, classic?.sessionTimeoutMs ?? ctx.settings.sessionTimeoutMs);
    if (classic === null && currentAssignmentOf(group, memberId).state === 'unrevoked')
      setTimer(ctx, 'rebalance', memberId, rebalanceTimeoutMs);
  }
}

/** First OffsetCommit version that carries the member epoch (KIP-848). */
export const EPOCH_VERSION_MIN = 9;

export interface MemberEpoch {
  readonly memberId: string;
  /** Member epoch, or generation for a classic member. Negative for a non-member. */
  readonly epoch: number;
}

export interface TopicIdPartition {
  readonly topicId: string;
  readonly partition: number;
}

/**
 * Validates an offset commit. Non-members may commit only to an empty group. An older epoch is accepted for partitions
 * that the member has owned since that epoch (KIP-1251).
 */
export function checkMemberCommit(
  group: ConsumerGroup,
  identity: MemberEpoch,
  version: number,
  partitions: readonly TopicIdPartition[],
): ErrorCode {
  if (identity.epoch < 0 && group.members.size === 0) return ERROR_CODES.NONE;
  const member = group.members.get(identity.memberId);
  if (member === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
  if (member.classic === null && version < EPOCH_VERSION_MIN) return ERROR_CODES.UNSUPPORTED_VERSION;
  const error = checkEpoch(group, identity);
  if (error !== ERROR_CODES.STALE_MEMBER_EPOCH || identity.epoch < 0) return error;
  const current = currentAssignmentOf(group, identity.memberId);
  const isStillOwned = ({ topicId, partition }: TopicIdPartition): boolean =>
    identity.epoch >= (assignmentEpochOf(current, topicId, partition) ?? Number.POSITIVE_INFINITY);
  return identity.epoch < current.epoch && partitions.every(isStillOwned) ? ERROR_CODES.NONE : error;
}

/** Validates an offset fetch. A member must use its current epoch. */
export function checkOffsetFetch(group: ConsumerGroup, identity: MemberEpoch): ErrorCode {
  if (!group.members.has(identity.memberId)) return ERROR_CODES.UNKNOWN_MEMBER_ID;
  return checkEpoch(group, identity);
}

function checkEpoch(group: ConsumerGroup, { memberId, epoch }: MemberEpoch): ErrorCode {
  if (currentAssignmentOf(group, memberId).epoch === epoch) return ERROR_CODES.NONE;
  const isClassic = group.members.get(memberId)?.classic !== null;
  return isClassic ? ERROR_CODES.ILLEGAL_GENERATION : ERROR_CODES.STALE_MEMBER_EPOCH;
}
