// Applies topic changes on a single node.
import type { TopicError } from '../../../protocols/port/index.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import type { PartitionHost, PartitionName } from '../../../storage/index.ts';
import { collisionKeyOf } from '../../config/definitions/topic-names.ts';
import type { HubPartition } from '../partition.ts';
import type { TopicBackend } from './backend.ts';
import type { TopicRecord } from './meta-records.ts';
import type { TopicRegistry } from './registry.ts';
import type { HubTopic } from './topic.ts';
import type { TopicStore } from './topic-store.ts';

export class LocalTopicBackend implements TopicBackend, PartitionHost {
  readonly registry: TopicRegistry;
  readonly nodeCount = 1;
  readonly #store: TopicStore;
  readonly #locks = new KeyedMutex();

  constructor(store: TopicStore, registry: TopicRegistry) {
    this.#store = store;
    this.registry = registry;
  }

  exclusive<T>(name: string, task: () => Promise<T>): Promise<T> {
    return this.#locks.run(collisionKeyOf(name), task);
  }

  replicationFields(): Pick<TopicRecord, 'replication'> {
    return {};
  }

  async create(
    name: string,
    record: Omit<TopicRecord, 'logIds'>,
    partitions: number,
  ): Promise<HubTopic | TopicError> {
    const deletingRecord = await this.#store.interruptedDeletion(name);
    const error = deletingRecord && (await this.#store.finishDeletion(name, deletingRecord));
    if (error !== undefined) return error;
    const logIds = await this.#store.allocateLogIds(partitions);
    const created = await this.#store.create(name, { ...record, logIds });
    if (!('error' in created)) this.registry.add(created);
    return created;
  }

  async delete(topic: HubTopic): Promise<undefined | TopicError> {
    const error = (await this.#store.releaseRecords(topic)) ?? (await this.#store.markDeleting(topic));
    if (error !== undefined) return error;
    this.registry.remove(topic);
    return this.#store.finishDeletion(topic.name, topic.record);
  }

  async setConfig(topic: HubTopic, config: TopicRecord['config']): Promise<undefined | TopicError> {
    const updated = await this.#store.setConfig(topic, config);
    if ('error' in updated) return updated;
    this.registry.replace(topic, updated, 'configured');
    return undefined;
  }

  async addPartitions(topic: HubTopic, count: number): Promise<undefined | TopicError> {
    const extended = await this.#store.addPartitions(topic, count);
    if ('error' in extended) return extended;
    this.registry.replace(topic, extended, 'extended');
    return undefined;
  }

  whileClosed({ topic: name, topicId, partition }: PartitionName, work: () => Promise<void>): Promise<void> {
    return this.exclusive(name, async () => {
      const topic = this.registry.getById(topicId);
      const handle = topic?.partitions[partition];
      if (topic !== undefined && handle !== undefined) await this.#store.whileClosed(topic, handle, work);
    });
  }

  /** Reopens failed partitions. Holds the topic's lock to exclude a concurrent deletion. */
  async reopen(topicId: string, partitions: readonly HubPartition[]): Promise<void> {
    const name = this.registry.getById(topicId)?.name;
    if (name === undefined) return;
    await this.exclusive(name, async () => {
      const topic = this.registry.getById(topicId);
      if (topic !== undefined) await this.#store.reopen(topic, partitions);
    });
  }
}
