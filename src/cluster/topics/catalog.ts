// Writes topic changes to etcd. Any node can do so, because the `catalog` key serializes the writers.
import { isDeepStrictEqual } from 'node:util';
import type { TopicError } from '../../../protocols/port/index.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import {
  DEFAULT_LOG_DIR,
  type LogStore,
  type MetaTransaction,
  StorageError,
} from '../../../storage/index.ts';
import { collisionKeyOf } from '../../config/definitions/topic-names.ts';
import type { LiveSettings } from '../../hub/hub.ts';
import { BlockIdAllocator } from '../../hub/id-allocator.ts';
import { DEFAULT_REPLICATION_FACTOR, LOG_ID_BLOCK } from '../../hub/limits.ts';
import type { Assignments, TopicBackend } from '../../hub/topics/backend.ts';
import { volumesOf } from '../../hub/topics/configs.ts';
import { type TopicRecord, topicKeyOf } from '../../hub/topics/meta-records.ts';
import type { TopicRegistry } from '../../hub/topics/registry.ts';
import type { HubTopic } from '../../hub/topics/topic.ts';
import { minIsrOf, newPartition, placeReplicas, sharedReplicas } from '../controller/placement.ts';
import { newVolumePartition } from '../controller/volume-election.ts';
import {
  CATALOG_KEY,
  CATALOG_WRITE,
  PARTITIONS_PER_TRANSACTION,
  type Tombstone,
  tombstoneKey,
  unchanged,
} from '../metadata/cluster-records.ts';
import type { NodeContext } from '../metadata/context.ts';
import { type PartitionRecord, partitionKey } from '../metadata/records.ts';
import type { TopicMirror } from './mirror.ts';

const TRANSACTION_TIMEOUT_MS = 10_000;
const VALIDATIONS_MAX = 10;

const UNREACHABLE: TopicError = { error: 'unknown-outcome', message: 'etcd is unreachable; try again later' };
/** Makes {@link Catalog.exclusive} validate the change again. */
const OVERTAKEN: TopicError = { error: 'conflict', message: 'the topic was modified concurrently' };

interface Change {
  readonly name: string;
  /** The topic against which the change was validated; undefined for a creation. */
  readonly before: HubTopic | undefined;
  /** Records of new partitions, which must exist when `final` applies. */
  readonly partitions?: MetaTransaction['put'];
  readonly final: Omit<MetaTransaction, 'if'>;
  /** Recognizes the change in the cache, because a refusal can follow an attempt whose reply was lost. */
  readonly isApplied: () => boolean;
}

export class Catalog implements TopicBackend {
  readonly registry: TopicRegistry;
  readonly #context: NodeContext;
  readonly #mirror: TopicMirror;
  readonly #settings: LiveSettings;
  readonly #store: LogStore;
  readonly #logIds: BlockIdAllocator;
  readonly #locks = new KeyedMutex();
  /** Concurrent transactions of one node would only refuse each other. */
  readonly #writer = new Semaphore(1);

  constructor(context: NodeContext, mirror: TopicMirror, settings: LiveSettings, store: LogStore) {
    this.#store = store;
    this.registry = mirror.registry;
    this.#context = context;
    this.#mirror = mirror;
    this.#settings = settings;
    this.#logIds = new BlockIdAllocator(context.metadata, 'log-id', LOG_ID_BLOCK);
  }

  get nodeCount(): number {
    return this.#context.view.nodes.size;
  }

  exclusive<T>(name: string, task: () => Promise<T>): Promise<T | TopicError> {
    return this.#locks.run(collisionKeyOf(name), async () => {
      if (!(await this.#context.metadata.sync())) return UNREACHABLE;
      for (let attempt = 0; attempt < VALIDATIONS_MAX; attempt++) {
        const result = await task();
        if (result !== OVERTAKEN) return result;
      }
      return OVERTAKEN;
    });
  }

  replicationFields(factor: number | undefined): Pick<TopicRecord, 'replication'> {
    // Many applications ask for three replicas, so the request is not refused.
    if (this.#context.view.isSharedVolume) return { replication: { factor: 1, grows: false } };
    return { replication: { factor: factor ?? DEFAULT_REPLICATION_FACTOR, grows: factor === undefined } };
  }

  async create(
    name: string,
    fields: Omit<TopicRecord, 'logIds'>,
    count: number,
    assignments: Assignments,
    sharesLeader = false,
  ): Promise<HubTopic | TopicError> {
    const shared = sharesLeader
      ? sharedReplicas(this.#context.view, fields.replication?.factor ?? 1)
      : undefined;
    const placement = shared === undefined ? assignments : Array.from({ length: count }, () => shared);
    const error = await this.#extend(name, undefined, { ...fields, logIds: [] }, count, placement);
    return (
      error ??
      this.registry.getById(fields.topicId) ?? {
        error: 'conflict',
        message: `topic "${name}" was deleted concurrently`,
      }
    );
  }

  addPartitions(topic: HubTopic, count: number, assignments: Assignments): Promise<undefined | TopicError> {
    return this.#extend(topic.name, topic, topic.record, count, assignments);
  }

  setConfig(before: HubTopic, config: TopicRecord['config']): Promise<undefined | TopicError> {
    const { name, topicId, record } = before;
    return this.#commit({
      name,
      before,
      final: { put: [{ key: topicKeyOf(name), value: { ...record, config } }] },
      isApplied: () => isDeepStrictEqual(this.registry.getById(topicId)?.record.config, config),
    });
  }

