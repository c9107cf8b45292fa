// Tails one partition and copies its retained records (MQTT RETAIN, or the header `mqtt.retain: 1`) to the table.
// Messages enter the table only this way, so log order decides which is retained, and recovery just resumes tailing.
import type {
  AppendRejected,
  Hub,
  Partition,
  Published,
  RecordCursor,
  RecordRange,
  TailerHandle,
} from '../../port/index.ts';
import type { KafkaTopicName } from '../mapping/reverse-mapping.ts';
import { ATTRIBUTE } from '../records/record-mapping.ts';
import type { Change } from './retained-table.ts';
import type { Source } from './topic-index.ts';

const READ_BYTES = 256 * 1024;
/** Exponential backoff for failed table writes. */
const RETRY_DELAY_MIN_MS = 100;
const RETRY_DELAY_MAX_MS = 10_000;

/** Once look-ahead has cleared this many topics, it stops until the open transaction ends. */
const CLEARED_AHEAD_MAX = 10_000;

/** Every retained record contains these bytes, as an attribute or header name. */
const NEEDLE = Buffer.from(ATTRIBUTE.RETAIN);

export interface RetainedTailerOptions {
  readonly hub: Hub;
  readonly cursor: RecordCursor;
  nameOf(kafkaTopic: string): KafkaTopicName;
  /** The same read limit that applies to the topic's subscribers. */
  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark';
  /** The source record of a topic's current retained message, if any. */
  retainedFrom(topic: string): { readonly source: Source; readonly sourceOffset: number } | undefined;
  /** The table change for the cursor's current record, if any. */
  changeOf(cursor: RecordCursor, tailer: RetainedTailer): Change | undefined;
  write(changes: readonly Change[]): Promise<undefined | AppendRejected>;
  /** Called when there are new records to process. */
  onBehind(tailer: RetainedTailer): void;
  /** Called when the position has advanced by `bytes`. */
  onMoved(tailer: RetainedTailer, bytes: number): void;
}

interface Waiter {
  readonly offset: number;
  resolve(result: Published | AppendRejected): void;
}

interface PendingWrite {
  readonly nextOffset: number;
  readonly isAhead: boolean;
  readonly topics: ReadonlySet<string>;
}

export class RetainedTailer {
  readonly partition: Partition;
  readonly source: Source;
  /** The high watermark at startup. Records below it may already be in the table. */
  readonly recoveryEnd: number;
  readonly #options: RetainedTailerOptions;
  readonly #visibility: 'lastStable' | 'highWatermark';
  readonly #stopListening: () => void;
  #position: number;
  /** The partition's size at the last skip. */
  #byteSize: number;
  #tailer: TailerHandle | undefined;
  #waiters: Waiter[] = [];
  /** The range being processed. The next range waits for it, in order to see its changes. */
  #processing: Promise<void> | undefined;
  /** The look-ahead tailer, which reads past an open transaction up to the high watermark. */
  #ahead: TailerHandle | undefined;
  /** All non-transactional records below this offset have been processed. */
  #aheadPosition = 0;
  /** Topics cleared by look-ahead, with the offset of the clearing record. */
  readonly #clearedAhead = new Map<string, number>();
  #pendingWrite: PendingWrite | undefined;
  #progressWaiters: (() => void)[] = [];
  /** Set while table writes are failing. */
  #failure: AppendRejected | undefined;
  #wakeUp: (() => void) | undefined;
  #name: KafkaTopicName | undefined;
  #closed = false;

  constructor(partition: Partition, source: Source, fromOffset: number, options: RetainedTailerOptions) {
    this.partition = partition;
    this.source = source;
    this.recoveryEnd = partition.highWatermark;
    this.#options = options;
    this.#visibility = options.visibilityOf(partition.topic);
    this.#position = fromOffset;
    this.#byteSize = partition.byteSize;
    this.#stopListening = partition.onAdvance(() => this.#advance());
    this.#advance();
  }

  /** Created lazily, since most partitions have no retained records. */
  get name(): KafkaTopicName {
    this.#name ??= this.#options.nameOf(this.partition.topic);
    return this.#name;
  }

  /** All records below this offset are reflected in the table. */
  get position(): number {
    return this.#position;
  }

  /** Whether subscribers may have received records that the table does not reflect yet. */
  get isBehind(): boolean {
    return !this.#closed && !this.partition.deleted && this.#reached < this.#end;
  }

  /** Whether a newer message for the topic may have been delivered; undefined if unknown until {@link nextProgress}. */
  isNewer(topic: string): boolean | undefined {
    if (!this.isBehind) return false;
    const pendingWrite = this.#pendingWrite;
    if (pendingWrite?.topics.has(topic) === true) return true;
    // Do not make the caller wait while failing writes block progress.
    return this.#failure !== undefined || this.#reachedWith(pendingWrite) >= this.#end ? false : undefined;
  }

