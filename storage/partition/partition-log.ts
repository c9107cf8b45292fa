// Ordered segments of one partition: append, read, roll, close. Three offsets, in this order: the high watermark (set
// by the owner: what readers see), the flushed offset (what is on disk), the log end (what has been appended).

import { assert } from '../base/assert.ts';
import type { BatchOptions, EpochEnd, RecordRange, TimestampedOffset } from '../base/log-types.ts';
import { type DirtyRange, PartitionTail } from '../cache/tail-cache.ts';
import { errorCodeOf, StorageError, storageErrorOf } from '../errors.ts';
import type { Manifest, RecoveryCheckpoint } from '../files/manifest.ts';
import { AbortedTransactions } from '../indexes/aborted-transactions.ts';
import { OffsetIndex } from '../indexes/offset-index.ts';
import { IndexCompletion } from '../indexes/rebuild.ts';
import { type LogConfig, withinBounds } from '../log-config.ts';
import type { ProducerStates } from '../producers/producer-states.ts';
import { emptyRange, type Isolation } from '../read/log-reader.ts';
import type { LogFailure, RecoveredLog } from '../recovery/recovery.ts';
import { endOfEpoch } from '../segments/leader-epochs.ts';
import { type Segment, SegmentList } from '../segments/segment.ts';
import type { StoreParts } from '../store-context.ts';
import type { BatchWriter } from '../write/batch-writer.ts';
import type { Flushed } from '../write/flush-policy.ts';
import { type CommitHost, Committer } from '../write/flusher.ts';
import type { Append, Commit } from '../write/write-group.ts';
import { LogAppender, type TransactionEnd } from './appender.ts';
import { BackgroundWork } from './background-work.ts';
import type { CompactedLog } from './compacted-log.ts';
import type { LogBody, PartitionLogOptions } from './log-context.ts';
import { LogTrimmer } from './log-retention.ts';
import { LogState } from './log-state.ts';
import { LogFiles } from './metadata-files.ts';
import { LogReads } from './reads.ts';

export class PartitionLog implements CommitHost {
  readonly topic: string;
  readonly partition: number;
  readonly leaderEpoch: number;
  /** For messages: `topic-3`. */
  readonly name: string;
  /** Called when the log's start has moved. Set by the owner. */
  onStartMoved: (() => void) | undefined = undefined;
  /**
   * Called once per group commit, before the promises that say so resolve: all below the offset may be seen. It is on
   * disk if `flushMessages` is 1, else written. Set by the owner.
   */
  onCommitted: ((offset: number) => void) | undefined = undefined;
  /** The log takes no appends from now on: `failed` is set. Set by the owner. */
  onFailed: (() => void) | undefined = undefined;

  readonly #parts: StoreParts;
  readonly #body: LogBody;
  readonly #state: LogState;
  /** Made for the first reader. */
  #readsMade: LogReads | undefined;
  readonly #committer: Committer;
  readonly #appender: LogAppender;
  readonly #files: LogFiles;
  readonly #trimmer: LogTrimmer;
  /** Made for the first compaction. */
  #compacted: CompactedLog | undefined;
  #highWatermark: number;
  #flushedOffset: number;
  #recoveredSegment: Segment | undefined;
  #closing: Promise<void> | undefined;

