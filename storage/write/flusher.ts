// Group commit for one partition: all finished batches share a write and, if the policy requires it, a flush. Groups
// that must be durable use O_DSYNC, which halves the thread pool round trips. A second durable write may overlap the
// first to keep the disk busy, but results are always applied in order. Writing on the main thread would save the round
// trip, but a slow or hung disk would then stop the whole hub.
//
// A small durable group may go through the journal instead (journal-writer.ts). Its bytes then join the backlog, which the
// next direct write puts in the segment first. A journaled write never overlaps another. A write-back first copies the
// backlog to the segment while journaled commits continue, so that they wait only for the direct write of the remainder.
//
// A failed or hung write or flush is never retried. The page cache may have dropped the data, so a later successful
// fdatasync would prove nothing.

import type { Clock } from '../base/environment.ts';
import type { LruList } from '../base/lru-list.ts';
import type { DirtyRange } from '../cache/tail-cache.ts';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import type { DiskProgress } from '../files/disk-progress.ts';
import type { Journal } from '../journal/journal.ts';
import type { JournalTarget } from '../journal/journal-format.ts';
import {
  CHUNK_BYTES_MAX,
  JOURNAL_COMMIT_BYTES_MAX,
  SHARED_BATCH_BYTES_MAX,
  UNFLUSHED_LOG_BYTES_MAX,
} from '../limits.ts';
import type { Segment } from '../segments/segment.ts';
import { ActiveFile, type ActiveFileContext } from './active-file.ts';
import type { FlushLinger } from './flush-linger.ts';
import { type FlushPolicy, FlushTrigger } from './flush-policy.ts';
import type { FlushScheduler } from './flush-scheduler.ts';
import { FlushWatchdog } from './flush-watchdog.ts';
import { JournalBacklog } from './journal-backlog.ts';
import type { JournalClient, JournalWriter } from './journal-writer.ts';
import { type SegmentWrite, toSegmentWrite, toSegmentWrites } from './segment-writes.ts';
import {
  type InFlightWrite,
  type LazyOutcome,
  newWrite,
  type PendingWrite,
  type WriteGroup,
} from './write-group.ts';

/** The operations that a flusher needs from its log. */
export interface FlusherHost {
  /** Finishes the batch that collects single-record appends, so that the next write includes it. */
  sealShared(): void;
  takeDirty(): DirtyRange[];
  segmentBytes(): number;
  /**
   * Flushes the newest segment found at recovery and its size, once, before it gets a successor. The flush of a
   * truncation may have failed or never run, and a power loss would then restore a tail that recovery no longer checks.
   */
  flushRecoveredSegment(hasFailed: () => boolean): Promise<void>;
  /** Creates the file and syncs its directory. */
  createSegment(segment: Segment, synchronous: boolean): Promise<void>;
  /** The segment is complete and flushed. */
  segmentClosed(segment: Segment): void;
  bytesFlushed(ranges: readonly DirtyRange[]): void;
  journalTarget(segment: Segment): JournalTarget;
  /** Batches became durable, in the segment or the journal. Called before the flush's promises resolve. */
  flushed(endOffset: number, batches: number, durationMs: number): void;
  /** Called after `flushed` if the segments hold every durable batch. `bytes` were added since the last call. */
  segmentFlushed(bytes: number): void;
  limitChunks(bytesMax: number): void;
  /** Called before records are acknowledged without a flush, with the number that are then unflushed. */
  allowUnflushed(recordCount: number): Promise<void> | undefined;
  /**
   * Records below the offset may become visible. Called before promises resolve, and after `flushed` for a durable
   * group.
   */
  acknowledged(endOffset: number): void;
  flushFailed(error: StorageError): void;
  /** Returns the unflushed bytes of all logs in the store. */
  unflushedBytes(): number;
  isCacheOverfull(): boolean;
}

