// Copies one partition to a sink's target, in offset order. It keeps only an offset between attempts, and reads the
// log again for each, so an outage of any length takes no memory.

import type {
  Hub,
  LossCounts,
  Partition,
  SinkDismissal,
  SinkHold,
  SinkLosses,
  SinkOptions,
  Span,
  SpanCount,
} from '../../../protocols/port/index.ts';
import { countOffsets, lagFrom } from '../../../protocols/records/lag.ts';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Attempts } from './attempts.ts';
import { BatchSender, RecordsHeld } from './batch-sender.ts';
import type { Cancellation } from './cancellation.ts';
import type { Cursor } from './cursor-table.ts';
import { DeadLetterBlocked, writeDeadLetter } from './dead-letters.ts';
import type { Destination } from './destination.ts';
import { errorText } from './error-text.ts';
import { FileSchedule } from './file-schedule.ts';
import type { PendingRecords } from './pending-records.ts';
import { CursorBehind } from './position.ts';
import { RECENT_OFFSETS_MAX } from './recent-offsets.ts';
import { type SinkReader, unreadable } from './record-reader.ts';
import type { SinkStatus } from './sink-status.ts';
import { type GivenUpRuns, Undelivered } from './undelivered.ts';
import {
  DestinationMissing,
  type OpenFiles,
  type PartitionWriter,
  type RecordRejected,
  type SinkRecord,
  type SinkWriter,
  type StoredCursor,
  TargetOutage,
} from './writer.ts';

/** The parts of a running sink that its partitions share. */
export interface CopierContext {
  readonly hub: Hub;
  readonly options: SinkOptions;
  readonly status: SinkStatus;
  readonly writer: SinkWriter;
  readonly reader: SinkReader;
  readonly attempts: Attempts;
  readonly stopping: Cancellation;
  readonly isPaused: boolean;
  /** Calls the writer with the sink's timeout. Throws if this node may not act for the sink. */
  call<Result>(work: (signal: AbortSignal) => Promise<Result>): Promise<Result>;
  /** Throws unless the cluster confirms that this node owns the sink. */
  confirmOwner(): Promise<void>;
  destinationOf(partition: Partition): Destination;
  deadLetterTopicOf(partition: Partition): string | undefined;
  /** Whether the sink remembers as many given-up records as it may. */
  isAtGivenUpLimit(): boolean;
  /** Schedules the partition's cursor to be stored in the hub. */
  onMoved(copier: PartitionCopier): void;
  /** Stores the scheduled cursors now. */
  storeCursors(): Promise<void>;
}

type Tally = Record<'written' | 'looped' | 'filtered', number>;

/** A partition with a backlog gives up its permit after this time. */
const TURN_MS = 1000;
/** Minimum interval between writes to the target that only move its cursor past filtered records. */
const CURSOR_ONLY_WRITE_MS = 1000;
const EMPTY_READ_DELAY_MS = 50;
/** The time that a target has to create a missing destination before the sink reports it. */
const CREATION_MS = 2000;
const REJECTED_BY_COPY = 'Another copy of this hub gave the record up before a restore.';
const MAY_REPEAT =
  'This record may have been redriven before the hub was restored. Check the target, publish the record again if it is missing, and dismiss it.';

