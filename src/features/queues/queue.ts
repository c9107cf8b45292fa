// The state of one queue on its coordinator: definition, partitions, members and their storage.

import type {
  AppendRejected,
  Hub,
  Partition,
  QueueCounts,
  QueueError,
  QueueFilters,
  RecordCursor,
  StateRecord,
} from '../../../protocols/port/index.ts';
import type { FairShare } from '../../../storage/base/fair-share.ts';
import { queueError } from './errors.ts';
import { knownTopics } from './known-topics.ts';
import type { StoredRun } from './lane.ts';
import { startOffsetOf } from './log-reads.ts';
import { Membership, memberBytes } from './membership.ts';
import { type PartitionHost, QueuePartition, type Selector } from './queue-partition.ts';
import { ISOLATION_SETTING, resolveSettings, type Settings } from './settings.ts';
import {
  type Definition,
  definitionRecord,
  givenUpRecord,
  partitionKey,
  progressRecord,
  type StoredProgress,
  type StoredQueue,
} from './state-records.ts';
import { StateWriter } from './state-writer.ts';
import { Workers } from './workers.ts';

/** Dependencies and limits shared by all queues of one coordinator. */
export interface QueueContext {
  readonly hub: Hub;
  readonly cursor: RecordCursor;
  readonly shares: Readonly<
    Record<
      'queues' | 'partitions' | 'redirectedPartitions' | 'records' | 'givenUp' | 'memberBytes',
      FairShare
    >
  >;
  filters(): QueueFilters | undefined;
}

export interface QueueStorage {
  write(records: readonly StateRecord[]): Promise<undefined | AppendRejected>;
  /** Confirms that no other node has taken over the queue. */
  confirm(): Promise<boolean>;
}

/**
 * - `void`: nothing is stored. The queue is loaded only while requests for it run.
 * - `configured`: only settings or redrive positions are stored, because no member has joined yet or the queue was deleted.
 * - `created`: members can take records.
 * - `unloaded`: this node no longer serves the queue. This state is final, and the stored state remains.
 */
export type QueueState = 'void' | 'configured' | 'created' | 'unloaded';

export const NO_DEFINITION: Definition = { exists: false, settings: {} };

export interface QueueOptions {
  readonly context: QueueContext;
  readonly storage: QueueStorage;
  readonly name: string;
  readonly stored: StoredQueue;
}

/** Without a filter, the main lane has every record. */
const SELECT_ALL: Selector = { version: -1, fingerprint: '', createTest: () => () => true };

export class Queue implements PartitionHost {
  readonly name: string;
  readonly context: QueueContext;
  readonly storage: QueueStorage;
  readonly owner: string | undefined;
  readonly writer: StateWriter;
  readonly membership = new Membership();
  readonly workers = new Workers();
  readonly counts: QueueCounts = {
    accepted: 0,
    released: 0,
    expired: 0,
    deadLettered: 0,
    discarded: 0,
    removed: 0,
    forgotten: 0,
  };
  readonly countsSinceMs: number;
  /** Called when records of the partition may have become available. */
  readonly offer: (partition: QueuePartition) => void;
  readonly #partitions = new Map<string, QueuePartition>();
  /** Partitions whose start offset is not durable yet. They deliver nothing, or a crash could choose a later start. */
  readonly #starting = new Set<QueuePartition>();
  /** The records of each partition that count towards the coordinator's limits. */
  readonly #charged = new Map<QueuePartition, { readonly pending: number; readonly givenUp: number }>();
  #state: QueueState;
  #definition: Definition;
  #settings: Settings;
  #memberBytes = 0;