  constructor(parts: StoreParts, options: PartitionLogOptions, recovered: RecoveredLog) {
    this.topic = options.topic;
    this.partition = options.partition;
    this.leaderEpoch = options.leaderEpoch;
    this.#parts = parts;
    this.name = `${options.topic}-${options.partition}`;
    this.#state = new LogState(parts, this.name, options, recovered.corrupt);
    const segments = new SegmentList(recovered.segments);
    this.#highWatermark = recovered.logEndOffset;
    this.#flushedOffset = recovered.logEndOffset;
    this.#recoveredSegment = segments.newest;
    const tail = new PartitionTail(parts.cache, (chunk) => this.#appender.forget(chunk));
    const index = new OffsetIndex(parts.index, options.logId, parts.indexCache);
    const completion = new IndexCompletion(parts, index);
    this.#body = {
      partition: this,
      state: this.#state,
      name: this.name,
      directory: options.directory,
      leaderEpoch: options.leaderEpoch,
      segments,
      tail,
      index,
      completion,
      aborted: new AbortedTransactions(segments, index, completion),
      background: new BackgroundWork(this.name, parts.log),
    };
    this.#committer = new Committer(this, parts, this.name, options.config);
    this.#appender = new LogAppender(
      parts,
      this.#body,
      this.#committer,
      withinBounds(options.config),
      recovered,
    );
    this.#files = new LogFiles(parts, options.directory, this.#body.background, recovered, {
      manifest: () => this.#manifest,
      producers: () => this.#appender.producerImage,
      flush: () => this.#committer.flush(),
    });
    this.#trimmer = new LogTrimmer(parts, this.#body, this.#appender, this.#files, recovered.logStartOffset);
    // What a damaged log had once is in its manifest: it stays as it is.
    if (recovered.corrupt === undefined) this.#files.opened();
  }

  /** First offset that readers may ask for. */
  get logStartOffset(): number {
    return this.#trimmer.startOffset;
  }

  /** Offset of the next record. */
  get logEndOffset(): number {
    return this.#appender.logEndOffset;
  }

  /** See {@link LogAppender.markedEnd}. */
  get markedEnd(): number {
    return this.#appender.markedEnd;
  }

  /** All below it is on disk. */
  get flushedOffset(): number {
    return this.#flushedOffset;
  }

  /** Readers see what is below it. After opening it is the flushed offset. */
  get highWatermark(): number {
    return this.#highWatermark;
  }

  /** A write or flush failed or hung, or there is damage: appends are refused, reads go on. Damage may go (LogState). */
  get failed(): StorageError | undefined {
    return this.#state.failed;
  }

  /** Those that wrote to the log; undefined when there are none. */
  get producers(): ProducerStates | undefined {
    return this.#appender.producers;
  }

  /** First offset of what is in a transaction that has not ended, or whose end is not seen; `Infinity` when nothing is. */
  get firstUnstableOffset(): number {
    return this.#appender.producers?.firstUnstableOffset ?? Number.POSITIVE_INFINITY;
  }

  get byteSize(): number {
    return this.#body.segments.byteSize;
  }

  /** Increases whenever compaction replaces segments. Starts at 0 when the log is opened. */
  get compactionCount(): number {
    return this.#body.segments.rewriteCount;
  }

  get segmentCount(): number {
    return this.#body.segments.length;
  }

  setHighWatermark(offset: number): void {
    assert(
      offset <= this.logEndOffset,
      `high watermark ${offset} is at most the log end ${this.logEndOffset}`,
    );
    this.#highWatermark = offset;
    this.#appender.producers?.seenUpTo(offset);
  }

  /** In effect from the next append, or the next round of maintenance, on. */
  setConfig(config: LogConfig): void {
    this.#appender.config = withinBounds(config);
    this.#committer.setPolicy(config);
  }

  get config(): LogConfig {
    return this.#appender.config;
  }

  /**
   * Appends one batch. `fill` runs before `append` returns; what it throws is thrown, and nothing is appended.
   * @throws StorageError fenced-epoch, unknown-epoch, sticky, busy, disk-full, corrupt, closed, deleted, fenced-producer,
   *   sequence-gap, old-duplicate, invalid-transaction (before `fill` is called), record-too-large
   */
  append(options: BatchOptions, fill: (writer: BatchWriter) => void): Append {
    this.#state.refuseAppends(options.leaderEpoch);
    return this.#appender.append(options, fill);
  }

  /**
   * Ends a producer's transaction with a control batch; without one that is open it is written all the same.
   * @throws StorageError as `append`; fenced-coordinator
   */
  endTransaction(end: TransactionEnd): Append {
    this.#state.refuseAppends(undefined);
    return this.#appender.endTransaction(end);
  }

  /** Resolves when all that was appended is on disk, or with why it never will be. */
  flush(): Promise<StorageError | undefined> {
    return this.#committer.flush();
  }

  /** Adds exactly one record to the open shared batch, which has no producer identity. @throws as `append` */
  join(fill: (writer: BatchWriter) => void): Commit {
    this.#state.refuseAppends(undefined);
    return this.#appender.join(fill);
  }

  /**
   * Whole batches from the one that holds `offset` on (in a hole: the next one), all below `upTo`. The first comes
   * back however large. May be shorter than what there is: read on at `nextOffset`.
   * @param isolation `committed` where `upTo` is no more than the last stable offset
   * @throws StorageError offset-out-of-range, corrupt, io, closed, deleted
   */
  async read(
    offset: number,
    maxBytes: number,
    upTo: number,
    isolation: Isolation = 'all',
  ): Promise<RecordRange> {
    this.#state.refuseUnlessOpen();
    const bound = Math.min(upTo, this.logEndOffset);
    if (offset < this.logStartOffset || offset > bound) {
      const within = `within ${this.logStartOffset} and ${bound}`;
      throw new StorageError('offset-out-of-range', `${this.name}: offset ${offset} is not ${within}`);
    }
    const cached = this.readCached(offset, maxBytes, bound, isolation);
    return cached ?? this.reads.byOffset.read(offset, maxBytes, bound, isolation);
  }

  /** The same, at once, when memory holds it; else undefined (and then `read` says why). */
  readCached(
    offset: number,
    maxBytes: number,
    upTo: number,
    isolation: Isolation = 'all',
  ): RecordRange | undefined {
    const bound = Math.min(upTo, this.logEndOffset);
    if (!this.#state.isOpen || offset < this.logStartOffset || offset > bound) return undefined;
    if (offset === bound) return emptyRange(offset);
    return this.reads.byOffset.readCached(offset, maxBytes, bound, isolation);
  }

  /** First record with timestamp ≥ `timestampMs` below `upTo`. @throws StorageError corrupt, io, closed, deleted */
  async offsetForTime(timestampMs: number, upTo: number): Promise<TimestampedOffset | undefined> {
    this.#state.refuseUnlessOpen();
    return this.reads.byTime.offsetForTime(timestampMs, Math.min(upTo, this.logEndOffset));
  }

  /** First record among those with the largest timestamp below `upTo`. @throws as `offsetForTime` */
  async offsetOfMaxTimestamp(upTo: number): Promise<TimestampedOffset | undefined> {
    this.#state.refuseUnlessOpen();
    return this.reads.byTime.offsetOfMaxTimestamp(Math.min(upTo, this.logEndOffset));
  }

  /** Where the newest epoch at or below `leaderEpoch` ends; undefined when the log has newer ones only. */
  endOfEpoch(leaderEpoch: number): EpochEnd | undefined {
    const present = { leaderEpoch: this.leaderEpoch, endOffset: this.logEndOffset };
    return endOfEpoch(this.#body.segments, leaderEpoch, present);
  }

  /**
   * Records below `beforeOffset` are gone: the log starts there, durably when it resolves, with the offset that it
   * starts at. Files that lie wholly below it are removed.
   * @throws StorageError offset-out-of-range above the high watermark; sticky, corrupt, io, disk-full, closed, deleted
   */
  async deleteRecords(beforeOffset: number): Promise<number> {
    this.#state.refuseUnlessTrimmable();
    return this.#trimmer.deleteRecords(beforeOffset);
  }

  /** Whether {@link maintain} has anything to do: cheap, for thousands of logs that have not. */
  maintenanceDue(): boolean {
    return this.#state.isTrimmable && this.#trimmer.isDue();
  }

  /** Rolls by age, and removes what retention and the log's start leave behind. @throws StorageError io, disk-full */
  async maintain(): Promise<void> {
    if (this.#state.isTrimmable) await this.#trimmer.maintain();
  }

  /** Flushes, and leaves nothing to scan for the next opening. Idempotent. @throws StorageError io */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** The topic is going: nothing more is written for its sake. */
  markDeleted(): void {
    this.#state.deleted();
    this.#committer.abandon();
    this.#files.abandon();
  }

  /** Lets go of everything; it has been marked as deleted. */
  async abandon(): Promise<void> {
    await this.#committer.idle();
    await this.#trimmer.settled();
    this.#appender.failed();
    await this.#release('deleted');
  }

  /** What a reopening in this process has to know; undefined when the log has not failed. */
  get failure(): LogFailure | undefined {
    if (this.failed === undefined) return undefined;
    const segments = this.#body.segments.all;
    return {
      isSettled: () => this.#committer.isSettled,
      abandon: () => this.#committer.abandon(),
      flushedBytesOf: (base) => segments.find(({ baseOffset }) => baseOffset === base)?.flushedBytes,
    };
  }

  /** The log as its compaction sees it. */
  get compacted(): CompactedLog {
    // Keep the spread last: properties after it give each object its own hidden class (about 0.5 KiB).
    this.#compacted ??= {
      config: () => this.config,
      isWritable: () => this.#state.isWritable,
      stableOffset: () => Math.min(this.#highWatermark, this.flushedOffset, this.firstUnstableOffset),
      isClosed: (segment) => this.#appender.isClosed(segment),
      isNewestOf: (producerId, offset) => this.producers?.isNewestOf(producerId, offset) === true,
      batchesMove: (segmentBases, newestBase) => this.#files.batchesMove(segmentBases, newestBase),
      exclusively: (change) => this.#trimmer.exclusively(change),
      ...this.#body,
    };
    return this.#compacted;
  }

  get reads(): LogReads {
    this.#readsMade ??= new LogReads(this.#parts, this.#body);
    return this.#readsMade;
  }

  // FlusherHost methods. Only the flusher calls these.

  sealShared(): void {
    this.#appender.sealShared();
  }

  takeDirty(): DirtyRange[] {
    return this.#body.tail.takeDirty();
  }

  segmentBytes(): number {
    return this.#appender.config.segmentBytes;
  }

  async flushRecoveredSegment(): Promise<void> {
    const segment = this.#recoveredSegment;
    this.#recoveredSegment = undefined;
    if (segment === undefined || segment.gone) return;
    const { files } = this.#parts;
    try {
      await files.with(segment.path, (file) => file.datasync());
    } catch (error) {
      // Retention or compaction may have removed the file in the meantime.
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    } finally {
      files.drop(segment.path);
    }
  }

  async createSegment(segment: Segment, synchronous: boolean): Promise<void> {
    const { files, fileSystem } = this.#parts;
    await files.create(segment.path, synchronous);
    await fileSystem.syncDirectory(this.#body.directory);
    this.#files.segmentCreated(this.#body.segments);
  }

  segmentClosed(segment: Segment): void {
    this.#body.background.add('indexing', this.#body.completion.closeSegment(segment));
    // Closed without a successor: a quiet log, which may not flush again for long.
    if (segment === this.#body.segments.newest) this.#files.sealed(this.#checkpointOf(segment));
  }

  bytesFlushed(ranges: readonly DirtyRange[]): void {
    this.#appender.flushed(ranges);
  }

  flushed({ endOffset, batches, bytes }: Flushed, tookMs: number): void {
    const { counters, cache } = this.#parts;
    const { background, index } = this.#body;
    this.#flushedOffset = endOffset;
    counters.flushes++;
    counters.flushedBatches += batches;
    counters.flushSeconds.observe(tookMs / 1000);
    counters.flushBatches.observe(batches);
    cache.trim();
    const { active } = this.#appender;
    if (active?.index?.hasFullRuns) {
      background.add('indexing', index.store(active, active.index, endOffset, false));
    }
    if (active !== undefined) this.#files.flushed(bytes, this.#checkpointOf(active));
  }

  committed(offset: number): void {
    try {
      this.onCommitted?.(offset);
    } catch (error) {
      // The owner's fault must not reach a commit that went well.
      this.#parts.log.error('log.commit-listener-failed', { log: this.name, error });
    }
  }

  flushFailed(error: StorageError): void {
    try {
      this.#appender.failed();
      this.#state.commitFailed(error, this.#flushedOffset);
      this.onFailed?.();
    } catch (fault) {
      this.#parts.log.error('log.failure-listener-failed', { log: this.name, error: fault });
    }
  }

  unflushedBytes(): number {
    return this.#parts.counters.unflushedBytes;
  }

  memoryIsShort(): boolean {
    return this.#parts.cache.isOverfull;
  }

  get #manifest(): Manifest {
    return {
      leaderEpoch: this.leaderEpoch,
      // Only what a crash leaves: it is what recovery holds the files to.
      highWatermark: Math.min(this.#highWatermark, this.flushedOffset),
      logStartOffset: this.logStartOffset,
    };
  }

  /** The flushed end of a segment is always a batch boundary, because write groups are flushed whole. */
  #checkpointOf({ baseOffset, flushedBytes }: Segment): RecoveryCheckpoint {
    return { segmentBase: baseOffset, bytePosition: flushedBytes, logEndOffset: this.#flushedOffset };
  }

  async #close(): Promise<void> {
    if (!this.#state.isOpen) return;
    this.#state.closed();
    await this.#committer.flush();
    await this.#committer.idle();
    await this.#committer.endRoom();
    await this.#trimmer.settled();
    try {
      // The contents of a failed log's files are unknown. Write no checkpoint, so that recovery scans them.
      if (this.failed !== undefined) return;
      const { background, completion, segments } = this.#body;
      const { active } = this.#appender;
      if (active !== undefined) background.add('indexing', completion.closeSegment(active));
      await completion.settled();
      await this.#files.close(segments.newest && this.#checkpointOf(segments.newest));
    } catch (error) {
      throw storageErrorOf(error, `closing ${this.name}`);
    } finally {
      await this.#release('closed');
    }
  }

  async #release(reason: 'closed' | 'deleted'): Promise<void> {
    const { background, completion, segments, tail } = this.#body;
    // Must come first: a queued metadata write could otherwise overwrite the files of a reopened log.
    this.#files.abandon();
    await this.#readsMade?.byOffset.close();
    await completion.settled();
    await background.settled();
    completion.release(reason);
    this.#committer.close();
    this.producers?.release();
    tail.release();
    for (const segment of segments) this.#parts.files.drop(segment.path);
  }
}
