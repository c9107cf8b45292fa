// Reads the partitions of one Kafka topic forwards, indexes their Sparkplug births, and copies those to the state table.
import { createHash } from 'node:crypto';
import { routingOf } from '../../../../protocols/mapping/routing-headers.ts';
import { sparkplugMessage } from '../../../../protocols/mapping/sparkplug-topic.ts';
import type {
  Hub,
  Partition,
  RecordCursor,
  RecordRange,
  ValueHeader,
} from '../../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../../protocols/records/decoded-headers.ts';
import { readRanges } from '../../../../protocols/records/read-ranges.ts';
import { mapConcurrently } from '../../../../storage/base/concurrently.ts';
import { KeyedMutex } from '../../../../storage/base/keyed-mutex.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { BirthIndex, type IndexedBirth, type LogPosition } from './birth-index.ts';
import type {
  BirthChange,
  BirthKey,
  BirthListener,
  BirthTable,
  Progress,
  ProgressKey,
  StoredBirth,
} from './birth-table.ts';

const BIRTH_LEVEL = Buffer.from('BIRTH');
const WRITE_BYTES = 256 * 1024;
const LOOKUPS_AT_ONCE = 8;
const START: Progress = { offset: 0, leaderEpoch: -1, hasPrefixes: true };

export interface BirthServices {
  readonly hub: Hub;
  readonly table: BirthTable;
  /** See `reduceBirth`. */
  reduce(birth: Buffer): Promise<Buffer>;
  isFull(index: BirthIndex): boolean;
  onFull(): void;
  isClosed(): boolean;
}

export class TopicBirths implements BirthListener {
  readonly index = new BirthIndex();
  readonly #services: BirthServices;
  readonly #topicId: string;
  /** By partition. */
  readonly #scanned = new Map<number, Progress>();
  readonly #saved = new Map<number, Progress>();
  /** Stored births that have left the index, until their tombstones are written. */
  readonly #dropped = new Set<IndexedBirth>();
  /** By partition. The records below this offset may have been removed unread. */
  readonly #abandoned = new Map<number, number>();
  readonly #scans = new KeyedMutex();
  readonly #saves = new Semaphore(1);
  #hasWarned = false;

  constructor(services: BirthServices, topicId: string) {
    this.#services = services;
    this.#topicId = topicId;
  }

  savedOffset(partition: number): number {
    return this.#saved.get(partition)?.offset ?? 0;
  }

