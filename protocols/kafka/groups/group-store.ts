// The in-memory state of this node's groups. Offsets and classic group records change only through `#apply`, both live
// and on replay.

import type { Hub, StatePartitionState, StateRecord, StateTable } from '../../port/index.ts';
import { checkCoordinatorAvailability, OFFSETS_TOPIC, stateWriteErrorCode } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { type Owned, OwnerCharges } from '../owner-charges.ts';
import { createGroup, type Group } from './classic/group.ts';
import { applyGroupRecord, applyGroupTombstone } from './classic/sync.ts';
import { applyRecord, type ConsumerGroup, createConsumerGroup } from './consumer/consumer-group.ts';
import { decodeConsumerRecord, isConsumerKey } from './consumer/records.ts';
import {
  type CommittedOffset,
  decodeGroup,
  decodeKey,
  decodeOffset,
  decodePendingOffset,
  type OffsetKeyFields,
  type PendingOffset,
  type PendingOffsetKeyFields,
} from './state-records.ts';

interface RecordPosition {
  readonly offset: number;
  readonly timestampMs: number;
}

/** A group and its offsets. */
export interface GroupEntry extends Owned {
  readonly groupId: string;
  /** The classic group. Empty while `consumer` is set. */
  group: Group;
  /** Set if the group uses the consumer protocol. */
  consumer: ConsumerGroup | undefined;
  /** Number of writes in progress for the group. The entry must not be removed while this is above zero. */
  recordsInFlight: number;
  /** The partition of `__consumer_offsets` that stores the group. */
  readonly statePartition: number;
  readonly offsets: Map<string, Map<number, CommittedOffset>>;
  /** Offsets of open transactions: producer id → topic → partition → offset. */
  readonly pendingOffsets: Map<number, Map<string, Map<number, PendingOffset>>>;
  pendingCount: number;
  /** Commits appended but not yet applied. They precede any record appended now. */
  readonly inFlightCommits: Set<readonly InFlightCommit[]>;
}

export interface InFlightCommit {
  readonly topic: string;
  readonly partition: number;
  /** For a transactional offset, the log offset of the original TxnOffsetCommit record. */
  readonly recordOffset?: number;
}

interface ProducerOffsets {
  readonly entries: Set<GroupEntry>;
  count: number;
}

/** Whether removing the entry would lose state. */
export function isGroupInUse({
  group,
  consumer,
  offsets,
  pendingOffsets,
  recordsInFlight,
}: GroupEntry): boolean {
  if (consumer !== undefined || pendingOffsets.size > 0) return true;
  const isEmpty = group.state === 'empty' && group.pendingMembers.size === 0;
  return !isEmpty || group.isRecorded || offsets.size > 0 || recordsInFlight > 0;
}

export interface GroupStoreListener {
  /** The group has been loaded, and its members' sessions can start. */
  onLoaded(entry: GroupEntry): void;
  /** The group was deleted or moved to another node. */
  onRemoved(entry: GroupEntry): void;
}

export class GroupStore {
  readonly #hub: Hub;
  readonly #listener: GroupStoreListener;
  readonly #entries = new Map<string, GroupEntry>();
  /** Groups with pending offsets, by producer id. */
  readonly #pendingByProducer = new Map<number, ProducerOffsets>();
  /** Work that outlives an unload must not write, because this node may have loaded newer state since. */
  readonly #unloadedEntries = new WeakSet<GroupEntry>();
  #pendingCount = 0;
  #table: StateTable | undefined;
  /** Estimated memory of committed and pending offsets. */
  readonly offsetBytes: OwnerCharges<GroupEntry>;

  constructor(hub: Hub, listener: GroupStoreListener, offsetBytesMax: () => number) {
    this.offsetBytes = new OwnerCharges(offsetBytesMax);
    this.#hub = hub;
    this.#listener = listener;
  }

