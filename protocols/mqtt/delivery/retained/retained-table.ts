// The state table of retained messages, with its in-memory index and message cache. On a single node, a message that
// replaces another can stay unwritten: the index serves it from memory until `writeBack` stores the latest one.

import { CoalescedWork } from '../../../../storage/base/coalesced-work.ts';
import { SLAB_VIEW_BYTES_MAX, Slabs } from '../../../../storage/base/slabs.ts';
import type { Owner } from '../../../access/owners.ts';
import type { AppendRejected, Clock, Hub, StateRecord, StateTable } from '../../../port/index.ts';
import { matchesName } from '../last/name-order.ts';
import { ChangeOrder, type StampedChange } from './change-order.ts';
import {
  decodeOwner,
  decodePosition,
  decodePositionKey,
  decodeRetained,
  decodeSuperseded,
  expiresAtMs,
  isInternalKey,
  isUnretainedKey,
  MARKER_KEY,
  ownerRecord,
  type RetainedMessage,
  type SupersededMark,
  supersededKey,
  supersededTopicOf,
  topicOf,
} from './retained-record.ts';
import { RetainedSnapshots } from './snapshots.ts';
import { TableScan } from './table-scan.ts';
import { TopicCounts } from './topic-counts.ts';
import type { RetainedEntry, RetainedTopic, SourcePartition } from './topic-index.ts';
import { hasExpired, RetainedIndex } from './topic-index.ts';
import { type UnretainedCommands, unretainedOf } from './unretained-commands.ts';

export const RETAINED_TABLE = '__mqtt_retained';

/** Batches are small, because reading one message reads its whole batch. */
const BATCH_BYTES = 8 * 1024;
const BATCH_RECORDS = 64;
const SCAN_BYTES = 32 * 1024;
/** Memory for unwritten messages. A write-back is due at half of it, and further messages are written at once. */
const UNWRITTEN_BYTES_MAX = 8 * 1024 * 1024;
/** Estimated heap of an unwritten message, apart from its stored size. */
const UNWRITTEN_OVERHEAD_BYTES = 256;
const WRITE_BACK_TOPICS_PER_STEP = 1000;

const NOT_WRITTEN_BACK: AppendRejected = {
  refused: 'storage',
  message: `${RETAINED_TABLE} could not be written`,
};

/** Sets a topic's retained message, its mark or a chunk of {@link UnretainedCommands}, or deletes it if `value` is null. */
export interface RetainedChange extends StampedChange {
  readonly value: Buffer | null;
  readonly owner?: Owner;
  /** Set if no acknowledgement promises that the change is durable. Recovery copies it from the log again. */
  readonly defersFlush?: boolean;
}

/** A change that sets a message, with the fields of `value` that the index needs. */
export interface RetainedUpdate
  extends RetainedChange,
    Pick<RetainedEntry, 'source' | 'sourceOffset' | 'timestampMs' | 'expiresAtMs'> {
  readonly value: Buffer;
}

/** Writes to a partition of the table that another node may lead. */
export type TableWriter = StateTable['write'];

const cacheSlabs = new Slabs(8192);

export interface StoredMessage {
  readonly topic: Buffer;
  readonly message: RetainedMessage;
}

/** A message and its topic's version at the time of the lookup. */
export interface MatchedMessage {
  readonly topic: RetainedTopic;
  readonly version: number;
  /** Undefined if the message has been removed. */
  readonly stored: StoredMessage | undefined;
}

/** Totals of the records applied from one state partition. Compaction may have removed some since. */
interface LogStats {
  /** The offset after the last applied record. */
  end: number;
  records: number;
  bytes: number;
}

