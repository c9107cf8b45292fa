// Changes to a partition's set of replicas. Each function returns its argument if nothing changes.
import type { PartitionRecord } from '../metadata/records.ts';
import { hasLiveLeader, isAvailable, type Membership } from '../metadata/view.ts';
import { availableSuccessor, withLeader, withMinIsr } from './election.ts';
import { placeReplicas } from './placement.ts';
import { orderReplicas } from './stripes.ts';

/** Starts to add available nodes to a partition that has fewer than `factor` replicas. */
export function grow(
  record: PartitionRecord,
  factor: number,
  position: number,
  membership: Membership,
): PartitionRecord {
  if (record.replicas.length >= factor || record.removing.length > 0) return record;
  const added = placeReplicas(membership, position, factor, record.replicas)
    .slice(record.replicas.length)
    .filter((nodeId) => isAvailable(membership, nodeId));
  if (added.length === 0) return record;
  // Without reordering, the cluster's first node would remain the preferred leader of every partition.
  const replicas = orderReplicas(
    [...record.replicas, ...added].sort((a, b) => a - b),
    position,
  );
  return { ...record, replicas, adding: [...record.adding, ...added] };
}

/** Drops the `removing` replicas once the `adding` ones are in sync and the remaining ISR is large enough. */
export function completeReassignment(
  record: PartitionRecord,
  minIsrFor: (replicas: number) => number,
  membership: Membership,
): PartitionRecord {
  const { adding, removing } = record;
  if (adding.length + removing.length === 0 || !hasLiveLeader(membership, record)) return record;
  const remains = (nodeId: number) => !removing.includes(nodeId);
  if (!adding.filter(remains).every((nodeId) => record.isr.includes(nodeId))) return record;
  const replicas = record.replicas.filter(remains);
  const isr = record.isr.filter(remains);
  const minIsr = minIsrFor(replicas.length);
  // A member that is down or draining is about to leave the ISR.
  if (isr.filter((nodeId) => isAvailable(membership, nodeId)).length < minIsr) return record;
  const reports = record.uncertain && { uncertain: record.uncertain.filter(({ nodeId }) => remains(nodeId)) };
  // Nothing else would verify a dropped replica, and its old log end could decide an election if it were added again.
  const { unverified: listed = [], ...rest } = record;
  const unverified = listed.filter(({ nodeId }) => remains(nodeId));
  const completed = withMinIsr(
    {
      ...rest,
      ...reports,
      ...(unverified.length > 0 && { unverified }),
      replicas,
      isr,
      adding: [],
      removing: [],
    },
    minIsr,
  );
  if (removing.length === 0) return completed;
  // A dropped replica deletes its log. The new epoch voids its acknowledgements, in case it is added again.
  const successor = remains(record.leader) ? record.leader : availableSuccessor(completed, membership);
  return successor === undefined ? record : withLeader(completed, successor, membership);
}