  /** Replays the offsets topic and activates every group. Call it once, before any other method. */
  async load(): Promise<void> {
    this.#table = await this.#hub.stateTable({
      topic: OFFSETS_TOPIC,
      apply: (partition, key, value, offset, timestampMs) =>
        this.#apply(partition, key, value, { offset, timestampMs }),
      onState: (partition, state) => this.#onPartitionState(partition, state),
    });
    for (const entry of this.entries()) this.#listener.onLoaded(entry);
  }

  get size(): number {
    return this.#entries.size;
  }

  /** The groups in a state partition that have pending offsets from the producer. */
  groupsWithPendingOffsets(producerId: number, statePartition: number): GroupEntry[] {
    const entries = [...(this.#pendingByProducer.get(producerId)?.entries ?? [])];
    return entries.filter((entry) => entry.statePartition === statePartition);
  }

  pendingCountOf(producerId: number): number {
    return this.#pendingByProducer.get(producerId)?.count ?? 0;
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  partitionOf(groupId: string): number {
    return this.table.partitionOf(groupId);
  }

  stateOf(statePartition: number): StatePartitionState {
    return this.table.stateOf(statePartition);
  }

  /** Omits partitions that are being replayed, as `get` does, because their state is incomplete. */
  entries(): GroupEntry[] {
    return [...this.#entries.values()].filter((entry) => this.#isServing(entry));
  }

  get(groupId: string): GroupEntry | undefined {
    const entry = this.#entries.get(groupId);
    return entry !== undefined && this.#isServing(entry) ? entry : undefined;
  }

  availability(groupId: string): ErrorCode {
    return checkCoordinatorAvailability(this.#hub, this.table, groupId);
  }

  create(groupId: string): GroupEntry {
    return this.#createAt(groupId, this.table.partitionOf(groupId));
  }

  /** Removes an entry from memory without writing tombstones. */
  remove(entry: GroupEntry): void {
    this.#entries.delete(entry.groupId);
    for (const [producerId, topics] of [...entry.pendingOffsets])
      for (const [topic, partitions] of [...topics])
        for (const partition of [...partitions.keys()])
          this.#setPending(entry, { producerId, topic, partition }, undefined);
    this.offsetBytes.set(entry, 0);
    this.#listener.onRemoved(entry);
  }

  /** Writes records atomically. Resolves to NONE once they are durable and applied. Never rejects. */
  write(entry: GroupEntry, records: readonly StateRecord[]): Promise<ErrorCode> {
    if (this.#unloadedEntries.has(entry)) return Promise.resolve(ERROR_CODES.NOT_COORDINATOR);
    return this.writeTo(entry.statePartition, records, { group: entry.groupId });
  }

  /** Like `write`, for records of several groups in one state partition. */
  async writeTo(
    statePartition: number,
    records: readonly StateRecord[],
    logFields: object,
  ): Promise<ErrorCode> {
    const rejection = await this.table.write(statePartition, records);
    if (rejection === undefined) return ERROR_CODES.NONE;
    this.#hub.log.warn('group-state-not-written', {
      ...logFields,
      refused: rejection.refused,
      reason: rejection.message,
    });
    return stateWriteErrorCode(rejection.refused, ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE);
  }

  #isServing({ statePartition }: GroupEntry): boolean {
    return this.#table?.stateOf(statePartition) === 'serving';
  }

  get table(): StateTable {
    if (this.#table === undefined) throw new Error('the group store is not open');
    return this.#table;
  }

  #createAt(groupId: string, statePartition: number): GroupEntry {
    const entry: GroupEntry = {
      groupId,
      consumer: undefined,
      group: createGroup(groupId, this.#hub.clock.now()),
      recordsInFlight: 0,
      owner: undefined,
      statePartition,
      offsets: new Map(),
      pendingOffsets: new Map(),
      pendingCount: 0,
      inFlightCommits: new Set(),
    };
    this.#entries.set(groupId, entry);
    return entry;
  }

  #apply(partition: number, keyBytes: Buffer, value: Buffer | null, position: RecordPosition): void {
    if (isConsumerKey(keyBytes)) {
      this.#applyConsumer(partition, keyBytes, value, position.timestampMs);
      return;
    }
    const key = decodeKey(keyBytes);
    if (key === undefined) {
      this.#hub.log.warn('group-state-unknown-record', { topic: OFFSETS_TOPIC, partition });
      return;
    }
    if (key.kind === 'group') this.#applyGroup(partition, key.groupId, value);
    else if (key.kind === 'pending-offset') this.#applyPending(partition, key, value, position);
    else this.#applyOffset(partition, key, value, position);
  }

  #applyGroup(statePartition: number, groupId: string, value: Buffer | null): void {
    const entry = this.#entries.get(groupId);
    if (value === null) {
      if (entry === undefined) return;
      applyGroupTombstone(entry.group, this.#hub.clock.now());
      if (!isGroupInUse(entry)) this.remove(entry);
      return;
    }
    const record = decodeGroup(value);
    if (record === undefined) {
      this.#hub.log.error('group-state-unreadable', { group: groupId, topic: OFFSETS_TOPIC });
      return;
    }
    const { group } = entry ?? this.#createAt(groupId, statePartition);
    applyGroupRecord(group, record, this.#hub.clock.now());
  }

  /** Replay only. Live consumer group records are applied before they are written. */
  #applyConsumer(statePartition: number, key: Buffer, value: Buffer | null, nowMs: number): void {
    if (this.#table?.stateOf(statePartition) === 'serving') return;
    const decoded = decodeConsumerRecord(key, value);
    if (decoded === undefined) {
      this.#hub.log.error('group-state-unreadable', { topic: OFFSETS_TOPIC, partition: statePartition });
      return;
    }
    const { groupId, record } = decoded;
    const existingEntry = this.#entries.get(groupId);
    if (record.kind === 'epoch' && record.value === null) {
      if (existingEntry === undefined) return;
      existingEntry.consumer = undefined;
      if (!isGroupInUse(existingEntry)) this.remove(existingEntry);
      return;
    }
    // Ignore a tombstone whose group was compacted away.
    if (record.value === null && existingEntry?.consumer === undefined) return;
    const entry = existingEntry ?? this.#createAt(groupId, statePartition);
    entry.consumer ??= createConsumerGroup(groupId, nowMs);
    applyRecord(entry.consumer, record, nowMs);
  }

  #applyOffset(
    statePartition: number,
    key: OffsetKeyFields,
    value: Buffer | null,
    position: RecordPosition,
  ): void {
    const { groupId, topic, partition } = key;
    const committed = value === null ? undefined : decodeOffset(value, position.offset);
    const entry = this.#entries.get(groupId) ?? (committed && this.#createAt(groupId, statePartition));
    if (entry === undefined) return;
    const { offsets } = entry;
    const previousOffset = offsets.get(topic)?.get(partition);
    this.offsetBytes.add(entry, estimateOffsetBytes(committed) - estimateOffsetBytes(previousOffset));
    if (committed === undefined) {
      const byPartition = offsets.get(topic);
      byPartition?.delete(partition);
      if (byPartition?.size === 0) offsets.delete(topic);
      return;
    }
    offsets.getOrInsertComputed(topic, () => new Map()).set(partition, committed);
  }

  #applyPending(
    statePartition: number,
    key: PendingOffsetKeyFields,
    value: Buffer | null,
    position: RecordPosition,
  ): void {
    const existingEntry = this.#entries.get(key.groupId);
    const pending = value === null ? undefined : decodePendingOffset(value, position.offset);
    if (existingEntry === undefined && pending === undefined) return;
    const entry = existingEntry ?? this.#createAt(key.groupId, statePartition);
    this.#setPending(entry, key, pending);
    // After a live write, the caller removes an unused entry. During replay there is no such caller, so remove it here.
    if (pending === undefined && !this.#isServing(entry) && !isGroupInUse(entry)) this.remove(entry);
  }

  #setPending(
    entry: GroupEntry,
    { producerId, topic, partition }: Omit<PendingOffsetKeyFields, 'groupId'>,
    pending: PendingOffset | undefined,
  ): void {
    const topics = entry.pendingOffsets.get(producerId) ?? new Map<string, Map<number, PendingOffset>>();
    const partitions = topics.get(topic) ?? new Map<number, PendingOffset>();
    const previousOffset = partitions.get(partition);
    this.offsetBytes.add(entry, estimateOffsetBytes(pending) - estimateOffsetBytes(previousOffset));
    const delta = Number(pending !== undefined) - Number(previousOffset !== undefined);
    this.#pendingCount += delta;
    entry.pendingCount += delta;
    if (pending === undefined) partitions.delete(partition);
    else partitions.set(partition, pending);
    if (partitions.size > 0) topics.set(topic, partitions);
    else topics.delete(topic);
    if (topics.size > 0) entry.pendingOffsets.set(producerId, topics);
    else entry.pendingOffsets.delete(producerId);
    this.#countPending(producerId, entry, delta);
  }

  #countPending(producerId: number, entry: GroupEntry, delta: number): void {
    const producerOffsets = this.#pendingByProducer.get(producerId) ?? {
      entries: new Set<GroupEntry>(),
      count: 0,
    };
    producerOffsets.count += delta;
    if (entry.pendingOffsets.has(producerId)) producerOffsets.entries.add(entry);
    else producerOffsets.entries.delete(entry);
    if (producerOffsets.entries.size > 0) this.#pendingByProducer.set(producerId, producerOffsets);
    else this.#pendingByProducer.delete(producerId);
  }

  #onPartitionState(partition: number, state: StatePartitionState): void {
    for (const entry of [...this.#entries.values()]) {
      if (entry.statePartition !== partition) continue;
      if (state === 'gone') {
        this.#unloadedEntries.add(entry);
        this.remove(entry);
      } else if (state === 'serving' && this.#table !== undefined) this.#listener.onLoaded(entry);
    }
  }
}

/** Estimated memory per offset, including its map entries. */
const OFFSET_BYTES = 200;

export function estimateOffsetBytes(committed: Pick<CommittedOffset, 'metadata'> | undefined): number {
  return committed === undefined ? 0 : OFFSET_BYTES + committed.metadata.length;
}