export class RetainedTable {
  readonly index = new RetainedIndex();
  readonly snapshots = new RetainedSnapshots(this.index);
  readonly unretained: UnretainedCommands;
  /** By MQTT topic. A mark may name an earlier message, and is deleted when its topic is cleared. */
  readonly superseded = new Map<string, SupersededMark>();
  /** For each source partition, the stored offset at which its `RetainedTailer` resumes after a restart. */
  readonly positions = new Map<SourcePartition, number>();
  /** Called when a state partition is unloaded or loaded again. */
  onPartitionState: ((partition: number, isServing: boolean) => void) | undefined;
  readonly #order = new ChangeOrder(this.index);
  readonly #sources = new Map<string, SourcePartition>();
  readonly #cache: MessageCache;
  /** By state partition. */
  readonly #logStats = new Map<number, LogStats>();
  readonly #clock: Clock;
  /** Writes in flight by topic. The index does not reflect them yet. */
  readonly #writesInFlight = new TopicCounts();
  readonly #pendingWrites = new Set<Promise<unknown>>();
  /** State partitions whose last write failed. That write may still be applied, so later changes must follow it. */
  readonly #failingPartitions = new Set<number>();
  readonly #unwrittenTopics = new Set<RetainedTopic>();
  readonly #writeBacks = new CoalescedWork(() => this.#writeUnwritten());
  #unwrittenBytes = 0;
  /** Owners of topics without a message. An owner record precedes the message, by any distance after compaction. */
  readonly #earlyOwners = new Map<string, Owner>();
  #stopListening: () => void = () => undefined;
  #hasMarker = false;
  #hasOwners = false;
  #closed = false;
  #table: StateTable | undefined;

  private constructor(hub: Hub, cacheBytesMax: number, cacheCountMax: number) {
    this.#clock = hub.clock;
    this.unretained = unretainedOf(hub);
    this.#cache = new MessageCache(cacheBytesMax, cacheCountMax);
  }

