// A repeating table of replica lists that uses as many racks as possible, and then loads the nodes evenly. It depends
// only on the nodes, so concurrent topic creations need no shared count of replicas.

export interface RackedNode {
  readonly nodeId: number;
  readonly rack: string | null | undefined;
}

/** With racks of unequal size, a table can end one replica out of balance. A long table makes that negligible. */
const ROUNDS_MIN = 60;
const CACHED_TABLES_MAX = 16;
const tables = new Map<string, readonly (readonly number[])[]>();

/** The IDs of up to `count` nodes for the partition at `position`, leader first. */
export function stripeAt(nodes: readonly RackedNode[], count: number, position: number): readonly number[] {
  if (nodes.length < 2) return nodes.map(({ nodeId }) => nodeId);
  const key = JSON.stringify([nodes, count]);
  let table = tables.get(key);
  if (table === undefined) {
    if (tables.size === CACHED_TABLES_MAX) tables.clear();
    table = buildTable(alternateRacks(nodes), Math.min(count, nodes.length));
    tables.set(key, table);
  }
  return table[position % table.length]!;
}

/** Spaces the nodes of each rack evenly. */
function alternateRacks(nodes: readonly RackedNode[]): RackedNode[] {
  return [...new Set(nodes.map(({ rack }) => rack))]
    .map((rack) => nodes.filter((node) => node.rack === rack))
    .flatMap((members) => members.map((node, at) => ({ node, place: (at + 0.5) / members.length })))
    .sort((left, right) => left.place - right.place)
    .map(({ node }) => node);
}

/** In each round, every node leads once. With racks of equal size, it also takes every other rank once. */
function buildTable(nodes: readonly RackedNode[], count: number): number[][] {
  const ring = nodes.map((node) => ({ ...node, load: 0 }));
  const rounds = Math.ceil(ROUNDS_MIN / (ring.length - 1)) * (ring.length - 1);
  return Array.from({ length: rounds }, (_, round) => {
    const rows = ring.map((leader, at) => ({
      replicas: [leader],
      candidates: orderReplicas(ring, round * ring.length + at).slice(1),
    }));
    for (let rank = 1; rank < count; rank++) {
      for (const { replicas, candidates } of rows) {
        const inRack = ({ rack }: RackedNode) => replicas.filter((other) => other.rack === rack).length;
        const chosen = candidates.reduce((best, node) =>
          (inRack(node) - inRack(best) || node.load - best.load) < 0 ? node : best,
        );
        chosen.load++;
        replicas.push(...candidates.splice(candidates.indexOf(chosen), 1));
      }
    }
    return rows.map(({ replicas }) => replicas.map(({ nodeId }) => nodeId));
  }).flat();
}

/**
 * Consecutive positions rotate the leader and, after each full rotation, its followers, so that the partitions of a
 * failed node move to different successors.
 */
export function orderReplicas<Node>(nodes: readonly Node[], position: number): Node[] {
  const ring = rotate(nodes, position);
  return [...ring.slice(0, 1), ...rotate(ring.slice(1), Math.floor(position / ring.length))];
}

function rotate<Item>(items: readonly Item[], steps: number): Item[] {
  return items.map((_, index) => items[(index + steps) % items.length]!);
}
