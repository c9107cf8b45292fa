// Copies one partition to a sink's target, in offset order. It keeps only an offset between attempts, and reads the
// log again for each, so an outage of any length takes no memory.
import { nextTurn } from '../../storage/base/event-loop.ts';
import type { Hub, Partition, SinkOptions } from '../port/index.ts';
import type { Attempts } from './attempts.ts';
import type { Cancellation } from './cancellation.ts';
import type { Cursor } from './cursor-table.ts';
import { writeDeadLetter } from './dead-letters.ts';
import { errorText } from './error-text.ts';
import { type Decoding, PendingRecords } from './pending-records.ts';
import type { SinkStatus } from './sink-status.ts';
import {
  DoubtfulRejection,
  type PartitionWriter,
  RecordRejected,
  type SinkBatch,
  type SinkRecord,
  type SinkWriter,
  TargetOutage,
} from './writer.ts';

/** The parts of a running sink that its partitions share. */
export interface CopierContext {
  readonly hub: Hub;
  readonly options: SinkOptions;
  readonly status: SinkStatus;
  readonly writer: SinkWriter;
  readonly attempts: Attempts;
  readonly stopping: Cancellation;
  /** Calls the writer with the sink's timeout. Throws if this node may not act for the sink. */
  call<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result>;
  /** Throws unless the cluster confirms that this node owns the sink. */
  confirmOwner(): Promise<void>;
  decodingOf(partition: Partition): Decoding;
  deadLetterTopicOf(partition: Partition): string | undefined;
  /** Schedules the partition's cursor to be stored in the hub. */
  onMoved(copier: PartitionCopier): void;
  /** Stores the scheduled cursors now. */
  storeCursors(): Promise<void>;
}

/** A partition with a backlog gives up its permit after this time. */
const TURN_MS = 1000;
/** Minimum interval between writes to the target that only move its cursor past filtered records. */
const CURSOR_ONLY_WRITE_MS = 1000;
const EMPTY_READ_DELAY_MS = 50;
const REJECTS_EVERYTHING =
  'The target rejects every record, so none is skipped. Check url, the credentials and format, or set dead_letter_topic.';

export class PartitionCopier {
  readonly partition: Partition;
  readonly #context: CopierContext;
  #offset: number;
  #isReset: boolean;
  #writer: PartitionWriter | undefined;
  /** The target's cursor, if the writer has one. It lags behind `#offset` after filtered records. */
  #targetOffset: number | undefined;
  /**
   * Until the first `open`, a higher cursor in the target belongs to a tail that the log has lost, even if the log has
   * grown past it meanwhile. A cluster has no such bound, because the previous owner may still be writing.
   */
  #targetOffsetMax = Number.POSITIVE_INFINITY;
  #cursorWriteDueMs = 0;
  /** The end of the log at the last read. Once the cursor reaches it, the partition has caught up. */
  #seenEndOffset = 0;
  /** Records in the next batch. It shrinks to isolate a rejected record, and doubles after each success. */
  #batchRecords: number;
  readonly #batchRecordsMax: number;
  /** Where the search for a record that the target accepts continues, after a doubtful rejection. */
  #probeOffset = 0;
  /** The record that the search delivered ahead of the cursor. Rejections before it are final. */
  #acceptedOffset = -1;

  constructor(context: CopierContext, partition: Partition, cursor: Cursor) {
    this.#context = context;
    this.partition = partition;
    this.#offset = cursor.offset;
    this.#isReset = cursor.isReset === true;
    if (context.hub.cluster.multiNode === undefined && partition.openError === undefined)
      this.#targetOffsetMax = partition.highWatermark;
    const { batchRecordsMax } = context.options;
    this.#batchRecordsMax = Math.min(batchRecordsMax, context.writer.batchRecordsMax ?? batchRecordsMax);
    this.#batchRecords = this.#batchRecordsMax;
  }

