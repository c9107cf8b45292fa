// Transactional offset commits. Offsets are written immediately as pending records. When the transaction commits, each
// final offset and the tombstone of its pending record share a batch, so a crash leaves both or neither.

import type { Hub, StateRecord, TransactionEnd } from '../../port/index.ts';
import { OFFSETS_TOPIC } from '../coordinator-state.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import type { OffsetMarkerTarget } from '../transactions/marker-router.ts';
import type { TopicPartition, TransactionalProducer } from '../transactions/transaction.ts';
import { OFFSET_COMMIT_VERSIONS, producerErrorCode } from '../transactions/verification.ts';
import { type TransactionVerifier, verifiedCode } from '../transactions/verifier.ts';
import { checkTransactionalCommit } from './classic/membership.ts';
import { checkMemberCommit, EPOCH_VERSION_MIN } from './consumer/members.ts';
import type { GroupCoordinator } from './coordinator.ts';
import type { GroupEntry, InFlightCommit } from './group-store.ts';
import { COMMIT_CHUNK_ITEMS, type CommitItem, type Committer, type GroupOffsets } from './offsets.ts';
import { encodePendingOffset, encodeTransactionalOffset, type PendingOffset } from './state-records.ts';

export interface PendingOffsetLimits {
  readonly perTransactionMax: number;
  readonly perGroupMax: number;
}

export interface PendingOffsetCounters {
  /** Offsets rejected by the per-transaction or per-group limit. */
  offsetsRejected: number;
}

interface VerifiedProducer extends TransactionalProducer {
  readonly coordinatorEpoch: number;
}

interface InFlightWrites {
  readonly promises: Set<Promise<unknown>>;
  recordCount: number;
}

/** Size limit of one write when a transaction ends. A count limit is not enough, as every key repeats the group id. */
const CHUNK_BYTES = 1024 * 1024;
const NO_WRITES: readonly Promise<unknown>[] = [];

export class TransactionalOffsets implements OffsetMarkerTarget {
  readonly topic = OFFSETS_TOPIC;
  readonly counters: PendingOffsetCounters = { offsetsRejected: 0 };
  readonly #hub: Hub;
  readonly #coordinator: GroupCoordinator;
  readonly #offsets: GroupOffsets;
  readonly #limits: PendingOffsetLimits;
  /** In-flight writes by producer id. Ending a transaction waits for them. */
  readonly #writesByProducer = new Map<number, InFlightWrites>();

  constructor(hub: Hub, coordinator: GroupCoordinator, offsets: GroupOffsets, limits: PendingOffsetLimits) {
    this.#hub = hub;
    this.#coordinator = coordinator;
    this.#offsets = offsets;
    this.#limits = limits;
  }

