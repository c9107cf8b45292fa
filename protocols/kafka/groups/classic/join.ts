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
  currentRound,
  type GroupRecord,
  type JoinAnswer,
  memberTimer,
  NEW_MEMBER_JOIN_TIMEOUT_MS,
  recordOf,
  refuseJoin,
  refuseSync,
  type Turn,
} from '../effects.ts';
import {
  addMember,
  createMember,
  type Group,
  type JoinRequest,
  type Member,
  memberFault,
  metadataOf,
  type Replacement,
  replaceStaticMember,
  sameProtocols,
  selectProtocol,
  suitsProtocols,
} from './group.ts';
import { rebalance, startSession } from './rebalance.ts';

export function joinGroup(group: Group, request: JoinRequest, ticket: number, turn: Turn): void {
  const { memberId } = request;
  if (group.state === 'dead') {
    refuseJoin(turn, ticket, ERROR_CODES.COORDINATOR_NOT_AVAILABLE, memberId);
  } else if (isFull(group, request, turn)) {
    refuseJoin(turn, ticket, ERROR_CODES.GROUP_MAX_SIZE_REACHED, '');
  } else if (!suitsProtocols(group, request)) {
    refuseJoin(turn, ticket, ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL, memberId);
  } else if (memberId === '') {
    joinWithoutId(group, request, ticket, turn);
  } else if (group.pendingMembers.has(memberId) && request.groupInstanceId === null) {
    admit(group, createMember(memberId, request), request, ticket, turn);
  } else {
    rejoin(group, request, ticket, turn);
  }
}

/** Pending members count too; otherwise they would be unbounded. */
function isFull(group: Group, request: JoinRequest, turn: Turn): boolean {
  if (group.members.has(request.memberId) || group.pendingMembers.has(request.memberId)) return false;
  if (request.groupInstanceId !== null && group.staticMembers.has(request.groupInstanceId)) return false;
  return group.members.size + group.pendingMembers.size >= turn.settings.membersMax;
}

function joinWithoutId(group: Group, request: JoinRequest, ticket: number, turn: Turn): void {
  const { newMemberId, groupInstanceId } = request;
  if (groupInstanceId !== null) {
    const holder = group.members.get(group.staticMembers.get(groupInstanceId) ?? '');
    if (holder === undefined) admit(group, createMember(newMemberId, request), request, ticket, turn);
    else takeOver(group, holder, request, ticket, turn);
  } else if (request.requiresKnownMemberId) {
    group.pendingMembers.add(newMemberId);
    turn.effects.push({
      kind: 'set-timer',
      key: memberTimer(newMemberId),
      delayMs: request.sessionTimeoutMs,
    });
    refuseJoin(turn, ticket, ERROR_CODES.MEMBER_ID_REQUIRED, newMemberId);
  } else {
    admit(group, createMember(newMemberId, request), request, ticket, turn);
  }
}

function admit(group: Group, member: Member, request: JoinRequest, ticket: number, turn: Turn): void {
  member.isNew = true;
  member.joinTicket = ticket;
  addMember(group, member, request.protocolType);
  if (group.state === 'preparing-rebalance') group.hasNewMember = true;
  turn.effects.push({
    kind: 'set-timer',
    key: memberTimer(member.memberId),
    delayMs: NEW_MEMBER_JOIN_TIMEOUT_MS,
  });
  rebalance(group, turn);
}

function rejoin(group: Group, request: JoinRequest, ticket: number, turn: Turn): void {
  const fault = memberFault(group, request.memberId, request.groupInstanceId);
  const member = group.members.get(request.memberId);
  if (fault !== ERROR_CODES.NONE || member === undefined) {
    refuseJoin(turn, ticket, fault, request.memberId);
    return;
  }
  const isLeader = group.leaderId === member.memberId;
  const isUnchanged = sameProtocols(member, request.protocols);
  // The previous response may have been lost, so repeat it. The leader of a stable group always triggers a rebalance:
  // it may have seen new partitions, which its metadata does not show.
  const isRetry =
    isUnchanged && (group.state === 'completing-rebalance' || (group.state === 'stable' && !isLeader));
  if (isRetry) {
    const answer = currentRound(group, member.memberId, isLeader && group.state === 'completing-rebalance');
    turn.effects.push({ kind: 'join-answer', ticket, answer });
    startSession(member, turn);
    return;
  }
  updateMember(member, request, ticket, turn);
  rebalance(group, turn);
}

