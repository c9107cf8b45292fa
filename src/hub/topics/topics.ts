// Validates requests to create, alter and delete topics, and passes them to the backend.

import { isDeepStrictEqual } from 'node:util';
import { auditChange } from '../../../protocols/access/audit.ts';
import { OVERFLOW_TOPIC } from '../../../protocols/mapping/overflow-topic.ts';
import type {
  CreateTopicRequest,
  Principal,
  Random,
  TopicConfigChange,
  TopicConfigEntry,
  TopicError,
  Topics,
  TopicView,
} from '../../../protocols/port/index.ts';
import { checkOwnRejects } from '../../../protocols/writes/rejects-setting.ts';
import { StorageError } from '../../../storage/index.ts';
import type { DeclaredTopic, TopicDefaults } from '../../config/broker-config.ts';
import { illegalTopicName, isReservedTopicName } from '../../config/definitions/topic-names.ts';
import type { HubPartition } from '../partition.ts';
import type { Assignments, TopicBackend } from './backend.ts';
import { warnAboutConfigsWithoutEffect } from './config-warnings.ts';
import {
  applyConfigChanges,
  checkConfigConflicts,
  checkTopicConfig,
  describeTopicConfig,
  effectiveTopicConfig,
  volumesOf,
} from './configs.ts';
import { TopicCreators } from './creators.ts';
import { changesToMatchDeclaration, type DeclaredTopics } from './declared-topics.ts';
import type { TopicRecord } from './meta-records.ts';
import type { TopicChange, TopicRegistry } from './registry.ts';
import { checkRejectsChange, warnAboutRejectsTopics } from './rejects-topics.ts';
import { bindingsOf } from './schema-bindings.ts';
import {
  buildHubTopic,
  configDefaultsOf,
  type HubTopic,
  type HubTopicContext,
  INTERNAL_DEFAULTS,
  reconfiguredTopic,
} from './topic.ts';

/** The defaults change on reload, so they must not be cached. */
interface TopicsOptions extends HubTopicContext {
  readonly backend: TopicBackend;
  readonly defaults: TopicDefaults;
  readonly declared: DeclaredTopics;
  readonly random: Random;
  /** Maximum partitions across all topics. */
  readonly totalPartitionsMax: number;
  /** Whether free disk space is below the reserve. */
  readonly isDiskShort: () => boolean;
  /** Returns an error message for a value of `polylog.volumes`. @param isPlacing whether partitions are being created */
  readonly checkVolumes: (names: readonly string[], isPlacing: boolean) => string | undefined;
}

type AlterOptions = NonNullable<Parameters<Topics['alterConfig']>[2]>;

/** A create request that has a valid name and partition count. */
interface CreationPlan {
  readonly name: string;
  readonly partitions: number;
  readonly config: Readonly<Record<string, string>>;
  readonly internal: boolean;
  readonly replicationFactor: number | undefined;
  readonly assignments: Assignments;
  readonly validateOnly: boolean;
  readonly creator: string | undefined;
}

export class HubTopics implements Topics {
  /** A deletion waits for this. It must not reject. */
  beforeDeletion: ((topic: string) => Promise<void>) | undefined;
  readonly #options: TopicsOptions;
  readonly #registry: TopicRegistry;
  /** Partitions being created, which count toward the limit. */
  #plannedPartitions = 0;
  /** Auto-creations in progress, by topic name. */
  readonly #pendingAutoCreations = new Map<string, Promise<TopicView | TopicError>>();
  readonly #creators = new TopicCreators();
  #hasWarnedNearLimit = false;

  constructor(options: TopicsOptions) {
    this.#options = options;
    this.#registry = options.backend.registry;
    warnAboutConfigsWithoutEffect(this, options.log);
    warnAboutRejectsTopics(this, options.log);
    this.onChange(({ kind, topic }) => {
      if (kind === 'deleted') this.#creators.release(topic.name);
    });
  }

  get(name: string): HubTopic | undefined {
    return this.#registry.get(name);
  }

