// The changes that replicas make to a partition's record, as pure functions.
import {
  longestLog,
  NO_LEADER,
  outdateUncertain,
  type PartitionRecord,
  type UncertainReplica,
} from '../metadata/records.ts';

/** Whether the node can be elected, and so must hold every committed record. */
export function isCandidate(record: PartitionRecord, nodeId: number): boolean {
  return record.isr.includes(nodeId) || record.elr.includes(nodeId);
}

/**
 * Replaces the ISR. Below `minIsr` nothing more is committed, so the members that it loses stay eligible.
 * @param incomplete replicas that may lack committed records
 */
export function withIsr(
  record: PartitionRecord,
  isr: readonly number[],
  incomplete: readonly number[],
): PartitionRecord {
  const former = [...record.elr, ...record.isr].filter((id) => !isr.includes(id) && !incomplete.includes(id));
  const elr = isr.length >= record.minIsr ? [] : former;
  const { uncertain = [], unverified = [], ...fields } = record;
  const stillUnverified = unverified.filter(({ nodeId }) => isr.includes(nodeId) || elr.includes(nodeId));
  const stillUncertain = uncertain.filter(
    ({ nodeId }) => !isr.includes(nodeId) && record.replicas.includes(nodeId),
  );
  return outdateUncertain({
    ...fields,
    isr,
    elr,
    ...(stillUnverified.length === 0 ? {} : { unverified: stillUnverified }),
    ...(stillUncertain.length === 0 ? {} : { uncertain: stillUncertain }),
  });
}

/**
 * Leaves impaired followers out of a new ISR, last member first, while it can commit without them. An impaired leader
 * keeps them, because they would not hold it back.
 */
export function withoutImpaired(
  { leader, minIsr }: PartitionRecord,
  members: readonly number[],
  isImpaired: (nodeId: number) => boolean,
): readonly number[] {
  if (isImpaired(leader)) return members;
  const spareCount = Math.max(0, members.length - minIsr);
  const dropped = members.filter(isImpaired).reverse().slice(0, spareCount);
  return members.filter((nodeId) => !dropped.includes(nodeId));
}

/** Removes a node from the ISR and from leadership. @param isComplete whether it still has every record it acknowledged */
export function withoutMember(record: PartitionRecord, nodeId: number, isComplete: boolean): PartitionRecord {
  const isr = record.isr.filter((id) => id !== nodeId);
  const leader = record.leader === nodeId ? NO_LEADER : record.leader;
  return withIsr({ ...record, leader }, isr, isComplete ? [] : [nodeId]);
}

/**
 * Removes a node that may have lost records.
 * @param remainder its log, if at most an unflushed tail was lost. Once no candidate is left, the longest reported
 *   log becomes the ISR, unless records may have been committed after all of those reports.
 */
export function afterDataLoss(
  record: PartitionRecord,
  nodeId: number,
  remainder: UncertainReplica | undefined,
): PartitionRecord {
  const uncertain = (record.uncertain ?? []).filter((other) => other.nodeId !== nodeId);
  const isReported =
    remainder !== undefined &&
    (isCandidate(record, nodeId) || uncertain.length < (record.uncertain?.length ?? 0));
  const isCurrent =
    isCandidate(record, nodeId) ||
    record.uncertain?.some((other) => other.nodeId === nodeId && other.isCurrent);
  if (isReported) uncertain.push({ ...remainder, ...(isCurrent && { isCurrent }) });
  const next = withoutMember({ ...record, uncertain }, nodeId, false);
  const wasLastCandidate = isCandidate(record, nodeId) && next.isr.length + next.elr.length === 0;
  if (!wasLastCandidate || !next.uncertain?.some((replica) => replica.isCurrent)) return next;
  return withIsr(next, [longestLog(next.uncertain)!.nodeId], []);
}
