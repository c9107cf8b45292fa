// Interprets the faults that running nodes report about their disks and links.
import type { NodeCondition } from '../../../protocols/port/index.ts';
import { hasLiveLeader, type Membership, type MetadataView } from './view.ts';

/** Each weight exceeds the sum of the lighter ones, and the number of links that a node has. */
const WEIGHTS: Readonly<Record<NodeCondition, number>> = {
  'disk-full': 100,
  'disk-stalled': 200,
  isolated: 400,
};

const NONE: readonly never[] = [];

export function conditionsOf({ nodes }: Membership, nodeId: number): readonly NodeCondition[] {
  return nodes.get(nodeId)?.value.health?.conditions ?? NONE;
}

/** The live nodes that have a cut link to this one, according to either end. An isolated node is not held against others. */
export function cutLinksOf(membership: Membership, nodeId: number): readonly number[] {
  const { nodes, live } = membership;
  if (!live.has(nodeId)) return NONE;
  const reports = (from: number, to: number) =>
    nodes.get(from)?.value.health?.unreachable.includes(live.get(to)!) === true;
  return [...live.keys()].filter(
    (other) =>
      (reports(nodeId, other) || reports(other, nodeId)) &&
      !conditionsOf(membership, other).includes('isolated'),
  );
}

/**
 * How unfit a node is to lead; 0 if it is healthy. Leadership moves only to a node with a strictly lower value, so it
 * stays in place among nodes with the same fault. Both ends of a cut link give way to a node that reaches them both.
 */
export function impairmentOf(membership: Membership, nodeId: number): number {
  let sum = cutLinksOf(membership, nodeId).length;
  for (const condition of conditionsOf(membership, nodeId)) {
    // A full shared volume is full for every node. A later release may report conditions that have no weight here.
    if (condition !== 'disk-full' || !membership.isSharedVolume) sum += WEIGHTS[condition] ?? 0;
  }
  return sum;
}

/** The nodes with the lowest impairment, in their given order. */
export function healthiest(membership: Membership, nodeIds: readonly number[]): number[] {
  const impairments = nodeIds.map((nodeId) => impairmentOf(membership, nodeId));
  const lowest = Math.min(...impairments);
  return nodeIds.filter((_, index) => impairments[index] === lowest);
}

/**
 * The leaders across this node's cut links that take it out of service. If both ends of a link lead partitions that
 * cannot move, the healthier one stays in service, or else the one with the lower ID.
 */
export function unreachableLeaders(view: MetadataView, nodeId: number): readonly number[] {
  const others = cutLinksOf(view, nodeId);
  if (others.length === 0) return NONE;
  const leaders = new Set<number>();
  for (const { record } of view.allPartitions()) if (hasLiveLeader(view, record)) leaders.add(record.leader);
  const yieldsTo = (other: number) =>
    !leaders.has(nodeId) || (impairmentOf(view, nodeId) - impairmentOf(view, other) || nodeId - other) > 0;
  return others.filter((other) => leaders.has(other) && yieldsTo(other));
}
