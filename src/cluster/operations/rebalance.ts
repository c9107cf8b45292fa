// Plans an even spread of replicas and preferred leaders, starting from the current one so that little is copied.
import type { MoveRequest, OperationRefusal, RebalanceRequest } from '../../../protocols/port/index.ts';
import { isAvailable, type Metadata } from '../metadata/view.ts';
import { nameOf, refuse } from './changes.ts';
import { targetOf } from './moves.ts';

interface Placement {
  readonly topic: string;
  readonly partition: number;
  readonly before: readonly number[];
  readonly isr: readonly number[];
  readonly size: number;
  readonly replicas: number[];
}

/** Counts per node, in each topic and in total. */
class Load {
  readonly #counts = new Map<string, number>();

  add(topic: string, nodeId: number, count: number): void {
    for (const scope of [topic, '']) this.#counts.set(`${scope}/${nodeId}`, this.#get(scope, nodeId) + count);
  }

  transfer(topic: string, from: number, to: number): void {
    this.add(topic, from, -1);
    this.add(topic, to, 1);
  }

  /** Positive if `left` exceeds `right` by more than `margin` in the topic or, on a tie, in total. */
  compare(topic: string, left: number, right: number, margin = 0): number {
    const excess = (scope: string) => this.#get(scope, left) - this.#get(scope, right) - margin;
    return excess(topic) || excess('');
  }

  #get(scope: string, nodeId: number): number {
    return this.#counts.get(`${scope}/${nodeId}`) ?? 0;
  }
}

export function planRebalance(
  metadata: Metadata,
  request: RebalanceRequest,
): MoveRequest[] | OperationRefusal {
  const { topics, exclude = [] } = request;
  const nodeIds = [...metadata.nodes.keys()].filter((id) => !exclude.includes(id)).sort((a, b) => a - b);
  const unknownTopic = topics?.find((name) => !metadata.topics.has(name));
  if (unknownTopic !== undefined) return refuse('not-found', `topic "${unknownTopic}" does not exist`);
  const unknownId = exclude.find((id) => !metadata.nodes.has(id));
  if (unknownId !== undefined) return refuse('not-found', `node ${unknownId} is not in the cluster`);
  const absentId = nodeIds.find((id) => !isAvailable(metadata, id));
  if (absentId !== undefined)
    return refuse(
      'unsafe',
      `node ${absentId} is down or draining; bring it back, or move its replicas away with --exclude ${absentId}`,
    );
  const all = currentPlacements(metadata, request, nodeIds);
  const names = new Set(topics ?? metadata.topics.keys());
  const selected = all.filter(({ topic }) => names.has(topic));
  const tooLarge = selected.find(({ size }) => size > nodeIds.length);
  if (tooLarge !== undefined)
    return refuse(
      'unsafe',
      `${nameOf(tooLarge)} needs ${tooLarge.size} replicas, but the number of usable nodes is ${nodeIds.length}; add a node or lower --replication-factor`,
    );
  spreadReplicas(metadata, nodeIds, all, selected);
  spreadRank(0, all, selected);
  // The partitions of a failed leader should move to different successors.
  for (const leader of nodeIds) {
    const hasSuccessor = ({ replicas }: Placement) => replicas[0] === leader && replicas.length > 1;
    spreadRank(1, all.filter(hasSuccessor), selected.filter(hasSuccessor));
  }
  return selected
    .filter(({ before, replicas }) => before.join() !== replicas.join())
    .map(({ topic, partition, replicas }) => ({ topic, partition, replicas }));
}

function currentPlacements(
  metadata: Metadata,
  { topics, replicationFactor }: RebalanceRequest,
  nodeIds: readonly number[],
): Placement[] {
  return [...metadata.topics.keys()].sort().flatMap((topic) => {
    const { topicId, logIds, internal } = metadata.topics.get(topic)!.value;
    return logIds.map((_, partition) => {
      const record = metadata.partitions.get(topicId)!.get(partition)!.value;
      const before = targetOf(record);
      // An internal topic loses replicas only if it is named, or if there are too few nodes.
      const sizeMin = internal && topics === undefined ? Math.min(before.length, nodeIds.length) : 1;
      const size = Math.max(replicationFactor ?? before.length, sizeMin);
      return {
        topic,
        partition,
        before,
        isr: record.isr,
        size,
        replicas: before.filter((id) => nodeIds.includes(id)),
      };
    });
  });
}

function spreadReplicas(
  { nodes }: Metadata,
  nodeIds: readonly number[],
  all: readonly Placement[],
  selected: readonly Placement[],
): void {
  const load = new Load();
  for (const { topic, replicas } of all) for (const nodeId of replicas) load.add(topic, nodeId, 1);
  const rackOf = (nodeId: number) => nodes.get(nodeId)!.value.rack;
  /** Orders nodes by their number of `others` in the same rack, then by load. */
  const byCost =
    (topic: string, others: readonly number[], margin = 0) =>
    (left: number, right: number) => {
      const inRack = (nodeId: number) => others.filter((other) => rackOf(other) === rackOf(nodeId)).length;
      return inRack(left) - inRack(right) || load.compare(topic, left, right, margin);
    };
  const cheapest = ({ topic, replicas }: Placement, others: readonly number[]) =>
    nodeIds.filter((id) => !replicas.includes(id)).sort(byCost(topic, others))[0];
  for (const placement of selected) {
    const { topic, replicas, isr, size } = placement;
    while (replicas.length > size) {
      const dropped =
        replicas.find((id) => !isr.includes(id)) ?? replicas.toSorted(byCost(topic, replicas)).at(-1)!;
      replicas.splice(replicas.indexOf(dropped), 1);
      load.add(topic, dropped, -1);
    }
    while (replicas.length < size) {
      replicas.push(cheapest(placement, replicas)!);
      load.add(topic, replicas.at(-1)!, 1);
    }
  }
  improveUntilStable(selected, (placement) => {
    const { topic, replicas } = placement;
    for (const from of replicas.toSorted(byCost(topic, replicas)).reverse()) {
      const others = replicas.filter((id) => id !== from);
      const to = cheapest(placement, others);
      if (to === undefined || byCost(topic, others, 1)(from, to) <= 0) continue;
      replicas[replicas.indexOf(from)] = to;
      load.transfer(topic, from, to);
      return true;
    }
    return false;
  });
}

/** Evens out which nodes are at index `rank` of the replicas. Earlier indexes do not change. */
function spreadRank(rank: number, all: readonly Placement[], selected: readonly Placement[]): void {
  const load = new Load();
  for (const { topic, replicas, before } of all) load.add(topic, replicas[rank] ?? before[rank]!, 1);
  improveUntilStable(selected, ({ topic, replicas }) => {
    const from = replicas[rank]!;
    const to = replicas.slice(rank).sort((left, right) => load.compare(topic, left, right))[0]!;
    if (load.compare(topic, from, to, 1) <= 0) return false;
    replicas[replicas.indexOf(to)] = from;
    replicas[rank] = to;
    load.transfer(topic, from, to);
    return true;
  });
}

/** Terminates because each improvement lowers the sum of squared counts by rack, else by topic, else in total. */
function improveUntilStable(
  placements: readonly Placement[],
  improve: (placement: Placement) => boolean,
): void {
  for (let isStable = false; !isStable;) isStable = !placements.map(improve).includes(true);
}