  /** Returns one code per item. Adds the group to the transaction if the request version implies it (KIP-890). */
  async commit(
    producer: TransactionalProducer,
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
    verifier: TransactionVerifier,
  ): Promise<ErrorCode[]> {
    const failAll = (code: ErrorCode): ErrorCode[] => items.map(() => code);
    if (groupId === '') return failAll(ERROR_CODES.INVALID_GROUP_ID);
    const existingItems = items.filter((item) => this.#offsets.partitionExists(item));
    if (existingItems.length === 0) return failAll(ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
    const availability = this.#coordinator.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return failAll(availability);
    const codes = await this.#writeChunks(producer, groupId, identity, existingItems, verifier);
    const codesByItem = new Map(existingItems.map((item, index) => [item, codes[index]]));
    return items.map((item) => codesByItem.get(item) ?? ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  }

  get pendingCount(): number {
    return this.#coordinator.store.pendingCount;
  }

  /** The offsets partition that joins a transaction on behalf of the group. */
  offsetsPartitionOf(groupId: string): TopicPartition {
    return { topic: OFFSETS_TOPIC, partition: this.#coordinator.store.partitionOf(groupId) };
  }

  /** Writes in chunks. The transaction may end between chunks, so each one is verified. */
  async #writeChunks(
    producer: TransactionalProducer,
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
    verifier: TransactionVerifier,
  ): Promise<ErrorCode[]> {
    const codes: ErrorCode[] = [];
    for (let start = 0; start < items.length; start += COMMIT_CHUNK_ITEMS) {
      const chunk = items.slice(start, start + COMMIT_CHUNK_ITEMS);
      codes.push(...(await this.#verifyAndWrite(producer, groupId, identity, chunk, verifier)));
    }
    return codes;
  }

  async #verifyAndWrite(
    producer: TransactionalProducer,
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
    verifier: TransactionVerifier,
  ): Promise<ErrorCode[]> {
    const failAll = (code: ErrorCode): ErrorCode[] => items.map(() => code);
    const partition = this.#hub.topics.partition(OFFSETS_TOPIC, this.#coordinator.store.partitionOf(groupId));
    if (partition === undefined) return failAll(ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
    const { version } = identity;
    const mode = version >= OFFSET_COMMIT_VERSIONS.implicitAddSince ? 'add' : 'verify';
    const verified = await verifier.check(producer, [partition], mode, [groupId]);
    // Do not await between these checks and the write.
    const availability = this.#coordinator.availability(groupId);
    if (availability !== ERROR_CODES.NONE) return failAll(availability);
    const code = verifiedCode(verified);
    if (code !== ERROR_CODES.NONE)
      return failAll(
        producerErrorCode(code, version, OFFSET_COMMIT_VERSIONS, ERROR_CODES.COORDINATOR_NOT_AVAILABLE),
      );
    return this.#write(
      { ...producer, coordinatorEpoch: verified.coordinatorEpoch },
      groupId,
      identity,
      items,
    );
  }

  async #write(
    producer: VerifiedProducer,
    groupId: string,
    identity: Committer,
    items: readonly CommitItem[],
  ): Promise<ErrorCode[]> {
    const failAll = (code: ErrorCode): ErrorCode[] => items.map(() => code);
    const existingEntry = this.#coordinator.store.get(groupId);
    if (existingEntry === undefined && identity.generation >= 0)
      return failAll(ERROR_CODES.ILLEGAL_GENERATION);
    const entry = this.#coordinator.claim(groupId, identity.owner);
    if (typeof entry === 'number') return failAll(entry);
    const { producerId, producerEpoch, coordinatorEpoch } = producer;
    const error = this.#checkMember(entry, identity);
    const exceedsLimit = this.#createLimitCheck(entry, producerId, items);
    const checkItem = this.#offsets.itemChecker(entry);
    const codes = items.map((item) => {
      if (error !== ERROR_CODES.NONE) return error;
      return exceedsLimit(item) ? ERROR_CODES.INVALID_COMMIT_OFFSET_SIZE : checkItem(item);
    });
    const records = items
      .filter((_item, index) => codes[index] === ERROR_CODES.NONE)
      .map((item) => {
        const pending = { ...this.#offsets.toStoredOffset(item), producerEpoch, coordinatorEpoch };
        return encodePendingOffset({ ...item, groupId, producerId }, pending);
      });
    const writeCode = await this.#writeAll(producerId, [entry], records);
    return codes.map((code) => (code === ERROR_CODES.NONE ? writeCode : code));
  }

  /** Returns a test for items that exceed the transaction or group limit. Updating a pending offset is allowed. */
  #createLimitCheck(
    entry: GroupEntry,
    producerId: number,
    items: readonly CommitItem[],
  ): (item: CommitItem) => boolean {
    const { perTransactionMax, perGroupMax } = this.#limits;
    const { store } = this.#coordinator;
    const producerOffsets = entry.pendingOffsets.get(producerId);
    const isNew = ({ topic, partition }: CommitItem): boolean =>
      producerOffsets?.get(topic)?.has(partition) !== true;
    const addedCount =
      items.filter(isNew).length + (this.#writesByProducer.get(producerId)?.recordCount ?? 0);
    const isWithinLimits =
      store.pendingCountOf(producerId) + addedCount <= perTransactionMax &&
      entry.pendingCount + addedCount <= perGroupMax;
    if (isWithinLimits) return () => false;
    this.counters.offsetsRejected += addedCount;
    return isNew;
  }

  #checkMember(entry: GroupEntry, identity: Committer): ErrorCode {
    if (entry.consumer === undefined) return checkTransactionalCommit(entry.group, identity);
    const { memberId, groupInstanceId, generation } = identity;
    if (generation < 0 && memberId === '' && groupInstanceId === null) return ERROR_CODES.NONE;
    // Producers understand only generation errors.
    const code = checkMemberCommit(entry.consumer, { memberId, epoch: generation }, EPOCH_VERSION_MIN, []);
    return code === ERROR_CODES.STALE_MEMBER_EPOCH ? ERROR_CODES.ILLEGAL_GENERATION : code;
  }

  async endTransaction(statePartition: number, end: TransactionEnd): Promise<ErrorCode> {
    const { producerId } = end;
    const { store } = this.#coordinator;
    const isClustered = this.#hub.cluster.multiNode !== undefined;
    const epoch = store.table.epochOf(statePartition);
    for (let isFirstChunk = true; ; isFirstChunk = false) {
      while (this.#writesByProducer.has(producerId))
        await Promise.all(this.#writesByProducer.get(producerId)?.promises ?? NO_WRITES);
      // If the partition has moved, the marker is retried at its new coordinator.
      if (store.stateOf(statePartition) !== 'serving') return ERROR_CODES.NOT_COORDINATOR;
      if (store.table.epochOf(statePartition) !== epoch) return ERROR_CODES.NOT_COORDINATOR;
      const entries = store.groupsWithPendingOffsets(producerId, statePartition);
      if (entries.length === 0)
        return isClustered && isFirstChunk ? this.#confirmNonePending(statePartition) : ERROR_CODES.NONE;
      const error = isFirstChunk ? checkMarker(entries, end) : ERROR_CODES.NONE;
      if (error !== ERROR_CODES.NONE) return error;
      const code = await this.#writeEnd(entries, end);
      if (code !== ERROR_CODES.NONE) return code;
    }
  }

  /** A deposed coordinator does not know the pending offsets that its successor has accepted. */
  async #confirmNonePending(statePartition: number): Promise<ErrorCode> {
    const isConfirmed = await this.#coordinator.store.table.confirm(statePartition);
    return isConfirmed ? ERROR_CODES.NONE : ERROR_CODES.NOT_COORDINATOR;
  }

  /** In a cluster, a missing topic may exist. Its offset is committed, and stays hidden if the topic was deleted. */
  #mayTopicExist(topic: string, pending: PendingOffset): boolean {
    return this.#hub.cluster.multiNode !== undefined || this.#offsets.matchesTopicId(topic, pending);
  }

  /** Finalizes one chunk. After a crash between chunks the rest is still pending, and the marker is retried. */
  async #writeEnd(
    entries: readonly GroupEntry[],
    { producerId, outcome }: TransactionEnd,
  ): Promise<ErrorCode> {
    const records: StateRecord[] = [];
    const affectedGroups = new Map<
      GroupEntry,
      { readonly commits: InFlightCommit[]; readonly latestCommit: LatestCommitLookup }
    >();
    let recordBytes = 0;
    for (const { entry, topic, partition, pending } of iteratePendingOffsets(entries, producerId)) {
      const { commits, latestCommit } = affectedGroups.get(entry) ?? {
        commits: [],
        latestCommit: createLatestCommitLookup(entry),
      };
      affectedGroups.set(entry, { commits, latestCommit });
      const key = { groupId: entry.groupId, topic, partition };
      const isNewest = latestCommit(topic, partition) < pending.recordOffset;
      if (outcome === 'commit' && isNewest && this.#mayTopicExist(topic, pending)) {
        records.push(encodeTransactionalOffset(key, pending));
        commits.push({ topic, partition, recordOffset: pending.recordOffset });
        recordBytes += lastRecordBytes(records);
      }
      records.push(encodePendingOffset({ ...key, producerId }, null));
      recordBytes += lastRecordBytes(records);
      if (records.length >= 2 * COMMIT_CHUNK_ITEMS || recordBytes >= CHUNK_BYTES) break;
    }
    for (const [entry, { commits }] of affectedGroups) entry.inFlightCommits.add(commits);
    const code = await this.#writeAll(producerId, [...affectedGroups.keys()], records);
    for (const [entry, { commits }] of affectedGroups) entry.inFlightCommits.delete(commits);
    return code;
  }

  /** Whether an open transaction has a pending offset for the partition. */
  isPending(groupId: string, topic: string, partition: number): boolean {
    for (const topics of this.#coordinator.store.get(groupId)?.pendingOffsets.values() ?? [])
      if (topics.get(topic)?.has(partition) === true) return true;
    return false;
  }

  /** Pins the entries during the write. They must share a state partition. */
  async #writeAll(
    producerId: number,
    entries: readonly GroupEntry[],
    records: readonly StateRecord[],
  ): Promise<ErrorCode> {
    const [first] = entries;
    if (first === undefined) return ERROR_CODES.NONE;
    const { store } = this.#coordinator;
    const inFlightWrites = this.#writesByProducer.getOrInsertComputed(producerId, () => ({
      promises: new Set(),
      recordCount: 0,
    }));
    for (const entry of entries) entry.recordsInFlight++;
    const writePromise = store.writeTo(first.statePartition, records, { group: first.groupId, producerId });
    inFlightWrites.promises.add(writePromise);
    inFlightWrites.recordCount += records.length;
    const code = await writePromise;
    inFlightWrites.promises.delete(writePromise);
    inFlightWrites.recordCount -= records.length;
    if (inFlightWrites.promises.size === 0) this.#writesByProducer.delete(producerId);
    for (const entry of entries) {
      entry.recordsInFlight--;
      this.#coordinator.removeIfUnused(entry);
    }
    return code;
  }
}

