// Implements `Hub`, the interface that the protocol front ends use, on the local stores. The hub owns the log tailers
// and state tables; the broker owns the stores.

import { HubMapping } from '../../protocols/mapping/hub-mapping.ts';
import { Mappings } from '../../protocols/mapping/mappings.ts';
import { REDIRECTS_PREFIX } from '../../protocols/mapping/redirects.ts';
import type {
  AppendRejected,
  Clock,
  Cluster,
  Delays,
  DiskSpace,
  Endpoint,
  Hub,
  HubSettings,
  Logger,
  Partition,
  Published,
  Random,
  RecordCursor,
  RecordDraft,
  RecordWriter,
  Security,
  StateTable,
  StateTableOptions,
  TailerHandle,
} from '../../protocols/port/index.ts';
import type { RemovalGuard } from '../../storage/base/log-types.ts';
import { createMemoryBudget, type MemoryBudget } from '../../storage/base/memory-budget.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import { delay } from '../../storage/base/timeout.ts';
import { BatchCursor, CacheFiles, Histogram, type LogStore, type MetaStore } from '../../storage/index.ts';
import type { DeclaredTopic, TopicDefaults } from '../config/broker-config.ts';
import type { AvailableMemory } from '../config/memory.ts';
import { PartlyAppliedError } from '../config/partly-applied.ts';
import { LazyQueues } from '../features/queues/queues.ts';
import { LazySchemas } from '../features/schemas/registry/lazy-schemas.ts';
import { SchemaValidation } from '../features/schemas/validation/validation.ts';
import { databaseOf } from '../topic-index/row-store.ts';
import { HubTopicIndex } from '../topic-index/topic-index.ts';
import { StoredLosses } from './backlogs/losses.ts';
import { createSingleNodeCluster } from './cluster.ts';
import { StoredCommandCutoffs } from './command-cutoff.ts';
import { StoredErasures } from './erasures/erasures.ts';
import { BlockIdAllocator } from './id-allocator.ts';
import {
  DEFAULT_REPLICATION_FACTOR,
  HEAP_BYTES_PER_PARTITION,
  PARTITIONS_MAX,
  PRODUCER_ID_BLOCK,
} from './limits.ts';
import { checkVolumes, HubLogDirs, localPlacements } from './log-dirs.ts';
import { MirroredStateTable } from './mirrored-state.ts';
import { deleteOutdatedMarks } from './outdated-redirects.ts';
import { HubPartition } from './partition.ts';
import { ReadyTailers } from './ready-tailers.ts';
import { appendRestoreGaps } from './restore-gaps.ts';
import { RESTORE_KEY, readLastRestore } from './restore-records.ts';
import { StoredRetentionCutoff } from './retention-cutoff.ts';
import { SECURITY_DISABLED } from './security-disabled.ts';
import { type HubStateTable, openStateTable, STATE_TOPIC_CONFIG } from './state-tables.ts';
import { Tailer, type TailerOptions } from './tailer.ts';
import type { TopicBackend } from './topics/backend.ts';
import { checkTopicConfig } from './topics/configs.ts';
import { DeclaredTopics } from './topics/declared-topics.ts';
import { createEventTopics } from './topics/event-topics.ts';
import { LocalTopicBackend } from './topics/local-backend.ts';
import { FROM_CLUSTER_KEY } from './topics/meta-records.ts';
import { TopicRegistry } from './topics/registry.ts';
import { PartitionReopener } from './topics/reopening.ts';
import { bindingOfMqttTopic } from './topics/schema-bindings.ts';
import type { HubTopic } from './topics/topic.ts';
import { TopicStore } from './topics/topic-store.ts';
import { HubTopics } from './topics/topics.ts';

const STATE_TOPIC_TIMEOUT_MS = 10_000;
const STATE_TOPIC_RETRY_MS = 400;

export interface HubOptions {
  readonly store: LogStore;
  readonly metaStore: MetaStore;
  /** Shared with the access rules. The default mapping if absent. */
  readonly mappings?: Mappings;
  /** Disabled by default. */
  readonly security?: Security;
  readonly memory?: AvailableMemory | undefined;
  readonly nodeId: number;
  readonly rack: string | undefined;
  readonly topics: TopicDefaults;
  readonly declaredTopics: readonly DeclaredTopic[];
  /** Advertised address by listener name. */
  readonly advertised: ReadonlyMap<string, Endpoint>;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
}

