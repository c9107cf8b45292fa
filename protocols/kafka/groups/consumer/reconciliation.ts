// Moves a member from its current to its target assignment (KIP-848). Revocation comes before assignment, so a
// partition never has two owners.
//
//   stable      moves to a new target epoch as soon as there is one
//   unrevoked   waits until the member stops reporting the revoked partitions
//   unreleased  is at the target epoch and waits for other members to release partitions

import {
  type Assignment,
  type AssignmentEpochs,
  type ConsumerGroup,
  type CurrentAssignment,
  currentAssignmentOf,
  mergeAssignments,
  NO_PARTITIONS,
  sameAssignment,
  targetEpochOf,
} from './consumer-group.ts';
import { appendGroupRecord, type ConsumerTransition, clearTimer, setTimer } from './transition.ts';

/** @param owned the partitions that the member reports, or null if it omitted them */
export function reconcile(
  group: ConsumerGroup,
  memberId: string,
  owned: Assignment | null,
  ctx: ConsumerTransition,
): CurrentAssignment {
  const oldAssignment = currentAssignmentOf(group, memberId);
  const newAssignment = nextAssignment(group, memberId, oldAssignment, owned);
  if (newAssignment === oldAssignment) return oldAssignment;
  appendGroupRecord(group, ctx, { kind: 'current', memberId, value: newAssignment });
  const member = group.members.get(memberId);
  // Classic members revoke by rejoining, which has its own timers.
  if (member === undefined || member.classic !== null) return newAssignment;
  if (newAssignment.state === 'unrevoked') setTimer(ctx, 'rebalance', memberId, member.rebalanceTimeoutMs);
  else clearTimer(ctx, 'rebalance', memberId);
  return newAssignment;
}

function nextAssignment(
  group: ConsumerGroup,
  memberId: string,
  current: CurrentAssignment,
  owned: Assignment | null,
): CurrentAssignment {
  switch (current.state) {
    case 'stable':
      return current.epoch === targetEpochOf(group)
        ? current
        : stepTowardsTarget(group, memberId, current, owned, current.epoch);
    case 'unrevoked':
      // A completed revocation bumps the member epoch, which makes earlier requests stale.
      return ownsAny(owned, current.pendingRevocation)
        ? current
        : stepTowardsTarget(group, memberId, current, owned, current.epoch + 1);
    case 'unreleased':
      return stepTowardsTarget(group, memberId, current, owned, current.epoch);
    default:
      return current.state satisfies never;
  }
}

/** Whether the member owns any of `partitions`. Assumed true if it did not report. */
function ownsAny(owned: Assignment | null, partitions: Assignment): boolean {
  if (owned === null) return true;
  for (const [topicId, list] of partitions) {
    const ownedIndexes = owned.get(topicId);
    if (ownedIndexes !== undefined && list.some((partition) => ownedIndexes.includes(partition))) return true;
  }
  return false;
}

function stepTowardsTarget(
  group: ConsumerGroup,
  memberId: string,
  current: CurrentAssignment,
  owned: Assignment | null,
  epoch: number,
): CurrentAssignment {
  const target = group.targets.get(memberId) ?? NO_PARTITIONS;
  const { retained, revoked, missing } = diffAssignments(current.assigned, target);
  if (revoked.size > 0 && ownsAny(owned, revoked))
    return updateAssignment(current, {
      epoch,
      state: 'unrevoked',
      assigned: retained,
      pendingRevocation: revoked,
    });
  const { free, hasUnreleased } = findFreePartitions(group, memberId, missing);
  return updateAssignment(current, {
    epoch: targetEpochOf(group),
    state: hasUnreleased ? 'unreleased' : 'stable',
    assigned: free.size > 0 ? mergeAssignments(retained, free) : retained,
    pendingRevocation: NO_PARTITIONS,
  });
}

