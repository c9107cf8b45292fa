// Keeps topic metadata and topic files consistent. A deletion is marked in the MetaStore first and its entry is removed
// last, so it can be resumed after a crash.
import type { TopicError } from '../../../protocols/port/index.ts';
import { assert } from '../../../storage/base/assert.ts';
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import {
  type LogStore,
  type MetaStore,
  type PartitionName,
  StorageError,
  type TransactResult,
} from '../../../storage/index.ts';
import { BlockIdAllocator } from '../id-allocator.ts';
import { LOG_ID_BLOCK, PARTITION_OPEN_CONCURRENCY, TOPIC_CREATIONS_MAX } from '../limits.ts';
import type { HubPartition } from '../partition.ts';
import {
  LEADERS_PREFIX,
  type Leadership,
  leadersKeyOf,
  newLeadership,
  readLeadersEntry,
  readTopicEntry,
  type StoredTopic,
  TOPIC_PREFIX,
  type TopicRecord,
  topicKeyOf,
} from './meta-records.ts';
import { buildHubTopic, type HubTopic, type HubTopicContext, reconfiguredTopic } from './topic.ts';

interface TopicStoreOptions extends HubTopicContext {
  readonly metaStore: MetaStore;
  readonly store: LogStore;
  readonly nodeId: number;
  /** Called when a partition's log stops accepting appends. */
  readonly onLogFailed: (partition: HubPartition) => void;
}

interface StoredLeaders {
  readonly revision: number | undefined;
  readonly leaders: readonly Leadership[];
}

interface NewTopic {
  readonly key: string;
  readonly record: TopicRecord;
  readonly leaders: readonly Leadership[];
}

export class TopicStore {
  readonly #options: TopicStoreOptions;
  readonly #logIds: BlockIdAllocator;
  readonly #creations = new Semaphore(TOPIC_CREATIONS_MAX);
  /** Concurrent creations share a transaction, and then also their directory syncs and first flushes. */
  readonly #newTopicsWrite = new CoalescedWork(() => this.#writeNewTopics());
  readonly #newTopics: NewTopic[] = [];

  constructor(options: TopicStoreOptions) {
    this.#options = options;
    this.#logIds = new BlockIdAllocator(options.metaStore, 'log-id', LOG_ID_BLOCK);
  }

  /**
   * Finishes interrupted deletions, increments all leader epochs in one transaction and opens the logs. Logs an error
   * for each partition that fails to open and each topic on disk without metadata. Throws if the MetaStore cannot be
   * read or the epochs cannot be stored, since appending would then be unsafe.
   */
  async load(): Promise<readonly HubTopic[]> {
    const storedTopics = (await this.#options.metaStore.list(TOPIC_PREFIX)).map(readTopicEntry);
    if (storedTopics.length === 0) {
      const { store } = this.#options;
      checkForLostMeta(store.directory, await store.topicsOnDisk());
    }
    const deletingTopics = storedTopics.filter(({ record }) => record.state === 'deleting');
    await mapConcurrently(deletingTopics, PARTITION_OPEN_CONCURRENCY, async ({ name, record }) => {
      await this.finishDeletion(name, record);
    });
    const liveTopics = storedTopics.filter(({ record }) => record.state === 'live');
    const topics = await this.#incrementAllEpochs(liveTopics);
    await this.#openAll(topics);
    await this.#reportUnknownTopics(new Set(storedTopics.map(({ name }) => name)));
    return topics;
  }

  /** Creates the metadata, then the files. Deletes the topic again if a partition cannot be created. */
  create(name: string, record: TopicRecord): Promise<HubTopic | TopicError> {
    return this.#creations.run(() => this.#create(name, record));
  }

  async #create(name: string, record: TopicRecord): Promise<HubTopic | TopicError> {
    const leaders = record.logIds.map(() => newLeadership(this.#options.nodeId, 0));
    const key = topicKeyOf(name);
    let result: TransactResult;
    // Another topic's conflict refuses the whole transaction.
    do {
      this.#newTopics.push({ key, record, leaders });
      result = await this.#newTopicsWrite.run();
    } while (result.outcome === 'refused' && result.key !== key);
    if (result.outcome !== 'applied') return toTopicError(result, `create topic ${name}`);
    const topic = buildHubTopic(name, result.revision, record, leaders.map(epochOf), this.#options);
    await this.#openAll([topic]);
    const unopened = topic.partitions.find((partition) => partition.log === undefined);
    if (unopened === undefined) return topic;
    await this.delete(topic);
    return { error: 'storage', message: `partition ${unopened.name} could not be created` };
  }

  async #writeNewTopics(): Promise<TransactResult> {
    const topics = this.#newTopics.splice(0);
    assert(new Set(topics.map(({ key }) => key)).size === topics.length, 'creations hold the topic lock');
    return this.#options.metaStore.transact({
      if: topics.map(({ key }) => ({ key, absent: true })),
      put: topics.flatMap(({ key, record, leaders }) => [
        { key, value: record },
        { key: leadersKeyOf(record.topicId), value: leaders },
      ]),
    });
  }