interface FlusherContext extends ActiveFileContext {
  /** Set on a shared volume, where every write is flushed. */
  readonly volume?: object | undefined;
  readonly journal: Journal;
  readonly journalWriter: JournalWriter;
  readonly scheduler: FlushScheduler;
  readonly linger: FlushLinger;
  readonly clock: Clock;
  readonly diskProgress: DiskProgress;
  readonly flushTimeoutMs: number;
  readonly pendingWrites: LruList<PendingWrite>;
  /** Minimum pending bytes to start a second concurrent flush. */
  readonly concurrentFlushBytes: number;
}

export class Flusher implements JournalClient {
  readonly #host: FlusherHost;
  readonly #store: FlusherContext;
  readonly #name: string;
  readonly #trigger: FlushTrigger;
  readonly #file: ActiveFile;
  /** The group that new batches join. */
  #openGroup: WriteGroup | undefined;
  /** The writes in flight, in order. */
  #firstWrite: InFlightWrite | undefined;
  #secondWrite: InFlightWrite | undefined;
  /** Resolves when the latest write has ended. */
  #lastWriteDone: Promise<void> | undefined;
  /** Writes with outstanding I/O, including timed-out ones. */
  #unsettledWriteCount = 0;
  #acknowledgedOffset = 0;
  #isScheduled = false;
  /** Whether every record of the open group may wait for the store's linger, which starts when no write is in flight. */
  #isLingering = false;
  #failure: StorageError | undefined;
  /** Set once a failure shows that the log's files are gone or fenced, even if it follows another failure. */
  #hasLostFiles = false;
  /** Created on first use. */
  #watchdog: FlushWatchdog | undefined;
  /** Set while preallocated space is being truncated, which blocks writes. */
  #trimStartedAtMs: number | undefined;
  #onTrimmed: (() => void) | undefined;
  readonly #idleWaiters: (() => void)[] = [];
  #isAbandoned = false;
  /** Created for each segment that uses the journal. */
  #backlog: JournalBacklog | undefined;
  /** The copy of the backlog to the segment. Direct writes wait for it. `done` never rejects. */
  #copy: { readonly startedAtMs: number; readonly done: Promise<void> } | undefined;
  #isQueuedForJournal = false;
  /** Whether this log is counted in {@link JournalWriter.committingLogs}. */
  #isCommitting = false;

