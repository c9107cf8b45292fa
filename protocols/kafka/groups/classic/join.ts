// JoinGroup for classic groups.
//
//   member id   dynamic member                       static member (KIP-345)
//   empty       v4+: MEMBER_ID_REQUIRED (KIP-394);   replaces the holder of the instance id
//               earlier versions join immediately
//   pending     joins                                not applicable
//   known       rejoins or gets the current result   the same, if it holds the instance id
//   unknown     UNKNOWN_MEMBER_ID                    UNKNOWN_MEMBER_ID or FENCED_INSTANCE_ID

import { ERROR_CODES } from '../../error-codes.ts';
import {
  currentJoinResult,
  type GroupRecord,
  type JoinResult,
  memberTimerKey,
  NEW_MEMBER_JOIN_TIMEOUT_MS,
  rejectJoin,
  rejectSync,
  type Transition,
  toGroupRecord,
} from '../effects.ts';
import {
  addMember,
  createMember,
  type Group,
  type JoinRequest,
  type Member,
  protocolMetadata,
  type Replacement,
  replaceStaticMember,
  sameProtocols,
  selectProtocol,
  supportsProtocols,
  validateMember,
} from './group.ts';
import { rebalance, startSession } from './rebalance.ts';

export function joinGroup(group: Group, request: JoinRequest, ticket: number, ctx: Transition): void {
  const { memberId } = request;
  if (group.state === 'dead') {
    rejectJoin(ctx, ticket, ERROR_CODES.COORDINATOR_NOT_AVAILABLE, memberId);
  } else if (isFull(group, request, ctx)) {
    rejectJoin(ctx, ticket, ERROR_CODES.GROUP_MAX_SIZE_REACHED, '');
  } else if (!supportsProtocols(group, request)) {
    rejectJoin(ctx, ticket, ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL, memberId);
  } else if (memberId === '') {
    joinWithoutId(group, request, ticket, ctx);
  } else if (group.pendingMembers.has(memberId) && request.groupInstanceId === null) {
    addJoiningMember(group, createMember(memberId, request), request, ticket, ctx);
  } else {
    rejoin(group, request, ticket, ctx);
  }
}

/** Whether the join would exceed the group size limit. Pending members count, so that their number is bounded too. */
function isFull(group: Group, request: JoinRequest, ctx: Transition): boolean {
  if (group.members.has(request.memberId) || group.pendingMembers.has(request.memberId)) return false;
  if (request.groupInstanceId !== null && group.staticMembers.has(request.groupInstanceId)) return false;
  return group.members.size + group.pendingMembers.size >= ctx.settings.membersMax;
}

function joinWithoutId(group: Group, request: JoinRequest, ticket: number, ctx: Transition): void {
  const { newMemberId, groupInstanceId } = request;
  if (groupInstanceId !== null) {
    const holder = group.members.get(group.staticMembers.get(groupInstanceId) ?? '');
    if (holder === undefined)
      addJoiningMember(group, createMember(newMemberId, request), request, ticket, ctx);
    else takeOverInstanceId(group, holder, request, ticket, ctx);
  } else if (request.requiresKnownMemberId) {
    group.pendingMembers.add(newMemberId);
    ctx.effects.push({
      kind: 'set-timer',
      key: memberTimerKey(newMemberId),
      delayMs: request.sessionTimeoutMs,
    });
    rejectJoin(ctx, ticket, ERROR_CODES.MEMBER_ID_REQUIRED, newMemberId);
  } else {
    addJoiningMember(group, createMember(newMemberId, request), request, ticket, ctx);
  }
}

function addJoiningMember(
  group: Group,
  member: Member,
  request: JoinRequest,
  ticket: number,
  ctx: Transition,
): void {
  member.isNew = true;
  member.joinTicket = ticket;
  addMember(group, member, request.protocolType);
  if (group.state === 'preparing-rebalance') group.hasNewMember = true;
  ctx.effects.push({
    kind: 'set-timer',
    key: memberTimerKey(member.memberId),
    delayMs: NEW_MEMBER_JOIN_TIMEOUT_MS,
  });
  rebalance(group, ctx);
}

function rejoin(group: Group, request: JoinRequest, ticket: number, ctx: Transition): void {
  const error = validateMember(group, request.memberId, request.groupInstanceId);
  const member = group.members.get(request.memberId);
  if (error !== ERROR_CODES.NONE || member === undefined) {
    rejectJoin(ctx, ticket, error, request.memberId);
    return;
  }
  const isLeader = group.leaderId === member.memberId;
  const isUnchanged = sameProtocols(member, request.protocols);
  // The previous response may have been lost, so repeat it. The leader of a stable group always triggers a rebalance:
  // it may have seen new partitions, which its metadata does not show.
  const isRetry =
    isUnchanged && (group.state === 'completing-rebalance' || (group.state === 'stable' && !isLeader));
  if (isRetry) {
    const result = currentJoinResult(
      group,
      member.memberId,
      isLeader && group.state === 'completing-rebalance',
    );
    ctx.effects.push({ kind: 'join-result', ticket, result });
    startSession(member, ctx);
    return;
  }
  updateMember(member, request, ticket, ctx);
  rebalance(group, ctx);
}

