// Online migration between group protocols (KIP-848, policy `bidirectional`). A group is upgraded when the first
// consumer-protocol member joins and downgraded when the last one leaves. Members keep their ids and partitions, and
// the generation maps to the epoch.

import type { Group, Member } from '../classic/group.ts';
import { decodeAssignment, decodeSubscription } from '../consumer-protocol.ts';
import type { GroupRecord, RecordedMember } from '../effects.ts';
import { CONSUMER_PROTOCOL_TYPE } from '../group-types.ts';
import { classicAssignment, classicMember } from './classic-members.ts';
import { type Assignment, type ConsumerGroup, groupEpochOf, NO_PARTITIONS } from './consumer-group.ts';
import {
  appendGroupRecord,
  type ConsumerTransition,
  ensureTimer,
  setTimer,
  type TopicImage,
} from './transition.ts';

/** Returns the reason that a classic group cannot be upgraded, if any. */
export function upgradeProblem(group: Group, membersMax: number): string | undefined {
  if (group.members.size === 0) return undefined;
  if (group.protocolType !== CONSUMER_PROTOCOL_TYPE) return 'its members are not consumers';
  if (group.members.size > membersMax) return 'it has too many members';
  for (const member of group.members.values())
    if (decodeMemberSubscription(group, member) === undefined)
      return 'the subscription of a member cannot be read';
  return undefined;
}

/** Imports the members and assignments of a classic group. */
export function upgrade(classicGroup: Group, group: ConsumerGroup, ctx: ConsumerTransition): void {
  const epoch = Math.max(1, classicGroup.generation);
  // Hash 0 means no topics, so the first refresh bumps the epoch.
  appendGroupRecord(group, ctx, { kind: 'epoch', value: { epoch, metadataHash: 0 } });
  for (const member of classicGroup.members.values()) importMember(classicGroup, member, group, epoch, ctx);
  appendGroupRecord(group, ctx, { kind: 'target-epoch', value: epoch });
}

function importMember(
  classicGroup: Group,
  member: Member,
  group: ConsumerGroup,
  epoch: number,
  ctx: ConsumerTransition,
): void {
  const { memberId, rebalanceTimeoutMs, sessionTimeoutMs } = member;
  const subscription = decodeMemberSubscription(classicGroup, member);
  if (subscription === undefined) return;
  const assigned = importAssignment(group, memberId, member.assignment, ctx.topics);
  const value = classicMember(memberId, member, orderedProtocols(classicGroup, member), subscription);
  appendGroupRecord(group, ctx, { kind: 'member', memberId, value });
  appendGroupRecord(group, ctx, { kind: 'target', memberId, value: assigned });
  const current = { epoch, previousEpoch: epoch, state: 'stable' as const, assigned };
  appendGroupRecord(group, ctx, {
    kind: 'current',
    memberId,
    value: { ...current, pendingRevocation: NO_PARTITIONS },
  });
  setTimer(ctx, 'session', memberId, sessionTimeoutMs);
  // Every member must rejoin to receive the new epoch.
  ensureTimer(ctx, 'join', memberId, rebalanceTimeoutMs);
}

function decodeMemberSubscription(group: Group, member: Member) {
  const metadata = orderedProtocols(group, member)[0]?.metadata;
  return metadata === undefined ? undefined : decodeSubscription(metadata);
}

/** Returns the member's protocols, with the group's selected protocol first. */
function orderedProtocols(group: Group, member: Member) {
  const selectedProtocols = member.protocols.filter(({ name }) => name === group.protocolName);
  return [
    ...selectedProtocols,
    ...member.protocols.filter((protocol) => !selectedProtocols.includes(protocol)),
  ];
}

/** Decodes the leader's assignment. A partition assigned twice stays with the first member. */
function importAssignment(
  group: ConsumerGroup,
  memberId: string,
  bytes: Buffer,
  topics: TopicImage,
): Assignment {
  const assigned = new Map<string, number[]>();
  for (const { topic, partitions } of decodeAssignment(bytes) ?? []) {
    const info = topics.byName(topic);
    if (info === undefined) continue;
    const owners = group.owners.get(info.topicId);
    const ownedPartitions = [...new Set(partitions)]
      .filter((partition) => partition >= 0 && partition < info.partitions)
      .filter((partition) => (owners?.get(partition) ?? memberId) === memberId)
      .sort((a, b) => a - b);
    if (ownedPartitions.length > 0) assigned.set(info.topicId, ownedPartitions);
  }
  return assigned;
}

/** Builds the classic group record for a downgrade. */
export function toClassicGroupRecord(group: ConsumerGroup, topics: TopicImage, nowMs: number): GroupRecord {
  const members: RecordedMember[] = [];
  for (const {
    memberId,
    instanceId,
    clientId,
    clientHost,
    rebalanceTimeoutMs,
    classic,
  } of group.members.values()) {
    members.push({
      memberId,
      clientId,
      clientHost,
      rebalanceTimeoutMs,
      groupInstanceId: instanceId,
      sessionTimeoutMs: classic?.sessionTimeoutMs ?? 0,
      subscription: classic?.protocols[0]?.metadata ?? Buffer.alloc(0),
      assignment: classicAssignment(group, memberId, topics),
    });
  }
  return {
    protocolType: CONSUMER_PROTOCOL_TYPE,
    generation: groupEpochOf(group),
    protocolName: commonProtocol(group),
    leaderId: members[0]?.memberId ?? null,
    stateSinceMs: nowMs,
    members,
  };
}

function commonProtocol(group: ConsumerGroup): string | null {
  const protocolLists = [...group.members.values()].map(
    ({ classic }) => classic?.protocols.map(({ name }) => name) ?? [],
  );
  return protocolLists[0]?.find((name) => protocolLists.every((list) => list.includes(name))) ?? null;
}