  static async open(
    hub: Hub,
    cacheBytesMax: number,
    cacheCountMax = Number.POSITIVE_INFINITY,
  ): Promise<RetainedTable> {
    const table = new RetainedTable(hub, cacheBytesMax, cacheCountMax);
    hub.memory.pressure.caches.add(() => table.#cache.clear());
    table.#stopListening = hub.topics.onChange(({ kind, topic }) => {
      if (kind !== 'deleted') return;
      for (const { topicId, partition } of topic.partitions) {
        // A source with a checkpoint stays until the checkpoint's tombstone, which must find the same object.
        const source = table.internSource(topicId, partition);
        if (!table.positions.has(source)) table.#sources.delete(sourceKey(source));
      }
    });
    table.#table = await hub.stateTable({
      topic: RETAINED_TABLE,
      isMirrored: true,
      apply: (partition, key, value, offset, _timestampMs, stamp = 0) => {
        // The source may be deleted and the time set back, but a new message must still replace this one.
        hub.arrivals.observe(stamp);
        table.#apply(partition, key, value, offset, stamp);
      },
      onState: (partition, state) => {
        if (state !== 'serving' && !table.#closed) table.#unloadPartition(partition);
        table.onPartitionState?.(partition, state === 'serving');
      },
    });
    return table;
  }

  /** The table is initialised, so a partition without a checkpoint must be read from its start. */
  get hasMarker(): boolean {
    return this.#hasMarker;
  }

  /** Interns sources, so that they can be compared by identity. */
  internSource(topicId: string, partition: number): SourcePartition {
    const name = sourceKey({ topicId, partition });
    const existingSource = this.#sources.get(name);
    if (existingSource !== undefined) return existingSource;
    const source = { topicId, partition };
    this.#sources.set(name, source);
    return source;
  }

  /** Whether the topic has a message or a write in flight. */
  hasMessageOrWrite(topic: string): boolean {
    return this.#writesInFlight.has(topic) || this.index.find(topic) !== undefined;
  }

  isWriting(topic: string): boolean {
    return this.#writesInFlight.has(topic);
  }

  /** Whether the table has a later change of the topic, and would skip this one. */
  isOutdated(change: StampedChange): boolean {
    return this.#order.isOutdated(change);
  }

  dropIdleCounts(): void {
    this.#writesInFlight.dropIdle();
  }

  /** Resolves when the changes are stored and indexed, or with the first failure. Skips outdated ones. Never rejects. */
  write(offered: readonly RetainedChange[], forward?: TableWriter): Promise<undefined | AppendRejected> {
    const changes = offered.filter((change) => !this.#order.isOutdated(change));
    const defersFlush = changes.every((change) => change.defersFlush);
    const writes = [...this.#byPartition(changes)].flatMap(([partition, records]) =>
      forward === undefined
        ? this.#writeBatches(partition, records, defersFlush)
        : forward(partition, records),
    );
    // `writeAsLeader` orders forwarded changes. Tracking them here too would make it skip all but each topic's last one.
    return this.#trackWrites(changes, writes, forward === undefined ? changes : []);
  }

  /**
   * Indexes a message without writing it, or returns false. The stored message must be an earlier one of the same source
   * and owner, so that recovery orders the two by offset, and no limit on new topics applies to the replay.
   */
  replaceInMemory(update: RetainedUpdate): boolean {
    const topic = this.index.find(update.topic);
    const replaced = topic?.entry;
    if (topic === undefined || replaced === undefined) return false;
    const { source, sourceOffset, timestampMs, expiresAtMs, owner, value, stamp = 0 } = update;
    const { statePartition, stateOffset } = replaced;
    if (replaced.source !== source || replaced.sourceOffset >= sourceOffset || replaced.owner !== owner)
      return false;
    if (this.isWriting(update.topic) || this.#failingPartitions.has(statePartition)) return false;
    if (this.#unwrittenBytes + value.length > UNWRITTEN_BYTES_MAX) return false;
    const byteLength = Buffer.byteLength(update.topic) + value.length;
    if (replaced.unwritten === undefined) {
      this.#cache.delete(replaced);
      this.#unwrittenTopics.add(topic);
      this.#unwrittenBytes += UNWRITTEN_OVERHEAD_BYTES + byteLength;
    } else this.#unwrittenBytes += byteLength - replaced.byteLength;
    this.snapshots.beforeReplace(topic);
    this.index.replace(topic, {
      statePartition,
      stateOffset,
      source,
      sourceOffset,
      stamp,
      timestampMs,
      expiresAtMs,
      byteLength,
      owner,
      unwritten: {
        topic: update.topic,
        value: value.length > SLAB_VIEW_BYTES_MAX ? value : value.toString('latin1'),
      },
    });
    return true;
  }

  /** False while writes fail, so that not every message starts another attempt. */
  get isWriteBackDue(): boolean {
    return this.#unwrittenBytes >= UNWRITTEN_BYTES_MAX / 2 && this.#failingPartitions.size === 0;
  }

  /** Stores every message that is unwritten now, or a later one of its topic. Never rejects. */
  writeBack(): Promise<undefined | AppendRejected> {
    return this.#writeBacks.run();
  }

  async #writeUnwritten(): Promise<undefined | AppendRejected> {
    const topics = [...this.#unwrittenTopics];
    while (topics.length > 0) {
      const failure = await this.#writeBackStep(topics.splice(0, WRITE_BACK_TOPICS_PER_STEP));
      if (failure !== undefined) return failure;
    }
    return undefined;
  }

  async #writeBackStep(topics: readonly RetainedTopic[]): Promise<undefined | AppendRejected> {
    const byPartition = new Map<number, StateRecord[]>();
    // A write in flight has a later change, which this message must not overwrite.
    const superseded = new Map<RetainedTopic, number>();
    for (const topic of topics) {
      const { entry, version } = topic;
      if (entry?.unwritten === undefined) continue;
      const { topic: name, value } = entry.unwritten;
      if (this.isWriting(name)) superseded.set(topic, version);
      else
        append(byPartition, entry.statePartition, {
          key: Buffer.from(name),
          value: toBuffer(value),
          stamp: entry.stamp,
        });
    }
    const writes = [...byPartition].flatMap(([partition, records]) =>
      this.#writeBatches(partition, records, false),
    );
    if (superseded.size > 0) await Promise.all(this.#pendingWrites);
    const failure = (await Promise.all(writes)).find((result) => result !== undefined);
    const isIncomplete = [...superseded].some(
      ([topic, version]) => topic.version === version && this.#unwrittenTopics.has(topic),
    );
    return failure ?? (isIncomplete ? NOT_WRITTEN_BACK : undefined);
  }

  /** Writes records that a node has forwarded, apart from outdated ones. */
  writeAsLeader(partition: number, records: readonly StateRecord[]): Promise<undefined | AppendRejected> {
    const changes = records
      .map((record) => ({ ...record, topic: topicOf(record) }))
      .filter((change) => !this.#order.isOutdated(change));
    return this.#trackWrites(changes, this.#writeBatches(partition, changes, false));
  }

  /** Whether all writes to the topic pass through this node. */
  leads(topic: string): boolean {
    return this.#openTable.stateOf(this.#openTable.partitionOf(topic)) === 'serving';
  }

  /** Only in a cluster; see {@link StateTable.whenApplied}. */
  whenApplied(partition: number, endOffset: number): Promise<boolean> {
    return this.#openTable.whenApplied!(partition, endOffset);
  }

  #writeBatches(partition: number, records: readonly StateRecord[], defersFlush: boolean) {
    const table = this.#openTable;
    return splitIntoBatches(records).map(async (batch) => {
      const failure = await (defersFlush && table.writeDeferred
        ? table.writeDeferred(partition, batch)
        : table.write(partition, batch));
      if (failure === undefined) this.#failingPartitions.delete(partition);
      else this.#failingPartitions.add(partition);
      return failure;
    });
  }

  async #trackWrites(
    changes: readonly StampedChange[],
    writes: readonly Promise<undefined | AppendRejected>[],
    ordered = changes,
  ): Promise<undefined | AppendRejected> {
    const counts = changes.map(({ topic }) => this.#writesInFlight.add(topic));
    this.#order.beginWrite(ordered);
    const pending = Promise.all(writes);
    this.#pendingWrites.add(pending);
    const failures = await pending;
    this.#pendingWrites.delete(pending);
    this.#writesInFlight.remove(counts);
    this.#order.endWrite(ordered);
    return failures.find((failure) => failure !== undefined);
  }

  /** Writes checkpoints or the initialisation marker; see retained-record.ts. */
  async writeInternal(
    records: readonly (StateRecord & { readonly partitionKey: string })[],
    forward?: TableWriter,
  ): Promise<undefined | AppendRejected> {
    // A checkpoint must not become durable before the deferred changes that it covers.
    const flushFailure = await this.#openTable.flush?.();
    if (flushFailure !== undefined) return flushFailure;
    const byPartition = new Map<number, StateRecord[]>();
    for (const { partitionKey, key, value } of records) {
      const partition = this.#openTable.partitionOf(partitionKey);
      append(byPartition, partition, { key, value });
    }
    const failures = await Promise.all(
      [...byPartition].map(
        ([partition, batch]) => forward?.(partition, batch) ?? this.#openTable.write(partition, batch),
      ),
    );
    return failures.find((failure) => failure !== undefined);
  }

  /** Returns undefined if the message was removed or replaced. Rejects if the log cannot be read. */
  async read({ entry }: RetainedTopic): Promise<StoredMessage | undefined> {
    if (entry === undefined) return undefined;
    const cached = unwrittenMessageOf(entry) ?? this.#cache.get(entry);
    if (cached !== undefined) return cached;
    const record = await this.#openTable.read(entry.statePartition, entry.stateOffset);
    if (record === undefined || record.value === null) return undefined;
    const message = decodeRetained(record.value);
    if (message === undefined) return undefined;
    const stored = { topic: record.key, message };
    this.#cache.add(entry, stored);
    return stored;
  }

  /** Starts a scan up to the table's current end; see {@link scanNext}. Call {@link writeBack} first. */
  scan(): TableScan {
    return new TableScan(
      Array.from({ length: this.#openTable.partitions }, (_, index) => this.#logStats.get(index)?.end ?? 0),
    );
  }

  /** The size of the log relative to its live contents, by records or bytes, whichever is larger. */
  get logRatio(): number {
    let records = 0;
    let bytes = 0;
    for (const stats of this.#logStats.values()) {
      records += stats.records;
      bytes += stats.bytes;
    }
    return Math.max(records / this.index.size, bytes / this.index.retainedBytes);
  }

  /** Whether all messages fit in the cache. */
  get isCached(): boolean {
    return this.#cache.fits(this.index.size, this.index.retainedBytes);
  }

  /**
   * Reads the next matching messages of a scan. Rejects if the log cannot be read.
   * @param select returns the state of the topic to read, or undefined to skip the topic
   * @param filter `select` is called only for topics that match it, apart from the rule for names that start with `$`
   */
  async scanNext(
    scan: TableScan,
    select: (topic: RetainedTopic, name: string) => RetainedTopic | undefined,
    filter = '#',
  ): Promise<MatchedMessage[]> {
    const { partition } = scan;
    const filterBytes = Buffer.from(filter);
    const messages: MatchedMessage[] = [];
    const nextOffset = await this.#openTable.scan(
      partition,
      scan.offset,
      SCAN_BYTES,
      (key, value, offset) => {
        if (value === null || isInternalKey(key)) return;
        const name = key.toString('utf8');
        const topic = this.index.find(name);
        if (topic === undefined) return;
        const state = select(topic, name);
        // Skip the topic's other records.
        if (state?.entry?.stateOffset !== offset || state.entry.statePartition !== partition) return;
        const message = unwrittenMessageOf(state.entry)?.message ?? decodeRetained(Buffer.from(value));
        if (message === undefined) return;
        messages.push({ topic, version: state.version, stored: { topic: Buffer.from(key), message } });
      },
      (bytes, start, end) => matchesName(filterBytes, bytes, start, end),
    );
    scan.moveTo(nextOffset);
    return messages;
  }

  /** After this, the index is left intact when the hub unloads the state table. */
  close(): void {
    this.#closed = true;
    this.#stopListening();
  }

  get #openTable(): StateTable {
    if (this.#table === undefined) throw new Error(`${RETAINED_TABLE} is not open yet`);
    return this.#table;
  }

  #byPartition(changes: readonly RetainedChange[]): Map<number, StateRecord[]> {
    const byPartition = new Map<number, StateRecord[]>();
    // The index does not show the owner of an earlier change in this write.
    const earlierTopics = new Set<string>();
    for (const { topic, value, owner, stamp } of changes) {
      const partition = this.#openTable.partitionOf(supersededTopicOf(topic) ?? topic);
      if (this.#hasOwners || owner !== undefined || earlierTopics.size > 0) {
        const storedOwner = this.index.find(topic)?.entry?.owner ?? this.#earlyOwners.get(topic);
        if (owner !== storedOwner || this.isWriting(topic) || earlierTopics.has(topic))
          append(byPartition, partition, { ...ownerRecord(topic, owner), stamp });
        earlierTopics.add(topic);
      }
      append(byPartition, partition, { key: Buffer.from(topic), value, stamp });
      if (value === null && this.superseded.has(topic))
        append(byPartition, partition, { key: Buffer.from(supersededKey(topic)), value });
    }
    return byPartition;
  }

  #apply(partition: number, key: Buffer, value: Buffer | null, offset: number, stamp: number): void {
    this.#updateStats(partition, key.length + (value?.length ?? 0), offset + 1);
    if (isInternalKey(key)) this.#applyInternal(key, value);
    else if (value === null) this.#remove(key, stamp);
    else this.#set(partition, key, value, offset, stamp);
  }

  #updateStats(partition: number, byteLength: number, end: number): void {
    const stats = this.#logStats.get(partition) ?? { end, records: 0, bytes: 0 };
    stats.end = end;
    stats.records++;
    stats.bytes += byteLength;
    this.#logStats.set(partition, stats);
  }

  #set(statePartition: number, key: Buffer, value: Buffer, stateOffset: number, stamp: number): void {
    const message = decodeRetained(cacheSlabs.keep(value));
    if (message === undefined) throw new Error(`Cannot decode a retained message of ${value.length} bytes`);
    const topic = key.toString('utf8');
    const deadlineMs = expiresAtMs(message);
    const previous = this.index.find(topic);
    const replaced = previous?.entry;
    const { topicId, partition } = message.source;
    const hasSameSource = replaced?.source.topicId === topicId && replaced.source.partition === partition;
    if (previous !== undefined && replaced !== undefined) {
      if (
        replaced.unwritten !== undefined &&
        hasSameSource &&
        message.sourceOffset <= replaced.sourceOffset
      ) {
        this.#applyWriteBack(previous, { topic: cacheSlabs.keep(key), message }, stateOffset);
        return;
      }
      this.#cache.delete(replaced);
      this.#dropUnwritten(previous);
      this.snapshots.beforeReplace(previous);
    }
    const entry: RetainedEntry = {
      statePartition,
      stateOffset,
      source: hasSameSource ? replaced.source : this.internSource(topicId, partition),
      sourceOffset: message.sourceOffset,
      stamp,
      timestampMs: message.timestampMs,
      expiresAtMs: deadlineMs,
      byteLength: key.length + value.length,
      owner: replaced === undefined ? this.#earlyOwners.get(topic) : replaced.owner,
    };
    if (replaced === undefined) this.#earlyOwners.delete(topic);
    if (previous === undefined) this.index.set(topic, entry);
    else this.index.replace(previous, entry);
    // An expired message is indexed, so that the sweep deletes it, but not cached.
    if (!hasExpired(entry, this.#clock)) this.#cache.add(entry, { topic: cacheSlabs.keep(key), message });
  }

  /** The topic stays unwritten if its message was replaced again during the write. */
  #applyWriteBack(topic: RetainedTopic, stored: StoredMessage, stateOffset: number): void {
    const { sourceOffset, unwritten } = topic.entry!;
    const isCurrent = stored.message.sourceOffset === sourceOffset;
    if (isCurrent) this.#dropUnwritten(topic);
    this.index.relocate(topic, { stateOffset, unwritten: isCurrent ? undefined : unwritten });
    if (isCurrent) this.#cache.add(topic.entry!, stored);
  }

  /** Must be called before the topic's entry changes. */
  #dropUnwritten(topic: RetainedTopic): void {
    if (this.#unwrittenTopics.delete(topic))
      this.#unwrittenBytes -= UNWRITTEN_OVERHEAD_BYTES + topic.entry!.byteLength;
  }

  #remove(key: Buffer, stamp: number): void {
    const name = key.toString('utf8');
    this.#order.onCleared(name, stamp);
    const topic = this.index.find(name);
    if (topic === undefined) return;
    this.snapshots.beforeClear(topic);
    this.#dropUnwritten(topic);
    const removed = this.index.delete(name);
    if (removed !== undefined) this.#cache.delete(removed);
  }

  #applyInternal(key: Buffer, value: Buffer | null): void {
    if (key.equals(MARKER_KEY)) {
      this.#hasMarker = value !== null;
      return;
    }
    if (isUnretainedKey(key)) {
      this.unretained.apply(key.toString(), value);
      return;
    }
    const markedTopic = supersededTopicOf(key.toString());
    if (markedTopic !== undefined) {
      const mark = decodeSuperseded(value);
      if (mark === undefined) this.superseded.delete(markedTopic);
      else this.superseded.set(markedTopic, mark);
      return;
    }
    const ownership = decodeOwner({ key, value });
    if (ownership !== undefined) {
      this.#applyOwner(ownership.topic, ownership.owner);
      return;
    }
    const decoded = decodePositionKey(key);
    if (decoded === undefined) return;
    const source = this.internSource(decoded.topicId, decoded.partition);
    const position = value === null ? undefined : decodePosition(value);
    if (position !== undefined) {
      this.positions.set(source, position);
      return;
    }
    this.positions.delete(source);
    this.#sources.delete(sourceKey(source));
  }

  #applyOwner(name: string, owner: Owner): void {
    this.#hasOwners = true;
    const topic = this.index.find(name);
    if (topic !== undefined) {
      this.#cache.delete(topic.entry!);
      this.index.setOwner(topic, owner);
    } else if (owner === undefined) this.#earlyOwners.delete(name);
    else this.#earlyOwners.set(name, owner);
  }

  #unloadPartition(statePartition: number): void {
    this.#logStats.delete(statePartition);
    if (this.index.size === 0) return;
    for (const topic of this.#unwrittenTopics)
      if (topic.entry!.statePartition === statePartition) this.#dropUnwritten(topic);
    this.index.deletePartition(statePartition);
    this.#cache.clear();
  }
}