interface PendingEntry {
  readonly entry: GroupEntry;
  readonly topic: string;
  readonly partition: number;
  readonly pending: PendingOffset;
}

function* iteratePendingOffsets(entries: readonly GroupEntry[], producerId: number): Generator<PendingEntry> {
  for (const entry of entries)
    for (const [topic, partitions] of entry.pendingOffsets.get(producerId) ?? [])
      for (const [partition, pending] of partitions) yield { entry, topic, partition, pending };
}

/** Returns the log offset of a partition's latest commit, applied or in flight, or -1. */
type LatestCommitLookup = (topic: string, partition: number) => number;

/**
 * Finds each partition's latest commit, so that ending a transaction does not overwrite a newer offset. A
 * non-transactional commit in flight counts as newest, because pending offsets are already in the log. A transactional
 * one counts at its `recordOffset`. Relying on an in-flight commit is safe: if it is lost, so are the records that end
 * the transaction, which follow it.
 */
function createLatestCommitLookup({ offsets, inFlightCommits }: GroupEntry): LatestCommitLookup {
  const inFlight = new Map<string, Map<number, number>>();
  for (const { topic, partition, recordOffset = Number.POSITIVE_INFINITY } of [...inFlightCommits].flat()) {
    const byPartition = inFlight.get(topic) ?? new Map<number, number>();
    inFlight.set(topic, byPartition.set(partition, Math.max(recordOffset, byPartition.get(partition) ?? -1)));
  }
  return (topic, partition) =>
    Math.max(
      offsets.get(topic)?.get(partition)?.recordOffset ?? -1,
      inFlight.get(topic)?.get(partition) ?? -1,
    );
}

/** Fences a marker with a stale producer or coordinator epoch, as a partition log does. */
function checkMarker(entries: readonly GroupEntry[], end: TransactionEnd): ErrorCode {
  for (const { pending } of iteratePendingOffsets(entries, end.producerId)) {
    if (end.producerEpoch < pending.producerEpoch) return ERROR_CODES.INVALID_PRODUCER_EPOCH;
    if (end.coordinatorEpoch < pending.coordinatorEpoch) return ERROR_CODES.TRANSACTION_COORDINATOR_FENCED;
  }
  return ERROR_CODES.NONE;
}

function lastRecordBytes(records: readonly StateRecord[]): number {
  const last = records.at(-1);
  return last === undefined ? 0 : last.key.length + (last.value?.length ?? 0);
}
