// The state of one queue on its coordinator: definition, partitions, members and their storage.
import type { FairShare } from '../../storage/base/fair-share.ts';
import type {
  AppendRejected,
  Hub,
  Partition,
  QueueCounts,
  QueueError,
  QueueFilters,
  RecordCursor,
  StateRecord,
} from '../port/index.ts';
import { queueError } from './errors.ts';
import { startOffsetOf } from './log-reads.ts';
import { Membership, memberBytes } from './membership.ts';
import { type PartitionHost, QueuePartition, type Selector } from './queue-partition.ts';
import { resolveSettings, type Settings } from './settings.ts';
import {
  type Definition,
  definitionRecord,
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
  readonly shares: Readonly<Record<'queues' | 'partitions' | 'records' | 'memberBytes', FairShare>>;
  filters(): QueueFilters | undefined;
}

export interface QueueStorage {
  write(records: readonly StateRecord[]): Promise<undefined | AppendRejected>;
  /** Confirms that no other node has taken over the queue. */
  confirm(): Promise<boolean>;
}

export const NO_DEFINITION: Definition = { exists: false, settings: {} };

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
  readonly partitions = new Map<string, QueuePartition>();
  readonly counts: QueueCounts = {
    accepted: 0,
    released: 0,
    expired: 0,
    deadLettered: 0,
    discarded: 0,
    removed: 0,
  };
  settings: Settings;
  isClosed = false;
  /** Set by the dispatcher. */
  offer: (partition: QueuePartition) => void = () => {};
  #definition: Definition;
  #memberBytes = 0;

  constructor(context: QueueContext, storage: QueueStorage, name: string, stored: StoredQueue) {
    this.name = name;
    this.context = context;
    this.storage = storage;
    this.writer = new StateWriter(storage.write);
    // A crash can separate the first partitions from a definition in a later batch.
    this.#definition = stored.definition ?? { ...NO_DEFINITION, exists: true };
    this.owner = this.#definition.owner;
    this.settings = resolveSettings(this.#definition.settings);
    context.shares.queues.take(this.owner);
    for (const [key, progress] of stored.progress) this.#add(key, progress).isStored = true;
  }

  get hub(): Hub {
    return this.context.hub;
  }

  get cursor(): RecordCursor {
    return this.context.cursor;
  }

  get definition(): Definition {
    return this.#definition;
  }

  get hasMembers(): boolean {
    return this.membership.members.size > 0 || this.workers.filterMembers().length > 0;
  }

  /** True if the queue does not exist and has no settings, so it needs no definition record. */
  get isVoid(): boolean {
    return !this.#definition.exists && Object.keys(this.#definition.settings).length === 0;
  }

  define(changes: Partial<Definition>): void {
    const { isReadCommitted } = this.settings;
    this.#definition = { ...this.#definition, ...changes };
    this.settings = resolveSettings(this.#definition.settings);
    for (const partition of this.partitions.values()) {
      if (this.#splitIfFiltered(partition)) this.markChanged(partition);
      if (isReadCommitted !== this.settings.isReadCommitted)
        for (const lane of partition.deliveries.lanes) lane.rescan();
    }
    this.writer.change('', () => definitionRecord(this.name, this.isVoid ? undefined : this.#definition));
  }

  selector(topic: string, previous: Selector | undefined): Selector | undefined {
    const { filter } = this.#definition;
    if (filter === undefined) return SELECT_ALL;
    const filters = this.context.filters();
    if (filters === undefined) return undefined;
    const { version } = filters;
    if (previous?.version === version) return previous;
    const fingerprint = filters.fingerprint(filter, topic);
    return { version, fingerprint, createTest: () => filters.recordTest(filter, topic) };
  }

  markChanged(partition: QueuePartition): void {
    this.chargeRecords(partition);
    const { key } = partition;
    this.writer.change(key, () => progressRecord(this.name, key, this.partitions.get(key)?.toStored()));
  }

  /** Resolves when all earlier changes are durable. */
  async flush(): Promise<QueueError | undefined> {
    if (await this.writer.flush()) return undefined;
    return queueError('unavailable', `The queue's state could not be stored: ${this.writer.failure}`);
  }

  /** Finds the start offsets of the partitions that have none, omitting unavailable ones. */
  async findStarts(logs: readonly Partition[]): Promise<Map<Partition, number>> {
    const missing = logs.filter((log) => !this.partitions.has(partitionKey(log)));
    const offsets = await Promise.all(missing.map((log) => startOffsetOf(this.hub, log, this.settings)));
    return new Map(missing.flatMap((log, at) => (offsets[at] === undefined ? [] : [[log, offsets[at]]])));
  }

  /** Starts partitions at these offsets, all or none. They are delivered once {@link flush} has stored them. */
  start(offsets: ReadonlyMap<Partition, number>, existing: 'kept' | 'replaced'): QueueError | undefined {
    const newCount = [...offsets.keys()].filter((log) => !this.partitions.has(partitionKey(log))).length;
    if (this.context.shares.partitions.refusal(this.owner, newCount) !== undefined)
      return queueError('limit', 'The limit on the partitions of all queues has been reached.');
    for (const [log, next] of this.isClosed ? [] : offsets) {
      const key = partitionKey(log);
      const previous = this.partitions.get(key);
      if (previous !== undefined && existing === 'kept') continue;
      if (previous !== undefined) this.remove(previous);
      this.markChanged(
        this.#add(key, { lanes: [{ next, pending: [] }], isWhole: previous?.isWhole ?? false }),
      );
    }
    void this.storeStarts();
    return undefined;
  }

  async storeStarts(): Promise<void> {
    const unstored = [...this.partitions.values()].filter(({ isStored }) => !isStored);
    // Deferred, so that a definition that follows in the same tick shares the batch.
    await Promise.resolve();
    if (unstored.length === 0 || !(await this.writer.flush())) return;
    for (const partition of unstored) partition.isStored = true;
    for (const partition of unstored) this.offer(partition);
  }

  remove(partition: QueuePartition): void {
    this.#drop(partition);
    this.markChanged(partition);
  }

  chargeRecords(partition: QueuePartition): void {
    const count = this.partitions.get(partition.key) === partition ? partition.deliveries.pendingCount : 0;
    this.context.shares.records.take(this.owner, count - partition.chargedCount);
    partition.chargedCount = count;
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

  /** Unloads the queue. Its stored state remains. */
  close(): void {
    this.isClosed = true;
    for (const partition of this.partitions.values()) this.#drop(partition);
    this.context.shares.queues.release(this.owner);
    this.context.shares.memberBytes.release(this.owner, this.#memberBytes);
    this.#memberBytes = 0;
  }

  #add(key: string, progress: StoredProgress): QueuePartition {
    const partition = new QueuePartition(this, key, progress);
    this.partitions.set(key, partition);
    this.context.shares.partitions.take(this.owner);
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
    this.partitions.delete(partition.key);
    this.context.shares.partitions.release(this.owner);
    this.chargeRecords(partition);
  }
}
