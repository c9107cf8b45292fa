// Deletes a topic's logs, files, journal entries and index rows.

import { nextSlice } from './base/scheduler.ts';
import { Semaphore } from './base/semaphore.ts';
import { toStorageError } from './errors.ts';
import type { TopicDirectories } from './files/topic-directories.ts';
import type { IndexRemoval } from './indexes/removal.ts';
import { TOPIC_DELETIONS_MAX } from './limits.ts';
import type { LocalPlacement } from './log-dirs/local-placement.ts';
import type { PartitionMover } from './log-dirs/partition-mover.ts';
import type { OpenPartition } from './open-partitions.ts';
import type { StoreContext } from './store-context.ts';

interface DeletionContext {
  readonly store: StoreContext;
  readonly topics: TopicDirectories;
  readonly placement: LocalPlacement;
  readonly mover: PartitionMover;
  readonly indexRemoval: IndexRemoval;
}

export class TopicDeletion {
  readonly #context: DeletionContext;
  /** Keeps the deletion of thousands of topics from blocking the event loop. */
  readonly #deletions = new Semaphore(TOPIC_DELETIONS_MAX);

  constructor(context: DeletionContext) {
    this.#context = context;
  }

  /** @param logIds ids of the partitions that are not in `partitions` */
  async delete(
    topic: string,
    topicId: string,
    partitions: readonly OpenPartition[],
    logIds: readonly number[],
  ): Promise<void> {
    const { store, indexRemoval } = this.#context;
    try {
      await this.#deletions.run(() => this.#abandon(partitions));
      await this.#deleteFiles(topic, topicId);
      await store.journal.discardTopic(topicId);
      store.logEnds?.deleteTopic(topicId);
      await indexRemoval.remove([...logIds, ...partitions.map(({ logId }) => logId)]);
    } catch (error) {
      throw toStorageError(error, `deleting ${topic}`);
    }
  }

  async #abandon(partitions: readonly OpenPartition[]): Promise<void> {
    const abandoning = partitions.map(async ({ log }) => {
      const opened = await log.catch(() => undefined);
      // A log that was still opening has not been marked yet.
      opened?.markDeleted();
      await opened?.abandon();
    });
    await Promise.all(abandoning);
    await nextSlice('maintenance');
  }

  async #deleteFiles(topic: string, topicId: string): Promise<void> {
    const { store, topics, placement, mover } = this.#context;
    const { volume } = store;
    if (volume === undefined) {
      return mover.deleting(topicId, undefined, async () => {
        await topics.delete(topic, topicId);
        await placement.deleteTopic(topic, topicId);
      });
    }
    await volume.deleteTopic(topicId);
    const deletions = volume.poolNames.map(async (name) => {
      await store.logDirs.verified(name);
      await volume.named(name).deleteTopic(topicId);
    });
    await Promise.allSettled(deletions); // an offline volume does not stop the others
    await Promise.all(deletions);
  }
}
