// Retained messages (section 3.3.1.3). They are kept in a separate state table, independent of log retention, until
// they are replaced, cleared or expired.

import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { ShortageReserve } from '../../../../storage/base/shortage-reserve.ts';
import { ageMs, correctedMs } from '../../../../storage/base/wall-time.ts';
import { ownerOf } from '../../../access/owners.ts';
import { deviceTopicsOf } from '../../../mapping/device-topics.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import type { Scope } from '../../../mapping/scopes.ts';
import type {
  AppendRejected,
  Hub,
  Partition,
  Principal,
  Published,
  RecordCursor,
  RecordWriter,
  Timer,
} from '../../../port/index.ts';
import type { MqttCounters } from '../../counters.ts';
import type { MqttOptions } from '../../options.ts';
import { REASON } from '../../reason-codes.ts';
import type { Session } from '../../sessions/live/session.ts';
import type { PublishResult } from '../../sessions/publish/publish-flow.ts';
import type { PublishRejection } from '../../sessions/publish/routes.ts';
import type { RecordTopics } from '../../sessions/subscriptions/record-topic.ts';
import { MessageView } from '../../wire/records/message-view.ts';
import { readUser } from '../../wire/records/record-mapping.ts';
import type { IndexingOptions, RetainedIndexing } from './indexing.ts';
import { PendingRetained } from './pending-retained.ts';
import { encodeRetained, retainedLength } from './retained-record.ts';
import type { MatchedMessage, RetainedChange, RetainedUpdate, StoredMessage } from './retained-table.ts';
import { RetainedTable } from './retained-table.ts';
import { indexBytesOf, type RetainedCharge } from './retained-usage.ts';
import type { RetainedSnapshot } from './snapshots.ts';
import type { TableScan } from './table-scan.ts';
import type { RetainedTailer } from './tailer.ts';
import { type TopicCount, TopicCounts } from './topic-counts.ts';
import type { RetainedEntry, RetainedTopic, TopicWalk } from './topic-index.ts';

/** Deliveries that may wait for the disk at once. More would delay writes. */
const DELIVERY_READS_MAX = 2;
/** Interval and batch size for deleting expired messages. */
const SWEEP_INTERVAL_MS = 30_000;
const SWEEP_TOPICS_MAX = 1000;
/** Recovery compares the records of further topics only with the table. */
const REPLAYED_TOPICS_MAX = 100_000;
const NO_PROPERTIES = Buffer.alloc(0);

type RetainedLimits = Pick<MqttOptions, Extract<keyof MqttOptions, `retained${string}`>>;

interface RetainedOptions {
  readonly hub: Hub;
  readonly counters: MqttCounters;
  readonly topics: RecordTopics<Session>;
  readonly limits: RetainedLimits;
  openIndexing(options: IndexingOptions): Promise<RetainedIndexing>;
}

export interface RetainedPublish {
  readonly topic: string;
  readonly principal: Principal;
  readonly clientIdBytes: number;
  readonly propertyBytes: number;
  readonly payloadBytes: number;
  /** Set for a will or a delayed message. It is not new work, so a memory shortage does not hold it back. */
  readonly wasAccepted?: boolean;
}

const MEMORY_SHORTAGE = 'the hub is short of memory';

/** @param limit the result of {@link RetainedMessages.append} */
export function retainedRejection(topic: string, limit: string): PublishRejection {
  const message = `Retained message limit exceeded for "${topic}": ${limit}`;
  return { reasonCode: REASON.QUOTA_EXCEEDED, message, isRetriable: limit === MEMORY_SHORTAGE };
}

/** Publishes that share a flush, and therefore a promise. */
interface PublishBatch {
  readonly stored: Promise<Published | AppendRejected>;
  readonly topics: TopicCount[];
  /** The topics that are not in `topics` yet. Only a topic without a message needs the counts. */
  readonly uncountedTopics: string[];
  /** Held until the index has the messages. */
  readonly charges: RetainedCharge[];
  lastOffset: number;
  readonly retained: Promise<Published | AppendRejected>;
}

export class RetainedMessages {
  readonly #hub: Hub;
  readonly #counters: MqttCounters;
  readonly #topics: RecordTopics<Session>;
  readonly #limits: RetainedLimits;
  readonly #table: RetainedTable;
  readonly #reserve: ShortageReserve;
  /** Set by `open`. */
  #indexing!: RetainedIndexing;
  /** Shared by all retained deliveries. */
  readonly deliveryReads = new Semaphore(DELIVERY_READS_MAX);
  readonly pending = new PendingRetained();
  readonly #message = new MessageView();
  /** Pending publishes by topic. They count towards the limits before they are indexed. */
  readonly #pendingByTopic = new TopicCounts();
  readonly #uncountedBatches = new Set<PublishBatch>();
  /** The most recent batch, which the next publish may join. */
  #batch: PublishBatch | undefined;
  /** During recovery, each topic's latest change, to order the records that have no arrival stamp. */
  #replayedChanges: Map<string, Pick<RetainedEntry, 'source' | 'stamp' | 'timestampMs'>> | undefined;
  #sweepTimer: Timer | undefined;
  #closed = false;

