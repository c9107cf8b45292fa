// Heartbeat, LeaveGroup and offset commit validation. Checks run in Kafka's order: member, generation, group state.

import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';
import type { Transition } from '../effects.ts';
import { memberTimerKey } from '../effects.ts';
import { dropMember, type Group, type GroupState, validateMember } from './group.ts';
import { rebalance, removeMember, startSession } from './rebalance.ts';

export interface MemberIdentity {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly generation: number;
}

/** Heartbeat result by group state, for a member of the current generation. */
const HEARTBEAT_CODES: Readonly<Record<GroupState, ErrorCode>> = {
  empty: ERROR_CODES.UNKNOWN_MEMBER_ID,
  'preparing-rebalance': ERROR_CODES.REBALANCE_IN_PROGRESS,
  'completing-rebalance': ERROR_CODES.NONE,
  stable: ERROR_CODES.NONE,
  dead: ERROR_CODES.COORDINATOR_NOT_AVAILABLE,
};

/**
 * A member may commit until the join phase ends. It may not while the assignment is pending, because its partitions may
 * have moved to another member.
 */
const COMMIT_CODES: Readonly<Record<GroupState, ErrorCode>> = {
  empty: ERROR_CODES.UNKNOWN_MEMBER_ID,
  'preparing-rebalance': ERROR_CODES.NONE,
  'completing-rebalance': ERROR_CODES.REBALANCE_IN_PROGRESS,
  stable: ERROR_CODES.NONE,
  dead: ERROR_CODES.COORDINATOR_NOT_AVAILABLE,
};

export function heartbeat(group: Group, identity: MemberIdentity, ctx: Transition): ErrorCode {
  return checkMember(group, identity, HEARTBEAT_CODES, ctx);
}

/** Validates an offset commit. A commit without a member and generation requires an empty group. */
export function checkCommit(group: Group, identity: MemberIdentity, ctx: Transition): ErrorCode {
  const isAnonymous =
    identity.generation < 0 && identity.memberId === '' && identity.groupInstanceId === null;
  if (identity.generation < 0 && group.state === 'empty') return ERROR_CODES.NONE;
  if (isAnonymous) return ERROR_CODES.UNKNOWN_MEMBER_ID;
  return checkMember(group, identity, COMMIT_CODES, ctx);
}

/**
 * Validates a transactional offset commit (KIP-447). Older producers send no member identity and are accepted. A
 * rebalance in progress is not an error, because the offsets take effect only when the transaction ends.
 */
export function checkTransactionalCommit(group: Group, identity: MemberIdentity): ErrorCode {
  if (group.state === 'dead') return COMMIT_CODES.dead;
  const isAnonymous = identity.memberId === '' && identity.groupInstanceId === null;
  if (identity.generation < 0 && (group.state === 'empty' || isAnonymous)) return ERROR_CODES.NONE;
  const error = validateMember(group, identity.memberId, identity.groupInstanceId);
  if (error !== ERROR_CODES.NONE) return error;
  return identity.generation === group.generation ? ERROR_CODES.NONE : ERROR_CODES.ILLEGAL_GENERATION;
}

function checkMember(
  group: Group,
  identity: MemberIdentity,
  codes: Readonly<Record<GroupState, ErrorCode>>,
  ctx: Transition,
): ErrorCode {
  if (group.state === 'dead') return codes.dead;
  const error = validateMember(group, identity.memberId, identity.groupInstanceId);
  if (error !== ERROR_CODES.NONE) return error;
  if (identity.generation !== group.generation) return ERROR_CODES.ILLEGAL_GENERATION;
  const member = group.members.get(identity.memberId);
  if (member !== undefined && !member.isNew) startSession(member, ctx);
  return codes[group.state];
}

export interface LeavingMember {
  /** Empty when an administrator removes a static member by instance id (KIP-345). */
  readonly memberId: string;
  readonly groupInstanceId: string | null;
}

/** Removes the members with a single rebalance. Returns one code per member. */
export function leaveGroup(
  group: Group,
  leavingMembers: readonly LeavingMember[],
  ctx: Transition,
): ErrorCode[] {
  if (group.state === 'dead') return leavingMembers.map(() => ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
  const previousMemberCount = group.members.size;
  const codes = leavingMembers.map((member) => leave(group, member, ctx));
  // Removing a pending member starts no rebalance, but may complete one that was waiting for it.
  if (group.members.size < previousMemberCount || group.state === 'preparing-rebalance')
    rebalance(group, ctx);
  return codes;
}

function leave(group: Group, { memberId, groupInstanceId }: LeavingMember, ctx: Transition): ErrorCode {
  if (memberId === '') {
    const holderId = groupInstanceId === null ? undefined : group.staticMembers.get(groupInstanceId);
    if (holderId === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    removeMember(group, holderId, ctx);
    return ERROR_CODES.NONE;
  }
  if (group.pendingMembers.has(memberId)) {
    dropMember(group, memberId);
    ctx.effects.push({ kind: 'clear-timer', key: memberTimerKey(memberId) });
    return ERROR_CODES.NONE;
  }
  const error = validateMember(group, memberId, groupInstanceId);
  if (error === ERROR_CODES.NONE) removeMember(group, memberId, ctx);
  return error;
}
