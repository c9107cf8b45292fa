// Chooses a leader when every live candidate has restarted. A restarted node cannot tell that its disk is an old snapshot,
// or that the tail it cut was damaged instead of torn, so its log is compared with those of the other candidates.
import { longestLog, type PartitionRecord, unverifiedLogOf } from '../metadata/records.ts';
import type { Membership } from '../metadata/view.ts';

/** How long an election waits for candidates that are down, if they could hold the only intact copy of a record. */
export const ABSENT_CANDIDATE_WAIT_MS = 15_000;

/** The live candidate with the longest log, or undefined if the election must wait for more of them. */
export function longestUnverified(
  record: PartitionRecord,
  { live }: Membership,
  hasWaited: boolean,
): number | undefined {
  if (record.unverified === undefined) return undefined;
  const candidates = record.replicas.filter((id) => record.isr.includes(id) || record.elr.includes(id));
  const logs = candidates.flatMap((id) => (live.has(id) && unverifiedLogOf(record, id)) || []);
  const isCompared = logs.length > 1;
  const hasUncutLog = logs.some(({ hasCutTail }) => !hasCutTail);
  const isSafe =
    logs.length === candidates.length ||
    (isCompared && hasUncutLog) ||
    (hasWaited && (isCompared || hasUncutLog));
  return isSafe ? longestLog(logs)?.nodeId : undefined;
}
