// The changes to a partition's record that protect complete logs from an incomplete leader, as pure functions.
import { withLeader } from '../controller/election.ts';
import {
  longestLog,
  NO_LEADER,
  type PartitionRecord,
  type UnverifiedLog,
  unverifiedLogOf,
} from '../metadata/records.ts';
import { isCandidate, withoutMember } from './isr-changes.ts';

export interface FollowerLog {
  readonly nodeId: number;
  readonly brokerEpoch: number;
  readonly lastEpoch: number;
  readonly logEndOffset: number;
  readonly highWatermark: number;
}

/** Lists the log of a candidate that was read from disk. The sign of an earlier cut stays until the log is verified. */
export function withUnverified(record: PartitionRecord, log: UnverifiedLog): PartitionRecord {
  const { nodeId } = log;
  if (!isCandidate(record, nodeId)) return record;
  const others = (record.unverified ?? []).filter((other) => other.nodeId !== nodeId);
  return {
    ...record,
    leader: record.leader === nodeId ? NO_LEADER : record.leader,
    unverified: [...others, { ...unverifiedLogOf(record, nodeId), ...log }],
  };
}

export function awaitsVerification(record: PartitionRecord, nodeId: number): boolean {
  return (
    unverifiedLogOf(record, nodeId) !== undefined ||
    record.diverged?.includes(nodeId) === true ||
    record.acceptedLoss?.includes(nodeId) === true
  );
}

/** Removes a node whose log agrees with the partition's history from the lists of those that may not. */
export function afterVerification(
  { unverified = [], diverged = [], acceptedLoss = [], ...record }: PartitionRecord,
  nodeId: number,
): PartitionRecord {
  const remains = (id: number) => id !== nodeId && record.replicas.includes(id);
  const lists = {
    unverified: unverified.filter((log) => remains(log.nodeId)),
    diverged: diverged.filter(remains),
    acceptedLoss: acceptedLoss.filter(remains),
  };
  return { ...record, ...Object.fromEntries(Object.entries(lists).filter(([, list]) => list.length > 0)) };
}

/**
 * Decides whether a follower may discard its records from `offset`, as its leader demands. Returns undefined if it may.
 * Otherwise returns the record that states its objection, which is the argument if there is nothing to add.
 */
export function objectToTruncation(
  record: PartitionRecord,
  log: FollowerLog,
  offset: number,
): PartitionRecord | undefined {
  const { nodeId } = log;
  if (record.acceptedLoss?.includes(nodeId)) return undefined;
  const leaderLog = unverifiedLogOf(record, record.leader);
  if (offset < log.highWatermark) {
    const { diverged = [] } = record;
    const next = diverged.includes(nodeId) ? record : { ...record, diverged: [...diverged, nodeId] };
    // A leader commits nothing without a candidate, and is verified once it has committed. After that, either history
    // has acknowledged records that the other lacks, and only an operator can choose.
    const hasNoOwnHistory = isCandidate(record, nodeId) || leaderLog !== undefined;
    return hasNoOwnHistory ? withoutMember(next, record.leader, false) : next;
  }
  // The stored high watermark lags, so records above it may be committed. Electing a longer candidate is always safe.
  if (leaderLog === undefined || !isCandidate(record, nodeId)) return undefined;
  const isLonger = longestLog([leaderLog, unverifiedLogOf(record, nodeId) ?? log]) !== leaderLog;
  return isLonger ? withLeader(record, nodeId, { live: new Map([[nodeId, log.brokerEpoch]]) }) : undefined;
}

/**
 * Elects another candidate for a leader that has moved to the ELR because its log failed. The controller does not know
 * of the failure, and would elect that node again. An unverified candidate must have all that it knows to be committed.
 * @param failed has no log end if the log could not be opened
 * @param live the broker epochs of the live replicas
 */
export function withSuccessorOf(
  record: PartitionRecord,
  failed: {
    readonly nodeId: number;
    readonly highWatermark: number;
    readonly logEndOffset: number | undefined;
  },
  live: ReadonlyMap<number, number>,
): PartitionRecord {
  const { replicas, isr, elr } = record;
  const isVerified = (id: number) => unverifiedLogOf(record, id) === undefined;
  if (!elr.includes(failed.nodeId) || isr.some((id) => live.has(id) && isVerified(id))) return record;
  // Starts after the failed node, so that two failed nodes cannot keep the leadership from a third.
  const at = replicas.indexOf(failed.nodeId);
  const others = [...replicas.slice(at + 1), ...replicas.slice(0, at)];
  const candidates = others.filter((id) => isCandidate(record, id) && live.has(id));
  const completeLogs = candidates
    .flatMap((id) => unverifiedLogOf(record, id) ?? [])
    .filter(
      ({ logEndOffset, hasCutTail }) =>
        logEndOffset >=
        (hasCutTail ? (failed.logEndOffset ?? Number.POSITIVE_INFINITY) : failed.highWatermark),
    );
  const successor = candidates.find(isVerified) ?? longestLog(completeLogs)?.nodeId;
  return successor === undefined ? record : withLeader(record, successor, { live });
}
