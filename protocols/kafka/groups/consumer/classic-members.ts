// Classic-protocol members of a consumer group during a rolling upgrade (KIP-848). JoinGroup acts as a full heartbeat,
// SyncGroup returns the assignment, and Heartbeat signals when to rejoin. There is no leader; the server assigns.

import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';
import type { JoinRequest, Protocol } from '../classic/group.ts';
import type { LeavingMember, MemberIdentity } from '../classic/membership.ts';
import type { SyncRequest } from '../classic/sync.ts';
import { decodeSubscription, encodeAssignment, type Subscription } from '../consumer-protocol.ts';
import { failedJoin, type JoinResult, type SyncResult } from '../effects.ts';
import { CONSUMER_PROTOCOL_TYPE } from '../group-types.ts';
import {
  type Assignment,
  type ConsumerGroup,
  type ConsumerMember,
  currentAssignmentOf,
  groupEpochOf,
  subscriptionKey,
} from './consumer-group.ts';
import { dropUnusedRegex, removeMembers, replaceStaticMember } from './members.ts';
import { hasUnreleasedPartitions, reconcile } from './reconciliation.ts';
import { refreshTarget } from './target-assignment.ts';
import {
  appendGroupRecord,
  type ConsumerTransition,
  clearTimer,
  ensureTimer,
  setTimer,
  type TopicImage,
} from './transition.ts';

export function joinClassic(group: ConsumerGroup, request: JoinRequest, ctx: ConsumerTransition): JoinResult {
  const memberId = request.memberId === '' ? request.newMemberId : request.memberId;
  const subscription = decodeSubscription(request.protocols[0]?.metadata ?? Buffer.alloc(0));
  const code = checkJoin(group, request, subscription, ctx);
  if (code !== ERROR_CODES.NONE || subscription === undefined) return failedJoin(code, request.memberId);
  if (request.memberId === '' && request.groupInstanceId === null && request.requiresKnownMemberId)
    return failedJoin(ERROR_CODES.MEMBER_ID_REQUIRED, memberId);
  const holderId =
    request.groupInstanceId === null ? undefined : group.staticMembers.get(request.groupInstanceId);
  if (holderId !== undefined && holderId !== memberId) replaceStaticMember(group, holderId, memberId, ctx);
  const oldMember = group.members.get(memberId);
  const newMember = classicMember(memberId, request, request.protocols, subscription);
  appendGroupRecord(group, ctx, { kind: 'member', memberId, value: newMember });
  dropUnusedRegex(group, oldMember?.topicRegex ?? null, ctx);
  refreshTarget(
    group,
    oldMember === undefined || subscriptionKey(oldMember) !== subscriptionKey(newMember),
    ctx,
  );
  const { epoch } = reconcile(group, memberId, ownedAssignment(subscription, ctx.topics), ctx);
  clearTimer(ctx, 'join', memberId);
  setTimer(ctx, 'session', memberId, request.sessionTimeoutMs);
  setTimer(ctx, 'sync', memberId, request.rebalanceTimeoutMs);
  return successfulJoin(newMember, epoch);
}

