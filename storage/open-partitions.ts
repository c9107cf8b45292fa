// Partitions that are open or opening, indexed by directory and by topic id.
import type { PartitionLog } from './partition/partition-log.ts';

export interface OpenPartition {
  readonly directory: string;
  readonly topicId: string;
  readonly logId: number;
  readonly log: Promise<PartitionLog>;
  /** Set once `log` has resolved. */
  opened: PartitionLog | undefined;
}

export class OpenPartitions {
  readonly #byDirectory = new Map<string, OpenPartition>();
  readonly #byTopic = new Map<string, Set<OpenPartition>>();

  has(directory: string): boolean {
    return this.#byDirectory.has(directory);
  }

  get(directory: string): OpenPartition | undefined {
    return this.#byDirectory.get(directory);
  }

  all(): OpenPartition[] {
    return [...this.#byDirectory.values()];
  }

  opened(): PartitionLog[] {
    return this.all().flatMap(({ opened }) => opened ?? []);
  }

  add(open: OpenPartition): void {
    this.#byDirectory.set(open.directory, open);
    const partitions = this.#byTopic.get(open.topicId);
    if (partitions === undefined) this.#byTopic.set(open.topicId, new Set([open]));
    else partitions.add(open);
  }

  /** Returns false if the partition was already removed or replaced. */
  remove(open: OpenPartition): boolean {
    if (this.#byDirectory.get(open.directory) !== open) return false;
    this.#byDirectory.delete(open.directory);
    const partitions = this.#byTopic.get(open.topicId);
    partitions?.delete(open);
    if (partitions?.size === 0) this.#byTopic.delete(open.topicId);
    return true;
  }

  /** Removes and returns a topic's partitions. */
  takeTopic(topicId: string): OpenPartition[] {
    const taken = [...(this.#byTopic.get(topicId) ?? [])];
    for (const open of taken) this.remove(open);
    return taken;
  }
}
