// The state of a classic group. The state machine in this folder does no I/O: it emits effects for the coordinator to
// run. A pending request is identified by a ticket, a number issued by the coordinator. Buffers stored here are copies,
// because they outlive their request.

import assert from 'node:assert/strict';
import { ERROR_CODES, type ErrorCode } from '../../error-codes.ts';

export type GroupState = 'empty' | 'preparing-rebalance' | 'completing-rebalance' | 'stable' | 'dead';

/** The states that each state may be entered from. Replay enters 'empty' and 'stable' from either of the two. */
const VALID_PREVIOUS_STATES: Readonly<Record<GroupState, readonly GroupState[]>> = {
  empty: ['preparing-rebalance', 'empty', 'stable'],
  'preparing-rebalance': ['empty', 'completing-rebalance', 'stable'],
  'completing-rebalance': ['preparing-rebalance'],
  stable: ['completing-rebalance', 'stable', 'empty'],
  dead: ['empty', 'preparing-rebalance', 'completing-rebalance', 'stable'],
};

export interface Protocol {
  readonly name: string;
  readonly metadata: Buffer;
}

export interface Member {
  readonly memberId: string;
  readonly groupInstanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  sessionTimeoutMs: number;
  rebalanceTimeoutMs: number;
  protocols: readonly Protocol[];
  assignment: Buffer;
  /** Identifies the member's unanswered JoinGroup request, as `syncTicket` does for SyncGroup. */
  joinTicket: number | undefined;
  syncTicket: number | undefined;
  /** The member has not yet completed its first join. */
  isNew: boolean;
}

/** A static member's new identity, pending until the group record is written. */
export interface Replacement {
  readonly member: Member;
  readonly ticket: number;
  readonly request: JoinRequest;
  /** The leader when the replacement began. May be the member's own old id. */
  readonly oldLeaderId: string;
}

export interface Group {
  readonly groupId: string;
  state: GroupState;
  stateSinceMs: number;
  generation: number;
  protocolType: string | null;
  protocolName: string | null;
  leaderId: string | null;
  /** In join order. */
  readonly members: Map<string, Member>;
  /** groupInstanceId → memberId. */
  readonly staticMembers: Map<string, string>;
  /** Ids issued with MEMBER_ID_REQUIRED (KIP-394) that have not joined yet. */
  readonly pendingMembers: Set<string>;
  /** Members of this generation that have not sent SyncGroup. */
  readonly pendingSync: Set<string>;
  readonly replacements: Map<string, Replacement>;
  /** The group was empty, so this rebalance waits for more members (KIP-134). */
  isInitialRebalance: boolean;
  hasNewMember: boolean;
  /** How much longer the initial rebalance delay may be extended. */
  initialDelayLeftMs: number;
  /** The leader's assignment is being written. */
  isRecordingAssignment: boolean;
  /** The log has a record of the group, so removing it requires a tombstone. */
  isRecorded: boolean;
}

export interface JoinRequest {
  /** Empty if the client has no member id yet. */
  readonly memberId: string;
  /** The id that a new member gets. */
  readonly newMemberId: string;
  readonly groupInstanceId: string | null;
  readonly clientId: string;
  readonly clientHost: string;
  readonly protocolType: string;
  readonly protocols: readonly Protocol[];
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** JoinGroup v4+: a new dynamic member must rejoin with the id it is issued (KIP-394). */
  readonly requiresKnownMemberId: boolean;
  /** JoinGroup v9+: a returning static leader can skip the assignment (KIP-814). */
  readonly supportsSkippingAssignment: boolean;
}

export function createGroup(groupId: string, nowMs: number): Group {
  return {
    groupId,
    state: 'empty',
    stateSinceMs: nowMs,
    generation: 0,
    protocolType: null,
    protocolName: null,
    leaderId: null,
    members: new Map(),
    staticMembers: new Map(),
    pendingMembers: new Set(),
    pendingSync: new Set(),
    replacements: new Map(),
    isInitialRebalance: false,
    hasNewMember: false,
    initialDelayLeftMs: 0,
    isRecordingAssignment: false,
    isRecorded: false,
  };
}

export function transition(group: Group, state: GroupState, nowMs: number): void {
  assert(
    VALID_PREVIOUS_STATES[state].includes(group.state),
    `group ${group.groupId}: ${group.state} → ${state}`,
  );
  group.state = state;
  group.stateSinceMs = nowMs;
}

export function createMember(memberId: string, request: JoinRequest): Member {
  return {
    memberId,
    groupInstanceId: request.groupInstanceId,
    clientId: request.clientId,
    clientHost: request.clientHost,
    sessionTimeoutMs: request.sessionTimeoutMs,
    rebalanceTimeoutMs: request.rebalanceTimeoutMs,
    protocols: request.protocols,
    assignment: NO_ASSIGNMENT,
    joinTicket: undefined,
    syncTicket: undefined,
    isNew: false,
  };
}

export const NO_ASSIGNMENT: Buffer = Buffer.alloc(0);

export function addMember(group: Group, member: Member, protocolType: string): void {
  assert(
    !group.members.has(member.memberId),
    `duplicate member ${member.memberId} in group ${group.groupId}`,
  );
  if (group.members.size === 0) group.protocolType = protocolType;
  group.members.set(member.memberId, member);
  group.pendingMembers.delete(member.memberId);
  if (member.groupInstanceId !== null) group.staticMembers.set(member.groupInstanceId, member.memberId);
  group.leaderId ??= member.memberId;
}