/** A topic configuration error, with a user-facing message. */
export class HubError extends Error {
  readonly code: 'topic-config' | 'declared-topic';

  constructor(code: 'topic-config' | 'declared-topic', message: string) {
    super(message);
    this.name = 'HubError';
    this.code = code;
  }
}

/** The settings that can change on reload. */
interface HubChanges {
  readonly topics: TopicDefaults;
  readonly declaredTopics: readonly DeclaredTopic[];
  readonly advertised: ReadonlyMap<string, Endpoint>;
}

/** Loads the topics, opens their logs and applies the topic declarations. Throws HubError or StorageError. */
export async function openHub(options: HubOptions): Promise<LocalHub> {
  const { clock, random, log, metaStore, store, nodeId, security = SECURITY_DISABLED } = options;
  const live: LiveSettings = { defaults: options.topics, advertised: options.advertised };
  const declared = new DeclaredTopics(options.declaredTopics);
  checkDefaults(live.defaults);
  const failedAtStart: HubPartition[] = [];
  let onLogFailed = (partition: HubPartition): void => void failedAtStart.push(partition);
  const restore = readLastRestore(await metaStore.list(RESTORE_KEY));
  const topicStore = new TopicStore({
    restore,
    metaStore,
    store,
    nodeId,
    clock,
    log,
    onLogFailed: (partition) => onLogFailed(partition),
    get defaultConfig() {
      return live.defaults.config;
    },
    get schemaBindings() {
      return live.defaults.schemaBindings;
    },
  });
  await deleteOutdatedMarks(metaStore, log);
  const backend = new LocalTopicBackend(topicStore, new TopicRegistry(await topicStore.load(), log));
  const topics = createTopics(backend, declared, live, options);
  const reopener = new PartitionReopener({ topics, store, clock, log });
  onLogFailed = (partition) => reopener.onLogFailed(partition);
  for (const partition of failedAtStart) onLogFailed(partition);
  if (restore !== undefined) await appendRestoreGaps(topics.list(), restore);
  for (const topic of options.declaredTopics) await declareTopic(topics, topic, log);
  await createEventTopics(topics, live.defaults, log);
  const cluster = createSingleNodeCluster({
    clusterId: store.identity.clusterId,
    nodeId,
    rack: options.rack,
    topics,
    producerIds: new BlockIdAllocator(metaStore, 'producer-id', PRODUCER_ID_BLOCK),
    advertised: (listener) => live.advertised.get(listener),
  });
  const hub = new LocalHub({
    mappings: options.mappings ?? new Mappings(),
    metaStore,
    topics,
    declared,
    cluster,
    live,
    store,
    reopener,
    security,
    clock,
    random,
    log,
    memory: options.memory,
    restore,
    topicsFromCluster: (await metaStore.get(FROM_CLUSTER_KEY))?.value as string[] | undefined,
  });
  hub.mapping.redirects.load(await metaStore.list(REDIRECTS_PREFIX));
  await hub.mapping.redirects.recover(hub.cacheFiles);
  await hub.openCommandState(metaStore);
  hub.logDirs.start(localPlacements(store, backend));
  return hub;
}

export function createTopics(
  backend: TopicBackend,
  declared: DeclaredTopics,
  live: LiveSettings,
  { store, clock, random, log, memory }: Pick<HubOptions, 'store' | 'clock' | 'random' | 'log' | 'memory'>,
): HubTopics {
  const heapBytes = memory?.heapBytes ?? Number.POSITIVE_INFINITY;
  return new HubTopics({
    totalPartitionsMax: Math.min(PARTITIONS_MAX, Math.floor(heapBytes / HEAP_BYTES_PER_PARTITION)),
    backend,
    declared,
    random,
    clock,
    log,
    isDiskShort: () => store.isDiskSpaceLow,
    checkVolumes: (names, isPlacing) => checkVolumes(store, names, isPlacing),
    get defaults() {
      return live.defaults;
    },
    get defaultConfig() {
      return live.defaults.config;
    },
    get schemaBindings() {
      return live.defaults.schemaBindings;
    },
  });
}