  getById(topicId: string): HubTopic | undefined {
    return this.#registry.getById(topicId);
  }

  list(): readonly HubTopic[] {
    return this.#registry.list();
  }

  partition(name: string, partition: number): HubPartition | undefined {
    return this.#registry.get(name)?.partitions[partition];
  }

  illegalName(name: string): string | undefined {
    return illegalTopicName(name);
  }

  declaredAt(name: string): string | undefined {
    return this.#options.declared.declaredAt(name);
  }

  async create(request: CreateTopicRequest): Promise<TopicView | TopicError> {
    const { name, config } = request;
    const rejection = this.#registry.get(name) === undefined ? this.#checkRejects(name, config) : undefined;
    return rejection ?? this.#createUserTopic(request);
  }

  async #createUserTopic(request: CreateTopicRequest): Promise<TopicView | TopicError> {
    if (isReservedTopicName(request.name) && this.#registry.get(request.name) === undefined) {
      return internalTopicError(request.name);
    }
    const { name, creator, validateOnly } = request;
    const created = await this.#create(request, false);
    if (!('error' in created) && validateOnly !== true) {
      // The limit on auto-creation never refuses an explicit creation, so that must not take the reserve.
      const isExempt = this.#creators.isReserved(creator, 'topics', 1, this.#autoCreationsLeft() + 1);
      this.#creators.charge(name, creator, isExempt ? 'exemptTopics' : 'topics', 1);
    }
    return created;
  }

  /** Returns an internal topic, creating it if needed. */
  async ensureInternal(
    name: string,
    partitions: number,
    config: Readonly<Record<string, string>>,
  ): Promise<HubTopic | TopicError> {
    const existing = this.#registry.get(name);
    if (existing !== undefined) return existing;
    const created = await this.#create({ name, partitions, replicationFactor: -1, config }, true);
    return 'error' in created && created.error === 'exists' ? (this.#registry.get(name) ?? created) : created;
  }

  async delete(name: string): Promise<undefined | TopicError> {
    // A cluster repeats the task after a concurrent change.
    let preparation: Promise<void> | undefined;
    return this.#options.backend.exclusive(name, async (): Promise<undefined | TopicError> => {
      const topic = this.#userTopic(name);
      if ('error' in topic) return topic;
      const refusal = this.#options.declared.checkDeletion(name);
      if (refusal !== undefined) return refusal;
      preparation ??= this.beforeDeletion?.(name);
      await preparation;
      return this.#options.backend.delete(topic);
    });
  }

  ensure(
    name: string,
    actor?: Principal,
    creator?: string,
    sharesLeader = false,
  ): Promise<TopicView | TopicError> {
    const existing = this.#registry.get(name);
    if (existing?.internal === false) return Promise.resolve(existing);
    const pendingCreation = this.#pendingAutoCreations.get(name);
    if (pendingCreation !== undefined) return pendingCreation;
    const rejection = this.#checkAutoCreate(name, creator);
    if (rejection !== undefined) return Promise.resolve(rejection);
    const undoCharge = this.#creators.charge(name, creator, 'topics', 1);
    const creation = this.#autoCreate(name, creator, sharesLeader).finally(() => {
      this.#pendingAutoCreations.delete(name);
      if (this.#registry.get(name) === undefined) undoCharge();
      else if (actor !== undefined)
        auditChange(this.#options.log, actor, 'topic-created', { topic: name, isAutomatic: true });
    });
    this.#pendingAutoCreations.set(name, creation);
    // Every caller gets the same promise, so that they resume in the order of their calls.
    return creation;
  }

  autoCreateObstacle(name: string, creator?: string): 'limit' | 'collision' | undefined {
    if (this.#registry.get(name) !== undefined || name === OVERFLOW_TOPIC) return undefined;
    const { autoCreate, partitions } = this.#options.defaults;
    if (!autoCreate || this.#pendingAutoCreations.has(name)) return undefined;
    const free = this.#autoCreationsLeft();
    if (
      free <= 0 ||
      this.#creators.isReserved(creator, 'topics', 1, free) ||
      this.#checkPartitionsFit(partitions, creator) !== undefined
    )
      return 'limit';
    return this.#registry.collidingName(name) === undefined ? undefined : 'collision';
  }

  alterConfig(
    name: string,
    changes: readonly TopicConfigChange[],
    options: AlterOptions = {},
  ): Promise<undefined | TopicError> {
    const { declared } = this.#options;
    return this.#alterConfig(
      name,
      changes,
      options,
      (config) => declared.checkConfig(name, config) ?? this.#checkRejects(name, config),
    );
  }

  addPartitions(
    name: string,
    total: number,
    options: Parameters<Topics['addPartitions']>[2] = {},
  ): Promise<undefined | TopicError> {
    return this.#addPartitions(name, total, options, () => this.#options.declared.checkAddPartitions(name));
  }

  /** Creates or alters a topic to match its declaration. Never removes partitions. */
  async declare(declared: DeclaredTopic, validateOnly: boolean): Promise<undefined | TopicError> {
    const { name, partitions, config, replicationFactor = -1 } = declared;
    const topic = this.#registry.get(name);
    if (topic === undefined) {
      const created = await this.#createUserTopic({
        name,
        partitions,
        replicationFactor,
        config,
        validateOnly,
      });
      return 'error' in created ? created : undefined;
    }
    const changes = changesToMatchDeclaration(declared, topic.record.config);
    const error = changes.length === 0 ? undefined : await this.#alterConfig(name, changes, { validateOnly });
    if (error !== undefined || partitions <= topic.partitions.length) return error;
    return this.#addPartitions(name, partitions, { validateOnly });
  }

  #checkRejects(name: string, overrides: TopicRecord['config']): TopicError | undefined {
    const proposal = { name, overrides, isValidated: this.validatesNewTopic(name, overrides) };
    const message = checkRejectsChange(this, proposal, this.#registry.get(name)?.record.config ?? {});
    return message === undefined ? undefined : { error: 'invalid-config', message };
  }

  validatesNewTopic(name: string, overrides: TopicRecord['config'] = {}): boolean {
    const { defaultConfig, schemaBindings } = this.#options;
    return (
      effectiveTopicConfig(overrides, defaultConfig, 1, bindingsOf(name, schemaBindings)).validation !==
      undefined
    );
  }

  /** Applies changed defaults to all topics except the internal ones. */
  applyDefaults(): void {
    for (const topic of this.list()) if (!topic.internal) this.#reapplyDefaults(topic);
  }

  async #alterConfig(
    name: string,
    changes: readonly TopicConfigChange[],
    { others = 'kept', validateOnly = false, expected }: AlterOptions,
    checkRequested: (config: TopicRecord['config']) => TopicError | undefined = () => undefined,
  ): Promise<undefined | TopicError> {
    return this.#options.backend.exclusive(name, async (): Promise<undefined | TopicError> => {
      const topic = this.#userTopic(name);
      if ('error' in topic) return topic;
      if (expected !== undefined && expected !== topic)
        return { error: 'conflict', message: `topic "${name}" was modified concurrently` };
      const overrides = others === 'kept' ? topic.record.config : {};
      const changed = applyConfigChanges(overrides, this.#options.defaultConfig, changes);
      if ('problem' in changed) return { error: 'invalid-config', message: changed.problem };
      // A topic that an earlier release let name itself can still be altered.
      const ownRejects = checkOwnRejects(name, changed.config);
      if (ownRejects !== undefined && checkOwnRejects(name, topic.record.config) === undefined)
        return { error: 'invalid-config', message: ownRejects };
      const volumes = volumesOf(changed.config, {});
      const isRebound = !isDeepStrictEqual(volumes, volumesOf(topic.record.config, {}));
      const rejection =
        checkRequested(changed.config) ?? (isRebound ? this.#checkVolumes(volumes, false) : undefined);
      if (rejection !== undefined || validateOnly) return rejection;
      return this.#options.backend.setConfig(topic, changed.config);
    });
  }

  async #addPartitions(
    name: string,
    total: number,
    { validateOnly = false, assignments, creator }: NonNullable<Parameters<Topics['addPartitions']>[2]> = {},
    checkDeclared: () => TopicError | undefined = () => undefined,
  ): Promise<undefined | TopicError> {
    return this.#options.backend.exclusive(name, async (): Promise<undefined | TopicError> => {
      const topic = this.#userTopic(name);
      if ('error' in topic) return topic;
      const count = total - topic.partitions.length;
      const rejection =
        checkDeclared() ??
        this.#checkPartitionCount(topic, total) ??
        this.#checkPartitionsFit(count, creator) ??
        this.#checkVolumes(topic.logConfig.volumes ?? [], true);
      if (rejection !== undefined || validateOnly) return rejection;
      return this.#withPlanned({ name, partitions: count, creator }, () =>
        this.#options.backend.addPartitions(topic, count, assignments),
      );
    });
  }

  describeConfig(name: string): readonly TopicConfigEntry[] | undefined {
    const record = this.#registry.get(name)?.record;
    if (record === undefined) return undefined;
    return describeTopicConfig(record.config, configDefaultsOf(record, this.#options.defaultConfig));
  }

  describeNewConfig(
    overrides: Readonly<Record<string, string>>,
    replicationFactor = -1,
  ): readonly TopicConfigEntry[] {
    const { backend, defaults, defaultConfig } = this.#options;
    const fields = backend.replicationFields(
      replicationFactor === -1 ? defaults.replicationFactor : replicationFactor,
    );
    return describeTopicConfig(overrides, configDefaultsOf({ internal: false, ...fields }, defaultConfig));
  }

  /** Reopens failed partitions on a single node. */
  async reopen(topicId: string, partitions: readonly HubPartition[]): Promise<void> {
    await this.#options.backend.reopen?.(topicId, partitions);
  }

  onChange(listener: (change: TopicChange) => void): () => void {
    return this.#registry.onChange(listener);
  }

  async #create(
    request: CreateTopicRequest,
    internal: boolean,
    sharesLeader = false,
  ): Promise<HubTopic | TopicError> {
    const plan = this.#planCreation(request, internal);
    if ('error' in plan) return plan;
    return this.#options.backend.exclusive(plan.name, async () => {
      const rejection = this.#checkPlan(plan);
      if (rejection !== undefined) return rejection;
      if (plan.validateOnly) return this.#plannedTopic(plan);
      const { name, partitions, assignments } = plan;
      const created = await this.#withPlanned(plan, () =>
        this.#options.backend.create(name, this.#newRecord(plan), partitions, assignments, sharesLeader),
      );
      if ('error' in created) return created;
      // The defaults may have been reloaded while the logs were opening.
      if (this.#registry.get(name) === created) this.#reapplyDefaults(created);
      return this.#registry.get(plan.name) ?? created;
    });
  }

  #planCreation(request: CreateTopicRequest, internal: boolean): CreationPlan | TopicError {
    const { name, config, assignments, creator, validateOnly = false } = request;
    const { defaults } = this.#options;
    const nameProblem = illegalTopicName(name);
    if (nameProblem !== undefined) return { error: 'invalid-name', message: nameProblem };
    const partitions =
      assignments?.length ?? (request.partitions === -1 ? defaults.partitions : request.partitions);
    if (!Number.isInteger(partitions) || partitions < 1 || partitions > defaults.partitionsMax) {
      const message = `number of partitions must be between 1 and ${defaults.partitionsMax}; got ${partitions}`;
      return { error: partitions > defaults.partitionsMax ? 'limit' : 'invalid-partitions', message };
    }
    const defaultFactor = internal ? undefined : defaults.replicationFactor;
    const replicationFactor =
      assignments?.[0]?.length ??
      (request.replicationFactor === -1 ? defaultFactor : request.replicationFactor);
    return { name, partitions, config, internal, replicationFactor, assignments, validateOnly, creator };
  }

  /** Runs under the topic's lock. The order of the checks decides which error a client sees. */
  #checkPlan({
    name,
    partitions,
    config,
    internal,
    creator,
    replicationFactor = 1,
  }: CreationPlan): TopicError | undefined {
    const { nodeCount } = this.#options.backend;
    if (!Number.isInteger(replicationFactor) || replicationFactor < 1 || replicationFactor > nodeCount) {
      const range =
        nodeCount === 1
          ? '1 because there is only one broker'
          : `between 1 and ${nodeCount}, the number of brokers`;
      const message = `replication factor must be ${range}; got ${replicationFactor}`;
      return { error: 'invalid-replication-factor', message };
    }
    const problem =
      checkTopicConfig(config) ??
      checkOwnRejects(name, config) ??
      checkConfigConflicts(config, internal ? INTERNAL_DEFAULTS : this.#options.defaultConfig);
    if (problem !== undefined) return { error: 'invalid-config', message: problem };
    if (this.#registry.get(name) !== undefined)
      return { error: 'exists', message: `topic "${name}" already exists` };
    const collidingName = this.#registry.collidingName(name);
    if (collidingName !== undefined) {
      return {
        error: 'invalid-name',
        message: `topic "${name}" collides with existing topic "${collidingName}"`,
      };
    }
    if (internal || name === OVERFLOW_TOPIC) return undefined;
    return (
      this.#checkPartitionsFit(partitions, creator) ??
      this.#checkVolumes(volumesOf(config, this.#options.defaultConfig), true)
    );
  }

  #checkVolumes(names: readonly string[], isPlacing: boolean): TopicError | undefined {
    const problem = this.#options.checkVolumes(names, isPlacing);
    if (problem === undefined) return undefined;
    return { error: 'invalid-config', message: `topic config "polylog.volumes": ${problem}` };
  }

  #checkPartitionsFit(count: number, creator: string | undefined): TopicError | undefined {
    const { totalPartitionsMax } = this.#options;
    const free = totalPartitionsMax - this.#partitionCount();
    const message = `the broker is limited to ${totalPartitionsMax} partitions`;
    if (count > free) return { error: 'limit', message };
    if (!this.#creators.isReserved(creator, 'partitions', count, free)) return undefined;
    return { error: 'limit', message: `${message}, and the remaining ${free} are reserved for other users` };
  }

  /** Counts new partitions toward the limit while `change` creates them. */
  async #withPlanned<T extends HubTopic | TopicError | undefined>(
    { name, partitions, creator }: Pick<CreationPlan, 'name' | 'partitions' | 'creator'>,
    change: () => Promise<T>,
  ): Promise<T | TopicError> {
    this.#plannedPartitions += partitions;
    const undoCharge = this.#creators.charge(name, creator, 'partitions', partitions);
    try {
      const result = await change();
      if (result !== undefined && 'error' in result) undoCharge();
      return result;
    } catch (error) {
      undoCharge();
      if (!(error instanceof StorageError)) throw error;
      return { error: 'storage', message: error.message };
    } finally {
      this.#plannedPartitions -= partitions;
    }
  }

  #newRecord({ internal, config, replicationFactor }: CreationPlan): Omit<TopicRecord, 'logIds'> {
    const { random, backend } = this.#options;
    return {
      topicId: random.uuid(),
      state: 'live',
      internal,
      config: { ...config },
      ...backend.replicationFields(replicationFactor),
    };
  }

  /** The result of `validateOnly`: an unregistered topic whose partitions have no logs. */
  #plannedTopic(plan: CreationPlan): HubTopic {
    const epochs = Array.from({ length: plan.partitions }, () => 0);
    return buildHubTopic(plan.name, 0, { ...this.#newRecord(plan), logIds: epochs }, epochs, this.#options);
  }

  #userTopic(name: string): HubTopic | TopicError {
    const topic = this.#registry.get(name);
    if (topic === undefined) return { error: 'unknown-topic', message: `topic "${name}" does not exist` };
    return topic.internal ? internalTopicError(name) : topic;
  }

  #partitionCount(): number {
    return this.#registry.partitionCount + this.#plannedPartitions;
  }

  #checkPartitionCount({ name, partitions }: HubTopic, total: number): TopicError | undefined {
    const { partitionsMax } = this.#options.defaults;
    if (!Number.isInteger(total) || total <= partitions.length) {
      const message = `topic "${name}" has ${partitions.length} partitions; the new count must be greater than ${partitions.length}`;
      return { error: 'invalid-partitions', message };
    }
    if (total > partitionsMax)
      return {
        error: 'limit',
        message: `number of partitions must be at most ${partitionsMax}; got ${total}`,
      };
    return undefined;
  }

  #checkAutoCreate(name: string, creator: string | undefined): TopicError | undefined {
    const { autoCreate, autoCreateLimit } = this.#options.defaults;
    const nameProblem = illegalTopicName(name);
    if (nameProblem !== undefined) return { error: 'invalid-name', message: nameProblem };
    if (this.#registry.get(name) !== undefined || isReservedTopicName(name)) return internalTopicError(name);
    if (!autoCreate) return { error: 'unknown-topic', message: `topic "${name}" does not exist` };
    if (this.#options.isDiskShort()) {
      return {
        error: 'storage',
        message: `cannot auto-create topic "${name}": free disk space is below the reserve`,
      };
    }
    // The overflow topic is needed exactly when the limit is reached.
    if (name === OVERFLOW_TOPIC) return undefined;
    const free = this.#autoCreationsLeft();
    if (free > 0 && !this.#creators.isReserved(creator, 'topics', 1, free)) return undefined;
    const state = free > 0 ? 'is nearly reached, and the rest is reserved for other users' : 'is reached';
    const message = `cannot auto-create topic "${name}": the limit of ${autoCreateLimit} topics ${state} (topics.auto_create_limit)`;
    return { error: 'limit', message };
  }

  /** Auto-creations in progress count toward the limit. */
  #autoCreationsLeft(): number {
    const counted = this.#registry.userTopicCount - this.#creators.exemptTopicCount;
    return this.#options.defaults.autoCreateLimit - counted - this.#pendingAutoCreations.size;
  }

  #warnNearAutoCreateLimit(topic: string): void {
    const limit = this.#options.defaults.autoCreateLimit;
    const count = this.#registry.userTopicCount;
    if (this.#hasWarnedNearLimit || count < limit / 2) return;
    this.#hasWarnedNearLimit = true;
    const hint =
      'if MQTT topics start with a device ID, add a [[mapping]] rule such as match = "+/online", topic = "devices"';
    this.#options.log.warn('topic-limit-near', { topic, count, limit, hint });
  }

  async #autoCreate(
    name: string,
    creator: string | undefined,
    sharesLeader: boolean,
  ): Promise<TopicView | TopicError> {
    this.#warnNearAutoCreateLimit(name);
    const created = await this.#create(
      { name, partitions: -1, replicationFactor: -1, config: {}, creator },
      false,
      sharesLeader,
    );
    return 'error' in created && created.error === 'exists' ? (this.#registry.get(name) ?? created) : created;
  }

  /** Reapplies the defaults. Needs no lock: it is synchronous, and a change in progress uses the same defaults. */
  #reapplyDefaults(topic: HubTopic): void {
    const refreshed = reconfiguredTopic(topic, topic.revision, topic.record, this.#options);
    const { config, logConfig } = refreshed;
    if (isDeepStrictEqual({ config, logConfig }, { config: topic.config, logConfig: topic.logConfig }))
      return;
    for (const { log } of refreshed.partitions) log?.setConfig(logConfig);
    this.#registry.replace(topic, refreshed, 'configured');
  }
}

function internalTopicError(name: string): TopicError {
  return { error: 'internal-topic', message: `topic "${name}" is reserved for internal use` };
}
