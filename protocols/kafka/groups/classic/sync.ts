// SyncGroup and group records. The leader's assignment is written to the log and applied before members receive it.

import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';
import {
  type GroupRecord,
  type RecordedMember,
  type RecordPurpose,
  rejectJoin,
  rejectSync,
  type Transition,
  toGroupRecord,
} from '../effects.ts';
import {
  type Group,
  type Member,
  NO_ASSIGNMENT,
  type Replacement,
  rebalanceTimeoutMs,
  transition,
  validateMember,
} from './group.ts';
import { completeReplacement, joinGroup } from './join.ts';
import { rebalance, rejectAllSyncs, startSession } from './rebalance.ts';

export interface SyncRequest {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly generation: number;
  /** Null if omitted, as it is before v5 (KIP-559). */
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  /** From the leader: memberId → assignment. */
  readonly assignments: ReadonlyMap<string, Buffer>;
}

export function syncGroup(group: Group, request: SyncRequest, ticket: number, ctx: Transition): void {
  const error = validateSync(group, request);
  const member = group.members.get(request.memberId);
  if (error !== ERROR_CODES.NONE || member === undefined) {
    rejectSync(ctx, ticket, error);
    return;
  }
  group.pendingSync.delete(member.memberId);
  if (group.state === 'stable') {
    respondToSync(group, member, ticket, ctx);
    return;
  }
  if (member.syncTicket !== undefined) rejectSync(ctx, member.syncTicket, ERROR_CODES.REBALANCE_IN_PROGRESS);
  member.syncTicket = ticket;
  if (group.leaderId !== member.memberId || group.isRecordingAssignment) return;
  group.isRecordingAssignment = true;
  const assignments = new Map<string, Buffer>();
  for (const memberId of group.members.keys()) {
    assignments.set(memberId, request.assignments.get(memberId) ?? NO_ASSIGNMENT);
  }
  const record = toGroupRecord(group, ctx.nowMs, assignments);
  ctx.effects.push({ kind: 'record', record, purpose: { kind: 'assignment' } });
}

/** The order of the checks matches Kafka's. */
function validateSync(group: Group, request: SyncRequest): ErrorCode {
  if (group.state === 'dead') return ERROR_CODES.COORDINATOR_NOT_AVAILABLE;
  const error = validateMember(group, request.memberId, request.groupInstanceId);
  if (error !== ERROR_CODES.NONE) return error;
  if (request.generation !== group.generation) return ERROR_CODES.ILLEGAL_GENERATION;
  const differs = (requested: string | null, chosen: string | null): boolean =>
    requested !== null && requested !== chosen;
  if (differs(request.protocolType, group.protocolType) || differs(request.protocolName, group.protocolName))
    return ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL;
  if (group.state === 'preparing-rebalance') return ERROR_CODES.REBALANCE_IN_PROGRESS;
  return group.state === 'empty' ? ERROR_CODES.UNKNOWN_MEMBER_ID : ERROR_CODES.NONE;
}

function respondToSync(group: Group, member: Member, ticket: number, ctx: Transition): void {
  const { protocolType, protocolName } = group;
  const result = { errorCode: ERROR_CODES.NONE, protocolType, protocolName, assignment: member.assignment };
  ctx.effects.push({ kind: 'sync-result', ticket, result });
  startSession(member, ctx);
}

/**
 * Applies a group record, live or on replay. The record is ignored if a newer rebalance has started. Existing members
 * keep their unpersisted state: tickets and unselected protocols.
 */