function updateMember(member: Member, request: JoinRequest, ticket: number, turn: Turn): void {
  // A member has at most one pending join. The earlier one may belong to a lost connection.
  if (member.joinTicket !== undefined)
    refuseJoin(turn, member.joinTicket, ERROR_CODES.REBALANCE_IN_PROGRESS, member.memberId);
  member.protocols = request.protocols;
  member.sessionTimeoutMs = request.sessionTimeoutMs;
  member.rebalanceTimeoutMs = request.rebalanceTimeoutMs;
  member.joinTicket = ticket;
}

/**
 * Replaces a static member that returns without its member id. If the group is stable and keeps its protocol, the new
 * id is persisted first and there is no rebalance.
 */
function takeOver(group: Group, holder: Member, request: JoinRequest, ticket: number, turn: Turn): void {
  const member = createMember(request.newMemberId, request);
  const groupInstanceId = holder.groupInstanceId ?? '';
  dropReplacement(group, groupInstanceId, turn);
  if (group.state === 'stable' && keepsProtocol(group, holder, member)) {
    group.replacements.set(groupInstanceId, { member, ticket, request, oldLeaderId: group.leaderId ?? '' });
    turn.effects.push({
      kind: 'record',
      record: withReplacements(group, recordOf(group, turn.nowMs)),
      purpose: { kind: 'static-member', groupInstanceId, memberId: member.memberId },
    });
    return;
  }
  fence(holder, turn);
  replaceStaticMember(group, holder.memberId, member);
  member.joinTicket = ticket;
  startSession(member, turn);
  rebalance(group, turn);
}

function keepsProtocol(group: Group, holder: Member, member: Member): boolean {
  const members = new Map(group.members);
  members.set(holder.memberId, member);
  return selectProtocol({ ...group, members }) === group.protocolName;
}

/** Applies every pending replacement, so that one member's record does not undo another's. */
function withReplacements(group: Group, record: GroupRecord): GroupRecord {
  let leaderId = record.leaderId;
  const members = record.members.map((recorded) => {
    const replacement = group.replacements.get(recorded.groupInstanceId ?? '');
    if (replacement === undefined) return recorded;
    const { member } = replacement;
    if (leaderId === recorded.memberId) leaderId = member.memberId;
    const { memberId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs } = member;
    const subscription = metadataOf(member, group.protocolName);
    return {
      ...recorded,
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
function fence(holder: Member, turn: Turn): void {
  turn.effects.push({ kind: 'clear-timer', key: memberTimer(holder.memberId) });
  if (holder.joinTicket !== undefined)
    refuseJoin(turn, holder.joinTicket, ERROR_CODES.FENCED_INSTANCE_ID, holder.memberId);
  if (holder.syncTicket !== undefined) refuseSync(turn, holder.syncTicket, ERROR_CODES.FENCED_INSTANCE_ID);
  holder.joinTicket = undefined;
  holder.syncTicket = undefined;
}

function dropReplacement(group: Group, groupInstanceId: string, turn: Turn): void {
  const earlier = group.replacements.get(groupInstanceId);
  if (earlier === undefined) return;
  group.replacements.delete(groupInstanceId);
  refuseJoin(turn, earlier.ticket, ERROR_CODES.FENCED_INSTANCE_ID, earlier.member.memberId);
}

/**
 * Responds to a static member once its new id is persisted. Before v9 the response carries the old leader id, so that a
 * returning leader does not compute a new assignment (KIP-814).
 */
export function answerReplacement(
  group: Group,
  { member, ticket, request, oldLeaderId }: Replacement,
  turn: Turn,
): void {
  const isLeader = group.leaderId === member.memberId;
  const skipAssignment = isLeader && request.supportsSkippingAssignment;
  const current = currentRound(group, member.memberId, skipAssignment);
  const leaderId = request.supportsSkippingAssignment ? current.leaderId : oldLeaderId;
  const answer: JoinAnswer = { ...current, leaderId, skipAssignment };
  turn.effects.push({ kind: 'join-answer', ticket, answer });
  startSession(member, turn);
}
