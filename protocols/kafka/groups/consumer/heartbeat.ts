// ConsumerGroupHeartbeat (KIP-848). A member reports its subscription and owned partitions, and receives its epoch and
// assignment.

import {
  type Assignment,
  type ConsumerGroup,
  type ConsumerMember,
  type CurrentAssignment,
  currentAssignmentOf,
  STATIC_LEAVE_EPOCH,
  sameAssignment,
  subscriptionKey,
} from './consumer-group.ts';
import { dropUnusedRegex, replaceStaticMember } from './members.ts';
import { reconcile } from './reconciliation.ts';
import { refreshTarget } from './target-assignment.ts';
import {
  appendGroupRecord,
  type ConsumerTransition,
  type GroupFailure,
  groupFailure,
  setTimer,
} from './transition.ts';

/** A null field is unchanged since the previous heartbeat. */
export interface HeartbeatRequest {
  readonly memberId: string;
  /** 0 to join. */
  readonly memberEpoch: number;
  readonly instanceId: string | null;
  readonly rackId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs: number | null;
  /** Sorted and unique. */
  readonly topicNames: readonly string[] | null;
  /** An empty string removes the regex. */
  readonly topicRegex: string | null;
  /** Sorted topics that match `topicRegex`. Used only if the regex is new to the group. */
  readonly matchedTopics: readonly string[];
  readonly serverAssignor: string | null;
  readonly owned: Assignment | null;
}

export interface HeartbeatResult {
  readonly memberId: string;
  readonly memberEpoch: number;
  /** Null if unchanged. */
  readonly assignment: Assignment | null;
}

export function heartbeat(
  group: ConsumerGroup,
  request: HeartbeatRequest,
  ctx: ConsumerTransition,
): HeartbeatResult | GroupFailure {
  const rejection = checkHeartbeat(group, request, ctx);
  if (rejection !== undefined) return rejection;
  const { memberId } = request;
  const isNew = prepareMember(group, request, ctx);
  const oldAssignment = currentAssignmentOf(group, memberId);
  const isChanged = updateMember(group, request, ctx) || isNew;
  refreshTarget(group, isChanged, ctx);
  const newAssignment = reconcile(group, memberId, request.owned, ctx);
  setTimer(ctx, 'session', memberId, ctx.settings.sessionTimeoutMs);
  return {
    memberId,
    memberEpoch: newAssignment.epoch,
    assignment: assignmentToSend(request, oldAssignment, newAssignment),
  };
}

/** Validates a heartbeat without changing the group. */
export function checkHeartbeat(
  group: ConsumerGroup,
  request: HeartbeatRequest,
  ctx: ConsumerTransition,
): GroupFailure | undefined {
  const { memberId, memberEpoch, instanceId } = request;
  const isMember = group.members.has(memberId);
  const holderId = instanceId === null ? undefined : group.staticMembers.get(instanceId);
  const isReplacement = holderId !== undefined && holderId !== memberId;
  if (!isMember && !isReplacement && group.members.size >= ctx.settings.membersMax)
    return groupFailure(
      'GROUP_MAX_SIZE_REACHED',
      `The consumer group has reached its maximum capacity of ${ctx.settings.membersMax} members.`,
    );
  if (memberEpoch === 0) {
    // A classic member cannot announce a temporary leave, so it can be replaced at any time.
    const isInstanceIdInUse = isReplacement && group.members.get(holderId)?.classic === null;
    if (isInstanceIdInUse && currentAssignmentOf(group, holderId).epoch !== STATIC_LEAVE_EPOCH)
      return groupFailure(
        'UNRELEASED_INSTANCE_ID',
        `Instance id ${instanceId} is held by member ${holderId}.`,
      );
    return undefined;
  }
  if (instanceId !== null && holderId === undefined)
    return groupFailure('UNKNOWN_MEMBER_ID', `Instance id ${instanceId} is unknown.`);
  if (isReplacement)
    return groupFailure('FENCED_INSTANCE_ID', `Instance id ${instanceId} is held by member ${holderId}.`);
  if (!isMember) return groupFailure('UNKNOWN_MEMBER_ID', `Member ${memberId} is not a member of the group.`);
  return checkEpoch(currentAssignmentOf(group, memberId), request);
}