function checkJoin(
  group: ConsumerGroup,
  request: JoinRequest,
  subscription: Subscription | undefined,
  ctx: ConsumerTransition,
): ErrorCode {
  const { memberId, groupInstanceId, protocolType, protocols } = request;
  const isCommon = commonProtocolMatcher(group, memberId);
  if (protocolType !== CONSUMER_PROTOCOL_TYPE || subscription === undefined)
    return ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL;
  if (!protocols.some(({ name }) => isCommon(name))) return ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL;
  const holderId = groupInstanceId === null ? undefined : group.staticMembers.get(groupInstanceId);
  if (groupInstanceId !== null && memberId !== '') {
    if (holderId === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    if (holderId !== memberId) return ERROR_CODES.FENCED_INSTANCE_ID;
  }
  const isMember = holderId !== undefined || group.members.has(memberId);
  const isFull = !isMember && group.members.size >= ctx.settings.membersMax;
  return isFull ? ERROR_CODES.GROUP_MAX_SIZE_REACHED : ERROR_CODES.NONE;
}

/**
 * Matches the protocols that all other classic members support. Converting back to a classic group requires a common
 * protocol.
 */
function commonProtocolMatcher(group: ConsumerGroup, memberId: string): (name: string) => boolean {
  const protocolSets: ReadonlySet<string>[] = [];
  for (const member of group.members.values()) {
    if (member.classic !== null && member.memberId !== memberId)
      protocolSets.push(new Set(member.classic.protocols.map(({ name }) => name)));
  }
  return (name) => protocolSets.every((names) => names.has(name));
}

type MemberFields = Pick<
  JoinRequest,
  'groupInstanceId' | 'clientId' | 'clientHost' | 'sessionTimeoutMs' | 'rebalanceTimeoutMs'
>;

export function classicMember(
  memberId: string,
  { groupInstanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs }: MemberFields,
  protocols: readonly Protocol[],
  subscription: Subscription,
): ConsumerMember {
  return {
    memberId,
    clientId,
    clientHost,
    rebalanceTimeoutMs,
    instanceId: groupInstanceId,
    rackId: subscription.rackId,
    topicNames: [...new Set(subscription.topics)].sort(),
    topicRegex: null,
    serverAssignor: null,
    classic: { sessionTimeoutMs, protocols },
  };
}

function successfulJoin({ memberId, classic }: ConsumerMember, epoch: number): JoinResult {
  return {
    errorCode: ERROR_CODES.NONE,
    memberId,
    generation: epoch,
    protocolType: CONSUMER_PROTOCOL_TYPE,
    protocolName: classic?.protocols[0]?.name ?? null,
    leaderId: '',
    skipAssignment: false,
    members: [],
  };
}

export function syncClassic(group: ConsumerGroup, request: SyncRequest, ctx: ConsumerTransition): SyncResult {
  const { memberId } = request;
  const classic = group.members.get(memberId)?.classic;
  const code = checkSync(group, request, ctx);
  if (code !== ERROR_CODES.NONE || classic === undefined || classic === null)
    return { errorCode: code, protocolType: null, protocolName: null, assignment: Buffer.alloc(0) };
  clearTimer(ctx, 'sync', memberId);
  setTimer(ctx, 'session', memberId, classic.sessionTimeoutMs);
  return {
    errorCode: ERROR_CODES.NONE,
    protocolType: CONSUMER_PROTOCOL_TYPE,
    protocolName: classic.protocols[0]?.name ?? null,
    assignment: classicAssignment(group, memberId, ctx.topics),
  };
}

function checkSync(group: ConsumerGroup, request: SyncRequest, ctx: ConsumerTransition): ErrorCode {
  const { memberId, groupInstanceId, generation, protocolType, protocolName } = request;
  const code = checkClassicMember(group, { memberId, groupInstanceId, generation });
  const member = group.members.get(memberId);
  if (code !== ERROR_CODES.NONE || member === undefined) return code;
  const selectedProtocol = member.classic?.protocols[0]?.name ?? null;
  const isOtherType = protocolType !== null && protocolType !== CONSUMER_PROTOCOL_TYPE;
  if (isOtherType || (protocolName !== null && protocolName !== selectedProtocol))
    return ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL;
  const { epoch, state } = currentAssignmentOf(group, memberId);
  // A member that is revoking partitions rejoins afterwards, and gets the new epoch then.
  if (groupEpochOf(group) <= epoch || state === 'unrevoked') return ERROR_CODES.NONE;
  ensureTimer(ctx, 'join', memberId, member.rebalanceTimeoutMs);
  return ERROR_CODES.REBALANCE_IN_PROGRESS;
}

/** Returns REBALANCE_IN_PROGRESS if there is a new epoch, or partitions to revoke or acquire. */
export function heartbeatClassic(
  group: ConsumerGroup,
  identity: MemberIdentity,
  ctx: ConsumerTransition,
): ErrorCode {
  const code = checkClassicMember(group, identity);
  const member = group.members.get(identity.memberId);
  if (code !== ERROR_CODES.NONE || member === undefined) return code;
  const { memberId, rebalanceTimeoutMs, classic } = member;
  setTimer(ctx, 'session', memberId, classic?.sessionTimeoutMs ?? ctx.settings.sessionTimeoutMs);
  // Topic changes are picked up lazily, by the next heartbeat.
  refreshTarget(group, false, ctx);
  const { epoch, state } = currentAssignmentOf(group, memberId);
  const isReconciled = epoch === groupEpochOf(group) && state === 'stable';
  if (
    isReconciled ||
    (state === 'unreleased' && epoch === groupEpochOf(group) && hasUnreleasedPartitions(group, memberId))
  )
    return ERROR_CODES.NONE;
  ensureTimer(ctx, 'join', memberId, rebalanceTimeoutMs);
  return ERROR_CODES.REBALANCE_IN_PROGRESS;
}

/** Returns one code per member. Administrators use LeaveGroup to remove members of either protocol. */
export function leaveClassic(
  group: ConsumerGroup,
  leavingMembers: readonly LeavingMember[],
  ctx: ConsumerTransition,
): ErrorCode[] {
  const leavingIds: string[] = [];
  const codes = leavingMembers.map(({ memberId, groupInstanceId }) => {
    const holderId = groupInstanceId === null ? memberId : group.staticMembers.get(groupInstanceId);
    if (holderId === undefined || !group.members.has(holderId)) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    // An empty member id removes the current holder of the instance id (KIP-345).
    if (memberId !== '' && holderId !== memberId) return ERROR_CODES.FENCED_INSTANCE_ID;
    if (leavingIds.includes(holderId)) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    leavingIds.push(holderId);
    return ERROR_CODES.NONE;
  });
  if (leavingIds.length > 0) removeMembers(group, leavingIds, ctx);
  return codes;
}

/** The order of the checks matches Kafka's. */
function checkClassicMember(group: ConsumerGroup, identity: MemberIdentity): ErrorCode {
  const { memberId, groupInstanceId, generation } = identity;
  if (groupInstanceId !== null) {
    const holderId = group.staticMembers.get(groupInstanceId);
    if (holderId === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    if (holderId !== memberId) return ERROR_CODES.FENCED_INSTANCE_ID;
  }
  const member = group.members.get(memberId);
  if (member === undefined || member.classic === null) return ERROR_CODES.UNKNOWN_MEMBER_ID;
  return currentAssignmentOf(group, memberId).epoch === generation
    ? ERROR_CODES.NONE
    : ERROR_CODES.ILLEGAL_GENERATION;
}

/** Encodes a member's assignment in the embedded protocol version of its subscription. */
export function classicAssignment(group: ConsumerGroup, memberId: string, topics: TopicImage): Buffer {
  const metadata = group.members.get(memberId)?.classic?.protocols[0]?.metadata;
  const version = (metadata === undefined ? undefined : decodeSubscription(metadata)?.version) ?? 0;
  const assigned = [...currentAssignmentOf(group, memberId).assigned].flatMap(([topicId, partitions]) => {
    const topic = topics.byId(topicId)?.name;
    return topic === undefined ? [] : [{ topic, partitions }];
  });
  return encodeAssignment(version, assigned);
}

function ownedAssignment({ ownedPartitions }: Subscription, topics: TopicImage): Assignment {
  return new Map(
    ownedPartitions.flatMap(({ topic, partitions }) => {
      const info = topics.byName(topic);
      return info === undefined ? [] : [[info.topicId, partitions] as const];
    }),
  );
}