export class PartitionCopier {
  readonly partition: Partition;
  readonly undelivered: Undelivered;
  /** See {@link Cursor.fileAtMs}. */
  fileAtMs: number | undefined;
  readonly #context: CopierContext;
  readonly #destination: Destination;
  readonly #sender: BatchSender;
  /** Present if the writer has files. */
  readonly #schedule: FileSchedule | undefined;
  /** Where a target without a cursor starts. */
  readonly #startOffset: number;
  #offset: number;
  /** While files are open, the offset of their first record. `#offset` is then ahead of the cursor. */
  #filesOffset: number | undefined;
  /** The last files whose commit failed. The target's cursor shows whether it took effect. */
  #unconfirmed: { readonly nextOffset: number; readonly tally: Tally; readonly hasRows: boolean } | undefined;
  /** The records below this offset that were given up for such files have their dead letters, and are counted. */
  #reportedEnd = 0;
  /** See {@link Cursor.location}. */
  #location: string | undefined;
  #isReset: boolean;
  /** See {@link Cursor.restore}. 0 before the first restore. */
  #restore: number;
  /** See {@link StoredCursor.uncertainEnd}. */
  #uncertainEnd = 0;
  #writer: PartitionWriter | undefined;
  /** The target's cursor, if the writer has one. It lags behind `#offset` after filtered records. */
  #targetOffset: number | undefined;
  /**
   * Until the first `open`, a higher cursor in the target belongs to a tail that the log has lost, even if the log has
   * grown past it meanwhile. A cluster has no such bound, because the previous owner may still be writing.
   */
  #targetOffsetMax = Number.POSITIVE_INFINITY;
  /** Whether the hub's cursor includes `#targetOffsetMax`, which the next start could not derive from a longer log. */
  #storesTargetMax: boolean;
  #cursorWriteDueMs = 0;
  /** The end of the log at the last read. Once the cursor reaches it, the partition has caught up. */
  #seenEndOffset = 0;
  /** Whether the target has confirmed `#targetOffset`, as opposed to having no cursor. */
  #isStored = false;
  /** The error of the last attempt, if it failed. */
  #failure: unknown;
  #failingSinceMs = 0;
  #wake: (() => void) | undefined;
  /** Ends the delay before a retry. */
  #retryNow: (() => void) | undefined;
  /** Present while a flush waits for the end of an attempt. */
  #attemptEnd: PromiseWithResolvers<void> | undefined;

