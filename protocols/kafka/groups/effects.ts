// The effects that the classic group state machine emits. The coordinator runs them in order.

import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { Group } from './classic/group.ts';
import { protocolMetadata } from './classic/group.ts';

export interface GroupSettings {
  readonly minSessionTimeoutMs: number;
  readonly maxSessionTimeoutMs: number;
  readonly initialRebalanceDelayMs: number;
  /** Maximum group size, including pending members. */
  readonly membersMax: number;
}

/** How long a new member may wait for its first join. Clients time out sooner (KIP-394). */
export const NEW_MEMBER_JOIN_TIMEOUT_MS = 300_000;

export interface JoinResult {
  readonly errorCode: ErrorCode;
  readonly memberId: string;
  readonly generation: number;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly leaderId: string;
  readonly skipAssignment: boolean;
  /** For the leader only: all members, with their metadata for the selected protocol. */
  readonly members: readonly JoinedMember[];
}

export interface JoinedMember {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly metadata: Buffer;
}

export interface SyncResult {
  readonly errorCode: ErrorCode;
  readonly protocolType: string | null;
  readonly protocolName: string | null;
  readonly assignment: Buffer;
}

/** The persisted state that lets a group continue after a restart. */
export interface GroupRecord {
  readonly protocolType: string | null;
  readonly generation: number;
  readonly protocolName: string | null;
  readonly leaderId: string | null;
  readonly stateSinceMs: number;
  readonly members: readonly RecordedMember[];
}

export interface RecordedMember {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly rebalanceTimeoutMs: number;
  readonly sessionTimeoutMs: number;
  readonly subscription: Buffer;
  readonly assignment: Buffer;
}

/** Deadlines for the join phase, the sync phase, and a member's session or pending id. */
export type TimerKey = 'join' | 'sync' | `member ${string}`;

export type Effect =
  | { readonly kind: 'join-result'; readonly ticket: number; readonly result: JoinResult }
  | { readonly kind: 'sync-result'; readonly ticket: number; readonly result: SyncResult }
  /** Replaces a timer of the same key. */
  | { readonly kind: 'set-timer'; readonly key: TimerKey; readonly delayMs: number }
  | { readonly kind: 'clear-timer'; readonly key: TimerKey }
  /** The coordinator writes and applies the record, then calls onGroupWritten or onGroupWriteFailed. */
  | { readonly kind: 'record'; readonly record: GroupRecord; readonly purpose: RecordPurpose };

export type RecordPurpose =
  | { readonly kind: 'empty' }
  | { readonly kind: 'assignment' }
  | { readonly kind: 'static-member'; readonly groupInstanceId: string; readonly memberId: string };

/** The inputs and collected effects of one state transition. */
export interface Transition {
  readonly nowMs: number;
  readonly settings: GroupSettings;
  readonly effects: Effect[];
}

export function memberTimerKey(memberId: string): TimerKey {
  return `member ${memberId}`;
}

export function failedJoin(errorCode: ErrorCode, memberId: string): JoinResult {
  return {
    errorCode,
    memberId,
    generation: -1,
    protocolType: null,
    protocolName: null,
    leaderId: '',
    skipAssignment: false,
    members: [],
  };
}

export function rejectJoin(ctx: Transition, ticket: number, errorCode: ErrorCode, memberId: string): void {
  ctx.effects.push({ kind: 'join-result', ticket, result: failedJoin(errorCode, memberId) });
}

/** The JoinGroup result for the current generation. Only the leader receives the member list. */
export function currentJoinResult(group: Group, memberId: string, withMembers: boolean): JoinResult {
  return {
    errorCode: ERROR_CODES.NONE,
    memberId,
    generation: group.generation,
    protocolType: group.protocolType,
    protocolName: group.protocolName,
    leaderId: group.leaderId ?? '',
    skipAssignment: false,
    members: withMembers ? membersForLeader(group) : [],
  };
}

function membersForLeader(group: Group): JoinedMember[] {
  return [...group.members.values()].map((member) => ({
    memberId: member.memberId,
    groupInstanceId: member.groupInstanceId,
    metadata: protocolMetadata(member, group.protocolName),
  }));
}

export function rejectSync(ctx: Transition, ticket: number, errorCode: ErrorCode): void {
  const result: SyncResult = {
    errorCode,
    protocolType: null,
    protocolName: null,
    assignment: Buffer.alloc(0),
  };
  ctx.effects.push({ kind: 'sync-result', ticket, result });
}

/** Builds the group's record. Members missing from `assignments` keep their current assignment. */
export function toGroupRecord(
  group: Group,
  nowMs: number,
  assignments?: ReadonlyMap<string, Buffer>,
): GroupRecord {
  return {
    protocolType: group.protocolType,
    generation: group.generation,
    protocolName: group.protocolName,
    leaderId: group.leaderId,
    stateSinceMs: nowMs,
    members: [...group.members.values()].map((member) => ({
      memberId: member.memberId,
      groupInstanceId: member.groupInstanceId,
      clientId: member.clientId,
      clientHost: member.clientHost,
      rebalanceTimeoutMs: member.rebalanceTimeoutMs,
      sessionTimeoutMs: member.sessionTimeoutMs,
      subscription: protocolMetadata(member, group.protocolName),
      assignment: assignments?.get(member.memberId) ?? member.assignment,
    })),
  };
}