export function applyGroupRecord(group: Group, record: GroupRecord, nowMs: number): void {
  group.isRecorded = true;
  if (group.state === 'preparing-rebalance' || group.generation > record.generation) return;
  if (group.state === 'completing-rebalance' && !group.isRecordingAssignment) return;
  const previousMembers = new Map(group.members);
  group.members.clear();
  group.staticMembers.clear();
  for (const storedMember of record.members) {
    const { memberId, groupInstanceId } = storedMember;
    const replacement = group.replacements.get(groupInstanceId ?? '')?.member;
    const returningMember = replacement?.memberId === memberId ? replacement : undefined;
    const member = previousMembers.get(memberId) ?? returningMember ?? restoreMember(record, storedMember);
    member.assignment = storedMember.assignment;
    group.members.set(memberId, member);
    if (groupInstanceId !== null) group.staticMembers.set(groupInstanceId, memberId);
  }
  group.generation = record.generation;
  group.protocolType = record.protocolType;
  group.protocolName = record.protocolName;
  group.leaderId = record.leaderId;
  group.isRecordingAssignment = false;
  // Offsets expire relative to when the group became empty, so this time must survive restarts.
  const sinceMs = record.stateSinceMs < 0 ? nowMs : record.stateSinceMs;
  transition(group, record.members.length > 0 ? 'stable' : 'empty', sinceMs);
}

/** Resets the group, unless a rebalance started while the tombstone was being written. */
export function applyGroupTombstone(group: Group, nowMs: number): void {
  group.isRecorded = false;
  if (group.state !== 'empty' && group.state !== 'stable') return;
  group.members.clear();
  group.staticMembers.clear();
  group.generation = 0;
  group.protocolType = null;
  group.protocolName = null;
  group.leaderId = null;
  transition(group, 'empty', nowMs);
}

function restoreMember(record: GroupRecord, storedMember: RecordedMember): Member {
  const { memberId, groupInstanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs } =
    storedMember;
  const protocols = [{ name: record.protocolName ?? '', metadata: storedMember.subscription }];
  return {
    memberId,
    groupInstanceId,
    clientId,
    clientHost,
    sessionTimeoutMs,
    rebalanceTimeoutMs,
    protocols,
    assignment: storedMember.assignment,
    joinTicket: undefined,
    syncTicket: undefined,
    isNew: false,
  };
}

/** Responds to the requests that were waiting for a record, once it is durable and applied. */
export function onGroupWritten(
  group: Group,
  record: GroupRecord,
  purpose: RecordPurpose,
  ctx: Transition,
): void {
  if (purpose.kind === 'static-member') {
    const replacement = takeReplacement(group, purpose);
    if (replacement === undefined) return;
    // If a rebalance started during the write, process the join again.
    if (group.members.has(purpose.memberId)) completeReplacement(group, replacement, ctx);
    else joinGroup(group, replacement.request, replacement.ticket, ctx);
    return;
  }
  if (purpose.kind === 'empty' || group.state !== 'stable' || group.generation !== record.generation) return;
  ctx.effects.push({ kind: 'clear-timer', key: 'sync' });
  if (group.pendingSync.size > 0)
    ctx.effects.push({ kind: 'set-timer', key: 'sync', delayMs: rebalanceTimeoutMs(group) });
  for (const member of group.members.values()) {
    if (member.syncTicket === undefined) continue;
    respondToSync(group, member, member.syncTicket, ctx);
    member.syncTicket = undefined;
  }
}

/** Fails the requests that were waiting for a record that could not be written. */
export function onGroupWriteFailed(
  group: Group,
  record: GroupRecord,
  purpose: RecordPurpose,
  errorCode: ErrorCode,
  ctx: Transition,
): void {
  if (purpose.kind === 'static-member') {
    const replacement = takeReplacement(group, purpose);
    if (replacement !== undefined) rejectJoin(ctx, replacement.ticket, errorCode, '');
    return;
  }
  // Safe to ignore: a restart restores the last members, whose sessions then expire.
  if (purpose.kind === 'empty') return;
  if (group.state !== 'completing-rebalance' || group.generation !== record.generation) return;
  rejectAllSyncs(group, ctx, errorCode);
  rebalance(group, ctx);
}

function takeReplacement(
  group: Group,
  purpose: { readonly groupInstanceId: string; readonly memberId: string },
): Replacement | undefined {
  const replacement = group.replacements.get(purpose.groupInstanceId);
  if (replacement?.member.memberId !== purpose.memberId) return undefined;
  group.replacements.delete(purpose.groupInstanceId);
  return replacement;
}
