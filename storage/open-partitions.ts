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

  add(partition: OpenPartition): void {
    this.#byDirectory.set(partition.directory, partition);
    this.#byTopic.getOrInsertComputed(partition.topicId, () => new Set()).add(partition);
  }

  /** Returns false if the partition was already removed or replaced. */
  remove(partition: OpenPartition): boolean {
    if (this.#byDirectory.get(partition.directory) !== partition) return false;
    this.#byDirectory.delete(partition.directory);
    const partitions = this.#byTopic.get(partition.topicId);
    partitions?.delete(partition);
    if (partitions?.size === 0) this.#byTopic.delete(partition.topicId);
    return true;
  }

  /** Removes and returns a topic's partitions. */
  takeTopic(topicId: string): OpenPartition[] {
    const partitions = [...(this.#byTopic.get(topicId) ?? [])];
    for (const partition of partitions) this.remove(partition);
    return partitions;
  }
}