  constructor(host: FlusherHost, store: FlusherContext, name: string, policy: FlushPolicy) {
    this.#host = host;
    this.#store = store;
    this.#name = name;
    this.#file = new ActiveFile(store, name);
    this.#trigger = new FlushTrigger({
      policy,
      clock: store.clock,
      unflushedBytes: () => host.unflushedBytes(),
      isCacheOverfull: () => host.isCacheOverfull(),
      onDue: () => this.#schedule(),
    });
  }

  /** Returns the open group and schedules its write. @param mayLinger see {@link FlushLinger.admits} */
  join(defersFlush = false, mayLinger = false): WriteGroup {
    const isNew = this.#openGroup === undefined;
    this.#openGroup ??= this.#trigger.newGroup(defersFlush);
    const group = this.#openGroup;
    if (isNew && this.#store.volume !== undefined) group.durable = true;
    const promotes = !group.durable && !defersFlush && this.#trigger.isStrict;
    if (promotes) group.requireFlush();
    if (isNew || promotes) {
      this.#setCommitting(group.durable);
      this.#isLingering = mayLinger && group.durable;
      if (this.#isLingering) this.#startLingering();
    }
    if (this.#isLingering !== mayLinger) this.#store.linger.end();
    if (!this.#isLingering && (isNew || this.#firstWrite?.isJournaled === false)) this.#schedule();
    return group;
  }

  /** Like {@link join}, for a record that needs no flush before `flushMs` has passed. It neither starts nor ends a linger. */
  joinUnflushed(flushMs: number): WriteGroup {
    this.#trigger.deferredFlushMs = flushMs;
    return this.join(true, this.#isLingering);
  }

  /** Returns the group that covers `endOffset`, or undefined if that offset is already acknowledged. */
  findGroup(endOffset: number): WriteGroup | undefined {
    if (endOffset <= this.#acknowledgedOffset) return undefined;
    const inFlightGroups = [this.#firstWrite?.group, this.#secondWrite?.group];
    return (
      inFlightGroups.find((group) => group !== undefined && endOffset <= group.endOffset) ?? this.#openGroup
    );
  }

  setPolicy(policy: FlushPolicy): void {
    this.#trigger.setPolicy(policy);
  }

  /** Flushes all appended records. Resolves with the error on failure. */
  flush(): Promise<StorageError | undefined> {
    if (this.#failure !== undefined) return Promise.resolve(this.#failure);
    if (this.#openGroup === undefined) {
      const last = this.#secondWrite ?? this.#firstWrite;
      if (last?.flush !== undefined) return last.flush.promise;
      if (last === undefined && this.#trigger.isEmpty) return Promise.resolve(undefined);
    }
    const flushed = this.#trigger.request();
    this.#schedule();
    return flushed;
  }

  /** Flushes the journaled bytes in the segment. Never rejects; an error fails the log. */
  async writeBack(): Promise<void> {
    await this.#backlog?.writeBack();
  }

  /** Resolves when no write is pending or in flight. */
  idle(): Promise<void> {
    if (this.#isIdle()) return Promise.resolve();
    return new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  get isPreallocated(): boolean {
    return this.#file.isPreallocated;
  }

  /** Truncates preallocated space if the flusher is idle. Never rejects. */
  trimPreallocation(): Promise<void> {
    if (!this.#file.isPreallocated || this.#failure !== undefined || !this.#isIdle())
      return Promise.resolve();
    this.#trimStartedAtMs = this.#store.clock.monotonic();
    this.#armWatchdog();
    void this.#trim();
    return new Promise((resolve) => {
      this.#onTrimmed = resolve;
    });
  }

  async #trim(): Promise<void> {
    try {
      await this.#file.stopPreallocation();
      if (this.#failure === undefined) await this.#file.trimAndFlush();
    } catch (error) {
      this.#fail(toStorageError(error, `truncating ${this.#name}`));
    }
    if (this.#failure !== undefined) await this.#rollBack();
    this.#trimStartedAtMs = undefined;
    this.#onTrimmed?.();
    this.start();
    this.#notifyIdle();
  }

  /** Starts the next write, if one is pending and allowed. */
  start(): void {
    this.#isScheduled = false;
    if (this.#isBlocked() || !this.#hasPendingWrite()) return;
    const { journalWriter, linger } = this.#store;
    if (this.#isLingering) {
      // The end of the linger schedules this flusher again.
      if (this.#trigger.isRequested || this.#isWriteBackDue()) linger.end();
      else linger.wait();
      return;
    }
    if (
      this.#mayJournal() &&
      (this.#isQueuedForJournal ||
        journalWriter.isWorthwhile(this, this.#openGroup!.byteLength, this.#backlogBytes() > 0))
    ) {
      if (!this.#isQueuedForJournal) journalWriter.enqueue(this);
      this.#isQueuedForJournal = true;
      return;
    }
    if (this.#firstWrite !== undefined && !this.#mayOverlap(this.#firstWrite)) return;
    const write = this.#takeWrite();
    if (write !== undefined) this.#writeDirectly(write);
  }

  #startLingering(): void {
    this.#store.linger.add(this);
    if (this.#firstWrite === undefined) this.#store.linger.wait();
  }

  onLingerEnded(): void {
    if (!this.#isLingering) return;
    this.#isLingering = false;
    this.#schedule();
  }

  onJournalReady(): void {
    this.#isQueuedForJournal = false;
    if (this.#isLingering || this.#isBlocked() || !this.#mayJournal()) {
      this.start();
      return;
    }
    const write = this.#takeWrite();
    if (write === undefined) return;
    const segment = this.#file.segment!; // checked by #mayJournal
    // Replay creates no files, so a write that rolls the segment is direct.
    write.isJournaled =
      write.ranges.at(-1)?.chunk.segment === segment &&
      this.#store.journalWriter.add(this, this.#backlogOf(segment), write);
    if (!write.isJournaled) this.#writeDirectly(write);
  }

  onJournalFlushed(nowMs: number): void {
    const write = this.#firstWrite;
    if (write === undefined) return;
    try {
      // A journaled write has a durable group, a flush and a backlog.
      const group = write.group!;
      this.#backlog!.add(write);
      this.#host.limitChunks(this.#store.journalWriter.chunkBytesMax);
      this.#onDurable(group.endOffset, group.batchCount, nowMs - write.startedAtMs);
      this.#acknowledge(group);
      group.settleWritten(undefined);
      write.flush!.settle(undefined);
      this.#firstWrite = undefined;
      if (this.#hasPendingWrite() && !this.#isQueuedForJournal) this.#schedule();
      this.#notifyIdle();
    } catch (error) {
      this.#fail(toStorageError(error, `completing a flush of ${this.#name}`));
    }
  }

  onJournalFailed(): void {
    const write = this.#firstWrite;
    if (write === undefined) return;
    write.isJournaled = false;
    write.startedAtMs = this.#store.clock.monotonic();
    this.#writeDirectly(write);
  }

  #isBlocked(): boolean {
    return (
      this.#failure !== undefined || this.#secondWrite !== undefined || this.#trimStartedAtMs !== undefined
    );
  }

  #hasPendingWrite(): boolean {
    if (this.#openGroup !== undefined || (this.#trigger.isRequested && !this.#trigger.isEmpty)) return true;
    return this.#isWriteBackDue();
  }

  #isWriteBackDue(): boolean {
    return this.#backlog?.isWriteBackDue === true && this.#copy === undefined;
  }

  #startWriteBack(): void {
    if (this.#copy !== undefined || this.#isBlocked() || this.#firstWrite?.isJournaled === false) return;
    const write = newWrite(undefined, [], undefined, this.#store.clock.monotonic());
    const done = this.#track(write, this.#write(write), () => {
      this.#copy = undefined;
      this.start();
      this.#notifyIdle();
    });
    this.#copy = { startedAtMs: write.startedAtMs, done };
  }

  /** The open group may be journaled only if all earlier bytes are durable by then, so that replay leaves no gap. */
  #mayJournal(): boolean {
    return (
      this.#openGroup?.durable === true &&
      this.#file.segment !== undefined &&
      this.#trigger.isEmpty &&
      this.#firstWrite?.isJournaled !== false &&
      !this.#isWriteBackDue()
    );
  }

  #backlogBytes(): number {
    return this.#backlog?.byteLength ?? 0;
  }

  #backlogOf(segment: Segment): JournalBacklog {
    if (this.#backlog?.segment !== segment) {
      this.#backlog = new JournalBacklog(
        this.#store,
        segment,
        this.#host.journalTarget(segment),
        this.#startWriteBack.bind(this),
      );
    }
    return this.#backlog;
  }

  #setCommitting(isCommitting: boolean): void {
    if (isCommitting !== this.#isCommitting)
      this.#store.journalWriter.committingLogs += isCommitting ? 1 : -1;
    this.#isCommitting = isCommitting;
  }

  /** Closes the open group and makes it a write in flight. Returns undefined if that fails the log. */
  #takeWrite(): InFlightWrite | undefined {
    try {
      this.#host.sealShared();
    } catch (error) {
      this.#fail(toStorageError(error, `finishing a batch of ${this.#name}`));
      return undefined;
    }
    const write = this.#begin();
    if (this.#firstWrite === undefined) this.#firstWrite = write;
    else this.#secondWrite = write;
    return write;
  }

  #writeDirectly(write: InFlightWrite): void {
    const isUnsuitedToJournal =
      write.group?.durable === false ||
      write.byteLength >= JOURNAL_COMMIT_BYTES_MAX ||
      this.#store.journal.dirtyLogs.size === 0;
    if (isUnsuitedToJournal && this.#backlogBytes() === 0) this.#host.limitChunks(CHUNK_BYTES_MAX);
    this.#lastWriteDone =
      this.#writeAtOnce(write) ?? this.#track(write, this.#write(write), () => this.#finish(write));
  }

  /** A shortcut for the usual write, which needs no waiting step of `#write`. Returns undefined for any other. */
  #writeAtOnce(write: InFlightWrite): Promise<void> | undefined {
    const { group, ranges, previous } = write;
    if (!group?.durable || ranges.length !== 1 || previous !== undefined || this.#backlogBytes() > 0)
      return undefined;
    const part = toSegmentWrite(ranges[0]!);
    const written = this.#file.writeAtOnce(part);
    if (written === undefined) return undefined;
    return this.#track(write, written, () => {
      this.#onPartWritten(part, true);
      this.#onGroupWritten(group, write.startedAtMs);
      this.#finish(write);
    });
  }

  /** Watches the I/O of a write, and then calls `finish` unless the log has failed. The result never rejects. */
  #track(write: InFlightWrite, io: Promise<void>, finish: () => void): Promise<void> {
    this.#unsettledWriteCount++;
    this.#armWatchdog();
    this.#store.pendingWrites.add(write);
    return io.then(
      () => {
        this.#store.pendingWrites.remove(write);
        try {
          // A write that the watchdog has failed stays failed.
          if (this.#failure === undefined) finish();
        } catch (error) {
          // Confine an internal error to this log.
          this.#fail(toStorageError(error, `completing a flush of ${this.#name}`));
        }
        return this.#settle();
      },
      (error: unknown) => {
        this.#store.pendingWrites.remove(write);
        this.#fail(toStorageError(error, `writing ${this.#name}`));
        return this.#settle();
      },
    );
  }

  /** Whether all I/O has completed. After a timeout this may take a long time. */
  get isSettled(): boolean {
    return this.#unsettledWriteCount === 0 && this.#trimStartedAtMs === undefined && !this.#file.isFilling;
  }

  /** Whether the log has failed, but still has its files. Final once {@link isSettled} is true. */
  get isFailureTransient(): boolean {
    return this.#failure !== undefined && !this.#hasLostFiles;
  }

  /** Whether the segment may still be written to or flushed. */
  isWritingTo(segment: Segment): boolean {
    return this.#file.segment === segment;
  }

  /** Closes a fully flushed segment. Returns false if a write is pending or space is still preallocated. */
  closeSegment(segment: Segment): boolean {
    if (this.#failure !== undefined || !this.#isIdle() || this.#file.segment !== segment) return false;
    if (this.#file.isPreallocated) return false;
    this.#file.detach();
    this.#host.segmentClosed(segment);
    this.#store.files.drop(segment.path);
    return true;
  }

  /** Fails the log without a rollback, because its paths may now name other files. */
  failInPlace(error: StorageError): void {
    this.abandon();
    this.#fail(error);
  }

  /** Called on deletion, so that late completions do not touch new files with the same names. */
  abandon(): void {
    this.#isAbandoned = true;
    void this.#file.stopPreallocation();
  }

  /** The flusher must be idle or failed. */
  close(): void {
    this.#watchdog?.cancel();
    this.#trigger.close();
    this.#backlog?.clear();
    this.#file.releasePreallocation();
  }

  #isIdle(): boolean {
    if (this.#failure !== undefined) return true;
    return (
      this.#openGroup === undefined &&
      this.#firstWrite === undefined &&
      this.#copy === undefined &&
      this.#trimStartedAtMs === undefined
    );
  }

  #schedule(): void {
    if (this.#isScheduled || this.#secondWrite !== undefined) return;
    // Without O_DSYNC, writes cannot overlap. `#finish` starts the next one when the current one ends.
    if (this.#firstWrite?.isJournaled === false && !this.#file.isSynchronous) return;
    this.#isScheduled = true;
    this.#store.scheduler.schedule(this);
  }

  /**
   * Writes may overlap only with O_DSYNC, since one fdatasync would cover both. The second must be large enough to be
   * worthwhile, and the total must not exceed what recovery rewrites.
   */
  #mayOverlap({ group, byteLength, isJournaled }: InFlightWrite): boolean {
    if (isJournaled || this.#backlogBytes() > 0) return false;
    const openGroup = this.#openGroup;
    if (openGroup?.durable !== true || group?.durable !== true || !this.#file.isSynchronous) return false;
    if (openGroup.byteLength < this.#store.concurrentFlushBytes) return false;
    // `byteLength` excludes the batch that is still collecting single-record appends, so allow for its maximum size.
    return byteLength + openGroup.byteLength + SHARED_BATCH_BYTES_MAX <= UNFLUSHED_LOG_BYTES_MAX;
  }

  #begin(): InFlightWrite {
    const group = this.#openGroup;
    const ranges = this.#host.takeDirty();
    this.#openGroup = undefined;
    const flush =
      this.#backlogBytes() > 0 || this.#trigger.isDue(group, ranges) ? this.#trigger.begin() : undefined;
    const write = newWrite(group, ranges, flush, this.#store.clock.monotonic());
    if (this.#firstWrite !== undefined) {
      write.previous = this.#lastWriteDone;
      write.usesSecondDescriptor = !this.#firstWrite.usesSecondDescriptor;
    }
    return write;
  }

  async #write(write: InFlightWrite): Promise<void> {
    const { group } = write;
    if (this.#copy !== undefined) await this.#copy.done;
    const ranges =
      this.#backlogBytes() > 0 ? this.#backlog!.takeUnwritten().concat(write.ranges) : write.ranges;
    const synchronous = group?.durable ?? true;
    const file = this.#file;
    for (const part of toSegmentWrites(ranges)) {
      const { segment } = part;
      // Create a segment only after all earlier data is on disk.
      if (segment !== file.segment && write.previous !== undefined) await write.previous;
      // Stop if the watchdog fired or the previous write failed.
      if (this.#failure !== undefined) return;
      if (segment !== file.segment) await this.#rollTo(segment, synchronous);
      if (this.#failure !== undefined) return;
      if (file.needsFlushBefore(part)) await file.datasync();
      const zeroFill = file.pendingZeros(part);
      if (zeroFill !== undefined) await zeroFill;
      // Recheck immediately before writing: after a failure, the path may name a new file.
      if (this.#failure !== undefined) return;
      const isOnDisk = await file.write(part, synchronous, write.usesSecondDescriptor);
      if (write.previous !== undefined) await write.previous;
      write.previous = undefined;
      if (this.#failure !== undefined) return;
      this.#onPartWritten(part, isOnDisk);
    }
    if (this.#failure !== undefined) return;
    if (group?.durable === false) {
      const allowing = this.#host.allowUnflushed(this.#trigger.recordCount + group.recordCount);
      if (allowing !== undefined) await allowing;
      if (this.#failure !== undefined) return;
    }
    if (group !== undefined) this.#onGroupWritten(group, write.startedAtMs);
    if (write.flush !== undefined && file.hasUnsyncedBytes) await file.datasync();
  }

  #onPartWritten(part: SegmentWrite, isOnDisk: boolean): void {
    this.#file.onWritten(part, isOnDisk);
    for (const range of part.ranges) this.#trigger.onRangeWritten(range);
  }

  #onGroupWritten(group: WriteGroup, startedAtMs: number): void {
    this.#trigger.onGroupWritten(group, startedAtMs);
    if (!group.durable) {
      this.#file.acknowledge();
      this.#acknowledge(group);
    }
    if (!group.isPromoted) group.settleWritten(undefined);
  }

  /** Flushes the old segment before creating the new one, so that only the newest can have a torn tail. */
  async #rollTo(segment: Segment, synchronous: boolean): Promise<void> {
    const file = this.#file;
    const previous = file.segment;
    if (previous !== undefined) {
      await file.stopPreallocation();
      // After a failure, the path may name a new file.
      if (this.#failure !== undefined) return;
      await file.trimAndFlush();
      if (this.#failure !== undefined) return;
      this.#onBytesFlushed();
    } else {
      await this.#host.flushRecoveredSegment(() => this.#failure !== undefined);
      if (this.#failure !== undefined) return;
    }
    await this.#host.createSegment(segment, synchronous);
    file.begin(segment, this.#host.segmentBytes());
    if (previous === undefined) return;
    // Index the old segment only after the new file exists. A failed creation truncates the old segment's
    // unacknowledged data, and the index must not refer to that data.
    this.#host.segmentClosed(previous);
    this.#store.files.drop(previous.path);
  }

  #finish(write: InFlightWrite): void {
    if (write.flush === undefined) this.#trigger.startTimer();
    else this.#finishFlush(write, write.flush);
    // Dequeue last, so that an exception above still fails this write's waiters.
    this.#firstWrite = this.#secondWrite;
    this.#secondWrite = undefined;
    // Start immediately: the open group has already waited for a whole write, and the disk is idle.
    if (this.#openGroup !== undefined || this.#trigger.isRequested) this.start();
    this.#notifyIdle();
  }

  #finishFlush({ group, startedAtMs }: InFlightWrite, flush: LazyOutcome): void {
    this.#onBytesFlushed();
    this.#file.acknowledge();
    const { endOffset, batches, bytes } = this.#trigger.takeTotals();
    if (batches > 0) this.#onDurable(endOffset, batches, this.#store.clock.monotonic() - startedAtMs);
    this.#host.segmentFlushed(bytes);
    if (group?.durable) this.#acknowledge(group);
    group?.settleWritten(undefined);
    flush.settle(undefined);
  }

  #onDurable(endOffset: number, batches: number, durationMs: number): void {
    if (this.#isLingering) this.#store.linger.onFlushed(durationMs);
    this.#host.flushed(endOffset, batches, durationMs);
  }

  #onBytesFlushed(): void {
    this.#host.bytesFlushed(this.#trigger.takeRanges());
    this.#backlog?.clear();
  }

  #armWatchdog(): void {
    this.#watchdog ??= this.#newWatchdog();
    this.#watchdog.watch();
  }

  #newWatchdog(): FlushWatchdog {
    const { clock, diskProgress, flushTimeoutMs } = this.#store;
    const message = `${this.#name}: flush timed out after ${flushTimeoutMs} ms`;
    return new FlushWatchdog({
      clock,
      diskProgress,
      timeoutMs: flushTimeoutMs,
      // The journal has its own watchdog.
      startedAtMs: () =>
        this.#copy?.startedAtMs ??
        (this.#firstWrite?.isJournaled === false ? this.#firstWrite.startedAtMs : this.#trimStartedAtMs),
      onTimeout: () => this.#fail(new StorageError('io', message)),
    });
  }

  #fail(error: StorageError): void {
    this.#hasLostFiles ||=
      (error.code !== 'io' && error.code !== 'disk-full') || errorCodeOf(error.cause) === 'ENOENT';
    if (this.#failure !== undefined) return;
    this.#failure = error;
    this.#watchdog?.cancel();
    const inFlightWrites = [this.#firstWrite, this.#secondWrite];
    for (const group of [...inFlightWrites.map((write) => write?.group), this.#openGroup])
      group?.settleWritten(error);
    for (const flush of [...inFlightWrites.map((write) => write?.flush), this.#trigger.close()])
      flush?.settle(error);
    this.#firstWrite = undefined;
    this.#secondWrite = undefined;
    this.#openGroup = undefined;
    void this.#file.stopPreallocation();
    this.#onTrimmed?.();
    this.#backlog?.retain();
    this.#host.flushFailed(error);
    this.#notifyIdle();
  }

  /**
   * Counts a write as ended and rolls back after a failure. Only a rollback returns a promise, which saves an
   * allocation.
   */
  #settle(): Promise<void> | undefined {
    // The last outstanding write rolls back, or another could land after the truncation.
    if (this.#failure === undefined || this.#unsettledWriteCount > 1) {
      this.#unsettledWriteCount--;
      return undefined;
    }
    return this.#rollBack().finally(() => {
      this.#unsettledWriteCount--;
    });
  }

  async #rollBack(): Promise<void> {
    // A preallocation write in flight would extend the file again after the truncation.
    await this.#file.stopPreallocation();
    const error = this.#isAbandoned ? undefined : await this.#file.rollBack();
    if (error !== undefined) this.#fail(error);
  }

  #acknowledge({ endOffset }: WriteGroup): void {
    this.#acknowledgedOffset = endOffset;
    this.#host.acknowledged(endOffset);
  }

  #notifyIdle(): void {
    if (!this.#isIdle()) return;
    this.#setCommitting(false);
    if (this.#idleWaiters.length === 0) return;
    for (const resolve of this.#idleWaiters.splice(0)) resolve();
  }
}