  get cursor(): Cursor {
    return { offset: this.#offset, ...(this.#isReset && { isReset: true }) };
  }

  /** Resolves when the sink stops or the topic is deleted. Never rejects. */
  async run(): Promise<void> {
    const { attempts, status, options } = this.#context;
    for (let failures = 0; !this.#hasEnded; ) {
      try {
        await attempts.run(() => this.#takeTurn());
        if (this.#hasEnded) break;
        failures = 0;
        status.recover(this);
        await this.#awaitWork();
      } catch (error) {
        if (this.#hasEnded) break;
        // A failed write may have committed, which only the target's cursor can show.
        this.#writer = undefined;
        status.fail(this, errorText(error, options.target), this.partition);
        await attempts.backOff(++failures);
      }
    }
    if (this.partition.deleted) status.recover(this);
  }

  get #hasEnded(): boolean {
    return this.#context.stopping.isCancelled || this.partition.deleted;
  }

  get #hasWork(): boolean {
    return this.#offset < this.partition.lastStableOffset || this.#offset > this.partition.highWatermark;
  }

  get #isTargetCursorBehind(): boolean {
    return this.#targetOffset !== undefined && this.#targetOffset !== this.#offset;
  }

  async #awaitWork(): Promise<void> {
    const { hub, stopping, options } = this.#context;
    // Cached reads of filtered records involve no I/O, and would starve the event loop.
    if (this.#hasWork && this.#offset < this.#seenEndOffset) return nextTurn();
    while (!this.#hasWork && !this.#hasEnded) {
      const dueInMs = this.#isTargetCursorBehind ? this.#cursorWriteDueMs - hub.clock.monotonic() : undefined;
      if (dueInMs !== undefined && dueInMs <= 0) return;
      await stopping.wait(dueInMs, (wake) => this.partition.onAdvance(wake));
    }
    await (options.lingerMs > 0 ? stopping.wait(options.lingerMs) : nextTurn());
  }

  async #takeTurn(): Promise<void> {
    const { partition } = this;
    if (partition.deleted) return;
    if (partition.openError !== undefined) throw this.#unreadable(partition.openError);
    const writer = this.#writer ?? (await this.#open());
    if (await this.#isBeyondEnd(this.#offset)) {
      this.#warnOfLostTail(this.#offset);
      await this.#jumpTo(writer, partition.lastStableOffset);
    }
    if (this.#offset < partition.logStartOffset) {
      const [fromOffset, toOffset] = [this.#offset, partition.logStartOffset];
      await this.#jumpTo(writer, toOffset);
      this.#context.status.lose(partition, fromOffset, toOffset);
    }
    this.#seenEndOffset = partition.lastStableOffset;
    const pending = await this.#read(this.#offset);
    if (pending !== undefined) await this.#send(writer, pending);
    if (this.#isTargetCursorBehind && this.#context.hub.clock.monotonic() >= this.#cursorWriteDueMs)
      await this.#jumpTo(writer, this.#offset);
  }

  async #open(): Promise<PartitionWriter> {
    const context = this.#context;
    const { topic, topicId, partition } = this.partition;
    const writer = await context.call((signal) => context.writer.open({ topic, topicId, partition }, signal));
    // A deposed owner that has just fenced its successor must not move the cursor from outdated state.
    if (writer.cursor !== undefined) await context.confirmOwner();
    const storedOffset = writer.cursor?.offset;
    if (this.#isReset) await this.#completeReset(writer);
    else if (storedOffset === undefined) this.#targetOffset = writer.cursor && this.#offset;
    else if (storedOffset > this.#targetOffsetMax || (await this.#isBeyondEnd(storedOffset))) {
      // The hub was restored from a backup. Its own cursor is as old as its log, so it skips no new record.
      this.#warnOfLostTail(storedOffset);
      await this.#jumpTo(writer, this.#offset);
    } else this.#moveTo(writer, storedOffset);
    this.#targetOffsetMax = Number.POSITIVE_INFINITY;
    this.#writer = writer;
    return writer;
  }

  /** Nothing is sent until the hub has stored the completion, or a crash would apply the reset twice. */
  async #completeReset(writer: PartitionWriter): Promise<void> {
    await this.#jumpTo(writer, this.#offset);
    this.#isReset = false;
    this.#context.onMoved(this);
    try {
      await this.#context.storeCursors();
    } catch (error) {
      this.#isReset = true;
      throw error;
    }
  }

  /** A log can lose its tail to a restore, a power loss with relaxed flushing, or an unclean election. */
  async #isBeyondEnd(offset: number): Promise<boolean> {
    const { partition } = this;
    if (offset <= partition.highWatermark) return false;
    const stale = await this.#context.hub.cluster.multiNode?.dataPlane.refreshOffsets(partition.topic);
    if (stale?.includes(partition)) throw this.#unreadable('it has no available leader');
    return offset > partition.highWatermark;
  }