  private constructor(options: RetainedOptions, table: RetainedTable) {
    this.#hub = options.hub;
    this.#counters = options.counters;
    this.#topics = options.topics;
    this.#limits = options.limits;
    this.#table = table;
    this.#reserve = new ShortageReserve(options.hub.memory.pressure);
  }

  /** Loads the table and runs crash recovery. */
  static async open(options: RetainedOptions): Promise<RetainedMessages> {
    const { retainedCacheBytesMax, retainedCacheCountMax } = options.limits;
    const table = await RetainedTable.open(options.hub, retainedCacheBytesMax, retainedCacheCountMax);
    const retained = new RetainedMessages(options, table);
    retained.#indexing = await options.openIndexing(retained.#indexingOptions());
    await retained.#recover(() => retained.#indexing.start());
    retained.#scheduleSweep();
    return retained;
  }

  #indexingOptions(): IndexingOptions {
    const rules: IndexingOptions['rules'] = {
      nameOf: (partition) => this.#topics.nameOf(partition.topic, partition),
      visibilityOf: (kafkaTopic) => this.#topics.visibilityOf(kafkaTopic),
      retainedFrom: (topic) => this.#table.index.find(topic)?.entry,
      changeOf: (cursor, tailer) => this.#toTableChange(cursor, tailer),
    };
    return { hub: this.#hub, table: this.#table, rules, recover: (replay) => void this.#recover(replay) };
  }

  async #recover(replay: () => Promise<unknown> | undefined): Promise<void> {
    const changes = new Map();
    this.#replayedChanges = changes;
    await replay();
    if (this.#replayedChanges === changes) this.#replayedChanges = undefined;
  }

  get count(): number {
    return this.#table.index.size;
  }

  get coveringFilters(): readonly string[] {
    return this.#table.index.coveringFilters;
  }

  get indexVersion(): number {
    return this.#table.index.version;
  }

  /** The size of the table's log relative to its live contents. */
  get logRatio(): number {
    return this.#table.logRatio;
  }

  /** Whether all messages fit in the cache. */
  get isCached(): boolean {
    return this.#table.isCached;
  }

  /** Total stored size of the messages. */
  get byteLength(): number {
    return this.#table.index.retainedBytes;
  }

  /** Estimated memory used by the index. */
  get heldBytes(): number {
    return this.#table.index.heldBytes;
  }

