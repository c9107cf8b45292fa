// Keeps this node's topic registry equal to the cached metadata, passes the partitions to replication, and deletes the
// files of deleted topics.

import type { LastRestore } from '../../../protocols/port/index.ts';
import { levelOf } from '../../../storage/base/assert.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { type LogStore, type MetaChange, StorageError } from '../../../storage/index.ts';
import type { LiveSettings } from '../../hub/hub.ts';
import { PARTITION_OPEN_CONCURRENCY } from '../../hub/limits.ts';
import { RESTORE_KEY, readLastRestore } from '../../hub/restore-records.ts';
import { TOPIC_PREFIX } from '../../hub/topics/meta-records.ts';
import { TopicRegistry } from '../../hub/topics/registry.ts';
import { buildHubTopic, type HubTopic } from '../../hub/topics/topic.ts';
import { tombstoneKey, unchanged } from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { Reconciler } from '../metadata/reconciler.ts';
import type { Replicas } from '../replication/replica-host.ts';

export class TopicMirror {
  readonly registry: TopicRegistry;
  readonly #context: NodeContext;
  readonly #store: LogStore;
  readonly #replicas: Replicas;
  readonly #settings: LiveSettings;
  readonly #restore: LastRestore | undefined;
  /** Orders the file operations on a name, which a new topic can reuse while the old one is being deleted. */
  readonly #files = new KeyedMutex();
  readonly #pendingOpens = new Set<Promise<void>>();
  readonly #deletions: Reconciler;
  readonly #unsubscribe: () => void;
  #openError: unknown;
  #isClosed = false;

  constructor(context: NodeContext, store: LogStore, replicas: Replicas, settings: LiveSettings) {
    this.#context = context;
    this.#store = store;
    this.#replicas = replicas;
    this.#settings = settings;
    this.#restore = readLastRestore(context.metadata.cachedList(RESTORE_KEY));
    this.registry = new TopicRegistry(
      [...context.view.topics.keys()].map((name) => this.#build(name)),
      context.log,
    );
    for (const topic of this.registry.list()) this.#open(topic, 0);
    this.#deletions = new Reconciler(context, 'delete topic files', () => this.#acknowledgeTombstones());
    this.#deletions.request();
    this.#unsubscribe = context.metadata.onChange((changes) => this.#apply(changes));
  }

  /** Waits until the replicas of all known topics are recovered. */
  async recovered(): Promise<void> {
    await Promise.all(this.#pendingOpens);
    if (this.#openError !== undefined) throw this.#openError;
  }

  /** Waits for the pending file operations on one topic. */
  settled(name: string): Promise<void> {
    return this.#files.run(name, async () => {});
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    this.#deletions.close();
  }

  #apply(changes: readonly MetaChange[]): void {
    const { view } = this.#context;
    const names = changes.flatMap(({ key }) =>
      key.startsWith(TOPIC_PREFIX) ? [key.slice(TOPIC_PREFIX.length)] : [],
    );
    // Removals come first, because a new topic's name can collide with a removed one.
    for (const name of names) {
      const topic = this.registry.get(name);
      if (topic !== undefined && topic.topicId !== view.topics.get(name)?.value.topicId) this.#remove(topic);
    }
    for (const name of names) {
      if (view.topics.get(name)?.revision !== this.registry.get(name)?.revision) this.#update(name);
    }
    if (view.tombstones.size > 0) this.#deletions.request();
  }

  #update(name: string): void {
    const before = this.registry.get(name);
    const topic = this.#build(name, before);
    const knownCount = before?.partitions.length ?? 0;
    const isExtended = topic.partitions.length > knownCount;
    for (const { log } of topic.partitions) log?.setConfig(topic.logConfig);
    if (before === undefined) this.registry.add(topic);
    else this.registry.replace(before, topic, isExtended ? 'extended' : 'configured');
    if (isExtended) this.#open(topic, knownCount);
  }

  #build(name: string, before?: HubTopic): HubTopic {
    const { view, clock, log } = this.#context;
    const { value, revision } = view.topics.get(name)!;
    const epochs = value.logIds.map((_, partition) => view.partition(name, partition)?.leaderEpoch ?? 0);
    const { config: defaultConfig, schemaBindings } = this.#settings.defaults;
    const context = { clock, log, defaultConfig, schemaBindings, restore: this.#restore };
    return buildHubTopic(name, revision, value, epochs, context, before?.partitions);
  }

  #open(topic: HubTopic, firstPartition: number): void {
    const { name, topicId } = topic;
    const logConfig = () => (this.registry.getById(topicId) ?? topic).logConfig;
    const opening = this.#enqueue(name, async () => {
      // If this fails, the store quarantines the old directory.
      await this.#deleteFiles(name).catch(() => {});
      if (this.#isClosed || this.registry.getById(topicId) === undefined) return;
      await Promise.all(
        topic.partitions.slice(firstPartition).map((partition) => this.#replicas.add(partition, logConfig)),
      );
    }).finally(() => this.#pendingOpens.delete(opening));
    this.#pendingOpens.add(opening);
  }

  #remove(topic: HubTopic): void {
    const removals = Promise.all(topic.partitions.map((partition) => this.#replicas.remove(partition)));
    for (const partition of topic.partitions) partition.markDeleted();
    this.registry.remove(topic);
    void this.#enqueue(topic.name, () => removals);
  }

  async #enqueue(name: string, task: () => Promise<unknown>): Promise<void> {
    try {
      await this.#files.run(name, task);
    } catch (error) {
      this.#openError ??= error;
      if (!this.#isClosed)
        this.#context.log[levelOf(error)]('cluster-task-failed', {
          task: `replicas of ${name}`,
          reason: String(error),
        });
    }
  }

  /** Only a tombstone deletes files; a missing topic key never does. */
  async #deleteFiles(name: string): Promise<void> {
    for (const [topicId, { value }] of this.#pendingTombstones()) {
      if (value.name === name && !this.#isClosed) await this.#store.deleteTopic(name, topicId, value.logIds);
    }
  }

  #pendingTombstones() {
    const { nodeId, view } = this.#context;
    return [...view.tombstones].filter(([, { value }]) => value.nodes.includes(nodeId));
  }

  async #acknowledgeTombstones(): Promise<void> {
    const { nodeId, metadata, view } = this.#context;
    let offlineError: StorageError | undefined;
    await mapConcurrently(
      this.#pendingTombstones(),
      PARTITION_OPEN_CONCURRENCY,
      async ([topicId, { value }]) => {
        try {
          await this.#files.run(value.name, async () => {
            if (!this.#isClosed) await this.#store.deleteTopic(value.name, topicId, value.logIds);
          });
        } catch (error) {
          // The tombstone stays until a shared pool volume returns, but the other topics are deleted meanwhile.
          if (!(error instanceof StorageError) || error.code !== 'offline') throw error;
          offlineError = error;
          return;
        }
        const stored = view.tombstones.get(topicId);
        if (stored === undefined || this.#isClosed) return;
        const key = tombstoneKey(topicId);
        const nodes = stored.value.nodes.filter((other) => other !== nodeId);
        await metadata.settle({
          if: [unchanged(key, stored.revision)],
          put: [{ key, value: { ...value, nodes } }],
        });
      },
    );
    if (offlineError !== undefined) throw offlineError;
  }
}