function updateAssignment(
  current: CurrentAssignment,
  next: Omit<CurrentAssignment, 'previousEpoch' | 'assignmentEpochs'>,
): CurrentAssignment {
  const isSame =
    current.epoch === next.epoch &&
    current.state === next.state &&
    sameAssignment(current.assigned, next.assigned) &&
    sameAssignment(current.pendingRevocation, next.pendingRevocation);
  if (isSame) return current;
  return {
    ...next,
    assignmentEpochs: retainedEpochs(current, next),
    previousEpoch: current.epoch === next.epoch ? current.previousEpoch : current.epoch,
  };
}

/** Retained partitions keep their original assignment epoch (KIP-1251). */
function retainedEpochs(
  current: CurrentAssignment,
  next: Pick<CurrentAssignment, 'epoch' | 'assigned' | 'pendingRevocation'>,
): AssignmentEpochs {
  const epochsByTopic = new Map<string, ReadonlyMap<number, number>>();
  for (const topicId of new Set([...next.assigned.keys(), ...next.pendingRevocation.keys()])) {
    const previousEpochs = partitionEpochs(current, topicId);
    const byPartition = new Map<number, number>();
    for (const assignment of [next.assigned, next.pendingRevocation])
      for (const partition of assignment.get(topicId) ?? []) {
        const epoch = previousEpochs.get(partition);
        if (epoch !== undefined && epoch !== next.epoch) byPartition.set(partition, epoch);
      }
    if (byPartition.size > 0) epochsByTopic.set(topicId, byPartition);
  }
  return epochsByTopic;
}

function partitionEpochs(current: CurrentAssignment, topicId: string): ReadonlyMap<number, number> {
  const storedEpochs = current.assignmentEpochs?.get(topicId);
  const ownedPartitions = [
    ...(current.assigned.get(topicId) ?? []),
    ...(current.pendingRevocation.get(topicId) ?? []),
  ];
  return new Map(
    ownedPartitions.map((partition) => [partition, storedEpochs?.get(partition) ?? current.epoch]),
  );
}

function diffAssignments(assigned: Assignment, target: Assignment) {
  const retained = new Map<string, number[]>();
  const revoked = new Map<string, number[]>();
  const missing = new Map<string, number[]>();
  for (const topicId of new Set([...target.keys(), ...assigned.keys()])) {
    const assignedPartitions = new Set(assigned.get(topicId));
    const targetPartitions = new Set(target.get(topicId));
    const setIfNotEmpty = (map: Map<string, number[]>, partitions: number[]): void => {
      if (partitions.length > 0) map.set(topicId, partitions);
    };
    setIfNotEmpty(
      retained,
      [...assignedPartitions].filter((partition) => targetPartitions.has(partition)),
    );
    setIfNotEmpty(
      revoked,
      [...assignedPartitions].filter((partition) => !targetPartitions.has(partition)),
    );
    setIfNotEmpty(
      missing,
      [...targetPartitions].filter((partition) => !assignedPartitions.has(partition)),
    );
  }
  return { retained, revoked, missing };
}

/** Returns the missing partitions that are free, and whether other members own any of the rest. */
function findFreePartitions(group: ConsumerGroup, memberId: string, missing: Assignment) {
  const free = new Map<string, number[]>();
  let hasUnreleased = false;
  for (const [topicId, partitions] of missing) {
    const owners = group.owners.get(topicId);
    const released = partitions.filter((partition) => (owners?.get(partition) ?? memberId) === memberId);
    if (released.length < partitions.length) hasUnreleased = true;
    if (released.length > 0) free.set(topicId, released);
  }
  return { free, hasUnreleased };
}

/** Whether another member still owns part of this member's target. */
export function hasUnreleasedPartitions(group: ConsumerGroup, memberId: string): boolean {
  const target = group.targets.get(memberId) ?? NO_PARTITIONS;
  return findFreePartitions(
    group,
    memberId,
    diffAssignments(currentAssignmentOf(group, memberId).assigned, target).missing,
  ).hasUnreleased;
}