  constructor(context: CopierContext, partition: Partition, cursor: Cursor, givenUp: GivenUpRuns) {
    this.#context = context;
    this.partition = partition;
    this.undelivered = new Undelivered(givenUp, cursor.lost ?? 0, cursor.deadLetters);
    this.#offset = cursor.offset;
    this.#isReset = cursor.isReset === true;
    this.#restore = cursor.restore ?? 0;
    if (context.hub.cluster.multiNode === undefined && partition.openError === undefined)
      this.#targetOffsetMax = partition.highWatermark;
    // The hub of a backup may have reached the target afterwards, and written past its bound.
    const targetMax = this.#isRestored ? undefined : cursor.targetMax;
    this.#targetOffsetMax = Math.min(this.#targetOffsetMax, targetMax ?? this.#targetOffsetMax);
    this.#storesTargetMax = targetMax !== undefined;
    const { hub, options, writer } = context;
    // A cursor stored without its start has sent everything that the log holds, unless it started at the end.
    const assumedStart = options.from === 'latest' ? cursor.offset : partition.logStartOffset;
    this.#startOffset = Math.min(cursor.start ?? assumedStart, cursor.offset);
    this.#schedule = writer.files && new FileSchedule(hub, partition, options.lingerMs);
    this.#location = cursor.location;
    this.fileAtMs = cursor.fileAtMs;
    this.#destination = context.destinationOf(partition);
    this.#sender = new BatchSender({
      clock: hub.clock,
      destination: this.#destination,
      batchRecordsMax: Math.min(options.batchRecordsMax, writer.batchRecordsMax ?? options.batchRecordsMax),
      call: context.call,
      read: (offset) => this.#read(offset),
      mayContinue: () => this.#mayContinue,
    });
  }

  get cursor(): Cursor {
    return {
      offset: this.#filesOffset ?? this.#offset,
      start: this.#startOffset,
      ...(this.#location !== undefined && { location: this.#location }),
      ...(this.fileAtMs !== undefined && { fileAtMs: this.fileAtMs }),
      ...(this.#isReset && { isReset: true }),
      ...(this.#restore > 0 && { restore: this.#restore }),
      ...(this.#storesTargetMax && { targetMax: this.#targetOffsetMax }),
      ...(this.undelivered.lostCount !== 0 && { lost: this.undelivered.lostCount }),
      ...(this.undelivered.forgottenLetterCount > 0 && {
        deadLetters: this.undelivered.forgottenLetterCount,
      }),
    };
  }

  /** The records lost since the last dismissal. During an outage, the cursor does not pass the deleted ones. */
  get lostCount(): number {
    const { partition, undelivered } = this;
    return Math.max(
      0,
      undelivered.lostCount + countOffsets(partition, this.#offset, partition.logStartOffset),
    );
  }

  /** The offsets whose file is not due yet. */
  get waitingCount(): number {
    const { partition } = this;
    const isWaiting =
      this.#failure === undefined && this.#filesOffset === undefined && this.#schedule?.waitMs(this.#offset);
    return isWaiting ? lagFrom(partition, this.#offset, partition.lastStableOffset) : 0;
  }

  /** The time until the next file is due. Undefined if no record waits. */
  get fileWaitMs(): number | undefined {
    return this.#schedule?.waitMs(this.cursor.offset);
  }

  /** The undelivered records, once the topic has been deleted. */
  get finalLosses(): LossCounts {
    const { partition, undelivered } = this;
    return undelivered.afterDeletion(countOffsets(partition, this.#offset, partition.finalOffset ?? 0));
  }

  /** The cursor that the target last confirmed. Undefined if it has none, or if the partition will be reopened anyway. */
  get storedOffset(): number | undefined {
    return this.#writer !== undefined && this.#isStored ? this.#targetOffset : undefined;
  }

  /** The rejected records that wait for the target to accept another. */
  get hold(): SinkHold | undefined {
    const { count: records, endOffset } = this.#sender.suspects;
    if (!(this.#failure instanceof RecordsHeld) || records === 0) return undefined;
    // The cursor can still be before records that the sink does not send.
    return {
      partition: this.partition,
      offset: Math.max(this.#failure.offset, this.#offset),
      endOffset,
      records,
    };
  }

  get deadLetterFailure(): DeadLetterBlocked | undefined {
    return this.#failure instanceof DeadLetterBlocked ? this.#failure : undefined;
  }

  /** Gives up the held records below the offset, unless the target accepts them at the next attempt. */
  release(endOffset: number): void {
    if (!this.#isHolding) return;
    this.#sender.suspects.release(endOffset);
    this.#wake?.();
  }

  /** See {@link Undelivered.redrive}. */
  redrive(countMax: number, only?: ReadonlySet<number>): number[] {
    const offsets = this.undelivered.redrive(countMax, only);
    if (offsets.length === 0) return offsets;
    this.#context.onMoved(this);
    this.#wake?.();
    return offsets;
  }

  stateOf(offset: number): 'waiting' | 'rejected' | 'finished' {
    if (offset >= this.#offset || this.undelivered.isDue(offset)) return 'waiting';
    return this.undelivered.has(offset) ? 'rejected' : 'finished';
  }

  /** See {@link SinkReader.count}. */
  count(span: Span, deadlineMs: number): Promise<SpanCount> {
    return this.#context.reader.count(span, deadlineMs);
  }

  /** Returns the numbers that it forgot, which are at most those requested. Without `records`, it forgets all. */
  dismiss(wanted: SinkLosses, records?: SinkDismissal['records']): SinkLosses & { readonly givenUp: number } {
    const { undelivered } = this;
    const lost = Math.min(wanted.lost, this.lostCount);
    undelivered.lostCount -= lost;
    const deadLetters = undelivered.dismissDeadLetters(wanted.deadLetters);
    const givenUp = undelivered.dismiss(records);
    if (lost + deadLetters + givenUp > 0) this.#context.onMoved(this);
    return { lost, deadLetters, givenUp };
  }

  /** Resolves when the records that the log has now are stored, or with the reason why an attempt did not store them. */
  async flush(): Promise<string | undefined> {
    const endOffset = this.partition.lastStableOffset;
    const isStored = (): boolean => this.cursor.offset >= endOffset && this.undelivered.dueCount === 0;
    this.#schedule?.hasten();
    while (!isStored() && !this.partition.deleted) {
      if (this.#hasEnded) return 'The sink has stopped or restarted.';
      this.#attemptEnd ??= Promise.withResolvers();
      this.#wake?.();
      this.#retryNow?.();
      await this.#attemptEnd.promise;
      if (this.#failure !== undefined && !isStored())
        return errorText(this.#failure, this.#context.options.target);
    }
    return undefined;
  }

  /** Reads the target's cursor again. */
  reopen(): void {
    this.#writer = undefined;
    this.#wake?.();
  }

  /** Resolves when the sink stops or the topic is deleted. Never rejects. */
  async run(): Promise<void> {
    const { attempts, isPaused, status, stopping } = this.#context;
    const unsubscribe = this.partition.onAdvance(() => {
      this.#keepTargetMax();
      this.#followLogStart();
    });
    this.#followLogStart();
    while (isPaused && !this.#hasEnded) await stopping.wait(undefined, (wake) => this.#subscribe(wake));
    for (let failures = 0; !this.#hasEnded;) {
      try {
        await attempts.run(() => this.#takeTurn(), this.partition.topic);
        if (this.#hasEnded) break;
        failures = 0;
        this.#failure = undefined;
        status.recover(this);
        this.#endAttempt();
        await this.#awaitWork();
      } catch (error) {
        if (!this.#hasEnded) await this.#awaitRetry(error, ++failures);
      }
    }
    unsubscribe();
    this.#endAttempt();
    if (this.partition.deleted) status.recover(this);
  }

  #endAttempt(): void {
    this.#attemptEnd?.resolve();
    this.#attemptEnd = undefined;
  }

  #followLogStart(): void {
    if (this.undelivered.dropBelow(this.partition.logStartOffset)) this.#context.onMoved(this);
  }

  #keepTargetMax(): void {
    if (this.#storesTargetMax || this.partition.highWatermark <= this.#targetOffsetMax) return;
    const { cursors, files } = this.#context.writer;
    if ((cursors ?? files) === undefined || this.#hasEnded) return;
    this.#storesTargetMax = true;
    this.#context.onMoved(this);
    this.#context.storeCursors().catch(() => {}); // scheduled again after a failure
  }

  async #awaitRetry(error: unknown, failures: number): Promise<void> {
    const { hub, attempts, status, options } = this.#context;
    const { partition } = this;
    const { suspects, searchOffset } = this.#sender;
    this.#failure = error;
    this.#endAttempt();
    // A failed write may have committed, which only the target's cursor can show.
    if (!this.#isHolding) this.#writer = undefined;
    suspects.forgetBatch();
    if (!this.#isHolding && error instanceof TargetOutage) suspects.forgetEvidence();
    if (failures === 1) this.#failingSinceMs = hub.clock.monotonic();
    if (!(error instanceof DestinationMissing) || hub.clock.monotonic() - this.#failingSinceMs >= CREATION_MS)
      status.fail(this, errorText(error, options.target), partition);
    if (!(error instanceof RecordsHeld))
      return attempts.backOff(failures, (wake) => {
        this.#retryNow = wake;
        return () => {
          this.#retryNow = undefined;
        };
      });
    status.showRejection(partition, error.offset, errorText(error.rejection, options.target));
    await attempts.backOff(1);
    if (suspects.hasEvidence(error.offset) || searchOffset < partition.lastStableOffset) return;
    await attempts.backOff(failures, (wake) => {
      const subscriptions = [this.#subscribe(wake), this.#destination.onAccept(wake)];
      return () => {
        for (const unsubscribe of subscriptions) unsubscribe();
      };
    });
  }

  /** Calls back when the partition advances, or after {@link release} or {@link reopen}. */
  #subscribe(wake: () => void): () => void {
    const unsubscribe = this.partition.onAdvance(wake);
    this.#wake = wake;
    return () => {
      this.#wake = undefined;
      unsubscribe();
    };
  }

  /** Whether the last attempt ended at rejected records that may not be at fault. */
  get #isHolding(): boolean {
    return this.#failure instanceof RecordsHeld;
  }

  get #mayContinue(): boolean {
    return !this.#hasEnded && !this.#context.attempts.isPaused;
  }

  get #hasEnded(): boolean {
    return this.#context.stopping.isCancelled || this.partition.deleted;
  }

  get #hasWork(): boolean {
    if (this.undelivered.dueCount > 0) return true;
    return this.#offset < this.partition.lastStableOffset || this.#offset > this.partition.highWatermark;
  }

  get #isTargetCursorBehind(): boolean {
    return this.#targetOffset !== undefined && this.#targetOffset !== this.#offset;
  }

  /** A wake-up does not restart the timer, because every append causes one. */
  async #awaitFile(schedule: FileSchedule): Promise<void> {
    const { partition } = this;
    const needsTurn = (): boolean =>
      this.#hasEnded ||
      this.undelivered.dueCount > 0 ||
      this.#offset < partition.logStartOffset ||
      this.#offset > partition.highWatermark ||
      schedule.waitMs(this.#offset) === 0;
    while (!needsTurn())
      await this.#context.stopping.wait(schedule.waitMs(this.#offset), (wake) =>
        this.#subscribe(() => needsTurn() && wake()),
      );
    await nextSlice('sinks');
  }

  async #awaitWork(): Promise<void> {
    if (this.#schedule !== undefined) return this.#awaitFile(this.#schedule);
    const { hub, stopping, options } = this.#context;
    // Cached reads of filtered records involve no I/O, and would starve the event loop.
    if (this.#hasWork && this.#offset < this.#seenEndOffset) return nextSlice('sinks');
    while (!this.#hasWork && !this.#hasEnded && this.#writer !== undefined) {
      const dueInMs = this.#isTargetCursorBehind ? this.#cursorWriteDueMs - hub.clock.monotonic() : undefined;
      if (dueInMs !== undefined && dueInMs <= 0) return;
      await stopping.wait(dueInMs, (wake) => this.#subscribe(wake));
    }
    await (options.lingerMs > 0 ? stopping.wait(options.lingerMs) : nextTurn());
  }

  async #takeTurn(): Promise<void> {
    const { partition } = this;
    if (partition.deleted) return;
    if (partition.openError !== undefined) throw unreadable(partition, partition.openError);
    const writer = this.#writer ?? (await this.#open());
    if (await this.#isBeyondEnd(this.#offset)) {
      this.#warnOfLostTail(this.#offset);
      await this.#jumpTo(writer, partition.lastStableOffset);
    }
    if (this.#offset < partition.logStartOffset) {
      const [fromOffset, toOffset] = [this.#offset, partition.logStartOffset];
      await this.#jumpTo(writer, toOffset);
      this.#sender.reset();
      this.undelivered.lostCount += countOffsets(partition, fromOffset, toOffset);
      this.#context.status.lose(partition, fromOffset, toOffset);
    }
    if (writer.files !== undefined) return this.#writeFiles(writer, writer.files);
    if (this.undelivered.dueCount > 0) await this.#resend(writer);
    this.#seenEndOffset = partition.lastStableOffset;
    const pending = await this.#read(this.#offset);
    if (pending !== undefined) await this.#send(writer, pending, this.#context.status.counters);
    if (this.#isTargetCursorBehind && this.#context.hub.clock.monotonic() >= this.#cursorWriteDueMs)
      await this.#jumpTo(writer, this.#offset);
  }

  /** Adds the records that are due to the files, and commits those that precede any failure. */
  async #writeFiles(writer: PartitionWriter, files: OpenFiles): Promise<void> {
    const context = this.#context;
    const isDue = this.#isHolding || (await this.#schedule!.isDue(this.#offset));
    const [startOffset, endOffset] = [this.#offset, isDue ? this.partition.lastStableOffset : 0];
    const { cursor: _, ...uncommitted } = writer;
    const tally = { written: 0, looped: 0, filtered: 0 };
    const resent: number[] = [];
    let failure: unknown;
    this.#filesOffset = startOffset;
    try {
      await this.#resend(uncommitted, resent);
      while (this.#offset < endOffset && this.#mayContinue && !files.isFull()) {
        const pending = await this.#read(this.#offset);
        if (pending === undefined) break;
        await this.#send(uncommitted, pending, tally);
        pending.free();
      }
    } catch (error) {
      failure = error;
    }
    const nextOffset = this.#offset;
    try {
      if (nextOffset > startOffset || resent.length > 0) {
        // The hub must know the given-up records before the target's cursor passes them.
        await context.storeCursors();
        this.#unconfirmed = { nextOffset, tally, hasRows: tally.written + resent.length > 0 };
        await context.call((signal) => files.commit(nextOffset, resent, signal));
      }
    } catch (error) {
      this.#offset = startOffset;
      this.#sender.reset();
      throw error;
    } finally {
      this.#filesOffset = undefined;
      files.discard();
    }
    this.#confirmFiles(nextOffset, resent);
    context.onMoved(this);
    if (failure !== undefined) throw failure;
  }

  /** Accounts for the last commit, given the target's cursor. */
  #confirmFiles(storedOffset: number | undefined, resent: readonly number[]): void {
    const { hub, status } = this.#context;
    const { counters } = status;
    if (this.#unconfirmed !== undefined && this.#unconfirmed.nextOffset === storedOffset) {
      counters.written += this.#unconfirmed.tally.written;
      counters.filtered += this.#unconfirmed.tally.filtered;
      this.#reportedEnd = 0;
      if (this.#unconfirmed.hasRows) this.fileAtMs = Math.round(hub.clock.now());
    }
    this.#unconfirmed = undefined;
    for (const offset of resent) if (this.undelivered.has(offset)) this.#redeliver(offset);
  }

  async #open(): Promise<PartitionWriter> {
    const context = this.#context;
    const location = context.writer.files?.location;
    const writer = await this.#openTarget();
    // A deposed owner that has just fenced its successor must not move the cursor from outdated state.
    if (writer.cursor !== undefined) await context.confirmOwner();
    const storedOffset = writer.cursor?.offset;
    if (this.#isRestored && !this.#isReset && writer.cursor) this.#inheritRejected(writer.cursor);
    this.#confirmFiles(storedOffset, writer.cursor?.resent ?? []);
    this.#uncertainEnd = writer.cursor?.uncertainEnd ?? 0;
    if (this.#isReset) {
      // A commit may have followed the check that the reset repeats no row.
      const writtenEnd = writer.files?.writtenEnd ?? 0;
      const isRepeating = writtenEnd > this.#offset && !(await this.#isBeyondEnd(writtenEnd));
      await this.#jumpTo(writer, isRepeating ? writtenEnd : this.#offset);
    } else if (storedOffset === undefined) {
      // The target has no row of this partition, even if an earlier server at its address had some.
      if (writer.cursor !== undefined) this.#moveTo(writer, this.#startOffset);
      this.#isStored = false;
    } else if (storedOffset > this.#targetOffsetMax || (await this.#isBeyondEnd(storedOffset))) {
      // The log has lost its tail. The hub's own cursor is as old as its log, so it skips no new record.
      this.#warnOfLostTail(storedOffset);
      await this.#jumpTo(writer, this.#offset);
    } else this.#moveTo(writer, storedOffset);
    if (this.undelivered.dropFrom(this.#offset) || location !== this.#location) context.onMoved(this);
    if (storedOffset === undefined) this.fileAtMs = undefined;
    this.#location = location;
    if (this.#isReset || this.#storesTargetMax || (writer.cursor !== undefined && this.#isRestored))
      await this.#storeCorrection();
    this.#targetOffsetMax = Number.POSITIVE_INFINITY;
    this.#writer = writer;
    return writer;
  }

  async #openTarget(): Promise<PartitionWriter> {
    const { call, onMoved, storeCursors, writer } = this.#context;
    const { topic, topicId, partition } = this.partition;
    try {
      return await call((signal) => writer.open({ topic, topicId, partition }, signal, this.cursor));
    } catch (error) {
      if (!(error instanceof CursorBehind)) throw error;
      // Stored first, because a reset that is repeated after the takeover would move the target's cursor back.
      const offset = this.#offset;
      this.#inheritRejected(error.target);
      this.#offset = error.target.offset!;
      onMoved(this);
      await storeCursors().catch((failure: unknown) => {
        this.#offset = offset;
        throw failure;
      });
      return this.#openTarget();
    }
  }

  /** Remembers the records beyond this hub's cursor that another copy of the hub has given up. */
  #inheritRejected({ rejected, resent }: StoredCursor): void {
    if (rejected === undefined) return;
    const { hub, options } = this.#context;
    const written = new Set(resent);
    for (const offset of rejected.offsets)
      if (offset >= this.#offset && !written.has(offset) && !this.undelivered.has(offset))
        this.undelivered.add(offset, REJECTED_BY_COPY, this.#context.isAtGivenUpLimit());
    const { topic, partition } = this.partition;
    const [fromOffset, toOffset] = [this.#offset, rejected.forgottenEnd];
    if (toOffset > fromOffset)
      hub.log.warn('sink-rejections-unknown', { sink: options.name, topic, partition, fromOffset, toOffset });
  }

  /** Whether the hub has been restored since the target was last opened. */
  get #isRestored(): boolean {
    return this.#restore !== (this.#context.hub.settings.restore?.skipped ?? 0);
  }

  /** Nothing is sent until the hub has stored that a reset, a restore or a bound is applied, or a crash would apply it twice. */
  async #storeCorrection(): Promise<void> {
    const [isReset, restore] = [this.#isReset, this.#restore];
    const [storesTargetMax, targetOffsetMax] = [this.#storesTargetMax, this.#targetOffsetMax];
    this.#storesTargetMax = false;
    this.#targetOffsetMax = Number.POSITIVE_INFINITY;
    this.#isReset = false;
    this.#restore = this.#context.hub.settings.restore?.skipped ?? 0;
    this.#context.onMoved(this);
    try {
      await this.#context.storeCursors();
    } catch (error) {
      this.#isReset = isReset;
      this.#restore = restore;
      this.#storesTargetMax = storesTargetMax;
      this.#targetOffsetMax = targetOffsetMax;
      throw error;
    }
  }

  /** A log can lose its tail to a restore, a power loss with relaxed flushing, or an unclean election. */
  async #isBeyondEnd(offset: number): Promise<boolean> {
    const { partition } = this;
    if (offset <= partition.highWatermark) return false;
    const stale = await this.#context.hub.cluster.multiNode?.dataPlane.refreshOffsets(partition.topic);
    if (stale?.includes(partition)) throw unreadable(partition, 'it has no available leader');
    return offset > partition.highWatermark && !partition.deleted;
  }

  #warnOfLostTail(offset: number): void {
    const { hub, options } = this.#context;
    const { topic, partition, highWatermark } = this.partition;
    hub.log.warn('sink-cursor-beyond-end', { sink: options.name, topic, partition, offset, highWatermark });
  }

  /** Returns undefined if there is nothing to send in this turn. */
  async #read(offset: number): Promise<PendingRecords | undefined> {
    const { reader, stopping } = this.#context;
    if (offset >= this.partition.lastStableOffset) return undefined;
    const pending = await reader.read(this.partition, offset);
    if (pending === undefined) await stopping.wait(EMPTY_READ_DELAY_MS);
    return pending;
  }

  async #send(writer: PartitionWriter, pending: PendingRecords, counters: Tally): Promise<void> {
    const { hub, stopping } = this.#context;
    const turnEndMs = hub.clock.monotonic() + TURN_MS;
    while (this.#mayContinue && hub.clock.monotonic() < turnEndMs && !writer.files?.isFull()) {
      const pauseMs = this.#schedule?.pauseMs(this.#offset) ?? 0;
      if (pauseMs > 0) await stopping.wait(pauseMs);
      const batch = await this.#sender.next(pending, this.#offset);
      const { records, nextOffset } = batch;
      if (records.length === 0) {
        counters.filtered += pending.consume(nextOffset);
        this.#offset = nextOffset;
        this.#context.onMoved(this);
        return;
      }
      const result = await this.#sender.send(writer, batch);
      if (result.kind === 'rejected') {
        await this.#giveUp(writer, records[0]!, result.error);
        counters.filtered += pending.consume(this.#offset);
      } else if (result.kind === 'written') {
        counters.written += records.length - result.looped;
        counters.looped += result.looped;
        this.#moveTo(writer, nextOffset);
        counters.filtered += pending.consume(nextOffset);
      }
    }
  }

  /**
   * Sends the records that are due again, one at a time.
   * @param uncommitted receives the offsets that were added to files, which stay due until those are committed
   */
  async #resend(writer: PartitionWriter, uncommitted?: number[]): Promise<void> {
    const { hub, options, reader, status } = this.#context;
    const { partition, undelivered } = this;
    const turnEndMs = hub.clock.monotonic() + TURN_MS;
    // The target's position must list all records of one commit.
    for (const offset of undelivered.firstDue(RECENT_OFFSETS_MAX)) {
      if (!this.#mayContinue || hub.clock.monotonic() >= turnEndMs || writer.files?.isFull()) return;
      if (!undelivered.isDue(offset)) continue;
      if (this.#context.writer.replacesRows) return this.#jumpTo(writer, offset);
      const pending = await reader.read(partition, offset, 1);
      if (pending === undefined && offset >= partition.logStartOffset)
        throw unreadable(partition, `offset ${offset} is not available yet`);
      const [record] = (await pending?.peek(1, 0))?.records ?? [];
      if (record?.offset !== offset) {
        // Unless `where` excludes the record, compaction has removed it, or the MQTT filters have changed.
        const filtered = pending?.consume(offset + 1) ?? 0;
        status.counters.filtered += filtered;
        undelivered.finish(offset, filtered > 0 ? 'delivered' : 'lost');
      } else if (offset < this.#uncertainEnd) {
        undelivered.add(offset, MAY_REPEAT);
        status.showRejection(partition, offset, MAY_REPEAT);
      } else {
        const batch = { records: [record], nextOffset: this.#offset, isResent: true } as const;
        const error = await this.#sender.resend(writer, batch);
        if (error === undefined) {
          if (uncommitted === undefined) this.#redeliver(offset);
          else uncommitted.push(offset);
          this.#moveTo(writer, this.#offset);
        } else {
          undelivered.add(offset, error.summary);
          status.showRejection(partition, offset, errorText(error, options.target));
        }
      }
      await this.#storeUndelivered(writer);
    }
  }

  #redeliver(offset: number): void {
    this.#context.status.redeliver(this.undelivered.hasDeadLetter(offset));
    this.undelivered.finish(offset, 'delivered');
    this.#context.onMoved(this);
  }

  /** The cursor in a target does not show which records were given up, so the hub must not fall behind it. */
  async #storeUndelivered(writer: PartitionWriter): Promise<void> {
    this.#context.onMoved(this);
    await (writer.cursor === undefined ? nextSlice('sinks') : this.#context.storeCursors());
  }

  async #giveUp(writer: PartitionWriter, record: SinkRecord, error: RecordRejected): Promise<void> {
    const { hub, options, status } = this.#context;
    const reason = errorText(error, options.target);
    const topic = this.#context.deadLetterTopicOf(this.partition);
    const isReported = record.offset < this.#reportedEnd;
    if (topic !== undefined && !isReported)
      await writeDeadLetter(hub, topic, { sink: options.name, source: this.partition, record, reason });
    this.undelivered.add(record.offset, error.summary, this.#context.isAtGivenUpLimit(), topic !== undefined);
    await this.#storeUndelivered(writer);
    writer.giveUp?.(record.offset);
    await this.#jumpTo(writer, record.offset + 1);
    this.#sender.suspects.remove();
    if (isReported) return;
    if (writer.files !== undefined) this.#reportedEnd = record.offset + 1;
    status.reject(this.partition, record.offset, { reason, summary: error.summary }, topic);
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
    this.#isStored = true;
    this.#cursorWriteDueMs = this.#context.hub.clock.monotonic() + CURSOR_ONLY_WRITE_MS;
    if (this.undelivered.dropFrom(offset)) this.#context.onMoved(this);
    if (offset === this.#offset) return;
    if (offset < this.#offset) this.#sender.reset();
    this.#offset = offset;
    this.#context.onMoved(this);
  }
}