  #warnOfLostTail(offset: number): void {
    const { hub, options } = this.#context;
    const { topic, partition, highWatermark } = this.partition;
    hub.log.warn('sink-cursor-beyond-end', { sink: options.name, topic, partition, offset, highWatermark });
  }

  /** Returns undefined if there is nothing to send in this turn. */
  async #read(offset: number): Promise<PendingRecords | undefined> {
    const { hub, options, stopping } = this.#context;
    const { partition } = this;
    if (offset >= partition.lastStableOffset) return undefined;
    const range = await partition.read({ offset, maxBytes: options.batchBytesMax, upTo: 'lastStable' });
    if (range.refused !== undefined) {
      if (range.refused === 'offset-out-of-range' && offset < partition.logStartOffset) return undefined;
      throw this.#unreadable(range.message);
    }
    try {
      if (range.nextOffset > offset)
        return new PendingRecords(hub.cursor(), range, offset, this.#context.decodingOf(partition));
    } finally {
      range.release?.();
    }
    await stopping.wait(EMPTY_READ_DELAY_MS);
    return undefined;
  }

  async #send(writer: PartitionWriter, pending: PendingRecords): Promise<void> {
    const { hub, attempts } = this.#context;
    const turnEndMs = hub.clock.monotonic() + TURN_MS;
    while (!this.#hasEnded && !attempts.isPaused) {
      const batch = pending.peek(this.#batchRecords);
      if (batch.records.length === 0) {
        this.#offset = batch.nextOffset;
        this.#context.onMoved(this);
        return;
      }
      pending.consume(await this.#write(writer, batch));
      if (hub.clock.monotonic() >= turnEndMs) return;
    }
  }

  /** Returns the number of records that are finished, which is 0 if a smaller batch must be tried. */
  async #write(writer: PartitionWriter, batch: SinkBatch): Promise<number> {
    const { records } = batch;
    const isDelivered = records.length === 1 && records[0]!.offset === this.#acceptedOffset;
    try {
      if (!isDelivered) await this.#context.call((signal) => writer.write(batch, signal));
    } catch (error) {
      // A retry has the same records, so that the target can recognize it.
      this.#batchRecords = records.length;
      if (!(error instanceof RecordRejected)) throw error;
      const index = records.length === 1 ? 0 : records.findIndex(({ offset }) => offset === error.offset);
      this.#batchRecords = index > 0 ? index : Math.ceil(records.length / 2);
      if (index !== 0) return 0;
      return this.#reject(writer, records[0]!, error);
    }
    // If a record before the probed one was accepted after all, the probed one is repeated to restore their order.
    this.#acceptedOffset = -1;
    this.#probeOffset = 0;
    this.#batchRecords = Math.min(2 * this.#batchRecords, this.#batchRecordsMax);
    this.#context.status.counters.written += records.length;
    this.#moveTo(writer, batch.nextOffset);
    return records.length;
  }

  /** Returns 1 if the record is finished, and 0 if it must be tried again. */
  async #reject(writer: PartitionWriter, record: SinkRecord, error: RecordRejected): Promise<number> {
    const { hub, options, status } = this.#context;
    const reason = errorText(error, options.target);
    const topic = this.#context.deadLetterTopicOf(this.partition);
    if (error instanceof DoubtfulRejection && topic === undefined && record.offset > this.#acceptedOffset) {
      status.showRejection(this.partition, record.offset, reason);
      this.#acceptedOffset = await this.#probe(writer, record.offset + 1);
      // The target may have been repaired since it rejected the record.
      return 0;
    }
    if (topic !== undefined)
      await writeDeadLetter(hub, topic, { sink: options.name, source: this.partition, record, reason });
    await this.#jumpTo(writer, record.offset + 1);
    status.reject(this.partition, record.offset, reason, topic);
    return 1;
  }

  /**
   * Sends later records one at a time, without moving the cursor, and returns the offset of the first that is accepted.
   * Throws if the turn or the log ends first. The next search omits the records that this one tried.
   */
  async #probe(writer: PartitionWriter, fromOffset: number): Promise<number> {
    const { hub, attempts } = this.#context;
    const turnEndMs = hub.clock.monotonic() + TURN_MS;
    this.#probeOffset = Math.max(this.#probeOffset, fromOffset);
    let pending: PendingRecords | undefined;
    do {
      pending ??= await this.#read(this.#probeOffset);
      if (pending === undefined) break;
      const batch = pending.peek(1);
      const [record] = batch.records;
      if (record === undefined) {
        pending = undefined;
        await nextTurn();
      } else {
        try {
          await this.#context.call((signal) => writer.write(batch, signal));
          return record.offset;
        } catch (error) {
          if (!(error instanceof RecordRejected)) throw error;
        }
        pending.consume(1);
      }
      this.#probeOffset = batch.nextOffset;
    } while (!this.#hasEnded && !attempts.isPaused && hub.clock.monotonic() < turnEndMs);
    throw new TargetOutage(REJECTS_EVERYTHING);
  }

  /** Moves the cursor without writing records, first in the target. */
  async #jumpTo(writer: PartitionWriter, offset: number): Promise<void> {
    const { cursor } = writer;
    if (cursor !== undefined) await this.#context.call((signal) => cursor.store(offset, signal));
    this.#moveTo(writer, offset);
  }

  /** Records an offset that the target has confirmed. */
  #moveTo(writer: PartitionWriter, offset: number): void {
    this.#targetOffset = writer.cursor && offset;
    this.#cursorWriteDueMs = this.#context.hub.clock.monotonic() + CURSOR_ONLY_WRITE_MS;
    if (offset === this.#offset) return;
    this.#offset = offset;
    this.#context.onMoved(this);
  }

  #unreadable(reason: string): Error {
    return new Error(`${this.partition.topic}-${this.partition.partition} cannot be read: ${reason}`);
  }
}