  /** Every birth below this offset is stored. */
  storedEnd(partition: number): number {
    return this.index
      .all()
      .filter((birth) => birth.partition === partition && birth.stateOffset === undefined)
      .reduce((end, { offset }) => Math.min(end, offset), this.#scanned.get(partition)?.offset ?? 0);
  }

  /** Call before records are removed although their births may not be stored. */
  abandon(partition: number, endOffset: number): void {
    this.#abandoned.set(partition, Math.max(endOffset, this.#abandoned.get(partition) ?? 0));
  }

  onBirth(
    [, , partition, offset, mqttTopic]: BirthKey,
    value: StoredBirth | null,
    stateOffset: number,
  ): void {
    const known = this.index.at(mqttTopic, partition, offset);
    if (known !== undefined && known.digest === value?.digest) {
      known.stateOffset = stateOffset;
      return;
    }
    // An unsaved birth at this offset was written after a truncation.
    if (value === null && known?.stateOffset === undefined) return;
    if (known !== undefined) this.index.delete(known);
    if (value === null) return;
    const { timestampMs, digest } = value;
    this.index.add({
      mqttTopic,
      partition,
      offset,
      timestampMs,
      digest,
      storedBytes: value.definitions.length,
      sourceOffset: offset,
      stateOffset,
    });
  }

  onProgress([, , partition]: ProgressKey, progress: Progress | null): void {
    if (progress === null) {
      this.#saved.delete(partition);
      return;
    }
    const isRewound = progress.offset < this.savedOffset(partition);
    this.#saved.set(partition, progress);
    const scanned = this.#scanned.get(partition);
    const isBetter =
      progress.offset > (scanned?.offset ?? 0) && (progress.hasPrefixes || !scanned?.hasPrefixes);
    if (isRewound || isBetter) this.#scanned.set(partition, progress);
  }

  /** Indexes the committed births below `endOffset`. Rejects if a read fails. */
  scan(log: Partition, endOffset = log.lastStableOffset): Promise<void> {
    const { partition } = log;
    const position = (): number => this.#scanned.get(partition)?.offset ?? 0;
    return this.#scans.run(String(partition), async () => {
      this.#rewindIfTruncated(log);
      if (this.#abandoned.has(partition)) await this.#services.table.sync();
      // An unread birth may have superseded any of the known ones.
      if (position() < (this.#abandoned.get(partition) ?? 0))
        for (const birth of this.index.all()) if (birth.partition === partition) this.#drop(birth);
      this.#abandoned.delete(partition);
      if (!(this.#scanned.get(partition) ?? START).hasPrefixes) this.#scanned.set(partition, START);
      if (position() < log.logStartOffset) {
        const offset = log.logStartOffset;
        // The node that removed these records has stored their births.
        await this.#services.table.sync();
        if (position() < offset) this.#scanned.set(partition, { ...START, offset });
      }
      for await (const range of readRanges(log, position(), Math.min(endOffset, log.lastStableOffset))) {
        if (this.#services.isClosed()) throw new Error('the node is shutting down');
        const leaderEpoch = await this.#indexRange(log, range);
        this.#scanned.set(partition, { ...START, offset: range.nextOffset, leaderEpoch });
      }
    });
  }

  /** The birth that describes the record. Rejects if a read fails. */
  async find(mqttTopic: string, record: LogPosition): Promise<IndexedBirth | undefined> {
    const birth = this.index.find(mqttTopic, record);
    if (birth?.timestampMs !== record.timestampMs || birth.partition === record.partition) return birth;
    const earlier = this.index.find(mqttTopic, { ...record, timestampMs: record.timestampMs - 1 });
    if (earlier === undefined || earlier.digest === birth.digest) return birth;
    // A backlog can deliver a device's last data and its rebirth within one millisecond.
    const stampOf = async (position: LogPosition) =>
      (await this.#read(position, (cursor) => cursor.arrivalStamp)) ?? 0;
    const stamp = await stampOf(record);
    return stamp > 0 && stamp < (await stampOf(birth)) ? earlier : birth;
  }

  /** Returns the reduced birth message, or undefined if it is lost. Rejects if a read fails. */
  async load(birth: IndexedBirth): Promise<Buffer | undefined> {
    const { table, reduce } = this.#services;
    const { partition, sourceOffset, stateOffset } = birth;
    const stored = stateOffset === undefined ? undefined : await table.read(stateOffset);
    const found =
      stored ??
      (await this.#read({ partition, offset: sourceOffset }, (cursor) => reduce(payloadOf(cursor))));
    if (found !== undefined) return found;
    // The birth may have been copied and removed meanwhile.
    await table.sync();
    return birth.stateOffset === stateOffset ? undefined : this.load(birth);
  }

  /** Returns undefined if the record has left the log. */
  async #read<Result>(
    { partition, offset }: Omit<LogPosition, 'timestampMs'>,
    use: (cursor: RecordCursor) => Result | Promise<Result>,
  ): Promise<Result | undefined> {
    const { hub } = this.#services;
    const log = hub.topics.getById(this.#topicId)?.partitions[partition];
    if (log === undefined) return undefined;
    const cursor = hub.cursor();
    for await (const range of readRanges(log, offset, offset + 1, { maxBytes: 1 }))
      for (cursor.reset(range); cursor.nextBatch();)
        while (cursor.nextRecord()) if (cursor.offset === offset) return await use(cursor);
    return undefined;
  }

  /** Stores the partition's new births, and then its progress. Rejects if that fails. */
  save(partition: number): Promise<void> {
    return this.#saves.run(async () => {
      const progress = this.#scanned.get(partition) ?? START;
      const isUnused = this.index.byteLength === 0 && this.#saved.size === 0;
      if (isUnused) return;
      const dropped = [...this.#dropped];
      await this.#write(dropped.map((birth) => [this.#keyOf(birth), null]));
      for (const birth of dropped) this.#dropped.delete(birth);
      await this.#write(this.#unsaved(partition, progress));
    });
  }

  /** Makes the topic known to every node, also after a restart. Rejects if that fails. */
  register(): Promise<void> {
    return this.#saves.run(async () => {
      if (this.#saved.size === 0) await this.#write([[['progress', this.#topicId, 0], START]]);
    });
  }

  /** Drops the superseded births whose data has left the log. A device's last birth also describes its future data. */
  async prune(partitions: readonly Partition[]): Promise<void> {
    const isRemoved = ({ partition, offset }: IndexedBirth) =>
      offset < (partitions[partition]?.logStartOffset ?? 0);
    if (this.index.superseded(isRemoved).length === 0) return;
    const firstTimes = await mapConcurrently(partitions, LOOKUPS_AT_ONCE, (log) =>
      log.offsetForTime(0, 'highWatermark').then(
        (first) => first?.timestampMs ?? (log.hasKnownEnd ? Number.POSITIVE_INFINITY : 0),
        () => 0,
      ),
    );
    const oldestMs = Math.min(...firstTimes);
    for (const birth of this.index.superseded((each) => isRemoved(each) && each.timestampMs <= oldestMs))
      this.#drop(birth);
  }

  /** Deletes the state of a deleted topic. */
  erase(): Promise<void> {
    return this.#saves.run(() => {
      for (const birth of this.index.all()) this.#drop(birth);
      return this.#write([
        ...[...this.#dropped].map((birth): BirthChange => [this.#keyOf(birth), null]),
        ...[...this.#saved.keys()].map(
          (partition): BirthChange => [['progress', this.#topicId, partition], null],
        ),
      ]);
    });
  }

  /** Returns the leader epoch of the last batch. */
  async #indexRange(log: Partition, range: RecordRange): Promise<number> {
    const { hub, reduce } = this.#services;
    const { partition } = log;
    const isOnlyPartition = hub.topics.getById(this.#topicId)?.partitions.length === 1;
    const mayHaveBirth = range.bytes.subarray(range.start, range.end).includes(BIRTH_LEVEL);
    const cursor = hub.cursor();
    for (cursor.reset(range); cursor.nextBatch();)
      while (mayHaveBirth && cursor.nextRecord()) {
        const mqttTopic = sparkplugTopicOf(hub, log, cursor);
        const { bytes, valueStart, valueEnd, offset, timestampMs } = cursor;
        if (sparkplugMessage(mqttTopic, bytes, valueStart, valueEnd)?.kind !== 'BIRTH') continue;
        const definitions = await reduce(payloadOf(cursor));
        const birth = {
          mqttTopic,
          partition,
          offset,
          timestampMs,
          digest: createHash('sha256').update(definitions).digest('base64'),
          storedBytes: 4 * Math.ceil(definitions.length / 3),
          sourceOffset: offset,
          stateOffset: undefined,
        };
        this.#add(log, birth, isOnlyPartition || cursor.keyStart >= 0);
      }
    return cursor.batchLeaderEpoch;
  }

  /** @param isInOrder false if the device's previous birth can be in a partition that has not been read yet */
  #add({ topic }: Partition, birth: IndexedBirth, isInOrder: boolean): void {
    const { index } = this;
    const { mqttTopic, partition, offset } = birth;
    if (index.at(mqttTopic, partition, offset) !== undefined) return;
    const previous = index.find(mqttTopic, birth);
    if (isInOrder && previous?.partition === partition && previous.digest === birth.digest) {
      previous.sourceOffset = offset;
      return;
    }
    const { storedBytes } = index;
    index.add(birth);
    // A full index must not grow, so a large birth can displace several small ones.
    do {
      const surplus = index.surplusOf(mqttTopic, this.#services.isFull(index));
      if (surplus === undefined) return;
      this.#drop(surplus);
      this.#services.onFull();
      if (!this.#hasWarned) this.#services.hub.log.warn('sparkplug-births-full', { topic });
      this.#hasWarned = true;
    } while (index.storedBytes > storedBytes);
  }

  #drop(birth: IndexedBirth): void {
    this.index.delete(birth);
    if (birth.stateOffset !== undefined) this.#dropped.add(birth);
  }

  /** A log that has lost its tail reuses offsets in a later epoch. Only its leader can tell that from lag. */
  #rewindIfTruncated(log: Partition): void {
    const scanned = this.#scanned.get(log.partition) ?? START;
    const { offset, leaderEpoch } = scanned;
    const end = log.isLeader && leaderEpoch >= 0 ? log.endOfEpoch(leaderEpoch) : undefined;
    if (end === undefined || end.endOffset >= offset) return;
    for (const birth of this.index.all()) {
      if (birth.partition !== log.partition) continue;
      if (birth.offset >= end.endOffset) this.#drop(birth);
      else if (birth.sourceOffset >= end.endOffset) birth.sourceOffset = birth.offset;
    }
    this.#scanned.set(log.partition, { ...scanned, offset: end.endOffset, leaderEpoch: end.leaderEpoch });
  }

  async *#unsaved(partition: number, progress: Progress): AsyncGenerator<BirthChange> {
    for (const birth of this.index.all()) {
      if (birth.partition !== partition || birth.stateOffset !== undefined) continue;
      const definitions = (await this.load(birth))?.toString('base64') ?? '';
      // A lost birth still supersedes the earlier ones, but its repetition must be indexed.
      const digest = definitions === '' ? '' : birth.digest;
      yield [this.#keyOf(birth), { timestampMs: birth.timestampMs, digest, definitions }];
    }
    const saved = this.#saved.get(partition) ?? START;
    if (progress.offset !== saved.offset || progress.hasPrefixes !== saved.hasPrefixes)
      yield [['progress', this.#topicId, partition], progress];
  }

  async #write(changes: Iterable<BirthChange> | AsyncIterable<BirthChange>): Promise<void> {
    const batch: BirthChange[] = [];
    let bytes = 0;
    for await (const change of changes) {
      batch.push(change);
      bytes += JSON.stringify(change).length;
      if (bytes < WRITE_BYTES) continue;
      await this.#services.table.write(batch.splice(0));
      bytes = 0;
    }
    await this.#services.table.write(batch);
  }

  #keyOf({ partition, offset, mqttTopic }: IndexedBirth): BirthKey {
    return ['birth', this.#topicId, partition, offset, mqttTopic];
  }
}

function payloadOf({ bytes, valueStart, valueEnd }: RecordCursor): Buffer {
  return bytes.subarray(valueStart, valueEnd);
}

/** A copy or a connector names the MQTT topic in a header or the key, whatever the Kafka topic. */
function sparkplugTopicOf({ mapping }: Hub, { topic, partition }: Partition, cursor: RecordCursor): string {
  const { by, messageTopic } = mapping.topicOf(cursor, topic, partition);
  if (by !== 'name') return messageTopic;
  const { bytes, keyStart, keyEnd } = cursor;
  const headers: ValueHeader[] = [];
  for (cursor.rewindHeaders(); headers.length < DECODED_HEADERS_MAX && cursor.nextHeader();)
    headers.push({
      name: bytes.subarray(cursor.nameStart, cursor.nameEnd),
      value: bytes.subarray(cursor.itemStart, cursor.itemEnd),
    });
  return (routingOf(headers).topics.at(-1) ?? bytes.subarray(keyStart, keyEnd)).toString();
}
