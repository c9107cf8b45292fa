// Takes some started erasures to their end. A job is only in the coordinator's memory: a new one repeats every step, and
// finds less to do.

import type { Partition, SecurityError, TopicView } from '../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../protocols/records/delay-topic.ts';
import { sum } from '../../storage/base/sum.ts';
import { CACHED_RANGE_AGE_MAX_MS } from '../cluster/forwarding/limits.ts';
import type { Selection } from '../hub/erasures/selection.ts';
import type { LocalHub } from '../hub/hub.ts';
import type { Nodes } from './nodes.ts';
import type { LogEnd, LogId } from './participant.ts';
import { RETAINED_TOPIC } from './scope.ts';

export interface JobParts {
  readonly hub: LocalHub;
  readonly nodes: Nodes;
  /** Rejects unless the selection has no retained message left. */
  deleteRetained(selection: Selection): Promise<void>;
}

/** @throws Error if the metadata was not changed */
export async function stored(change: Promise<SecurityError | undefined>): Promise<void> {
  const failure = await change;
  if (failure !== undefined) throw new Error(failure.message);
}

export class Job {
  readonly selection: Selection;
  remainingBytes: number | undefined;
  readonly #parts: JobParts;
  readonly #id: string;
  readonly #topicIds: readonly string[];
  /** The records of the selection lie below these offsets. */
  readonly #ends = new Map<Partition, number>();
  #isStateDeleted = false;
  #cleanSinceMs: number | undefined;
  #hasRaisedVersions = false;

  constructor(parts: JobParts, selection: Selection, topics: readonly TopicView[]) {
    this.selection = selection;
    this.#parts = parts;
    this.#id = parts.hub.random.uuid();
    this.#topicIds = topics.map(({ topicId }) => topicId);
  }