function updateMember(member: Member, request: JoinRequest, ticket: number, ctx: Transition): void {
  // A member has at most one pending join. The earlier one may belong to a lost connection.
  if (member.joinTicket !== undefined)
    rejectJoin(ctx, member.joinTicket, ERROR_CODES.REBALANCE_IN_PROGRESS, member.memberId);
  member.protocols = request.protocols;
  member.sessionTimeoutMs = request.sessionTimeoutMs;
  member.rebalanceTimeoutMs = request.rebalanceTimeoutMs;
  member.joinTicket = ticket;
}

/**
 * Replaces a static member that returns without its member id. If the group is stable and keeps its protocol, the new
 * id is persisted first and there is no rebalance.
 */
function takeOverInstanceId(
  group: Group,
  holder: Member,
  request: JoinRequest,
  ticket: number,
  ctx: Transition,
): void {
  const member = createMember(request.newMemberId, request);
  const groupInstanceId = holder.groupInstanceId ?? '';
  dropReplacement(group, groupInstanceId, ctx);
  if (group.state === 'stable' && keepsProtocol(group, holder, member)) {
    group.replacements.set(groupInstanceId, { member, ticket, request, oldLeaderId: group.leaderId ?? '' });
    ctx.effects.push({
      kind: 'record',
      record: withReplacements(group, toGroupRecord(group, ctx.nowMs)),
      purpose: { kind: 'static-member', groupInstanceId, memberId: member.memberId },
    });
    return;
  }
  fence(holder, ctx);
  replaceStaticMember(group, holder.memberId, member);
  member.joinTicket = ticket;
  startSession(member, ctx);
  rebalance(group, ctx);
}

function keepsProtocol(group: Group, holder: Member, member: Member): boolean {
  const members = new Map(group.members);
  members.set(holder.memberId, member);
  return selectProtocol({ ...group, members }) === group.protocolName;
}

/** Applies every pending replacement, so that one member's record does not undo another's. */
function withReplacements(group: Group, record: GroupRecord): GroupRecord {
  let leaderId = record.leaderId;
  const members = record.members.map((storedMember) => {
    const replacement = group.replacements.get(storedMember.groupInstanceId ?? '');
    if (replacement === undefined) return storedMember;
    const { member } = replacement;
    if (leaderId === storedMember.memberId) leaderId = member.memberId;
    const { memberId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs } = member;
    const subscription = protocolMetadata(member, group.protocolName);
    return {
      ...storedMember,
      memberId,
      clientId,
      clientHost,
      sessionTimeoutMs,
      rebalanceTimeoutMs,
      subscription,
    };
  });
  return { ...record, leaderId, members };
}

/** Fails the pending requests of the previous holder of an instance id. */
function fence(holder: Member, ctx: Transition): void {
  ctx.effects.push({ kind: 'clear-timer', key: memberTimerKey(holder.memberId) });
  if (holder.joinTicket !== undefined)
    rejectJoin(ctx, holder.joinTicket, ERROR_CODES.FENCED_INSTANCE_ID, holder.memberId);
  if (holder.syncTicket !== undefined) rejectSync(ctx, holder.syncTicket, ERROR_CODES.FENCED_INSTANCE_ID);
  holder.joinTicket = undefined;
  holder.syncTicket = undefined;
}

function dropReplacement(group: Group, groupInstanceId: string, ctx: Transition): void {
  const pendingReplacement = group.replacements.get(groupInstanceId);
  if (pendingReplacement === undefined) return;
  group.replacements.delete(groupInstanceId);
  rejectJoin(
    ctx,
    pendingReplacement.ticket,
    ERROR_CODES.FENCED_INSTANCE_ID,
    pendingReplacement.member.memberId,
  );
}

/**
 * Responds to a static member once its new id is persisted. Before v9 the response carries the old leader id, so that a
 * returning leader does not compute a new assignment (KIP-814).
 */
export function completeReplacement(
  group: Group,
  { member, ticket, request, oldLeaderId }: Replacement,
  ctx: Transition,
): void {
  const isLeader = group.leaderId === member.memberId;
  const skipAssignment = isLeader && request.supportsSkippingAssignment;
  const currentResult = currentJoinResult(group, member.memberId, skipAssignment);
  const leaderId = request.supportsSkippingAssignment ? currentResult.leaderId : oldLeaderId;
  const result: JoinResult = { ...currentResult, leaderId, skipAssignment };
  ctx.effects.push({ kind: 'join-result', ticket, result });
  startSession(member, ctx);
}
