// Validation of manual replica assignments.

import type { Cluster } from '../../port/index.ts';

/** Returns why the replica lists are invalid, or undefined. */
export function checkReplicaLists(
  cluster: Cluster,
  assignments: readonly (readonly number[])[],
): string | undefined {
  const liveIds = cluster.nodes().map(({ nodeId }) => nodeId);
  for (const replicas of assignments) {
    const unknownId = replicas.find((nodeId) => !liveIds.includes(nodeId));
    if (unknownId !== undefined)
      return `Broker ${unknownId} is not available. Assign replicas to: ${liveIds.join(', ')}.`;
    if (replicas.length === 0) return 'Each partition needs at least one replica.';
    if (new Set(replicas).size < replicas.length) return 'A partition lists the same broker more than once.';
    if (replicas.length !== assignments[0]?.length)
      return 'All partitions must have the same number of replicas.';
  }
  return undefined;
}