  /** Resolves when the tailer makes progress, fails or closes. */
  nextProgress(): Promise<void> {
    if (!this.isBehind) return Promise.resolve();
    return new Promise((resolve) => this.#progressWaiters.push(resolve));
  }

  /** Resolves when the record at `offset` has been processed, or with the failure. Never rejects. */
  reached(offset: number): Promise<Published | AppendRejected> {
    if (offset < this.#reached) return Promise.resolve(DONE);
    if (this.#failure !== undefined) return Promise.resolve(this.#failure);
    if (this.#closed) return Promise.resolve(CLOSED);
    return new Promise((resolve) => this.#waiters.push({ offset, resolve }));
  }

  /** Resolves when all currently readable records have been processed, or on failure. */
  settled(): Promise<unknown> {
    return this.reached(this.#end - 1);
  }

  get #end(): number {
    const { lastStableOffset, highWatermark } = this.partition;
    return this.#canLookAhead || this.#visibility === 'highWatermark' ? highWatermark : lastStableOffset;
  }

  get #canLookAhead(): boolean {
    return this.#visibility === 'lastStable' && this.#clearedAhead.size < CLEARED_AHEAD_MAX;
  }

  /** All readable records below this offset have been processed. */
  get #reached(): number {
    return this.#reachedWith(undefined);
  }

  /** The value `#reached` will have once the pending write completes. */
  #reachedWith(pendingWrite: PendingWrite | undefined): number {
    const position = pendingWrite?.isAhead === false ? pendingWrite.nextOffset : this.#position;
    const ahead = pendingWrite?.isAhead === true ? pendingWrite.nextOffset : this.#aheadPosition;
    return position < this.partition.lastStableOffset ? position : Math.max(position, ahead);
  }

  close(): void {
    this.#closed = true;
    this.#stopListening();
    this.#tailer?.close();
    this.#ahead?.close();
    this.#wakeUp?.();
    this.#failWaiters(CLOSED);
  }

  /** Starts reading on demand, so that an idle partition costs only a listener. */
  #advance(): void {
    if (this.#closed || this.partition.deleted || this.#position >= this.partition.highWatermark) return;
    if (this.#skipUnmarked()) return;
    this.#options.onBehind(this);
    this.#tailer ??= this.#startTailer(this.#visibility, this.#position);
    const { lastStableOffset, highWatermark } = this.partition;
    if (lastStableOffset < highWatermark && this.#canLookAhead)
      this.#ahead ??= this.#startTailer(
        'highWatermark',
        Math.max(lastStableOffset, this.#position, this.#aheadPosition),
      );
  }

  /** Advances without reading if no new record is marked as retained, which is the common case. */
  #skipUnmarked(): boolean {
    const { markedEnd, lastStableOffset, highWatermark, byteSize } = this.partition;
    if (markedEnd > this.#position || this.#processing !== undefined) return false;
    this.#tailer?.close();
    this.#tailer = undefined;
    this.#stopAhead();
    const bytes = Math.max(0, byteSize - this.#byteSize);
    this.#byteSize = byteSize;
    const end = this.#visibility === 'highWatermark' ? highWatermark : lastStableOffset;
    if (this.#canLookAhead && end < highWatermark) this.#moveAheadTo(highWatermark);
    if (this.#position < end) this.#moveTo(end, bytes);
    return true;
  }

  #startTailer(visibility: 'lastStable' | 'highWatermark', fromOffset: number): TailerHandle {
    const isAhead = visibility !== this.#visibility;
    return this.#options.hub.follow(this.partition, {
      fromOffset,
      maxBytes: READ_BYTES,
      visibility,
      onRange: (range) => this.#serialize(() => this.#processRange(range, isAhead)),
      onSkip: (_from, to) => (isAhead ? undefined : this.#moveTo(to, 0)),
      onError: (_code, message) => this.#failWaiters({ refused: 'storage', message }),
    });
  }

  #serialize(task: () => undefined | Promise<void>): undefined | Promise<void> {
    const result = this.#processing === undefined ? task() : this.#processing.then(task, task);
    if (result === undefined) return undefined;
    const processing = result.finally(() => {
      if (this.#processing === processing) this.#processing = undefined;
    });
    this.#processing = processing;
    return processing;
  }

  #processRange(range: RecordRange, isAhead: boolean): undefined | Promise<void> {
    if (this.#closed) return undefined;
    const changes = this.#changesIn(range, isAhead);
    if (changes.length === 0) {
      this.#finish(range, isAhead);
      return undefined;
    }
    const topics = new Set(changes.map(({ topic }) => topic));
    this.#pendingWrite = { nextOffset: range.nextOffset, isAhead, topics };
    this.#notifyProgress();
    return this.#write(changes, range, isAhead);
  }

  #notifyProgress(): void {
    if (this.#progressWaiters.length === 0) return;
    const waiting = this.#progressWaiters;
    this.#progressWaiters = [];
    for (const resolve of waiting) resolve();
  }

  #finish(range: RecordRange, isAhead: boolean): void {
    const { start, end, nextOffset } = range;
    range.release?.();
    this.#pendingWrite = undefined;
    if (isAhead) this.#moveAheadTo(nextOffset);
    else this.#moveTo(nextOffset, end - start);
  }

  /** Returns the last change for each topic in the range. */
  #changesIn(range: RecordRange, isAhead: boolean): readonly Change[] {
    const { bytes, start, end } = range;
    // A byte search rules out most ranges without decoding them.
    if (bytes.subarray(start, end).indexOf(NEEDLE) < 0) return NONE;
    const { cursor } = this.#options;
    const changes = new Map<string, Change>();
    cursor.reset(range);
    while (cursor.nextBatch()) {
      if (cursor.batchIsControl || cursor.batchLastOffset < this.#position) continue;
      const isProcessed = cursor.batchLastOffset < this.#aheadPosition;
      if (cursor.batchIsTransactional ? isAhead : isProcessed) continue;
      while (cursor.nextRecord()) {
        if (cursor.offset < this.#position) continue;
        const change = this.#options.changeOf(cursor, this);
        if (change === undefined || this.#isSuperseded(change.topic, cursor.offset)) continue;
        changes.set(change.topic, change);
        if (isAhead && change.value === null) this.#clearedAhead.set(change.topic, cursor.offset);
      }
    }
    return [...changes.values()];
  }

  /** Whether look-ahead applied a later record for the topic while this record's transaction was open. */
  #isSuperseded(topic: string, offset: number): boolean {
    if (offset >= this.#aheadPosition) return false;
    const entry = this.#options.retainedFrom(topic);
    const isLater = entry?.source === this.source && entry.sourceOffset > offset;
    return isLater || (this.#clearedAhead.get(topic) ?? -1) > offset;
  }

  /** Retries until the write succeeds. No further range is read in the meantime. */
  async #write(changes: readonly Change[], range: RecordRange, isAhead: boolean): Promise<void> {
    for (let delayMs = RETRY_DELAY_MIN_MS; ; delayMs = Math.min(delayMs * 2, RETRY_DELAY_MAX_MS)) {
      const failure = await this.#options.write(changes);
      if (failure === undefined) break;
      if (this.#closed) return;
      if (this.#failure === undefined) {
        const { topic, partition } = this.partition;
        this.#options.hub.log.error('mqtt-retained-not-written', { topic, partition, ...failure });
      }
      this.#failure = failure;
      this.#failWaiters(failure);
      await this.#delay(delayMs);
      if (this.#closed) return;
    }
    this.#failure = undefined;
    this.#finish(range, isAhead);
  }

  #delay(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.hub.clock.setTimer(delayMs, resolve);
      this.#wakeUp = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  #moveTo(position: number, bytes: number): void {
    this.#position = position;
    for (const [topic, offset] of this.#clearedAhead) if (offset < position) this.#clearedAhead.delete(topic);
    if (position >= this.#aheadPosition && position >= this.partition.highWatermark) this.#stopAhead();
    this.#options.onMoved(this, bytes);
    this.#resolveWaiters();
  }

  #moveAheadTo(position: number): void {
    this.#aheadPosition = position;
    if (!this.#canLookAhead) this.#stopAhead();
    this.#options.onMoved(this, 0);
    this.#resolveWaiters();
  }

  /** `#advance` restarts look-ahead when it next finds an open transaction. */
  #stopAhead(): void {
    this.#ahead?.close();
    this.#ahead = undefined;
  }

  #resolveWaiters(): void {
    this.#notifyProgress();
    if (this.#waiters.length === 0) return;
    const end = this.#reached;
    const reached = this.#waiters.filter(({ offset }) => offset < end);
    this.#waiters = this.#waiters.filter(({ offset }) => offset >= end);
    for (const { resolve } of reached) resolve(DONE);
  }

  #failWaiters(failure: AppendRejected): void {
    this.#notifyProgress();
    for (const { resolve } of this.#waiters.splice(0)) resolve(failure);
  }
}

const DONE: Published = {};
const CLOSED: AppendRejected = { refused: 'unknown-topic', message: 'The partition was deleted or closed' };
const NONE: readonly Change[] = [];