  /** Does the next steps, and resolves with whether the erasures are done. Rejects with the reason why they have to wait. */
  async advance(): Promise<boolean> {
    const { hub, nodes } = this.#parts;
    const { targets } = this.selection;
    const topicIds = this.#allTopicIds;
    const cleanSinceMs = this.#cleanSinceMs;
    this.#cleanSinceMs = undefined;
    if (!this.#isStateDeleted) await this.#deleteState();
    await this.#awaitStable([...this.#ends.keys()]);
    if (!(await this.#rewrite())) return false;
    // A second round finds a replica that was repaired from another before that one was rewritten. In a cluster, the
    // records that nodes have cached from their leaders must expire too.
    this.#cleanSinceMs = cleanSinceMs ?? hub.clock.monotonic();
    const settleMs = hub.cluster.multiNode === undefined ? 0 : CACHED_RANGE_AGE_MAX_MS;
    if (cleanSinceMs === undefined || hub.clock.monotonic() - cleanSinceMs < settleMs) return false;
    if (!this.#hasRaisedVersions) {
      await this.#storeTails();
      await stored(hub.erasures.raiseVersions(topicIds, 1));
    }
    this.#hasRaisedVersions = true;
    await Promise.all(nodes.all.map((nodeId) => nodes.call(nodeId, 'dropCopies', { targets, topicIds })));
    await stored(hub.erasures.setProgress(targets, { doneAtMs: hub.clock.now() }));
    return true;
  }

  get #allTopicIds(): string[] {
    const { topics } = this.#parts.hub;
    return [
      ...this.#topicIds,
      ...[DELAY_TOPIC, RETAINED_TOPIC].flatMap((name) => topics.get(name)?.topicId ?? []),
    ];
  }

  /** Deletes the delayed and retained messages, so that the rewrite removes no record that a state table refers to. */
  async #deleteState(): Promise<void> {
    const { hub, nodes, deleteRetained } = this.#parts;
    const delayed = hub.topics.get(DELAY_TOPIC)?.partitions ?? [];
    // An open transaction may still add a retained message.
    const sources = this.#topicIds.flatMap((topicId) => hub.topics.getById(topicId)?.partitions ?? []);
    await this.#awaitStable([...sources, ...delayed]);
    for (const partition of delayed)
      await nodes.call(this.#leaderOf(partition), 'cancelDelayed', this.selection.targets);
    await deleteRetained(this.selection);
    await stored(hub.erasures.raiseVersions(this.#allTopicIds, 0));
    const retained = hub.topics.get(RETAINED_TOPIC)?.partitions ?? [];
    await this.#readOffsets(retained);
    this.#isStateDeleted = true;
  }

  async #awaitStable(partitions: readonly Partition[]): Promise<void> {
    const [unstable] = await this.#readOffsets(partitions);
    if (unstable !== undefined)
      throw new Error(
        `${unstable.topic}-${unstable.partition} has an open transaction or uncommitted records`,
      );
  }

  /** Notes each partition's end at the first call, and lowers it after a truncation. Returns those not stable up to it. */
  async #readOffsets(partitions: readonly Partition[]): Promise<Partition[]> {
    const unstable: Partition[] = [];
    for (const [nodeId, led] of groupByNode(partitions, (partition) => [this.#leaderOf(partition)])) {
      const offsets = await this.#parts.nodes.call(nodeId, 'offsets', led.map(idOf));
      for (const [index, { endOffset, stableOffset }] of offsets.entries()) {
        const partition = led[index]!;
        const end = Math.min(endOffset, this.#ends.get(partition) ?? endOffset);
        this.#ends.set(partition, end);
        if (stableOffset < end) unstable.push(partition);
      }
    }
    return unstable;
  }

  /** Resolves with whether every replica is clean. The others continue while one has to wait. */
  async #rewrite(): Promise<boolean> {
    const { hub, nodes } = this.#parts;
    const { targets } = this.selection;
    // On a shared volume, only the leader opens a log.
    const holdersOf = (partition: Partition): readonly number[] =>
      hub.cluster.multiNode?.isReplicated
        ? hub.cluster.replicasOf(partition.topic, partition.partition)
        : [this.#leaderOf(partition)];
    const statuses = await Promise.all(
      Array.from(groupByNode([...this.#ends.keys()], holdersOf), async ([nodeId, held]) => {
        const logs = this.#endsOf(held);
        const status = await nodes.call(nodeId, 'rewrite', { jobId: this.#id, targets, logs });
        return { ...status, obstacle: status.obstacle && nodes.describe(nodeId, status.obstacle) };
      }),
    );
    this.remainingBytes = sum(statuses, ({ remainingBytes }) => remainingBytes);
    const obstacle = statuses.find((status) => status.obstacle)?.obstacle;
    if (obstacle !== undefined) throw new Error(obstacle);
    return statuses.every(({ isClean }) => isClean);
  }

  async #storeTails(): Promise<void> {
    const { hub, nodes } = this.#parts;
    const sources = [...this.#ends.keys()].filter(({ topicId }) => this.#topicIds.includes(topicId));
    for (const [nodeId, led] of groupByNode(sources, (partition) => [this.#leaderOf(partition)]))
      await stored(hub.erasures.tails.store(await nodes.call(nodeId, 'tails', this.#endsOf(led))));
  }

  #endsOf(partitions: readonly Partition[]): LogEnd[] {
    return partitions.map((partition) => ({ ...idOf(partition), endOffset: this.#ends.get(partition)! }));
  }

  #leaderOf({ topic, partition }: Partition): number {
    const leader = this.#parts.hub.cluster.leaderOf(topic, partition);
    if (leader < 0) throw new Error(`${topic}-${partition} has no leader`);
    return leader;
  }
}

const idOf = ({ topicId, partition }: Partition): LogId => ({ topicId, partition });

/** Leaves out the partitions of deleted topics. */
function groupByNode(
  partitions: readonly Partition[],
  nodesOf: (partition: Partition) => readonly number[],
): Map<number, Partition[]> {
  const groups = new Map<number, Partition[]>();
  for (const partition of partitions)
    for (const nodeId of partition.deleted ? [] : nodesOf(partition))
      groups.getOrInsert(nodeId, []).push(partition);
  return groups;
}
