// An in-memory hub for MQTT front-end tests. Records use the real storage encoding; the test controls flushes, time and
// rejections. test/protocols/port-contract.test.ts keeps it in agreement with the real hub.

import { HubMapping } from '../../protocols/mapping/hub-mapping.ts';
import { Mappings } from '../../protocols/mapping/mappings.ts';
import type {
  Access,
  AppendRejected,
  Hub,
  Partition,
  Published,
  ReadOptions,
  ReadRejected,
  ReadResult,
  RecordRange,
  RecordsDeleted,
  RecordWriter,
  StateTable,
  StateTableOptions,
  TailerHandle,
  TimestampedOffset,
  TopicChangeKind,
  TopicError,
  Topics,
  TopicView,
} from '../../protocols/port/index.ts';
import { illegalTopicName, isReservedTopicName } from '../../src/config/definitions/topic-names.ts';
import { LazyQueues } from '../../src/features/queues/queues.ts';
import type { HubPartition } from '../../src/hub/partition.ts';
import { ReadyTailers } from '../../src/hub/ready-tailers.ts';
import { SECURITY_DISABLED } from '../../src/hub/security-disabled.ts';
import { Tailer, type TailerOptions } from '../../src/hub/tailer.ts';
import { withinDatabase } from '../../src/topic-index/row-store.ts';
import { HubTopicIndex } from '../../src/topic-index/topic-index.ts';
import { Histogram } from '../../storage/base/histogram.ts';
import { createMemoryBudget } from '../../storage/base/memory-budget.ts';
import { partitionOfKey } from '../../storage/base/murmur2.ts';
import { Chunk } from '../../storage/cache/tail-cache.ts';
import { ArrivalClock } from '../../storage/clock/arrival-clock.ts';
import { BatchCursor } from '../../storage/format/batch-cursor.ts';
import { BatchWriter } from '../../storage/write/batch-writer.ts';
import { TestLog } from '../src/hub/test-log.ts';
import { TestClock } from './clocks.ts';
import { FakeStateLog, openFakeStateTable } from './fake-state-table.ts';
import { MemoryIndex } from './store-fixture.ts';

interface Pending {
  readonly promise: Promise<Published | AppendRejected>;
  settle(result: Published | AppendRejected): void;
}

export class FakePartition implements Partition {
  readonly confirmLeadership = async () => true;
  readonly isLeader = true;
  readonly isEpochCommitted = true;
  readonly hasKnownEnd = true;
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly leaderEpoch = 0;
  deleted = false;
  logStartOffset = 0;
  highWatermark = 0;
  byteSize = 0;
  diskBytes = 0;
  segmentCount = 1;
  markedEnd = 0;
  readonly compactionCount = 0;
  /** If set, every publish is rejected with this result. */
  rejection: AppendRejected | undefined;
  readonly firstUnstableOffset = Number.POSITIVE_INFINITY;
  /** A view of the offsets. As with a real log, truncation replaces it. */
  log = Object.create(this);
  reads = 0;
  unreadable = false;
  /** Delays only the next read. */
  nextReadWaitsFor: Promise<void> | undefined;
  readonly #hub: FakeHub;
  /** One batch per record. */
  readonly #batches: Buffer[] = [];
  readonly #listeners = new Set<() => void>();
  readonly #arrivalListeners = new Set<Parameters<Partition['onArrival']>[0]>();
  /** False stores records without arrival stamps, as earlier releases did. */
  isStamping = true;
  #pending: Pending | undefined;

  constructor(hub: FakeHub, topic: string, topicId: string, partition: number) {
    this.#hub = hub;
    this.topic = topic;
    this.topicId = topicId;
    this.partition = partition;
  }

  get logEndOffset(): number {
    return this.#batches.length;
  }

  get pendingEnd(): number {
    return this.#batches.length;
  }

  get lastStableOffset(): number {
    return this.highWatermark;
  }