/** Shared by reference and updated in place on reload. */
export interface LiveSettings {
  defaults: TopicDefaults;
  advertised: ReadonlyMap<string, Endpoint>;
}

type Reopener = Pick<PartitionReopener, 'reopen' | 'close'>;

export class LocalHub implements Hub {
  readonly topics: HubTopics;
  readonly cluster: Cluster;
  readonly mapping: HubMapping;
  readonly topicIndex: HubTopicIndex;
  readonly arrivals: Hub['arrivals'];
  readonly commandCutoffs = new StoredCommandCutoffs();
  readonly erasures: StoredErasures = new StoredErasures(this);
  readonly losses = new StoredLosses();
  readonly logDirs: HubLogDirs;
  readonly schemas: LazySchemas;
  readonly settings: HubSettings;
  readonly validation: SchemaValidation;
  readonly access: Security['access'];
  readonly authenticator: Security['authenticator'];
  readonly users: Security['users'];
  readonly rules: Security['rules'];
  readonly quotas: Security['quotas'];

  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
  readonly memory: MemoryBudget;
  readonly cacheFiles: CacheFiles;
  readonly queues = new LazyQueues(this);
  delays?: Delays;
  readonly #declaredTopics: DeclaredTopics;
  readonly #liveSettings: LiveSettings;
  readonly #store: LogStore;
  readonly #retentionCutoff = new StoredRetentionCutoff();
  readonly #reopener: Reopener;
  readonly #readyTailers = new ReadyTailers();
  readonly #tailers = new Set<Tailer>();
  readonly #tables: (HubStateTable | MirroredStateTable)[] = [];

  constructor(options: {
    readonly topics: HubTopics;
    readonly declared: DeclaredTopics;
    readonly cluster: Cluster;
    readonly live: LiveSettings;
    readonly store: LogStore;
    readonly mappings: Mappings;
    readonly metaStore: MetaStore;
    readonly reopener: Reopener;
    readonly security: Security;
    readonly memory?: AvailableMemory | undefined;
    readonly restore?: HubSettings['restore'];
    readonly topicsFromCluster?: readonly string[] | undefined;
    readonly clock: Clock;
    readonly random: Random;
    readonly log: Logger;
  }) {
    this.topics = options.topics;
    this.cluster = options.cluster;
    this.arrivals = options.store.context.arrivals;
    this.mapping = new HubMapping(options, options.mappings, options.metaStore);
    this.logDirs = new HubLogDirs(options);
    this.cacheFiles = new CacheFiles(options.store.context.fileSystem, options.store.directory);
    this.settings = createSettingsView(options.live, options.store, options.cluster, options);
    this.access = options.security.access;
    this.authenticator = options.security.authenticator;
    this.users = options.security.users;
    this.rules = options.security.rules;
    this.quotas = options.security.quotas;
    this.#declaredTopics = options.declared;
    this.#liveSettings = options.live;
    this.#store = options.store;
    this.#reopener = options.reopener;
    this.clock = options.clock;
    this.random = options.random;
    this.log = options.log;
    this.memory = createMemoryBudget(options.clock, options.memory?.totalBytes);
    this.memory.pressure.caches.add(() => this.#store.clearPool());
    this.topicIndex = new HubTopicIndex(this, databaseOf(options.store));
    this.topicIndex.startSweeping();
    this.schemas = new LazySchemas(this);
    this.validation = new SchemaValidation(this, (mqttTopic) =>
      bindingOfMqttTopic(mqttTopic, options.live.defaults.schemaBindings),
    );
  }

  histogram(): Histogram {
    return new Histogram();
  }

  draft(byteLengthHint: number, stagedBytes: number): RecordDraft {
    return this.#store.draft(byteLengthHint, stagedBytes);
  }

  cursor(): RecordCursor {
    return new BatchCursor();
  }

  keepElsewhere(bytes: number): void {
    this.#store.chargeExternalBytes(bytes);
  }

  diskSpace(): Promise<DiskSpace | undefined> {
    return this.#store.diskSpace();
  }

  get cacheSpace(): NonNullable<Hub['cacheSpace']> {
    const { disk } = this.#store.context;
    return {
      hasRoom: async (bytes) => !disk.isScarce && ((await disk.measure()) ?? 0) - disk.reserveBytes >= bytes,
      onScarce: (listener) => disk.onScarce(listener),
    };
  }

  partitionFor(key: Uint8Array, partitions: number): number {
    return partitionOfKey(key, partitions);
  }

  publish(partition: Partition, fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected> {
    return asHubPartition(partition).publish(fill);
  }

  follow(partition: Partition, options: TailerOptions): TailerHandle {
    const tailer = new Tailer(asHubPartition(partition), options, {
      ready: this.#readyTailers,
      clock: this.clock,
      log: this.log,
      onClosed: (closed) => this.#tailers.delete(closed),
    });
    this.#tailers.add(tailer);
    return tailer;
  }

  guardRemovals(guard: RemovalGuard): void {
    this.#store.context.removalGuards.add(guard);
  }

  async stateTable(options: StateTableOptions): Promise<StateTable> {
    const topic = await this.#ensureStateTopic(options.topic, options.partitions);
    const table =
      options.isMirrored && this.cluster.multiNode !== undefined
        ? new MirroredStateTable(topic, options, this)
        : await openStateTable(topic, options, this);
    this.#tables.push(table);
    return table;
  }

  /** In a cluster, repeats a creation that an etcd election interrupts, because a failure would stop the node. */
  async #ensureStateTopic(name: string, partitions = this.settings.statePartitions): Promise<HubTopic> {
    let deadlineMs: number | undefined;
    for (;;) {
      const topic = await this.topics.ensureInternal(name, partitions, STATE_TOPIC_CONFIG);
      if (!('error' in topic)) return topic;
      deadlineMs ??= this.clock.monotonic() + STATE_TOPIC_TIMEOUT_MS;
      const isRetriable = topic.error === 'unknown-outcome' && this.cluster.multiNode !== undefined;
      if (!isRetriable || this.clock.monotonic() >= deadlineMs)
        throw new Error(`state topic ${name}: ${topic.message}`);
      await delay(this.clock, STATE_TOPIC_RETRY_MS);
    }
  }

  isLoadingState(): boolean {
    const { cluster } = this;
    return this.#tables.some((table) =>
      this.topics
        .get(table.topic)
        ?.partitions.some(
          ({ topic, partition }) =>
            cluster.leaderOf(topic, partition) === cluster.nodeId && table.stateOf(partition) !== 'serving',
        ),
    );
  }