  constructor({ context, storage, name, stored }: QueueOptions, offer: Queue['offer']) {
    this.offer = offer;
    this.name = name;
    this.countsSinceMs = context.hub.clock.now();
    this.context = context;
    this.storage = storage;
    this.writer = new StateWriter(async (records) =>
      // An unloaded queue must not overwrite the state that a later load has read.
      this.#state === 'unloaded'
        ? { refused: 'not-leader', message: 'the coordinator has moved' }
        : storage.write(records),
    );
    // A crash can separate the first partitions from a definition in a later batch.
    this.#definition = withIsolation(
      stored.definition ?? { ...NO_DEFINITION, exists: stored.progress.size > 0 },
    );
    this.owner = this.#definition.owner;
    this.#state = stateOf(this.#definition);
    this.#settings = resolveSettings(this.#definition.settings);
    context.shares.queues.take(this.owner);
    for (const [key, progress] of stored.progress) {
      const runs = [...(stored.givenUp.get(key)?.values() ?? [])]
        .flat()
        .sort(([left], [right]) => left - right);
      this.#add(key, progress, runs);
    }
    // Stored given-up records can outlast their partition's progress.
    for (const [key, pages] of stored.givenUp)
      if (!stored.progress.has(key))
        for (const page of pages.keys()) this.#markPageChanged('shrunk-page', key, page);
  }

  get hub(): Hub {
    return this.context.hub;
  }

  get cursor(): RecordCursor {
    return this.context.cursor;
  }

  get state(): QueueState {
    return this.#state;
  }

  get settings(): Settings {
    return this.#settings;
  }

  /** By {@link partitionKey}. */
  get partitions(): ReadonlyMap<string, QueuePartition> {
    return this.#partitions;
  }

  get definition(): Definition {
    return this.#definition;
  }

  get hasMembers(): boolean {
    return this.membership.members.size > 0 || this.workers.filterMembers().length > 0;
  }

  /** Whether the partition's start offset is durable, so that its records can be delivered. */
  hasStarted(partition: QueuePartition): boolean {
    return !this.#starting.has(partition);
  }

  /** Changes the definition, and with it the state. */
  define(changes: Partial<Definition>): void {
    if (this.#state === 'unloaded') return;
    const { isReadCommitted } = this.settings;
    this.#definition = withIsolation({ ...this.#definition, ...changes });
    this.#state = stateOf(this.#definition);
    this.#settings = resolveSettings(this.#definition.settings);
    for (const partition of this.#partitions.values()) {
      if (this.#splitIfFiltered(partition)) this.markChanged(partition);
      if (isReadCommitted !== this.settings.isReadCommitted)
        for (const lane of partition.deliveries.lanes) lane.rescan();
    }
    this.writer.change('definition', '', () =>
      definitionRecord(this.name, this.#state === 'void' ? undefined : this.#definition),
    );
  }

  selector({ topic, partition }: Partition, previous: Selector | undefined): Selector | undefined {
    const { filter } = this.#definition;
    if (filter === undefined) return SELECT_ALL;
    const filters = this.context.filters();
    if (filters === undefined) return undefined;
    const { version } = filters;
    if (previous?.version === version) return previous;
    const fingerprint = filters.fingerprint(filter, topic);
    return { version, fingerprint, createTest: () => filters.recordTest(filter, topic, partition) };
  }

  markChanged(partition: QueuePartition): void {
    this.#limitGivenUp(partition);
    this.chargeRecords(partition);
    const { key } = partition;
    const { grown, shrunk } = partition.deliveries.givenUp.takeChanges();
    for (const page of grown) this.#markPageChanged('grown-page', key, page);
    this.writer.change('progress', key, () =>
      progressRecord(this.name, key, this.#partitions.get(key)?.toStored()),
    );
    for (const page of shrunk) this.#markPageChanged('shrunk-page', key, page);
  }

  #markPageChanged(stage: 'grown-page' | 'shrunk-page', key: string, page: number): void {
    this.writer.change(stage, `${key}/${page}`, () => {
      const runs = this.#partitions.get(key)?.deliveries.givenUp.toStored(page, stage === 'grown-page');
      return givenUpRecord(this.name, key, page, runs ?? []);
    });
  }

  /** Over the owner's share, each newly given-up record displaces the partition's oldest one. */
  #limitGivenUp(partition: QueuePartition): void {
    if (!this.serves(partition)) return;
    const { givenUp } = partition.deliveries;
    const chargedCount = this.#charged.get(partition)?.givenUp ?? 0;
    const share = this.context.shares.givenUp;
    while (
      givenUp.size > chargedCount &&
      share.refusal(this.owner, givenUp.size - chargedCount) !== undefined
    )
      givenUp.forgetOldest();
  }

  /** False once the partition has been removed or replaced, or the queue unloaded. */
  serves(partition: QueuePartition): boolean {
    return this.#partitions.get(partition.key) === partition;
  }

  /** Resolves when all earlier changes are durable. */
  async flush(): Promise<QueueError | undefined> {
    if (await this.writer.flush()) return undefined;
    return queueError('unavailable', `The queue's state could not be stored: ${this.writer.failure}`);
  }

  /** The unstarted partitions that were added to a topic after the queue began to read it. All their records are new. */
  addedLogs(): Partition[] {
    const chosen = [...this.#partitions.values()].filter(
      ({ isRedirected, isWhole }) => isWhole || !isRedirected,
    );
    return [...knownTopics(chosen)]
      .flatMap(
        ([id, { partitionCount }]) => this.hub.topics.getById(id)?.partitions.slice(partitionCount) ?? [],
      )
      .filter((log) => !this.#partitions.has(partitionKey(log)));
  }

  /** Finds the start offsets of the partitions that have none, omitting unavailable ones. */
  async findStarts(logs: readonly Partition[]): Promise<Map<Partition, number>> {
    const missing = logs.filter((log) => !this.#partitions.has(partitionKey(log)));
    const added = new Set(this.addedLogs());
    const offsets = await Promise.all(
      missing.map((log) =>
        added.has(log) ? log.logStartOffset : startOffsetOf(this.hub, log, this.settings),
      ),
    );
    return new Map(missing.flatMap((log, at) => (offsets[at] === undefined ? [] : [[log, offsets[at]]])));
  }

  /** Starts partitions at these offsets, all or none. They are delivered once {@link flush} has stored them. */
  start(
    offsets: ReadonlyMap<Partition, number>,
    existing: 'kept' | 'replaced',
    isRedirected?: true,
  ): QueueError | undefined {
    const newCount = [...offsets.keys()].filter((log) => !this.#partitions.has(partitionKey(log))).length;
    if (this.#partitionShare(isRedirected).refusal(this.owner, newCount) !== undefined)
      return queueError(
        'limit',
        `The limit on the ${isRedirected ? 'redirected ' : ''}partitions of all queues has been reached.`,
      );
    const known = knownTopics(offsets.size === 0 ? [] : this.#partitions.values());
    for (const [log, next] of this.#state === 'unloaded' ? [] : offsets) {
      const key = partitionKey(log);
      const previous = this.#partitions.get(key);
      if (previous !== undefined && existing === 'kept') continue;
      if (previous !== undefined) this.remove(previous);
      const topic = known.get(log.topicId);
      const partition = this.#add(key, {
        // Records that were deleted before the start are no loss.
        lanes: [{ next: Math.max(next, log.logStartOffset), pending: [] }],
        lostCount: previous?.lostCount,
        isWhole: previous?.isWhole ?? (topic?.isWhole === true && log.partition >= topic.partitionCount),
        isRedirected: previous === undefined ? isRedirected : previous.isRedirected,
        startedAtMs: previous === undefined ? this.hub.clock.now() : previous.startedAtMs,
        partitionCount: topic?.partitionCount ?? this.hub.topics.getById(log.topicId)?.partitions.length,
      });
      this.#starting.add(partition);
      this.markChanged(partition);
    }
    void this.storeStarts();
    return undefined;
  }

  /** Like {@link start}, but topic by topic, so that a topic that exceeds the limit blocks no other. */
  startRedirected(offsets: ReadonlyMap<Partition, number>): QueueError | undefined {
    if (offsets.size === 0 || this.start(offsets, 'kept', true) === undefined) return undefined;
    const byTopic = new Map<string, Map<Partition, number>>();
    for (const [log, offset] of offsets)
      byTopic.set(log.topicId, (byTopic.get(log.topicId) ?? new Map()).set(log, offset));
    return [...byTopic.values()].map((starts) => this.start(starts, 'kept', true)).find(Boolean);
  }

  /** Other users decide which partitions hold redirects, so those must not use up the owner's ordinary share. */
  #partitionShare(isRedirected: true | undefined): FairShare {
    return this.context.shares[isRedirected ? 'redirectedPartitions' : 'partitions'];
  }

  async storeStarts(): Promise<void> {
    const unstored = [...this.#starting];
    // Deferred, so that a definition that follows in the same tick shares the batch.
    await Promise.resolve();
    if (unstored.length === 0 || !(await this.writer.flush())) return;
    for (const partition of unstored) this.#starting.delete(partition);
    for (const partition of unstored) this.offer(partition);
  }

  remove(partition: QueuePartition): void {
    partition.deliveries.givenUp.clear();
    this.#drop(partition);
    this.markChanged(partition);
  }

  chargeRecords(partition: QueuePartition): void {
    const deliveries = this.serves(partition) ? partition.deliveries : undefined;
    const [pending, givenUp] = [deliveries?.pendingCount ?? 0, deliveries?.givenUp.size ?? 0];
    const charged = this.#charged.get(partition);
    this.context.shares.records.take(this.owner, pending - (charged?.pending ?? 0));
    this.context.shares.givenUp.take(this.owner, givenUp - (charged?.givenUp ?? 0));
    if (pending + givenUp === 0) this.#charged.delete(partition);
    else this.#charged.set(partition, { pending, givenUp });
  }

  takeMemberBytes(bytes: number): boolean {
    if (!this.context.shares.memberBytes.tryTake(this.owner, bytes)) return false;
    this.#memberBytes += bytes;
    return true;
  }

  /** Frees the memory that is charged for members who have left. */
  recountMembers(): void {
    let bytes = 0;
    for (const member of this.membership.members.values()) bytes += memberBytes(member);
    for (const worker of this.workers.all.values()) bytes += worker.byteLength;
    this.context.shares.memberBytes.take(this.owner, bytes - this.#memberBytes);
    this.#memberBytes = bytes;
  }

  unload(): void {
    this.#state = 'unloaded';
    for (const partition of this.#partitions.values()) this.#drop(partition);
    this.context.shares.queues.release(this.owner);
    this.context.shares.memberBytes.release(this.owner, this.#memberBytes);
    this.#memberBytes = 0;
  }

  #add(key: string, progress: StoredProgress, givenUp: readonly StoredRun[] = []): QueuePartition {
    const partition = new QueuePartition(this, key, progress, givenUp);
    this.#partitions.set(key, partition);
    this.#partitionShare(partition.isRedirected).take(this.owner);
    this.chargeRecords(partition);
    this.#splitIfFiltered(partition);
    return partition;
  }

  #splitIfFiltered({ deliveries }: QueuePartition): boolean {
    if (this.#definition.filter === undefined || deliveries.lanes.length > 1) return false;
    deliveries.split();
    return true;
  }

  #drop(partition: QueuePartition): void {
    partition.close();
    this.#partitions.delete(partition.key);
    this.#starting.delete(partition);
    this.#partitionShare(partition.isRedirected).release(this.owner);
    this.chargeRecords(partition);
  }
}

/** MQTT clients cannot recognize an aborted record, so a queue that has a filter omits them unless it is set otherwise. */
function withIsolation(definition: Definition): Definition {
  if (definition.filter === undefined) return definition;
  return { ...definition, settings: { [ISOLATION_SETTING]: 'read_committed', ...definition.settings } };
}

function stateOf({ exists, settings, redriven }: Definition): QueueState {
  if (exists) return 'created';
  return Object.keys(settings).length > 0 || redriven !== undefined ? 'configured' : 'void';
}