  delete(before: HubTopic): Promise<undefined | TopicError> {
    const { name, topicId, record } = before;
    const value: Tombstone = { name, logIds: record.logIds, nodes: [...this.#context.view.nodes.keys()] };
    return this.#commit({
      name,
      before,
      final: { put: [{ key: tombstoneKey(topicId), value }], delete: [topicKeyOf(name)] },
      isApplied: () => this.registry.getById(topicId) === undefined,
    });
  }

  async #extend(
    name: string,
    before: HubTopic | undefined,
    record: TopicRecord,
    count: number,
    assignments: Assignments,
  ): Promise<undefined | TopicError> {
    const { view } = this.#context;
    const { topicId } = record;
    const first = record.logIds.length;
    const logIds = await this.#logIds.allocateMany(count).catch((error: unknown) => {
      if (!(error instanceof StorageError) || error.code !== 'io') throw error;
    });
    if (logIds === undefined) return UNREACHABLE;
    const factor = record.replication?.factor ?? 1;
    const partitions = logIds.map((logId, index) => {
      // Log IDs are mostly consecutive across topics, so even single-partition topics are spread evenly.
      const replicas = assignments?.[index] ?? placeReplicas(view, logId, factor);
      const minIsr = minIsrOf(record, this.#settings.defaults.config, replicas.length);
      const value = view.isSharedVolume
        ? {
            ...newVolumePartition(replicas[0]!, assignments !== undefined, view),
            ...this.#locate(record, logId),
          }
        : newPartition(replicas, minIsr, view);
      return { key: partitionKey(topicId, first + index), value };
    });
    const error = await this.#commit({
      name,
      before,
      partitions,
      final: {
        put: [{ key: topicKeyOf(name), value: { ...record, logIds: [...record.logIds, ...logIds] } }],
      },
      isApplied: () => this.registry.getById(topicId)?.record.logIds[first] === logIds[0],
    });
    if (error === undefined)
      await withDeadline(this.#context.clock, TRANSACTION_TIMEOUT_MS, this.#mirror.settled(name));
    return error;
  }

  /** Chooses a pool volume in a shared-volume cluster. A replica is placed by its own node instead. */
  #locate({ internal, config }: TopicRecord, logId: number): Pick<PartitionRecord, 'location'> {
    if (internal) return {};
    const candidates = this.#store.logDirs.candidates(volumesOf(config, this.#settings.defaults.config));
    const volume = candidates[logId % candidates.length]!.config.name;
    return volume === DEFAULT_LOG_DIR ? {} : { location: { volume, generation: 0 } };
  }

  /** Each refusal means that another writer made progress. Partition records that are already written are kept. */
  #commit({ name, before, partitions = [], final, isApplied }: Change): Promise<undefined | TopicError> {
    const { metadata, view, clock } = this.#context;
    return this.#writer.run(async () => {
      while (!isApplied()) {
        const current = this.registry.get(this.registry.collidingName(name) ?? name);
        if (current?.revision !== before?.revision) return OVERTAKEN;
        const missing = partitions.filter(
          ({ key, value }) => !isDeepStrictEqual(metadata.cached(key)?.value, value),
        );
        const isLast = missing.length <= PARTITIONS_PER_TRANSACTION;
        const { put = [], delete: deleted = [] } = isLast ? final : {};
        const transaction = {
          if: [unchanged(CATALOG_KEY, view.catalogRevision)],
          put: [CATALOG_WRITE, ...missing.slice(0, PARTITIONS_PER_TRANSACTION), ...put],
          delete: deleted,
        };
        const first = await metadata.transact(transaction);
        const isRepeated = first.outcome === 'unknown';
        const result = isRepeated
          ? await withDeadline(clock, TRANSACTION_TIMEOUT_MS, metadata.settle(transaction))
          : first;
        if (result === 'deadline' || result.outcome === 'unknown' || !(await metadata.sync()))
          return UNREACHABLE;
        if (isLast && result.outcome === 'applied') break;
        // The first attempt may have created a topic that was deleted since. Its ID must never return, so start again.
        if (isLast && isRepeated && !isApplied()) return OVERTAKEN;
      }
      return undefined;
    });
  }
}
