// Tails one partition and copies its retained records (MQTT RETAIN, or the header `mqtt.retain: 1`) to the table.
// Messages enter the table only this way, so recovery just resumes tailing.

import { backOffMs } from '../../../../storage/base/retry-timer.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import { ATTRIBUTE } from '../../../mapping/attribute-names.ts';
import type { KafkaTopicName } from '../../../mapping/reverse-mapping.ts';
import type {
  AppendRejected,
  Hub,
  Partition,
  Published,
  RecordCursor,
  RecordRange,
  TailerHandle,
} from '../../../port/index.ts';
import type { RetainedChange } from './retained-table.ts';
import type { SourcePartition } from './topic-index.ts';
import { unretainedOf } from './unretained-commands.ts';

const READ_BYTES = 256 * 1024;
const WRITE_BACK_OFF = { minMs: 100, maxMs: 10_000 };
/** How long one retry may delay requests. In a cluster, a write can take many seconds to fail. */
const RETRY_WAIT_MAX_MS = 1000;

/** Look-ahead (reading past an open transaction) pauses after clearing this many topics, until the transaction ends. */
const LOOK_AHEAD_CLEARS_MAX = 10_000;

/** Every retained record contains these bytes, as an attribute or header name. */
const RETAIN_NAME_BYTES = Buffer.from(ATTRIBUTE.RETAIN);

export interface RetainedTailerOptions {
  readonly hub: Hub;
  readonly cursor: RecordCursor;
  nameOf(partition: Partition): KafkaTopicName;
  /** The same read limit that applies to the topic's subscribers. */
  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark';
  /** The source record of a topic's current retained message, if any. */
  retainedFrom(
    topic: string,
  ): { readonly source: SourcePartition; readonly sourceOffset: number } | undefined;
  /** The table change for the cursor's current record, if any. */
  changeOf(cursor: RecordCursor, tailer: RetainedTailer): RetainedChange | undefined;
  /** @param nextPosition the tailer's position after these changes; undefined during look-ahead, or if more changes follow */
  write(
    changes: readonly RetainedChange[],
    nextPosition: number | undefined,
  ): Promise<undefined | AppendRejected>;
  /** Called when a log opens that could not be opened at startup, before any of its records is processed. */
  onOpened?(tailer: RetainedTailer): void;
  /** Called when there are new records to process. */
  onBehind(tailer: RetainedTailer): void;
  /** Called when the position has advanced by `bytes`. */
  onMoved(tailer: RetainedTailer, bytes: number): void;
}

interface Waiter {
  readonly offset: number;
  resolve(result: Published | AppendRejected): void;
}

export class RetainedTailer {
  readonly partition: Partition;
  readonly source: SourcePartition;
  /** The high watermark when the log was first open. Records below it may already be in the table. */
  recoveryEnd: number;
  readonly #options: RetainedTailerOptions;
  readonly #visibility: 'lastStable' | 'highWatermark';
  readonly #stopListening: () => void;
  #position: number;
  #hasOpened: boolean;
  /** The partition's size when `#skipUnmarked` last advanced, used to count the bytes skipped. */
  #byteSize: number;
  #tailer: TailerHandle | undefined;
  #waiters: Waiter[] = [];
  /** The range being processed. The next range waits for it, in order to see its changes. */
  #currentTask: Promise<void> | undefined;
  /** The look-ahead tailer, which reads past an open transaction up to the high watermark. */
  #lookAheadTailer: TailerHandle | undefined;
  /** All non-transactional records below this offset have been processed. */
  #lookAheadOffset = 0;
  /** Topics cleared by look-ahead, with the offset of the clearing record. Created on first use. */
  #clearedByLookAhead: Map<string, number> | undefined;
  /** The calls of {@link mark} for the range being read. */
  #marks: Map<number, boolean> | undefined;
  /** Set while table writes are failing. */
  #failure: AppendRejected | undefined;
  #cancelRetryDelay: (() => void) | undefined;
  #shortenRetryDelay: (() => void) | undefined;
  /** When requests stop waiting for the pending retry. Set by the first of them. */
  #retryDeadlineMs: number | undefined;
  #name: KafkaTopicName | undefined;
  /** Counts lost tails. A range that was read before the last one must not move the position. */
  #rewinds = 0;
  #closed = false;