  async delete(topic: HubTopic): Promise<undefined | TopicError> {
    const error = await this.markDeleting(topic);
    if (error !== undefined) return error;
    return this.finishDeletion(topic.name, topic.record);
  }

  /** Waits until no removal guard needs the topic's records. */
  async releaseRecords({ name, partitions }: HubTopic): Promise<undefined | TopicError> {
    const { removalGuards } = this.#options.store.context;
    const limits = await Promise.all(
      partitions.map((partition) => removalGuards.limit(partition, Number.POSITIVE_INFINITY)),
    );
    if (!limits.some(Number.isFinite)) return undefined;
    const message = `cannot delete topic ${name}; some of its records could not be copied to an internal topic. Retry when it is writable`;
    return { error: 'storage', message };
  }

  /** Durably marks the topic as deleted and invalidates its partition handles. */
  async markDeleting({ name, record, revision, partitions }: HubTopic): Promise<undefined | TopicError> {
    const result = await this.#options.metaStore.transact({
      if: [{ key: topicKeyOf(name), revision }],
      put: [{ key: topicKeyOf(name), value: { ...record, state: 'deleting' } satisfies TopicRecord }],
    });
    if (result.outcome !== 'applied') return toTopicError(result, `delete topic ${name}`);
    for (const partition of partitions) partition.markDeleted();
    return undefined;
  }

  /** Deletes the files, then the metadata. A failure is retried at startup or when the name is reused. */
  async finishDeletion(name: string, record: TopicRecord): Promise<undefined | TopicError> {
    const { metaStore, store, log } = this.#options;
    try {
      await store.deleteTopic(name, record.topicId, record.logIds);
    } catch (error) {
      log.error('topic-files-not-deleted', { topic: name, topicId: record.topicId, error });
      return { error: 'storage', message: `the files of topic ${name} could not be deleted` };
    }
    const result = await metaStore.transact({ delete: [topicKeyOf(name), leadersKeyOf(record.topicId)] });
    return result.outcome === 'applied' ? undefined : toTopicError(result, `delete topic ${name}`);
  }

  /** Stores new config overrides and applies them to the open logs. */
  async setConfig(topic: HubTopic, config: TopicRecord['config']): Promise<HubTopic | TopicError> {
    const record: TopicRecord = { ...topic.record, config };
    const result = await this.#options.metaStore.transact({
      if: [{ key: topicKeyOf(topic.name), revision: topic.revision }],
      put: [{ key: topicKeyOf(topic.name), value: record }],
    });
    if (result.outcome !== 'applied') return toTopicError(result, `configure topic ${topic.name}`);
    const updatedTopic = reconfiguredTopic(topic, result.revision, record, this.#options);
    for (const { log } of updatedTopic.partitions) log?.setConfig(updatedTopic.logConfig);
    return updatedTopic;
  }

  /**
   * Adds `count` partitions and opens their logs. The metadata is not rolled back if a log fails to open; that
   * partition reports the error. Rejects with StorageError only before the metadata changes.
   */
  async addPartitions(topic: HubTopic, count: number): Promise<HubTopic | TopicError> {
    const { metaStore, nodeId } = this.#options;
    const { name, topicId } = topic;
    const record: TopicRecord = {
      ...topic.record,
      logIds: [...topic.record.logIds, ...(await this.allocateLogIds(count))],
    };
    const key = leadersKeyOf(topicId);
    const entry = await metaStore.get(key);
    const before = entry === undefined ? [] : readLeadersEntry(entry);
    const leaders = record.logIds.map(
      (_, partition): Leadership => before[partition] ?? newLeadership(nodeId, 0),
    );
    const result = await metaStore.transact({
      if: [
        { key: topicKeyOf(name), revision: topic.revision },
        entry === undefined ? { key, absent: true } : { key, revision: entry.revision },
      ],
      put: [
        { key: topicKeyOf(name), value: record },
        { key, value: leaders },
      ],
    });
    if (result.outcome !== 'applied') return toTopicError(result, `add partitions to topic ${name}`);
    const { revision } = result;
    const epochs = leaders.map(epochOf);
    const extendedTopic = buildHubTopic(name, revision, record, epochs, this.#options, topic.partitions);
    const newPartitions = extendedTopic.partitions.slice(topic.partitions.length);
    await mapConcurrently(newPartitions, PARTITION_OPEN_CONCURRENCY, (partition) =>
      this.#open(extendedTopic, partition, 0),
    );
    return extendedTopic;
  }

  /** Returns the topic's record if its deletion is unfinished. */
  async interruptedDeletion(name: string): Promise<TopicRecord | undefined> {
    const entry = await this.#options.metaStore.get(topicKeyOf(name));
    const record = entry === undefined ? undefined : readTopicEntry(entry).record;
    return record?.state === 'deleting' ? record : undefined;
  }

  allocateLogIds(count: number): Promise<readonly number[]> {
    return this.#logIds.allocateMany(count);
  }

  /**
   * Reopens the given partitions that have failed or never opened, after incrementing their leader epochs in one
   * transaction. Throws if the epochs cannot be stored.
   */
  async reopen(topic: HubTopic, partitions: readonly HubPartition[]): Promise<void> {
    const failedPartitions = partitions.filter(
      ({ deleted, log }) => !deleted && (!log?.isOpen || log.failed !== undefined),
    );
    if (failedPartitions.length === 0) return;
    const leaderEpochs = await this.#incrementPartitionEpochs(topic, failedPartitions);
    await mapConcurrently(failedPartitions, PARTITION_OPEN_CONCURRENCY, (partition) =>
      this.#closeAndOpen(topic, partition, leaderEpochs[partition.partition]!),
    );
  }

  /** Closes a partition's log, runs `work` and opens the log under the next leader epoch, even if `work` rejects. */
  async whileClosed(topic: HubTopic, partition: HubPartition, work: () => Promise<void>): Promise<void> {
    const leaderEpoch = (await this.#incrementPartitionEpochs(topic, [partition]))[partition.partition]!;
    const run = () => this.#closeAndOpen(topic, partition, leaderEpoch, work);
    const { logDirs, placement } = this.#options.store;
    // Nobody should wait for a log that is closing because its volume is gone.
    const isOnline = logDirs.get(placement.file.volumeOf(partition))?.problem === undefined;
    await (isOnline ? partition.whileReopening(run) : run());
  }

  async #closeAndOpen(
    topic: HubTopic,
    partition: HubPartition,
    leaderEpoch: number,
    work?: () => Promise<void>,
  ): Promise<void> {
    const { store, log } = this.#options;
    try {
      if (partition.log !== undefined) await store.closePartition(partition.log);
    } catch (error) {
      // The log is closed despite the error, and recovery validates its contents.
      log.warn('failed-log-not-closed', { partition: partition.name, error });
    }
    try {
      await work?.();
    } finally {
      await this.#open(topic, partition, leaderEpoch);
      if (partition.leaderEpoch === leaderEpoch) {
        const logEndOffset = partition.log?.logEndOffset;
        log.info('partition-reopened', { partition: partition.name, leaderEpoch, logEndOffset });
      }
    }
  }

  /** Increments the epochs of `partitions` and returns the epochs of all the topic's partitions. */
  async #incrementPartitionEpochs(
    topic: HubTopic,
    partitions: readonly HubPartition[],
  ): Promise<readonly number[]> {
    const { metaStore, nodeId } = this.#options;
    // The files may have been offline since the start, and be newer than rebuilt metadata.
    const diskEpochs = new Map<HubPartition, number>();
    for (const handle of partitions)
      if (handle.log === undefined) diskEpochs.set(handle, await this.#diskEpochOf(handle));
    const key = leadersKeyOf(topic.topicId);
    const entry = await metaStore.get(key);
    const newLeaders = topic.partitions.map((handle): Leadership => {
      const before = entry === undefined ? undefined : readLeadersEntry(entry)[handle.partition];
      const leaderEpoch = Math.max(before?.leaderEpoch ?? 0, handle.leaderEpoch, diskEpochs.get(handle) ?? 0);
      return newLeadership(nodeId, partitions.includes(handle) ? leaderEpoch + 1 : leaderEpoch);
    });
    const condition =
      entry === undefined ? { key, absent: true as const } : { key, revision: entry.revision };
    const result = await metaStore.transact({ if: [condition], put: [{ key, value: newLeaders }] });
    if (result.outcome === 'unknown') throw result.cause;
    if (result.outcome === 'refused')
      throw new Error(`leader epochs of topic "${topic.name}" were modified concurrently`);
    return newLeaders.map(epochOf);
  }

  async #reportUnknownTopics(knownNames: ReadonlySet<string>): Promise<void> {
    const { store, log } = this.#options;
    for (const topic of await store.topicsOnDisk()) {
      if (!knownNames.has(topic))
        log.error('topic-unknown', {
          topic,
          reason: 'the topic has files on disk but no metadata',
        });
    }
  }

  async #incrementAllEpochs(storedTopics: readonly StoredTopic[]): Promise<readonly HubTopic[]> {
    const { metaStore, nodeId } = this.#options;
    if (storedTopics.length === 0) return [];
    const storedLeaders = await this.#readLeaders();
    const diskEpochs = await this.#readDiskEpochs(storedTopics);
    const newLeaders = storedTopics.map(({ record }, index): readonly Leadership[] => {
      const before = storedLeaders.get(leadersKeyOf(record.topicId))?.leaders;
      const nextEpoch = (partition: number) =>
        Math.max(before?.[partition]?.leaderEpoch ?? 0, diskEpochs[index]![partition]!) + 1;
      return record.logIds.map((_, partition) => newLeadership(nodeId, nextEpoch(partition)));
    });
    const result = await metaStore.transact({
      if: storedTopics.map(({ record }) => {
        const key = leadersKeyOf(record.topicId);
        const revision = storedLeaders.get(key)?.revision;
        return revision === undefined ? { key, absent: true } : { key, revision };
      }),
      put: storedTopics.map(({ record }, index) => ({
        key: leadersKeyOf(record.topicId),
        value: newLeaders[index],
      })),
    });
    if (result.outcome === 'unknown') throw result.cause;
    if (result.outcome === 'refused')
      throw new Error(`leader epochs were modified concurrently: ${result.key}`);
    return storedTopics.map(({ name, revision, record }, index) =>
      buildHubTopic(name, revision, record, newLeaders[index]!.map(epochOf), this.#options),
    );
  }

  async #readLeaders(): Promise<ReadonlyMap<string, StoredLeaders>> {
    const entries = await this.#options.metaStore.list(LEADERS_PREFIX);
    return new Map(
      entries.map((entry) => [entry.key, { revision: entry.revision, leaders: readLeadersEntry(entry) }]),
    );
  }

  /** The highest leader epoch on disk, by topic and partition. */
  async #readDiskEpochs(storedTopics: readonly StoredTopic[]): Promise<readonly (readonly number[])[]> {
    const epochs = storedTopics.map(({ record }) => record.logIds.map(() => 0));
    const topicPartitions = storedTopics.flatMap((topic, index) =>
      topic.record.logIds.map((_, partition) => ({ topic, index, partition })),
    );
    await mapConcurrently(
      topicPartitions,
      PARTITION_OPEN_CONCURRENCY,
      async ({ topic, index, partition }) => {
        const { name, record } = topic;
        epochs[index]![partition] = await this.#diskEpochOf({
          topic: name,
          topicId: record.topicId,
          partition,
        });
      },
    );
    return epochs;
  }

  /** 0 if it cannot be read. If the resulting epoch is too low, opening the log fails and reports it. */
  async #diskEpochOf({ topic, topicId, partition }: PartitionName): Promise<number> {
    const { store, log } = this.#options;
    try {
      return await store.diskLeaderEpoch(topic, topicId, partition);
    } catch (error) {
      if (!(error instanceof StorageError && error.code === 'offline'))
        log.warn('disk-epoch-unknown', { partition: `${topic}-${partition}`, error });
      return 0;
    }
  }

  async #openAll(topics: readonly HubTopic[]): Promise<void> {
    const topicPartitions = topics.flatMap((topic) =>
      topic.partitions.map((partition) => ({ topic, partition })),
    );
    await mapConcurrently(topicPartitions, PARTITION_OPEN_CONCURRENCY, ({ topic, partition }) =>
      this.#open(topic, partition, partition.leaderEpoch),
    );
  }

  async #open(topic: HubTopic, partition: HubPartition, leaderEpoch: number): Promise<void> {
    const { store, log, onLogFailed } = this.#options;
    try {
      const partitionLog = await store.openPartition({
        topic: topic.name,
        topicId: topic.topicId,
        partition: partition.partition,
        logId: topic.record.logIds[partition.partition]!,
        leaderEpoch,
        config: topic.logConfig,
        internal: topic.internal,
      });
      partition.open(partitionLog, () => onLogFailed(partition));
    } catch (error) {
      // A failed partition does not stop the others. It returns this error until it is repaired.
      log.error('partition-not-opened', { partition: partition.name, error });
      partition.failToOpen(asStorageError(error));
      if (partition.needsReopening) onLogFailed(partition);
    }
  }
}