  /**
   * Appends a retained publish, or returns the limit that it would exceed. `stored` resolves when the log has the message,
   * and `retained` when the index has it too. Neither rejects, but exceptions from `fill` are propagated.
   */
  append(
    publish: RetainedPublish,
    partition: Partition,
    fill: (writer: RecordWriter) => void,
  ): Pick<PublishBatch, 'stored' | 'retained'> | string {
    const charge = this.#admit(publish, partition);
    if (typeof charge === 'string') return charge;
    let offset = -1;
    const stored = this.#hub.publish(partition, (writer) => {
      offset = writer.nextOffset;
      writer.isMarked = true;
      fill(writer);
    });
    const batch = this.#batch?.stored === stored ? this.#batch : this.#startBatch(partition, stored);
    if (batch.uncountedTopics.push(publish.topic) === 1) this.#uncountedBatches.add(batch);
    batch.lastOffset = offset;
    if (charge !== undefined) {
      this.#table.index.usage.add(charge);
      batch.charges.push(charge);
    }
    return batch;
  }

  /** Returns what the publish adds to its user's usage, if anything, or the limit that it would exceed. */
  #admit(
    { topic, principal, clientIdBytes, propertyBytes, payloadBytes, wasAccepted }: RetainedPublish,
    { topicId }: Partition,
  ): RetainedCharge | string | undefined {
    if (payloadBytes === 0) return undefined;
    if (propertyBytes + payloadBytes > this.#limits.retainedSizeMax) return 'mqtt.retained_size_max';
    const { index } = this.#table;
    const owner = ownerOf(this.#hub.access, principal);
    const capBytes = this.#hub.quotas.cap(principal, 'retained_bytes_max');
    let storedBytes = 0;
    if (capBytes < Number.POSITIVE_INFINITY) {
      const entry = index.find(topic)?.entry;
      const bytes =
        Buffer.byteLength(topic) +
        topicId.length +
        retainedLength(clientIdBytes, propertyBytes, payloadBytes);
      storedBytes = Math.max(
        0,
        bytes - (entry !== undefined && entry.owner === owner ? entry.byteLength : 0),
      );
      if (storedBytes > 0 && index.usage.storedBytes.heldBy(owner) + storedBytes > capBytes)
        return "the user's retained_bytes_max";
    }
    if (this.#isKnown(topic))
      return storedBytes === 0 ? undefined : { owner, count: 0, indexBytes: 0, storedBytes };
    const { count } = index.usage;
    if (
      !wasAccepted &&
      this.#reserve.refuses(count.total, owner === undefined ? undefined : count.heldBy(owner))
    )
      return MEMORY_SHORTAGE;
    const charge = { owner, count: 1, indexBytes: indexBytesOf(topic), storedBytes };
    return index.usage.refusal(charge, this.#limits, owner === undefined) ?? charge;
  }

  #startBatch(partition: Partition, stored: Promise<Published | AppendRejected>): PublishBatch {
    const topics: TopicCount[] = [];
    const charges: RetainedCharge[] = [];
    const retained = stored.then(async (result): Promise<PublishResult> => {
      if (this.#batch === batch) this.#batch = undefined;
      const tableResult =
        result.refused === undefined
          ? await this.#indexing.waitForOffset(partition, (result.baseOffset ?? 0) + batch.lastOffset)
          : result;
      this.#uncountedBatches.delete(batch);
      this.#pendingByTopic.remove(topics);
      for (const charge of charges) this.#table.index.usage.add(charge, -1);
      if (result.refused !== undefined || tableResult.refused === undefined) return result;
      return this.#notCopied(partition, tableResult);
    });
    const batch: PublishBatch = { stored, topics, uncountedTopics: [], charges, lastOffset: -1, retained };
    this.#batch = batch;
    return batch;
  }

  /** In a cluster, the record is committed, so its publisher can wait until the table is available again. */
  #notCopied(partition: Partition, failure: AppendRejected): PublishResult {
    const inLog = { ...failure, isInLog: true } as const;
    if (this.#indexing.confirmCopied === undefined || partition.deleted) return inLog;
    const confirm = async (): Promise<PublishResult> => {
      const result = await this.confirmCopied(partition)!;
      return result.refused === undefined ? result : this.#notCopied(partition, result);
    };
    return { ...inLog, confirm };
  }

  /** In a cluster, waits until the table reflects all of a partition's committed records. Never rejects. */
  confirmCopied(partition: Partition): Promise<Published | AppendRejected> | undefined {
    return this.#indexing.confirmCopied?.(partition);
  }

  /** Resolves when the index has caught up with the logs. Returns undefined if it already has. */
  settled(scope = this.scopeOf('#')): Promise<unknown> | undefined {
    return this.#indexing.settled(scope);
  }

  /** Resolves with whether the index has every partition of the table. */
  async confirmLoaded(): Promise<boolean> {
    return (await this.#indexing.confirmTable?.()) ?? true;
  }

  isSettled(scope: Scope): boolean {
    return this.#indexing.isSettled(scope);
  }

  scopeOf(filter: string): Scope {
    return mappingOf(this.#hub).scopes.of([filter]);
  }

  /** In a cluster, waits until this node's offsets and index include every acknowledged message of the scope. */
  prepareSubscription(scope: Scope): Promise<void> | undefined {
    return this.#indexing.prepare?.(scope);
  }

  /** Opens a view of the filter's messages that are readable in the log now. The caller must close it. */
  snapshot(filter: string, indexVersion?: number): RetainedSnapshot {
    return this.#table.snapshots.open(this.#indexing.backlog(this.scopeOf(filter), indexVersion));
  }

  /** Topics that match a filter, exact or with wildcards. */
  walk(filter: string, includesDollarTopics = false): TopicWalk {
    return this.#table.index.walk(filter, includesDollarTopics);
  }

  /** Starts a scan of all messages in log order. Returns undefined if some cannot be written to that log. */
  async scan(): Promise<TableScan | undefined> {
    return (await this.#table.writeBack()) === undefined ? this.#table.scan() : undefined;
  }

  /** Reads the next messages of a scan. Rejects if the log cannot be read. */
  scanNext(
    scan: TableScan,
    select: (topic: RetainedTopic, name: string) => RetainedTopic | undefined,
    filter?: string,
  ): Promise<MatchedMessage[]> {
    return this.#table.scanNext(scan, select, filter);
  }

  find(topic: string): RetainedTopic | undefined {
    return this.#table.index.find(topic);
  }

  nameOf(topic: RetainedTopic): string {
    return this.#table.index.nameOf(topic);
  }

  /** Durably deletes messages and returns their count. Skips topics with a write in flight. Never rejects. */
  async delete(topics: readonly string[]): Promise<number | AppendRejected> {
    const changes = topics
      .filter((topic) => this.#table.index.find(topic) !== undefined && !this.#table.isWriting(topic))
      .map((topic) => this.#deletionOf(topic));
    return (await this.store(changes)) ?? changes.length;
  }

  store(changes: readonly RetainedChange[]): Promise<undefined | AppendRejected> {
    return this.#indexing.store(changes);
  }

  /** Whether the topic's message is marked, because a later record has followed it. */
  isSuperseded(topic: string, { sourceOffset, stamp }: RetainedEntry): boolean {
    const mark = this.#table.superseded.get(topic);
    return mark?.sourceOffset === sourceOffset && mark.stamp === stamp;
  }

  /** The stamp keeps an earlier message from taking the place of the deleted one. */
  #deletionOf(topic: string): RetainedChange {
    return { topic, value: null, stamp: this.find(topic)?.entry?.stamp };
  }

  /** Returns undefined if the message was removed or may be outdated. Rejects if the log cannot be read. */
  read(topic: RetainedTopic): Promise<StoredMessage | undefined> {
    const { entry } = topic;
    return entry && this.#indexing.isOutdated?.(entry.source)
      ? Promise.resolve(undefined)
      : this.#table.read(topic);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#sweepTimer?.cancel();
    await this.#indexing.close();
    this.#table.close();
  }

  #isKnown(topic: string): boolean {
    if (this.#table.hasMessageOrWrite(topic)) return true;
    for (const { topics, uncountedTopics } of this.#uncountedBatches)
      for (const pending of uncountedTopics.splice(0)) topics.push(this.#pendingByTopic.add(pending));
    this.#uncountedBatches.clear();
    return this.#pendingByTopic.has(topic);
  }

  /** The node of an MQTT publisher has checked its user's share. Other records name no user, and share one. */
  #hasRoomFor(topic: string, isFromMqtt: boolean): boolean {
    if (this.#isKnown(topic)) return true;
    const charge = { owner: undefined, count: 1, indexBytes: indexBytesOf(topic), storedBytes: 0 };
    const mayUseReserve = isFromMqtt || !this.#hub.access.enforced;
    return this.#table.index.usage.refusal(charge, this.#limits, mayUseReserve) === undefined;
  }

  /** Returns the table change for the cursor's current record, if any. */
  #toTableChange(cursor: RecordCursor, tailer: RetainedTailer): RetainedChange | RetainedUpdate | undefined {
    const message = this.#message;
    const match = this.#topics.match(cursor, tailer.name);
    message.read(cursor, match.encodedTopic, this.#hub.clock);
    if (!message.retain || !match.delivers || match.ignoresRetain) return undefined;
    const { topic } = match;
    const { offset: sourceOffset, arrivalStamp: stamp } = cursor;
    const { receivedAtMs: timestampMs } = message;
    if (this.#isAlreadyApplied(topic, cursor, timestampMs, tailer)) return undefined;
    this.#noteReplayed(topic, stamp, timestampMs, tailer);
    const defersFlush = message.qos === 0 || tailer.partition.isFlushRelaxed === true;
    const isExpired =
      message.remainingMs <= 0 && ageMs(this.#hub.clock, timestampMs) >= message.expirySeconds * 1000;
    // An empty payload clears the topic [MQTT-3.3.1-6], and so does an expired message.
    if (message.payloadStart === message.payloadEnd || isExpired)
      return { topic, value: null, stamp, defersFlush };
    message.buildProperties(cursor);
    const { propertiesLength } = message;
    const properties =
      propertiesLength === 0 ? NO_PROPERTIES : message.properties.subarray(0, propertiesLength);
    if (message.expiryAt >= 0) properties.writeUInt32BE(message.expirySeconds, message.expiryAt);
    const payload = message.payload.subarray(message.payloadStart, message.payloadEnd);
    const { clientId } = message;
    const owner = this.#hub.access.enforced ? readUser(cursor) : undefined;
    // On a single node, a replayed publish may have been acknowledged without a copy, and under higher limits.
    const wasAdmitted =
      clientId !== undefined &&
      cursor.offset < tailer.recoveryEnd &&
      this.#hub.cluster.multiNode === undefined;
    const isTooLarge = properties.length + payload.length > this.#limits.retainedSizeMax;
    const isRefused = !wasAdmitted && (isTooLarge || !this.#hasRoomFor(topic, clientId !== undefined));
    this.#markCommand(topic, cursor, tailer, isRefused);
    if (isRefused) {
      this.#reportNotRetained(topic);
      return undefined;
    }
    const { source } = tailer;
    const value = encodeRetained({
      qos: message.qos,
      expiryAt: message.expiryAt,
      timestampMs,
      source,
      sourceOffset,
      clientId,
      properties,
      payload,
    });
    // An update may stay in memory with its record as the durable copy, which a log with a relaxed flush can lose.
    if (tailer.partition.isFlushRelaxed || (message.qos === 0 && tailer.partition.defersQos0Flush))
      return { topic, value, owner, stamp, defersFlush };
    const expiresAtMs =
      message.expiryAt < 0 ? Number.POSITIVE_INFINITY : timestampMs + message.expirySeconds * 1000;
    return { topic, value, owner, stamp, defersFlush, source, sourceOffset, timestampMs, expiresAtMs };
  }

  /** A replay can retain a command that was refused before, and a log that lost its tail reuses offsets. */
  #markCommand(topic: string, cursor: RecordCursor, tailer: RetainedTailer, isRefused: boolean): void {
    const { offset, arrivalStamp: stamp } = cursor;
    if (this.#table.unretained.includes(tailer.source, offset) === isRefused) return;
    // The command was decided before the crash. If it was retained and cleared, its room may have been taken since.
    if (offset < tailer.recoveryEnd && this.#table.isOutdated({ topic, stamp })) return;
    if (!isRefused || deviceTopicsOf(this.#hub.settings).isCommand(topic)) tailer.mark(offset, isRefused);
  }

  #noteReplayed(topic: string, stamp: number, timestampMs: number, { source }: RetainedTailer): void {
    const changes = this.#replayedChanges;
    if (changes !== undefined && (changes.size < REPLAYED_TOPICS_MAX || changes.has(topic)))
      changes.set(topic, { source, stamp, timestampMs });
  }

  /** Whether recovery should skip this record, because the table already has it or a later message for its topic. */
  #isAlreadyApplied(
    topic: string,
    { offset, arrivalStamp }: RecordCursor,
    timestampMs: number,
    { source, recoveryEnd }: RetainedTailer,
  ): boolean {
    if (offset >= recoveryEnd) return false;
    const { clock } = this.#hub;
    const isLater = (other: Pick<RetainedEntry, 'stamp' | 'timestampMs'>) =>
      other.stamp > 0 && arrivalStamp > 0
        ? other.stamp >= arrivalStamp
        : correctedMs(clock, other.timestampMs) > correctedMs(clock, timestampMs);
    const replayed = this.#replayedChanges?.get(topic);
    if (replayed !== undefined && replayed.source !== source && isLater(replayed)) return true;
    const entry = this.#table.index.find(topic)?.entry;
    if (entry === undefined) return false;
    return entry.source === source ? entry.sourceOffset >= offset : isLater(entry);
  }

  /** Applies only to records from other protocols. MQTT publishes are checked before they are appended. */
  #reportNotRetained(topic: string): void {
    this.#counters.retainedRefused++;
    this.#hub.log.warn('mqtt-not-retained', { topic, reason: 'retained message limit exceeded' });
  }

  #scheduleSweep(): void {
    if (this.#closed) return;
    this.#sweepTimer = this.#hub.clock.setTimer(SWEEP_INTERVAL_MS, () => {
      this.#pendingByTopic.dropIdle();
      this.#table.dropIdleCounts();
      void Promise.all([this.#removeExpired(), this.#removeObsoleteMarks()]).then(() =>
        this.#scheduleSweep(),
      ); // never rejects
    });
  }

  /** The next sweep retries a failure. */
  async #removeObsoleteMarks(): Promise<void> {
    const changes = await this.#table.unretained.obsolete((key) => this.#table.leads(key));
    if (changes.length > 0 && !this.#closed) await this.store(changes);
  }

  async #removeExpired(): Promise<void> {
    const changes: RetainedChange[] = [];
    for (const topic of this.#table.index.expired(this.#hub.clock)) {
      // A tombstone would land after the write in flight and delete the new message.
      if (this.#table.isWriting(topic) || !this.#table.leads(topic)) continue;
      changes.push(this.#deletionOf(topic));
      if (changes.length === SWEEP_TOPICS_MAX) break;
    }
    // The next sweep retries a failure. Expired messages are never delivered.
    if (changes.length > 0) await this.#table.write(changes);
  }
}