  constructor(
    partition: Partition,
    source: SourcePartition,
    fromOffset: number,
    options: RetainedTailerOptions,
  ) {
    this.partition = partition;
    this.source = source;
    this.recoveryEnd = partition.highWatermark;
    this.#hasOpened = partition.openError === undefined;
    this.#options = options;
    this.#visibility = options.visibilityOf(partition.topic);
    this.#position = fromOffset;
    this.#byteSize = partition.byteSize;
    this.#stopListening = partition.onAdvance(() => this.#advance());
    this.#advance();
  }

  /** Created lazily, since most partitions have no retained records. */
  get name(): KafkaTopicName {
    this.#name ??= this.#options.nameOf(this.partition);
    return this.#name;
  }

  /** All records below this offset are reflected in the index. */
  get position(): number {
    return this.#position;
  }

  /** Stores whether a limit kept the command at `offset` from being retained. Only `changeOf` may call this. */
  mark(offset: number, isUnretained: boolean): void {
    this.#marks ??= new Map();
    this.#marks.set(offset, isUnretained);
  }

  /** Whether subscribers may have received records that the table does not reflect yet. */
  get isBehind(): boolean {
    return !this.#closed && !this.partition.deleted && this.#processedOffset() < this.#readableEndOffset();
  }

  /** Whether recovery has stopped although the records are readable, because the tailer is closed or cannot write. */
  get isRecoveryBlocked(): boolean {
    const isRecovering = this.#processedOffset() < Math.min(this.recoveryEnd, this.#readableEndOffset());
    return isRecovering && (this.#closed || this.#failure !== undefined);
  }

  /**
   * Resolves when the record at `offset`, by default the last readable one, has been processed, or with the failure.
   * A failed write is first retried early, because the fault may have ended. Never rejects.
   */
  waitForOffset(offset = this.#readableEndOffset() - 1): Promise<Published | AppendRejected> {
    if (this.#failure === undefined || !this.isBehind || offset < this.#processedOffset())
      return this.#waitUnlessFailing(offset);
    const { clock } = this.#options.hub;
    this.#retryDeadlineMs ??= clock.monotonic() + RETRY_WAIT_MAX_MS;
    const remainingMs = Math.ceil(this.#retryDeadlineMs - clock.monotonic());
    if (remainingMs <= 0) return Promise.resolve(this.#failure);
    const processed = this.#retryAndWait(offset);
    return withDeadline(clock, remainingMs, processed).then((result) =>
      result === 'deadline' ? (this.#failure ?? processed) : result,
    );
  }

  #waitUnlessFailing(offset: number): Promise<Published | AppendRejected> {
    if (offset < this.#processedOffset()) return Promise.resolve(SUCCESS);
    if (this.#failure !== undefined) return Promise.resolve(this.#failure);
    if (this.#closed) return Promise.resolve(PARTITION_CLOSED);
    return new Promise((resolve) => this.#waiters.push({ offset, resolve }));
  }

  /** Resolves when all currently readable records have been processed, or on failure. */
  settled(): Promise<Published | AppendRejected> {
    return this.#waitUnlessFailing(this.#readableEndOffset() - 1);
  }

  /** Like {@link settled}, but retries a failed write early and waits for the result, because the fault may have ended. */
  settledAfterRetry(): Promise<Published | AppendRejected> {
    if (this.#failure === undefined || !this.isBehind) return this.settled();
    return this.#retryAndWait(this.#readableEndOffset() - 1);
  }

  #retryAndWait(offset: number): Promise<Published | AppendRejected> {
    this.#shortenRetryDelay?.();
    return new Promise((resolve) => this.#waiters.push({ offset, resolve }));
  }

  #readableEndOffset(): number {
    const { lastStableOffset, highWatermark } = this.partition;
    return this.#canLookAhead() || this.#visibility === 'highWatermark' ? highWatermark : lastStableOffset;
  }

  #canLookAhead(): boolean {
    return this.#visibility === 'lastStable' && (this.#clearedByLookAhead?.size ?? 0) < LOOK_AHEAD_CLEARS_MAX;
  }

  /** All readable records below this offset have been processed. */
  #processedOffset(): number {
    const position = this.#position;
    return position < this.partition.lastStableOffset ? position : Math.max(position, this.#lookAheadOffset);
  }

  close(failure = PARTITION_CLOSED): void {
    this.#closed = true;
    this.#stopListening();
    this.#tailer?.close();
    this.#lookAheadTailer?.close();
    this.#cancelRetryDelay?.();
    this.#failWaiters(failure);
  }

  /** Starts reading on demand, so that an idle partition costs only a listener. */
  #advance(): void {
    if (this.#closed || this.partition.deleted) return;
    if (!this.#hasOpened) {
      if (this.partition.openError !== undefined) return;
      this.#hasOpened = true;
      this.recoveryEnd = this.partition.highWatermark;
      this.#options.onOpened?.(this);
    }
    if (Math.max(this.#position, this.#lookAheadOffset) > this.partition.logEndOffset) this.#rewind();
    if (this.#position >= this.partition.highWatermark || this.#skipUnmarked()) return;
    this.#options.onBehind(this);
    this.#tailer ??= this.#startTailer(this.#visibility, this.#position);
    const { lastStableOffset, highWatermark } = this.partition;
    if (lastStableOffset < highWatermark && this.#canLookAhead())
      this.#lookAheadTailer ??= this.#startTailer(
        'highWatermark',
        // Not the last stable offset: the main tailer may be below it, and skips what look-ahead has passed.
        Math.max(this.#position, this.#lookAheadOffset),
      );
  }

  /** A reopened log may have lost its unflushed tail. The position must not stay beyond its end. */
  #rewind(): void {
    const { isReplicated, openError, logEndOffset } = this.partition;
    // A replica that is behind will receive the same records again, and a log that is not open has no known end.
    if (isReplicated || openError !== undefined) return;
    this.#rewinds++;
    this.#tailer?.close();
    this.#tailer = undefined;
    this.#stopLookAhead();
    this.#keepClears(0, logEndOffset);
    for (const { offset, resolve } of this.#waiters) if (offset >= logEndOffset) resolve(RECORD_LOST);
    this.#waiters = this.#waiters.filter(({ offset }) => offset < logEndOffset);
    this.recoveryEnd = Math.min(this.recoveryEnd, logEndOffset);
    this.#lookAheadOffset = Math.min(this.#lookAheadOffset, logEndOffset);
    this.#moveTo(Math.min(this.#position, logEndOffset), 0);
  }

  /** Advances without reading if no new record is marked as retained, which is the common case. */
  #skipUnmarked(): boolean {
    const { markedEnd, lastStableOffset, highWatermark, byteSize } = this.partition;
    if (markedEnd > this.#position || this.#currentTask !== undefined) return false;
    this.#tailer?.close();
    this.#tailer = undefined;
    this.#stopLookAhead();
    const bytes = Math.max(0, byteSize - this.#byteSize);
    this.#byteSize = byteSize;
    const end = this.#visibility === 'highWatermark' ? highWatermark : lastStableOffset;
    if (this.#canLookAhead() && end < highWatermark) this.#moveLookAheadTo(highWatermark);
    if (this.#position < end) this.#moveTo(end, bytes);
    return true;
  }

  #startTailer(visibility: 'lastStable' | 'highWatermark', fromOffset: number): TailerHandle {
    const isLookAhead = visibility !== this.#visibility;
    const rewinds = this.#rewinds;
    return this.#options.hub.follow(this.partition, {
      fromOffset,
      maxBytes: READ_BYTES,
      visibility,
      onRange: (range) =>
        this.#serialize(() =>
          rewinds === this.#rewinds ? this.#processRange(range, isLookAhead) : undefined,
        ),
      onRewind: () => {
        this.#rewind();
        this.#advance();
      },
      onSkip: (_from, to) => (isLookAhead ? undefined : this.#moveTo(to, 0)),
      onError: (refusal, message) => {
        // A takeover closes this tailer next, and the waiters then ask the new leader.
        if (refusal === 'not-leader' && this.#options.hub.cluster.multiNode !== undefined) return;
        this.#failWaiters({ refused: 'storage', message });
      },
    });
  }

  #serialize(task: () => undefined | Promise<void>): undefined | Promise<void> {
    const result = this.#currentTask === undefined ? task() : this.#currentTask.then(task, task);
    if (result === undefined) return undefined;
    const processing = result.finally(() => {
      if (this.#currentTask === processing) this.#currentTask = undefined;
    });
    this.#currentTask = processing;
    return processing;
  }

  #processRange(range: RecordRange, isLookAhead: boolean): undefined | Promise<void> {
    if (this.#closed) return undefined;
    const changes = this.#changesIn(range, isLookAhead);
    const marks = this.#marks;
    this.#marks = undefined;
    if (changes.length === 0 && marks === undefined) {
      this.#finish(range, isLookAhead);
      return undefined;
    }
    return this.#write(changes, marks, range, isLookAhead);
  }

  #finish(range: RecordRange, isLookAhead: boolean): void {
    const { start, end, nextOffset } = range;
    range.release?.();
    if (isLookAhead) this.#moveLookAheadTo(nextOffset);
    else this.#moveTo(nextOffset, end - start);
  }

  /**
   * Returns each batch's last change of each topic, in log order. A subscription can start after any batch, and its
   * snapshot needs the value at that offset.
   */
  #changesIn(range: RecordRange, isLookAhead: boolean): readonly RetainedChange[] {
    const { bytes, start, end } = range;
    // A byte search rules out most ranges without decoding them.
    if (bytes.subarray(start, end).indexOf(RETAIN_NAME_BYTES) < 0) return NO_CHANGES;
    const { cursor } = this.#options;
    const allChanges: RetainedChange[] = [];
    cursor.reset(range);
    while (cursor.nextBatch()) {
      if (cursor.batchIsControl || cursor.batchLastOffset < this.#position) continue;
      const isProcessed = cursor.batchLastOffset < this.#lookAheadOffset;
      if (cursor.batchIsTransactional ? isLookAhead : isProcessed) continue;
      const changes = new Map<string, RetainedChange>();
      while (cursor.nextRecord()) {
        if (cursor.offset < this.#position) continue;
        const change = this.#options.changeOf(cursor, this);
        if (change === undefined || this.#isSuperseded(change.topic, cursor.offset)) continue;
        // The acknowledgement of a replaced change depends on its replacement.
        const mustFlush = change.defersFlush && changes.get(change.topic)?.defersFlush === false;
        changes.set(change.topic, mustFlush ? { ...change, defersFlush: false } : change);
        if (isLookAhead && change.value === null) this.#noteClear(change.topic, cursor.offset);
      }
      for (const change of changes.values()) allChanges.push(change);
    }
    return allChanges;
  }

  #noteClear(topic: string, offset: number): void {
    this.#clearedByLookAhead ??= new Map();
    this.#clearedByLookAhead.set(topic, offset);
  }

  /** Whether look-ahead applied a later record for the topic while this record's transaction was open. */
  #isSuperseded(topic: string, offset: number): boolean {
    if (offset >= this.#lookAheadOffset) return false;
    const entry = this.#options.retainedFrom(topic);
    const isLater = entry?.source === this.source && entry.sourceOffset > offset;
    return isLater || (this.#clearedByLookAhead?.get(topic) ?? -1) > offset;
  }

  /** Retries until the write succeeds. No further range is read in the meantime. */
  async #write(
    changes: readonly RetainedChange[],
    marks: ReadonlyMap<number, boolean> | undefined,
    range: RecordRange,
    isLookAhead: boolean,
  ): Promise<void> {
    const rewinds = this.#rewinds;
    for (let retries = 0; ; retries++) {
      // The marks come first, because recovery skips a record if the table has a later one of its topic.
      const failure =
        (marks && (await this.#writeMarks(marks))) ??
        (await this.#options.write(changes, isLookAhead ? undefined : range.nextOffset));
      if (failure === undefined) break;
      if (this.#closed) return;
      if (this.#failure === undefined && failure.refused !== 'fenced-epoch') {
        const { topic, partition } = this.partition;
        this.#options.hub.log.error('mqtt-retained-not-written', { topic, partition, ...failure });
      }
      this.#failure = failure;
      this.#retryDeadlineMs = undefined;
      this.#failWaiters(failure);
      await this.#delay(backOffMs(WRITE_BACK_OFF, retries));
      if (this.#closed) return;
    }
    this.#failure = undefined;
    if (rewinds === this.#rewinds) this.#finish(range, isLookAhead);
  }

  #writeMarks(marks: ReadonlyMap<number, boolean>): Promise<undefined | AppendRejected> {
    return this.#options.write(unretainedOf(this.#options.hub).changesFor(this.source, marks), undefined);
  }

  #delay(delayMs: number): Promise<void> {
    const { clock } = this.#options.hub;
    // The minimum delay always applies, which bounds the writes that requests can cause.
    const earliestMs = clock.monotonic() + WRITE_BACK_OFF.minMs;
    return new Promise((resolve) => {
      let timer = clock.setTimer(delayMs, resolve);
      this.#shortenRetryDelay = () => {
        this.#shortenRetryDelay = undefined;
        timer.cancel();
        timer = clock.setTimer(Math.max(0, earliestMs - clock.monotonic()), resolve);
      };
      this.#cancelRetryDelay = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  #moveTo(position: number, bytes: number): void {
    this.#position = position;
    this.#keepClears(position, Number.POSITIVE_INFINITY);
    if (position >= this.#lookAheadOffset && position >= this.partition.highWatermark) this.#stopLookAhead();
    this.#options.onMoved(this, bytes);
    this.#resolveWaiters();
  }

  /** Forgets the topics that look-ahead cleared outside `[startOffset, endOffset)`. */
  #keepClears(startOffset: number, endOffset: number): void {
    const clears = this.#clearedByLookAhead;
    if (clears === undefined) return;
    for (const [topic, offset] of clears)
      if (offset < startOffset || offset >= endOffset) clears.delete(topic);
  }

  #moveLookAheadTo(position: number): void {
    this.#lookAheadOffset = position;
    if (!this.#canLookAhead()) this.#stopLookAhead();
    this.#options.onMoved(this, 0);
    this.#resolveWaiters();
  }

  /** `#advance` restarts look-ahead when it next finds an open transaction. */
  #stopLookAhead(): void {
    this.#lookAheadTailer?.close();
    this.#lookAheadTailer = undefined;
  }

  #resolveWaiters(): void {
    if (this.#waiters.length === 0) return;
    const end = this.#processedOffset();
    const readyWaiters = this.#waiters.filter(({ offset }) => offset < end);
    this.#waiters = this.#waiters.filter(({ offset }) => offset >= end);
    for (const { resolve } of readyWaiters) resolve(SUCCESS);
  }

  #failWaiters(failure: AppendRejected): void {
    for (const { resolve } of this.#waiters.splice(0)) resolve(failure);
  }
}

const SUCCESS: Published = {};
const PARTITION_CLOSED: AppendRejected = {
  refused: 'unknown-topic',
  message: 'The partition was deleted or closed',
};
const RECORD_LOST: AppendRejected = { refused: 'storage', message: 'The record was lost before its flush' };
const NO_CHANGES: readonly RetainedChange[] = [];