/** Tolerates a lost response: the previous epoch is accepted if the member owns only assigned partitions. */
function checkEpoch(
  current: CurrentAssignment,
  { memberEpoch, owned }: HeartbeatRequest,
): GroupFailure | undefined {
  if (memberEpoch === current.epoch) return undefined;
  if (memberEpoch === current.previousEpoch && owned !== null && isSubset(owned, current.assigned))
    return undefined;
  return groupFailure(
    'FENCED_MEMBER_EPOCH',
    `Member epoch ${memberEpoch} does not match the current epoch ${current.epoch}. The member must abandon all its partitions and rejoin.`,
  );
}

function isSubset(owned: Assignment, assigned: Assignment): boolean {
  for (const [topicId, partitions] of owned) {
    const indexes = assigned.get(topicId);
    if (indexes === undefined || !partitions.every((partition) => indexes.includes(partition))) return false;
  }
  return true;
}

/** Replaces the previous holder of the instance id, if any. Returns true for a new member. */
function prepareMember(
  group: ConsumerGroup,
  { memberId, instanceId }: HeartbeatRequest,
  ctx: ConsumerTransition,
): boolean {
  const holderId = instanceId === null ? undefined : group.staticMembers.get(instanceId);
  if (holderId === undefined || holderId === memberId) return !group.members.has(memberId);
  replaceStaticMember(group, holderId, memberId, ctx);
  return false;
}

/** Returns whether the subscription changed. */
function updateMember(group: ConsumerGroup, request: HeartbeatRequest, ctx: ConsumerTransition): boolean {
  const oldMember = group.members.get(request.memberId);
  const newMember = mergeHeartbeatFields(oldMember, request);
  if (oldMember !== undefined && isSameMember(oldMember, newMember)) return false;
  appendGroupRecord(group, ctx, { kind: 'member', memberId: newMember.memberId, value: newMember });
  const { topicRegex } = newMember;
  if (topicRegex !== null && !group.regexes.has(topicRegex))
    appendGroupRecord(group, ctx, {
      kind: 'regex',
      regex: topicRegex,
      value: { topics: request.matchedTopics, resolvedAtMs: ctx.nowMs },
    });
  if (oldMember !== undefined) dropUnusedRegex(group, oldMember.topicRegex, ctx);
  return oldMember === undefined || subscriptionKey(oldMember) !== subscriptionKey(newMember);
}

function mergeHeartbeatFields(
  oldMember: ConsumerMember | undefined,
  request: HeartbeatRequest,
): ConsumerMember {
  const { memberId, clientId, clientHost, topicRegex } = request;
  return {
    memberId,
    clientId,
    clientHost,
    instanceId: request.instanceId ?? oldMember?.instanceId ?? null,
    rackId: request.rackId ?? oldMember?.rackId ?? null,
    topicNames: request.topicNames ?? oldMember?.topicNames ?? [],
    topicRegex: topicRegex === '' ? null : (topicRegex ?? oldMember?.topicRegex ?? null),
    rebalanceTimeoutMs:
      request.rebalanceTimeoutMs ?? oldMember?.rebalanceTimeoutMs ?? DEFAULT_REBALANCE_TIMEOUT_MS,
    serverAssignor: request.serverAssignor ?? oldMember?.serverAssignor ?? null,
    classic: null,
  };
}

const DEFAULT_REBALANCE_TIMEOUT_MS = 300_000;

function isSameMember(a: ConsumerMember, b: ConsumerMember): boolean {
  return (
    a.instanceId === b.instanceId &&
    a.rackId === b.rackId &&
    a.clientId === b.clientId &&
    a.clientHost === b.clientHost &&
    a.rebalanceTimeoutMs === b.rebalanceTimeoutMs &&
    a.serverAssignor === b.serverAssignor &&
    a.classic === b.classic &&
    subscriptionKey(a) === subscriptionKey(b)
  );
}

/** The assignment is sent on a change, on a join, and for a full request, which may follow a lost response. */
function assignmentToSend(
  request: HeartbeatRequest,
  oldAssignment: CurrentAssignment,
  newAssignment: CurrentAssignment,
): Assignment | null {
  const { memberEpoch, rebalanceTimeoutMs, topicNames, topicRegex, owned } = request;
  const isFullRequest = rebalanceTimeoutMs !== null && (topicNames ?? topicRegex) !== null && owned !== null;
  const shouldSend =
    memberEpoch === 0 || isFullRequest || !sameAssignment(oldAssignment.assigned, newAssignment.assigned);
  return shouldSend ? newAssignment.assigned : null;
}