function epochOf(leadership: Leadership): number {
  return leadership.leaderEpoch;
}

function asStorageError(error: unknown): StorageError {
  return error instanceof StorageError ? error : new StorageError('io', 'unexpected error', error);
}

function toTopicError(result: Exclude<TransactResult, { outcome: 'applied' }>, action: string): TopicError {
  if (result.outcome === 'refused') {
    return { error: 'conflict', message: `could not ${action}: it was modified concurrently` };
  }
  return { error: 'unknown-outcome', message: `could not ${action}: ${result.cause.message}` };
}

/**
 * Call when the MetaStore has no topics: throws if there are topics on disk. Files are deleted before their metadata, so
 * the metadata was lost, and creating the topics again would displace their records.
 */
export function checkForLostMeta(dataDirectory: string, topicsOnDisk: readonly string[]): void {
  const topics = topicsOnDisk.toSorted();
  if (topics.length === 0) return;
  const examples = topics.length > 3 ? `${topics.slice(0, 3).join(', ')}, …` : topics.join(', ');
  throw new StorageError(
    'data-directory',
    `topic metadata is missing: meta/ in ${dataDirectory} has no topics, but there are ${topics.length} topics on disk (${examples}). ` +
      'Restore meta/ from a backup, or run `polylog log rebuild-meta`',
  );
}
