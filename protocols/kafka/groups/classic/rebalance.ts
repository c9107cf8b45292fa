// The classic rebalance: all members join, a protocol is selected, and the leader assigns partitions.

import { ERROR_CODES } from '../../error-codes.ts';
import {
  currentJoinResult,
  memberTimerKey,
  rejectJoin,
  rejectSync,
  type Transition,
  toGroupRecord,
} from '../effects.ts';
import {
  allMembersJoined,
  dropMember,
  electJoinedLeader,
  type Group,
  type Member,
  NO_ASSIGNMENT,
  rebalanceTimeoutMs,
  selectProtocol,
  transition,
} from './group.ts';

/** Call after a membership change. Starts a rebalance, or completes the join phase if all members have joined. */
export function rebalance(group: Group, ctx: Transition): void {
  if (group.state === 'preparing-rebalance') maybeCompleteJoin(group, ctx);
  else prepareRebalance(group, ctx);
}

function prepareRebalance(group: Group, ctx: Transition): void {
  // Members waiting for the previous generation's assignment must rejoin.
  if (group.state === 'completing-rebalance') rejectAllSyncs(group, ctx, ERROR_CODES.REBALANCE_IN_PROGRESS);
  ctx.effects.push({ kind: 'clear-timer', key: 'sync' });
  group.pendingSync.clear();
  group.isInitialRebalance = group.state === 'empty';
  transition(group, 'preparing-rebalance', ctx.nowMs);
  if (!group.isInitialRebalance) {
    if (allMembersJoined(group)) completeJoin(group, ctx);
    else ctx.effects.push({ kind: 'set-timer', key: 'join', delayMs: rebalanceTimeoutMs(group) });
    return;
  }
  // A new group waits for more members (KIP-134). The delay is extended while they keep arriving.
  const delayMs = ctx.settings.initialRebalanceDelayMs;
  group.initialDelayLeftMs = Math.max(0, rebalanceTimeoutMs(group) - delayMs);
  group.hasNewMember = false;
  ctx.effects.push({ kind: 'set-timer', key: 'join', delayMs });
}

export function rejectAllSyncs(
  group: Group,
  ctx: Transition,
  errorCode: Parameters<typeof rejectSync>[2],
): void {
  group.isRecordingAssignment = false;
  for (const member of group.members.values()) {
    member.assignment = NO_ASSIGNMENT;
    if (member.syncTicket === undefined) continue;
    rejectSync(ctx, member.syncTicket, errorCode);
    member.syncTicket = undefined;
    startSession(member, ctx);
  }
}

function maybeCompleteJoin(group: Group, ctx: Transition): void {
  if (!group.isInitialRebalance && allMembersJoined(group)) completeJoin(group, ctx);
}

export function joinTimerFired(group: Group, ctx: Transition): void {
  if (group.state !== 'preparing-rebalance') return;
  if (group.isInitialRebalance && group.hasNewMember && group.initialDelayLeftMs > 0) {
    const delayMs = Math.min(ctx.settings.initialRebalanceDelayMs, group.initialDelayLeftMs);
    group.hasNewMember = false;
    group.initialDelayLeftMs -= delayMs;
    ctx.effects.push({ kind: 'set-timer', key: 'join', delayMs });
    return;
  }
  completeJoin(group, ctx);
}

function completeJoin(group: Group, ctx: Transition): void {
  ctx.effects.push({ kind: 'clear-timer', key: 'join' });
  for (const member of [...group.members.values()]) {
    // A static member remains until its session expires (KIP-345).
    if (member.joinTicket !== undefined || member.groupInstanceId !== null) continue;
    dropMember(group, member.memberId);
    ctx.effects.push({ kind: 'clear-timer', key: memberTimerKey(member.memberId) });
  }
  if (group.members.size > 0 && !electJoinedLeader(group)) {
    // Only absent static members remain. Wait until they rejoin or their sessions expire.
    ctx.effects.push({ kind: 'set-timer', key: 'join', delayMs: rebalanceTimeoutMs(group) });
    return;
  }
  group.generation = group.generation === 0x7fffffff ? 1 : group.generation + 1;
  group.isInitialRebalance = false;
  group.pendingSync.clear();
  if (group.members.size === 0) becomeEmpty(group, ctx);
  else beginSync(group, ctx);
}

function becomeEmpty(group: Group, ctx: Transition): void {
  group.protocolName = null;
  group.leaderId = null;
  transition(group, 'empty', ctx.nowMs);
  ctx.effects.push({ kind: 'record', record: toGroupRecord(group, ctx.nowMs), purpose: { kind: 'empty' } });
}

function beginSync(group: Group, ctx: Transition): void {
  group.protocolName = selectProtocol(group);
  transition(group, 'completing-rebalance', ctx.nowMs);
  ctx.effects.push({ kind: 'set-timer', key: 'sync', delayMs: rebalanceTimeoutMs(group) });
  for (const member of group.members.values()) {
    group.pendingSync.add(member.memberId);
    member.isNew = false;
    startSession(member, ctx);
    if (member.joinTicket === undefined) continue;
    const result = currentJoinResult(group, member.memberId, member.memberId === group.leaderId);
    ctx.effects.push({ kind: 'join-result', ticket: member.joinTicket, result });
    member.joinTicket = undefined;
  }
}

/** Removes members that joined but did not send SyncGroup in time. */
export function syncTimerFired(group: Group, ctx: Transition): void {
  if (group.pendingSync.size === 0) return;
  if (group.state !== 'completing-rebalance' && group.state !== 'stable') return;
  for (const memberId of [...group.pendingSync]) {
    removeMember(group, memberId, ctx);
  }
  rebalance(group, ctx);
}

/** Handles the expiry of a session, a new member's first join, or a pending member id. */
export function memberTimerFired(group: Group, memberId: string, ctx: Transition): void {
  if (group.pendingMembers.delete(memberId)) {
    if (group.state === 'preparing-rebalance') maybeCompleteJoin(group, ctx);
    return;
  }
  const member = group.members.get(memberId);
  if (member === undefined) return;
  // A member with a pending request is alive. The response restarts its session.
  const isWaiting = member.joinTicket !== undefined || member.syncTicket !== undefined;
  if (isWaiting && !member.isNew) return;
  removeMember(group, memberId, ctx);
  rebalance(group, ctx);
}

/** Removes a member and fails its pending requests. The caller must then call `rebalance`. */
export function removeMember(group: Group, memberId: string, ctx: Transition): void {
  const member = group.members.get(memberId);
  ctx.effects.push({ kind: 'clear-timer', key: memberTimerKey(memberId) });
  if (member?.joinTicket !== undefined)
    rejectJoin(ctx, member.joinTicket, ERROR_CODES.UNKNOWN_MEMBER_ID, memberId);
  if (member?.syncTicket !== undefined) rejectSync(ctx, member.syncTicket, ERROR_CODES.UNKNOWN_MEMBER_ID);
  dropMember(group, memberId);
}

export function startSession(member: Member, ctx: Transition): void {
  ctx.effects.push({
    kind: 'set-timer',
    key: memberTimerKey(member.memberId),
    delayMs: member.sessionTimeoutMs,
  });
}