  /** Reopens a failed partition and returns whether it accepts appends. This is automatic after a disk fault. */
  reopen(partition: Partition): Promise<boolean> {
    return this.#reopener.reopen(asHubPartition(partition));
  }

  /**
   * Applies new topic defaults, declarations and advertised addresses. On failure the previous settings remain.
   * @throws HubError if a declaration cannot be applied; no topic has changed
   * @throws PartlyAppliedError if storage failed midway; changed topics may hold records, so they are not rolled back
   */
  async reconfigure({ topics, declaredTopics, advertised }: HubChanges): Promise<void> {
    checkDefaults(topics);
    const { defaults } = this.#liveSettings;
    this.#liveSettings.defaults = topics;
    const changedTopics: string[] = [];
    try {
      for (const declared of declaredTopics) await declareTopic(this.topics, declared, this.log, true);
      for (const declared of declaredTopics) {
        const before = this.topics.get(declared.name);
        try {
          await declareTopic(this.topics, declared, this.log);
        } finally {
          if (this.topics.get(declared.name) !== before) changedTopics.push(declared.name);
        }
      }
    } catch (error) {
      this.#liveSettings.defaults = defaults;
      throw changedTopics.length === 0 ? error : partlyAppliedError(changedTopics, error);
    }
    this.#declaredTopics.replace(declaredTopics);
    this.#liveSettings.advertised = advertised;
    this.topics.applyDefaults();
    await createEventTopics(this.topics, topics, this.log);
  }