  endOfEpoch(): never {
    throw new Error('not implemented in FakeHub');
  }

  producers(): never {
    throw new Error('not implemented in FakeHub');
  }

  segments(): never {
    throw new Error('not implemented in FakeHub');
  }

  positionOf(): never {
    throw new Error('not implemented in FakeHub');
  }

  endTransaction(): never {
    throw new Error('not implemented in FakeHub');
  }

  transactionStart(): never {
    throw new Error('not implemented in FakeHub');
  }

  publish(fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected> {
    if (this.deleted) return Promise.resolve({ refused: 'unknown-topic', message: 'deleted' });
    if (this.rejection) return Promise.resolve(this.rejection);
    const offset = this.#batches.length;
    const stamp = this.isStamping ? this.#hub.arrivals.shared() : 0;
    const encoded = encodeBatch(offset, (writer) => {
      writer.stamp = stamp;
      fill(writer);
      if (writer.isMarked) this.markedEnd = offset + 1;
    });
    this.#batches.push(encoded);
    if (this.#pending === undefined)
      for (const listener of this.#arrivalListeners) listener({ offset, stamp });
    this.#pending ??= newPending();
    if (this.#hub.flushMode === 'immediate') queueMicrotask(() => this.flush());
    return this.#pending.promise;
  }

  /** Marks all pending records as durable and acknowledges them. */
  flush(): void {
    const pending = this.#pending;
    if (pending === undefined) return;
    this.#pending = undefined;
    this.#hub.arrivals.advance();
    this.highWatermark = this.#batches.length;
    this.#notify();
    pending.settle({});
  }

  /** Discards and rejects all pending records. */
  fail(refused: AppendRejected): void {
    const pending = this.#pending;
    this.#pending = undefined;
    this.#batches.length = this.highWatermark;
    for (const listener of this.#arrivalListeners) listener(undefined);
    pending?.settle(refused);
  }

  /** Drops readable records, as when a log with a relaxed flush reopens without its tail. */
  loseFrom(offset: number): void {
    this.#batches.length = offset;
    this.highWatermark = offset;
    this.markedEnd = offset;
    this.log = Object.create(this);
    this.#notify();
  }

  async deleteRecords(beforeOffset: number): Promise<RecordsDeleted | ReadRejected> {
    if (beforeOffset < 0 || beforeOffset > this.highWatermark)
      return { refused: 'offset-out-of-range', message: `offset ${beforeOffset}` };
    if (beforeOffset > this.logStartOffset) {
      this.logStartOffset = beforeOffset;
      this.#notify();
    }
    return { logStartOffset: this.logStartOffset };
  }

  async readInThread(): Promise<undefined> {}

  async read({ offset, maxBytes }: ReadOptions): Promise<ReadResult> {
    this.reads++;
    const barrier = this.nextReadWaitsFor;
    this.nextReadWaitsFor = undefined;
    if (barrier !== undefined) await barrier;
    if (this.deleted) return { refused: 'unknown-topic', message: 'deleted' };
    if (this.unreadable) return { refused: 'storage', message: 'a bad sector' };
    if (offset < this.logStartOffset || offset > this.highWatermark) {
      return { refused: 'offset-out-of-range', message: `offset ${offset}` };
    }
    return this.rangeFrom(offset, maxBytes);
  }

  readLocal(options: ReadOptions): Promise<ReadResult> {
    return this.read(options);
  }

  /** Misses whenever {@link read} would wait or fail. */
  readCached(offset: number, maxBytes: number): RecordRange | undefined {
    if (this.nextReadWaitsFor !== undefined || this.deleted || this.unreadable) return undefined;
    if (offset < this.logStartOffset || offset >= this.highWatermark) return undefined;
    this.reads++;
    return this.rangeFrom(offset, maxBytes);
  }

  rangeFrom(offset: number, maxBytes: number): RecordRange {
    let end = offset;
    for (let bytes = 0; end < this.highWatermark; end++) {
      bytes += this.#batches[end]!.length;
      if (bytes > maxBytes && end > offset) break;
    }
    const bytes = Buffer.concat(this.#batches.slice(offset, end));
    return { bytes, start: 0, end: bytes.length, nextOffset: end };
  }

  delete(): void {
    this.deleted = true;
    this.#notify();
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) if (this.#listeners.has(listener)) listener();
  }

  onAdvance(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  onArrival(listener: Parameters<Partition['onArrival']>[0]): () => void {
    this.#arrivalListeners.add(listener);
    return () => this.#arrivalListeners.delete(listener);
  }

  append(): never {
    throw new Error('not implemented in FakeHub');
  }

  async offsetForTime(timestampMs: number): Promise<TimestampedOffset | undefined> {
    const cursor = new BatchCursor();
    cursor.reset(this.rangeFrom(this.logStartOffset, Number.POSITIVE_INFINITY));
    while (cursor.nextBatch()) {
      while (cursor.nextRecord()) {
        if (cursor.timestampMs < timestampMs) continue;
        return { offset: cursor.offset, timestampMs: cursor.timestampMs, leaderEpoch: 0 };
      }
    }
    return undefined;
  }

  mayBeSparse(): never {
    throw new Error('not implemented in FakeHub');
  }

  previewStart(): never {
    throw new Error('not implemented in FakeHub');
  }

  offsetOfMaxTimestamp(): never {
    throw new Error('not implemented in FakeHub');
  }
}

export class FakeHub implements Hub {
  readonly queues = new LazyQueues(this);
  readonly clock = new TestClock(1_700_000_000_000);
  readonly arrivals = new ArrivalClock(this.clock);
  readonly erasures = {
    versionOf() {},
    coversDelayed: () => false,
    withholds: () => false,
    onErased: () => () => {},
  };
  readonly commandCutoffs = { current: {}, async raise() {}, async noteUpgrade() {} };
  readonly log = new TestLog();
  readonly memory = createMemoryBudget(this.clock);
  readonly topics: FakeTopics;
  readonly mapping: HubMapping;
  readonly topicIndex: HubTopicIndex;
  readonly access: Access;
  readonly authenticator = SECURITY_DISABLED.authenticator;
  readonly users = SECURITY_DISABLED.users;
  readonly quotas = SECURITY_DISABLED.quotas;
  readonly rules: Hub['rules'] = {
    ...SECURITY_DISABLED.rules,
    explain: (_principal, operation, kind, name) => {
      if (!this.denied.has(`${operation} ${name}`)) return { allowed: true, reason: '' };
      const rule = { id: '', source: 'file', user: '*', effect: 'deny', prefixed: false } as const;
      return { allowed: false, reason: '', rule: { ...rule, operations: [operation], kind, name } };
    },
  };
  readonly random;
  /** Whether publishes are flushed automatically in a microtask, or manually by the test. */
  flushMode: 'immediate' | 'manual' = 'immediate';
  /** Denied operations, as `operation topic`. */
  readonly denied = new Set<string>();
  readonly #stateLogs = new Map<string, FakeStateLog>();
  #uuids = 0;

  constructor() {
    this.topics = new FakeTopics(this);
    this.mapping = new HubMapping(this, new Mappings(), { transact: async () => ({ outcome: 'applied' }) });
    this.topicIndex = new HubTopicIndex(this, withinDatabase(new MemoryIndex()));
    const { denied } = this;
    this.access = {
      ...SECURITY_DISABLED.access,
      get enforced() {
        return denied.size > 0;
      },
      get version() {
        return denied.size;
      },
      allowsMqtt: (_principal, operation, _mqttTopic, name) => !denied.has(`${operation} ${name}`),
      allows: (_principal, operation, _kind, name) => !this.denied.has(`${operation} ${name}`),
    };
    this.random = { uuid: () => `uuid-${++this.#uuids}`, below: () => 0 };
  }

  histogram(): Histogram {
    return new Histogram();
  }

  cursor(): BatchCursor {
    return new BatchCursor();
  }

  partitionFor(key: Uint8Array, partitions: number): number {
    return partitionOfKey(key, partitions);
  }

  publish(partition: Partition, fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected> {
    return asFake(partition).publish(fill);
  }

  /** Writes a record as a Kafka producer would, without source attributes. `undefined` means null. */
  produce(
    topic: string,
    record: {
      readonly key?: string | Buffer;
      readonly value?: string | Buffer;
      readonly headers?: readonly (readonly [string | Buffer, string | Buffer | undefined])[];
      readonly timestampMs?: number;
    },
  ): Promise<Published | AppendRejected> {
    const partition = this.topics.getOrCreate(topic).partitions[0] as FakePartition;
    return partition.publish((writer) => writeRecord(writer, this.clock.now(), record));
  }

  readonly #readyTailers = new ReadyTailers();

  follow(partition: Partition, options: TailerOptions): TailerHandle {
    const context = {
      ready: this.#readyTailers,
      clock: this.clock,
      log: this.log,
      onClosed: () => undefined,
    };
    return new Tailer(partition as HubPartition, options, context);
  }

  /** A single node, which has no `peers`. */
  readonly cluster = {} as Hub['cluster'];

  readonly settings = {} as Hub['settings'];

  readonly schemas = {} as Hub['schemas'];
  readonly validation = {} as Hub['validation'];

  keepElsewhere(): never {
    throw new Error('not implemented in FakeHub');
  }

  diskSpace(): never {
    throw new Error('not implemented in FakeHub');
  }

  async stateTable(options: StateTableOptions): Promise<StateTable> {
    return openFakeStateTable(this.stateLog(options.topic), options, () => this.clock.now());
  }

  /** Returns the backing log of a state table. */
  guardRemovals(): void {}

  stateLog(topic: string): FakeStateLog {
    const log = this.#stateLogs.get(topic) ?? new FakeStateLog();
    this.#stateLogs.set(topic, log);
    return log;
  }
}

type Change = { readonly kind: TopicChangeKind; readonly topic: TopicView };

export class FakeTopics implements Topics {
  partitions = 1;
  /** Applies to topics created afterwards. */
  maxMessageBytes = 1 << 20;
  /** If set, topic auto-creation fails with this error. */
  ensureError: TopicError | undefined;
  /** If set, topic auto-creation waits for this promise. */
  ensureBarrier: Promise<void> | undefined;
  ensureCalls = 0;
  readonly #hub: FakeHub;
  readonly #topics = new Map<string, TopicView>();
  readonly #usedIds = new Set<string>();
  readonly #listeners = new Set<(change: Change) => void>();

  constructor(hub: FakeHub) {
    this.#hub = hub;
  }

  get(name: string): TopicView | undefined {
    return this.#topics.get(name);
  }

  validatesNewTopic(): boolean {
    return false;
  }

  list(): readonly TopicView[] {
    return [...this.#topics.values()].sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  partition(name: string, partition: number): Partition | undefined {
    return this.#topics.get(name)?.partitions[partition];
  }

  declaredAt(): undefined {
    return undefined;
  }

  getOrCreate(name: string, internal = false): TopicView {
    const existing = this.#topics.get(name);
    if (existing) return existing;
    const topicId = this.#usedIds.has(`id-of-${name}`)
      ? `id-${this.#usedIds.size}-of-${name}`
      : `id-of-${name}`;
    this.#usedIds.add(topicId);
    const partitions = Array.from(
      { length: this.partitions },
      (_, index) => new FakePartition(this.#hub, name, topicId, index),
    );
    const config = { ...CONFIG, maxMessageBytes: this.maxMessageBytes };
    const topic: TopicView = { name, topicId, internal, partitions, config };
    this.#topics.set(name, topic);
    for (const listener of this.#listeners) listener({ kind: 'created', topic });
    return topic;
  }

  async ensure(name: string): Promise<TopicView | TopicError> {
    this.ensureCalls++;
    const message = illegalTopicName(name);
    if (message !== undefined) return { error: 'invalid-name', message };
    if (isReservedTopicName(name)) return { error: 'internal-topic', message: `${name} is reserved` };
    await this.ensureBarrier;
    return this.ensureError ?? this.getOrCreate(name);
  }

  async delete(name: string): Promise<undefined | TopicError> {
    const topic = this.#topics.get(name);
    this.#topics.delete(name);
    if (!topic) return { error: 'unknown-topic', message: `${name} does not exist` };
    for (const partition of topic.partitions) asFake(partition).delete();
    for (const listener of this.#listeners) listener({ kind: 'deleted', topic });
    return undefined;
  }

  onChange(listener: (change: Change) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  create(): never {
    throw new Error('not implemented in FakeHub');
  }

  getById(topicId: string): TopicView | undefined {
    return [...this.#topics.values()].find((topic) => topic.topicId === topicId);
  }

  describeConfig(): never {
    throw new Error('not implemented in FakeHub');
  }

  describeNewConfig(): never {
    throw new Error('not implemented in FakeHub');
  }

  alterConfig(): never {
    throw new Error('not implemented in FakeHub');
  }

  addPartitions(): never {
    throw new Error('not implemented in FakeHub');
  }

  autoCreateObstacle(): undefined {
    return undefined;
  }

  illegalName(name: string): string | undefined {
    return illegalTopicName(name);
  }
}

const CONFIG = {
  cleanupPolicy: 'delete',
  messageTimestampType: 'CreateTime',
  messageTimestampBeforeMaxMs: Number.POSITIVE_INFINITY,
  messageTimestampAfterMaxMs: Number.POSITIVE_INFINITY,
  minInsyncReplicas: 1,
} as const;

function asFake(partition: Partition): FakePartition {
  return partition as FakePartition;
}

function newPending(): Pending {
  let settle: (result: Published | AppendRejected) => void = () => undefined;
  const promise = new Promise<Published | AppendRejected>((resolve) => {
    settle = resolve;
  });
  return { promise, settle };
}

function encodeBatch(offset: number, fill: (writer: RecordWriter) => void): Buffer {
  const newChunk = (bytes: number) =>
    new Chunk(Buffer.alloc(Math.max(bytes, 4096)), { evict: () => undefined });
  const chunk = newChunk(0);
  const writer = new BatchWriter(chunk, newChunk);
  writer.begin(chunk, offset, 0, {});
  fill(writer);
  writer.finish();
  const { batchAt, byteLength } = writer;
  return Buffer.from(writer.chunk.bytes.subarray(batchAt, batchAt + byteLength));
}

export function writeRecord(
  writer: RecordWriter,
  nowMs: number,
  record: Parameters<FakeHub['produce']>[1],
): void {
  const bytesOf = (text: string | Buffer) => (typeof text === 'string' ? Buffer.from(text) : text);
  const key = record.key === undefined ? undefined : bytesOf(record.key);
  const value = record.value === undefined ? undefined : bytesOf(record.value);
  const headers = record.headers ?? [];
  const empty = Buffer.alloc(0);
  writer.startRecord(
    record.timestampMs ?? nowMs,
    key ?? empty,
    key ? 0 : -1,
    key ? key.length : -1,
    headers.length,
  );
  for (const [name, headerValue] of headers) {
    const nameBytes = bytesOf(name);
    const valueBytes = headerValue === undefined ? empty : bytesOf(headerValue);
    const both = Buffer.concat([nameBytes, valueBytes]);
    const isNull = headerValue === undefined;
    writer.header(both, 0, nameBytes.length, isNull ? -1 : nameBytes.length, isNull ? -1 : both.length);
  }
  writer.endRecord(value ?? empty, value ? 0 : -1, value ? value.length : -1, null);
}
