// Stores each partition's `erasedTail`, and keeps it set on the partition's handle. records.ts shows the entries.
import * as z from 'zod';
import type { SecurityError } from '../../../protocols/port/index.ts';
import type { OffsetRange } from '../../../storage/base/log-types.ts';
import type { MetaStore } from '../../../storage/index.ts';
import type { HubPartition } from '../partition.ts';
import { StoredMap } from '../stored-map.ts';

const PREFIX = 'erasure/tail/';
const rangeSchema = z.object({ offset: z.number(), endOffset: z.number() });

export type Tail = Pick<HubPartition, 'topicId' | 'partition'> & OffsetRange;

export interface TailedTopics {
  getById(topicId: string): { readonly partitions: readonly HubPartition[] } | undefined;
}

export class ErasedTails {
  readonly #stored: StoredMap<OffsetRange>;
  readonly #topics: TailedTopics;

  /** Call after the topics are loaded. @throws StorageError */
  static async open(metaStore: MetaStore, topics: TailedTopics): Promise<ErasedTails> {
    const parse = (value: unknown) => rangeSchema.parse(value);
    const entriesMax = Number.POSITIVE_INFINITY;
    return new ErasedTails(await StoredMap.open({ metaStore, prefix: PREFIX, entriesMax, parse }), topics);
  }

  private constructor(stored: StoredMap<OffsetRange>, topics: TailedTopics) {
    this.#stored = stored;
    this.#topics = topics;
    const apply = (keys: Iterable<string>): void => {
      for (const key of keys) {
        const partition = this.#partitionOf(key);
        if (partition !== undefined) partition.erasedTail = stored.entries.get(key);
      }
    };
    stored.onChange(apply);
    apply(stored.entries.keys());
  }

  /** Replaces the partitions' tails, and forgets those of deleted topics. */
  store(tails: readonly Tail[]): Promise<SecurityError | undefined> {
    return this.#stored.update(() => {
      const changes = new Map<string, OffsetRange | undefined>();
      for (const { topicId, partition, offset, endOffset } of tails)
        changes.set(`${topicId}.${partition}`, offset < endOffset ? { offset, endOffset } : undefined);
      for (const key of this.#stored.entries.keys())
        if (this.#partitionOf(key) === undefined) changes.set(key, undefined);
      return changes;
    });
  }

  close(): void {
    this.#stored.close();
  }

  #partitionOf(key: string): HubPartition | undefined {
    const [topicId, partition] = key.split('.');
    return this.#topics.getById(topicId!)?.partitions[Number(partition)];
  }
}