  /** Reasons why the hub is not ready; empty if it is. */
  faults(): readonly string[] {
    const { error } = this.#store.context.fence;
    if (error !== undefined) return [error.message];
    const problems = this.logDirs.faults();
    if (this.#store.isDiskSpaceLow)
      problems.push('appends are rejected: free disk space is below the reserve');
    for (const { partitions } of this.topics.list()) {
      for (const { name, log, openError } of partitions) {
        if (openError !== undefined) problems.push(`partition ${name} could not be opened`);
        else if (log?.failed !== undefined) {
          problems.push(`partition ${name} rejects appends: ${log.failed.message}`);
        }
      }
    }
    const unloadedPartitions = this.#tables.flatMap((table) => table.unloadedPartitions());
    return [...problems, ...unloadedPartitions.map((name) => `state partition ${name} is not loaded`)];
  }

  /** @throws StorageError */
  async openCommandState(metaStore: MetaStore): Promise<void> {
    const { clock, arrivals } = this;
    await this.commandCutoffs.open(metaStore, { clock, arrivals });
    await this.erasures.open(metaStore);
    await this.losses.open(metaStore, clock);
    await this.#retentionCutoff.open(metaStore, this.#store.context);
  }

  get retentionCutoff(): Hub['retentionCutoff'] {
    return this.#store.context.retentionCutoff;
  }

  /** Closes the tailers and state tables, but not the stores. Idempotent. */
  close(): void {
    void this.topicIndex.close();
    this.#reopener.close();
    this.logDirs.close();
    this.commandCutoffs.close();
    this.#retentionCutoff.close();
    this.erasures.close();
    this.losses.close();
    this.mapping.redirects.close();
    for (const tailer of this.#tailers) tailer.close();
    for (const table of this.#tables) table.close();
    this.#tables.length = 0;
  }
}

function createSettingsView(
  live: LiveSettings,
  store: LogStore,
  cluster: Cluster,
  { topicsFromCluster, restore }: Pick<HubSettings, 'topicsFromCluster' | 'restore'>,
): HubSettings {
  const { statePartitions } = live.defaults;
  return {
    dataDirectory: store.directory,
    followsCrash: !store.identity.previousStopWasClean,
    topicsFromCluster,
    restore,
    statePartitions,
    get defaultPartitions() {
      return live.defaults.partitions;
    },
    get defaultReplicationFactor() {
      return (
        live.defaults.replicationFactor ??
        Math.min(DEFAULT_REPLICATION_FACTOR, cluster.multiNode?.members().length ?? 1)
      );
    },
    get receiptsTopic() {
      return live.defaults.receiptsTopic;
    },
    get receiptFilters() {
      return live.defaults.receiptFilters;
    },
    get silenceLimits() {
      return live.defaults.silenceLimits;
    },
    get deviceTemplates() {
      return live.defaults.deviceTemplates;
    },
    get clientEventsTopic() {
      return live.defaults.clientEventsTopic;
    },
    get schemaBindings() {
      return live.defaults.schemaBindings?.bindings ?? [];
    },
    get autoCreate() {
      return live.defaults.autoCreate;
    },
  };
}

/** @throws HubError */
export function checkDefaults({ config }: TopicDefaults): void {
  const problem = checkTopicConfig(config);
  if (problem !== undefined) throw new HubError('topic-config', `[topics] config: ${problem}`);
}

function partlyAppliedError(changedTopics: readonly string[], cause: unknown): PartlyAppliedError {
  const reason = cause instanceof Error ? cause.message : String(cause);
  const message = `${reason}; changes to these topics were already applied: ${changedTopics.join(', ')}`;
  return new PartlyAppliedError(
    message,
    changedTopics.map((name) => `topic.${name}`),
    cause,
  );
}

/** @throws HubError */
export async function declareTopic(
  topics: HubTopics,
  declared: DeclaredTopic,
  log: Logger,
  validateOnly = false,
): Promise<void> {
  const { name, partitions } = declared;
  const error = await topics.declare(declared, validateOnly);
  if (error !== undefined) throw new HubError('declared-topic', `[[topic]] "${name}": ${error.message}`);
  const partitionCount = topics.get(name)?.partitions.length ?? 0;
  // Partitions are never removed, because that would delete records.
  if (partitions !== -1 && partitionCount > partitions && !validateOnly)
    log.warn('declared-topic-differs', {
      topic: name,
      declaredPartitions: partitions,
      partitions: partitionCount,
    });
}

function asHubPartition(partition: Partition): HubPartition {
  if (partition instanceof HubPartition) return partition;
  throw new Error(`${partition.topic}-${partition.partition} is not a partition of this hub`);
}