/** Removes a member or pending member. If it was the leader, the oldest remaining member takes over. */
export function dropMember(group: Group, memberId: string): void {
  group.pendingMembers.delete(memberId);
  group.pendingSync.delete(memberId);
  const member = group.members.get(memberId);
  if (member === undefined) return;
  group.members.delete(memberId);
  if (member.groupInstanceId !== null) group.staticMembers.delete(member.groupInstanceId);
  if (group.leaderId === memberId) group.leaderId = group.members.keys().next().value ?? null;
}

/** Replaces a static member, preserving its position in the join order and its leadership. */
export function replaceStaticMember(group: Group, oldMemberId: string, member: Member): void {
  const members = [...group.members.values()];
  group.members.clear();
  for (const previousMember of members) {
    const nextMember = previousMember.memberId === oldMemberId ? member : previousMember;
    group.members.set(nextMember.memberId, nextMember);
  }
  if (member.groupInstanceId !== null) group.staticMembers.set(member.groupInstanceId, member.memberId);
  if (group.leaderId === oldMemberId) group.leaderId = member.memberId;
  if (group.pendingSync.delete(oldMemberId)) group.pendingSync.add(member.memberId);
}

/** Checks that the member exists and owns its instance id (KIP-345). */
export function validateMember(group: Group, memberId: string, groupInstanceId: string | null): ErrorCode {
  if (groupInstanceId !== null) {
    const holderId = group.staticMembers.get(groupInstanceId);
    if (holderId === undefined) return ERROR_CODES.UNKNOWN_MEMBER_ID;
    if (holderId !== memberId) return ERROR_CODES.FENCED_INSTANCE_ID;
  }
  return group.members.has(memberId) ? ERROR_CODES.NONE : ERROR_CODES.UNKNOWN_MEMBER_ID;
}

/** Whether all other members support at least one of the request's protocols. */
export function supportsProtocols(group: Group, request: JoinRequest): boolean {
  if (group.state === 'empty') return request.protocolType !== '' && request.protocols.length > 0;
  if (group.protocolType !== request.protocolType) return false;
  // Count each protocol's supporters in one pass, without allocating a set per member.
  const supporterCounts = new Map(request.protocols.map(({ name }) => [name, 0]));
  let otherMemberCount = 0;
  for (const member of group.members.values()) {
    if (member.memberId === request.memberId) continue;
    for (const { name } of member.protocols)
      if (supporterCounts.get(name) === otherMemberCount) supporterCounts.set(name, otherMemberCount + 1);
    otherMemberCount++;
  }
  for (const count of supporterCounts.values()) if (count === otherMemberCount) return true;
  return false;
}

/**
 * Protocols supported by all members; undefined if there are no members. Must run in linear time, because a client can
 * send any number of protocols.
 */
function commonProtocols(members: readonly Member[]): ReadonlySet<string> | undefined {
  let common: ReadonlySet<string> | undefined;
  for (const { protocols } of members) {
    const names = protocols.map(({ name }) => name);
    common = new Set(common === undefined ? names : names.filter((name) => common?.has(name)));
  }
  return common;
}

/** Selects the common protocol with the most votes. The oldest member breaks a tie. */
export function selectProtocol(group: Group): string | null {
  const members = [...group.members.values()];
  const common = commonProtocols(members);
  const votes = new Map<string, number>();
  for (const member of members) {
    const choice = member.protocols.find(({ name }) => common?.has(name));
    if (choice !== undefined) votes.set(choice.name, (votes.get(choice.name) ?? 0) + 1);
  }
  let selected: string | null = null;
  for (const [name, count] of votes) {
    if (selected === null || count > (votes.get(selected) ?? 0)) selected = name;
  }
  return selected;
}

export function protocolMetadata(member: Member, protocolName: string | null): Buffer {
  return member.protocols.find(({ name }) => name === protocolName)?.metadata ?? NO_ASSIGNMENT;
}

export function sameProtocols(member: Member, protocols: readonly Protocol[]): boolean {
  return (
    member.protocols.length === protocols.length &&
    member.protocols.every(({ name, metadata }, index) => {
      const other = protocols[index];
      return other !== undefined && other.name === name && other.metadata.equals(metadata);
    })
  );
}

export function allMembersJoined(group: Group): boolean {
  if (group.pendingMembers.size > 0) return false;
  for (const member of group.members.values()) if (member.joinTicket === undefined) return false;
  return true;
}

export function rebalanceTimeoutMs(group: Group): number {
  let longestMs = 0;
  for (const member of group.members.values()) longestMs = Math.max(longestMs, member.rebalanceTimeoutMs);
  return longestMs;
}

/** Ensures that the leader has joined this rebalance. Returns false if no member has. */
export function electJoinedLeader(group: Group): boolean {
  if (group.leaderId !== null && group.members.get(group.leaderId)?.joinTicket !== undefined) return true;
  for (const member of group.members.values()) {
    if (member.joinTicket === undefined) continue;
    group.leaderId = member.memberId;
    return true;
  }
  return false;
}

/** Estimated fixed memory per member or pending member. */
export const MEMBER_BYTES = 1024;
/** Estimated fixed memory per protocol. */
const PROTOCOL_BYTES = 256;

export function estimateProtocolBytes(protocols: readonly Protocol[]): number {
  let bytes = 0;
  for (const { name, metadata } of protocols) bytes += PROTOCOL_BYTES + name.length + metadata.length;
  return bytes;
}

/** Estimates the memory held by members and pending members. */
export function estimateGroupBytes(group: Group): number {
  let heldBytes = MEMBER_BYTES * group.pendingMembers.size;
  for (const { memberId, clientId, protocols, assignment } of group.members.values()) {
    heldBytes += MEMBER_BYTES + memberId.length + clientId.length + assignment.length;
    heldBytes += estimateProtocolBytes(protocols);
  }
  return heldBytes;
}