/**
 * An approximate LRU cache with two generations. An exact LRU on a Map is slow, because finding the oldest entry
 * repeatedly skips over all deleted ones.
 */
class MessageCache {
  readonly #generationBytes: number;
  readonly #generationCount: number;
  #young = new Map<RetainedEntry, StoredMessage>();
  #youngBytes = 0;
  /** Discarded as a whole when the young generation fills. */
  #old = new Map<RetainedEntry, StoredMessage>();

  constructor(bytesMax: number, countMax: number) {
    this.#generationBytes = bytesMax / 2;
    this.#generationCount = countMax / 2;
  }

  /** Whether a working set of this size is never evicted. */
  fits(count: number, bytes: number): boolean {
    return count <= this.#generationCount && bytes <= this.#generationBytes;
  }

  get(entry: RetainedEntry): StoredMessage | undefined {
    const young = this.#young.get(entry);
    if (young !== undefined) return young;
    const old = this.#old.get(entry);
    if (old !== undefined) this.add(entry, old);
    return old;
  }

  add(entry: RetainedEntry, message: StoredMessage): void {
    this.delete(entry);
    if (entry.byteLength > this.#generationBytes) return;
    if (!this.fits(this.#young.size + 1, this.#youngBytes + entry.byteLength)) {
      this.#old = this.#young;
      this.#young = new Map();
      this.#youngBytes = 0;
    }
    this.#young.set(entry, message);
    this.#youngBytes += entry.byteLength;
  }

  delete(entry: RetainedEntry): void {
    if (this.#young.delete(entry)) this.#youngBytes -= entry.byteLength;
    else this.#old.delete(entry);
  }

  clear(): void {
    this.#young.clear();
    this.#youngBytes = 0;
    this.#old.clear();
  }
}

function unwrittenMessageOf({ unwritten }: RetainedEntry): StoredMessage | undefined {
  return (
    unwritten && { topic: Buffer.from(unwritten.topic), message: decodeRetained(toBuffer(unwritten.value))! }
  );
}

function toBuffer(value: Buffer | string): Buffer {
  return typeof value === 'string' ? Buffer.from(value, 'latin1') : value;
}

function append(byPartition: Map<number, StateRecord[]>, partition: number, record: StateRecord): void {
  const records = byPartition.get(partition);
  if (records === undefined) byPartition.set(partition, [record]);
  else records.push(record);
}

function sourceKey({ topicId, partition }: SourcePartition): string {
  return `${topicId}/${partition}`;
}

function splitIntoBatches(records: readonly StateRecord[]): StateRecord[][] {
  const batches: StateRecord[][] = [];
  let batch: StateRecord[] = [];
  let bytes = 0;
  for (const record of records) {
    const length = record.key.length + (record.value?.length ?? 0);
    if (batch.length > 0 && (batch.length === BATCH_RECORDS || bytes + length > BATCH_BYTES)) {
      batches.push(batch);
      batch = [];
      bytes = 0;
    }
    batch.push(record);
    bytes += length;
  }
  if (batch.length > 0) batches.push(batch);
  return batches;
}
