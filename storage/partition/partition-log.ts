// The segmented log of one partition. The owner sets the high watermark and the `on…` callbacks. Neither the high
// watermark nor the flushed offset exceeds the log end offset.

import { basename, dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { SparedSegment } from '../backlog-guard.ts';
import { assert } from '../base/assert.ts';
import type {
  BatchOptions,
  EpochEnd,
  RecordRange,
  RetentionLimits,
  TimestampedOffset,
} from '../base/log-types.ts';
import { type DirtyRange, PartitionTail } from '../cache/tail-cache.ts';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import { COMPACTION_CHECKPOINT_FILE } from '../files/file-names.ts';
import type { Manifest, RecoveryCheckpoint } from '../files/manifest.ts';
import { emptyBatches } from '../format/empty-batch.ts';
import { viewOf } from '../format/frame.ts';
import { AbortedTransactions } from '../indexes/aborted-transactions.ts';
import { OffsetIndex } from '../indexes/offset-index.ts';
import { IndexBuilder } from '../indexes/rebuild.ts';
import type { JournalTarget } from '../journal/journal-format.ts';
import { clampLogConfig, type LogConfig } from '../log-config.ts';
import type { ProducerStates } from '../producers/producer-states.ts';
import { emptyRange, type Isolation } from '../read/log-reader.ts';
import type { LogFailure, RecoveredLog } from '../recovery/recovery.ts';
import { repeatTruncation } from '../recovery/tail-recovery.ts';
import { acceptsWrites } from '../recovery/write-probe.ts';
import { endOfEpoch } from '../segments/leader-epochs.ts';
import { reportMissingRecords, type Segment, SegmentList } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { BatchWriter } from '../write/batch-writer.ts';
import { Flusher, type FlusherHost } from '../write/flusher.ts';
import type { Append, WriteProgress } from '../write/write-group.ts';
import { LogAppender, type TransactionEnd } from './appender.ts';
import { BackgroundWork } from './background-work.ts';
import type { CompactedLog } from './compacted-log.ts';
import type { LogContext, PartitionLogOptions } from './log-context.ts';
import { LogLosses } from './log-losses.ts';
import { LogReplica } from './log-replica.ts';
import { LogRetention } from './log-retention.ts';
import { LogState } from './log-state.ts';
import { LogMetadataFiles } from './metadata-files.ts';
import { LogReads } from './reads.ts';
import { type RetainedSize, sampleRetainedSizes } from './retained-sizes.ts';

export class PartitionLog implements FlusherHost {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** Defined if the log was opened as a replica. */
  readonly replica: LogReplica | undefined;
  /** Topic and partition number, such as `orders-3`, for errors and log events. */
  readonly name: string;
  readonly losses: LogLosses;
  /** Called when the log start offset advances. */
  onStartMoved: (() => void) | undefined = undefined;
  /**
   * Called once per write group, before its `committed` promise resolves. Records below `offset` may become visible:
   * they are flushed if `flushMessages` is 1, and otherwise written.
   */
  onCommitted: ((offset: number) => void) | undefined = undefined;
  /** Set by the store. Called when `config` has changed. */
  onConfigChanged: ((log: PartitionLog) => void) | undefined = undefined;
  /** Called when `failed` becomes set. */
  onFailed: (() => void) | undefined = undefined;
  /** Called when a segment joins `damagedSegments`. */
  onDamaged: (() => void) | undefined = undefined;

  readonly #store: StoreContext;
  readonly #context: LogContext;
  readonly #state: LogState;
  #reads: LogReads | undefined;
  readonly #flusher: Flusher;
  readonly #appender: LogAppender;
  readonly #metadata: LogMetadataFiles;
  readonly #retention: LogRetention;
  #hadGapsAtOpen: Promise<boolean> | undefined;
  #compactedLog: CompactedLog | undefined;
  #highWatermark: number;
  #flushedOffset: number;
  #recoveredSegment: Segment | undefined;
  #closing: Promise<void> | undefined;

  static async open(
    store: StoreContext,
    options: PartitionLogOptions,
    recovered: RecoveredLog,
  ): Promise<PartitionLog> {
    const log = new PartitionLog(store, options, recovered);
    // The replay of these segments may have missed transaction markers.
    const replayed = new Set([
      ...recovered.damaged,
      ...((recovered.producersRebuilt && recovered.incomplete) || []),
    ]);
    if (replayed.size > 0 && log.isSoleCopy && Number.isFinite(log.firstUnstableOffset)) {
      const ending = log.reads.gaps.endTransactions(log.segments.filter((segment) => replayed.has(segment)));
      log.#context.background.add('ending transactions', ending);
      await ending.catch(() => {}); // logged by BackgroundWork
    }
    return log;
  }

  private constructor(store: StoreContext, options: PartitionLogOptions, recovered: RecoveredLog) {
    this.topic = options.topic;
    this.topicId = options.topicId;
    this.partition = options.partition;
    this.#store = store;
    this.name = `${options.topic}-${options.partition}`;
    this.#state = new LogState(store, this.name, options, recovered.corrupt);
    const segments = new SegmentList(recovered.segments);
    this.#highWatermark = initialHighWatermark(options, recovered);
    recovered.producers?.onHighWatermark(this.#highWatermark);
    this.#flushedOffset = recovered.logEndOffset;
    this.losses = new LogLosses(store, this, recovered, options.replica?.isSoleCopy ?? !options.replica);
    this.#recoveredSegment = segments.newest;
    const tail = new PartitionTail(store.cache, (chunk) => this.#appender.onChunkEvicted(chunk));
    const index = new OffsetIndex(store.index, options.logId, store.indexCache);
    const indexBuilder = new IndexBuilder(store, index, this);
    this.#context = {
      partition: this,
      state: this.#state,
      name: this.name,
      directory: options.directory,
      disk: store.disk,
      segments,
      tail,
      index,
      indexBuilder,
      aborted: new AbortedTransactions(segments, index, indexBuilder),
      background: new BackgroundWork(this.name, store.log),
    };
    this.#flusher = new Flusher(this, store, this.name, options.config);
    this.#appender = new LogAppender(
      store,
      this.#context,
      this.#flusher,
      clampLogConfig(options.config),
      recovered,
    );
    this.replica = options.replica && new LogReplica(this.#context, this.#appender, store.clock, recovered);
    if (this.replica !== undefined) this.replica.isSoleCopy = options.replica?.isSoleCopy === true;
    this.#metadata = new LogMetadataFiles(store, options.directory, this.#context.background, recovered, {
      replica: this.replica,
      segments,
      manifest: () => this.#manifest,
      producers: () => this.#appender.producerSnapshot,
      flush: () => this.#flusher.flush(),
    });
    this.#retention = new LogRetention(
      store,
      this.#context,
      this.#appender,
      this.#metadata,
      recovered.logStartOffset,
    );
    for (const segment of recovered.incomplete ?? []) reportMissingRecords(this, segment);
    for (const segment of recovered.damaged) {
      const error = new StorageError('corrupt', `${segment.path} has corrupt batches`);
      this.reportDamage(segment, error);
      if (!this.isSoleCopy) this.#state.markDamageSkipped(error);
    }
    // Preserve a corrupt log's manifest, which records how far the log once reached.
    if (this.failed !== undefined) return;
    this.#metadata.onOpened();
    this.losses.noteExactEnd();
  }

  /** See {@link Manifest.usedEndOffset}. It has no effect once the log end has reached it. */
  get usedEndOffset(): number {
    return this.losses.usedEndOffset;
  }

  /** Only for {@link losses}. */
  onLossesChanged(): void {
    if (this.#state.isWritable) void this.#metadata.rewriteManifest();
  }

  get directory(): string {
    return this.#context.directory;
  }

  get leaderEpoch(): number {
    return this.#state.leaderEpoch;
  }

  /** The log start offset that survives a restart. */
  get persistedStartOffset(): number {
    return this.#metadata.startOffset;
  }

  get logStartOffset(): number {
    return this.#retention.startOffset;
  }

  get isInternal(): boolean {
    return this.#state.isInternal;
  }

  get logEndOffset(): number {
    return this.#appender.logEndOffset;
  }

  /** See {@link LogAppender.markedEnd}. */
  get markedEnd(): number {
    return this.#appender.markedEnd;
  }

  /** Records below this offset are on disk, in a segment or the journal. */
  get flushedOffset(): number {
    return this.#flushedOffset;
  }

  /** Records below this offset are visible to consumers. Except in a replica, it starts at the log end. */
  get highWatermark(): number {
    return this.#highWatermark;
  }

  /** Set after an I/O failure, timeout or corruption. A failed log rejects appends but still serves reads. */
  get failed(): StorageError | undefined {
    return this.#state.failed;
  }

  get producers(): ProducerStates | undefined {
    return this.#appender.producers;
  }

  /** See {@link ProducerStates.firstUnstableOffset}. */
  get firstUnstableOffset(): number {
    return this.#appender.producers?.firstUnstableOffset ?? Number.POSITIVE_INFINITY;
  }

  /** The uncompressed size. */
  get byteSize(): number {
    return this.#context.segments.byteSize;
  }

  get diskBytes(): number {
    return this.#context.segments.diskBytes;
  }

  /** Whether closed segments are to be compressed. */
  get isCompressing(): boolean {
    return this.#appender.isCompressing;
  }

  /** Whether the segment can receive no further appends or writes. */
  isClosed(segment: Segment): boolean {
    return this.#appender.isClosed(segment);
  }

  /** Increases whenever compaction or a repair changes records. Starts at 0 when the log is opened. */
  get compactionCount(): number {
    return this.#context.segments.rewriteCount;
  }

  /** False if every offset is known to hold a record. It reads no records. @throws StorageError */
  async mayBeSparse(): Promise<boolean> {
    const { segments, indexBuilder } = this.#context;
    if (this.config.compacts || segments.rewriteCount > 0) return true;
    // The file outlasts a change of the cleanup policy. An erasure and a restore also write it.
    this.#hadGapsAtOpen ??= this.#store.fileSystem
      .stat(join(this.directory, COMPACTION_CHECKPOINT_FILE))
      .then(
        () => true,
        (error: unknown) => errorCodeOf(error) !== 'ENOENT',
      );
    if (await this.#hadGapsAtOpen) return true;
    await indexBuilder.loadTimes(segments.all);
    return segments.all.some(
      ({ hasTransactions, index, times, byteSize }) =>
        hasTransactions ||
        (byteSize > 0 && ((index ?? times) === undefined || (index ?? times)?.transactions !== undefined)),
    );
  }

  get segmentCount(): number {
    return this.#context.segments.length;
  }

  get isOpen(): boolean {
    return this.#state.isOpen;
  }

  /** Whether the log is open, and has not failed for any reason except damage that recovery skipped. */
  get isRepairable(): boolean {
    return this.#state.isRepairable;
  }

  get segments(): readonly Segment[] {
    return this.#context.segments.all;
  }

  /** The segments in which a corrupt batch has been found since the log was opened. */
  get damagedSegments(): readonly Segment[] {
    return this.segments.filter(({ damage }) => damage !== undefined);
  }

  get isSoleCopy(): boolean {
    return this.replica?.isSoleCopy ?? true;
  }

  /** Excludes the segment from compaction and compression until it is repaired or deleted. Appends continue. */
  reportDamage(segment: Segment, error: StorageError): void {
    if (segment.damage !== undefined || segment.isRemoved) return;
    segment.damage = {};
    this.losses.mayHaveDamage = true;
    this.#store.log.error('log.damaged', { log: this.name, error });
    if (this.isSoleCopy && this.isOpen)
      this.#context.background.add('locating damage', this.reads.gaps.locateReported(segment));
    this.onDamaged?.();
  }

  /** Whether the log's device completes a durable write. */
  async probeDevice(): Promise<boolean> {
    return this.#state.isWritable && this.#metadata.rewriteManifest();
  }

  /** Whether the disk lets a failed log recover. Its failure must be settled. Never rejects. */
  async mayRecover(): Promise<boolean> {
    if (!this.isOpen) return true;
    const probe = acceptsWrites(this.#store.fileSystem, this.#context.directory, this.segments);
    // Closing waits for it, so that its write cannot follow a truncation.
    this.#context.background.add(
      'testing the disk',
      probe.then(() => {}),
    );
    return probe;
  }

  /** Rejects appends until the log is reopened, because its files were removed or replaced. */
  fail(error: StorageError): void {
    if (this.isOpen) this.#flusher.failInPlace(error);
  }

  /** Rejects appends until the segment is deleted. */
  failAsCorrupt(segment: Segment, error: StorageError): void {
    this.#state.markCorrupt(error, segment, this.onFailed);
  }

  /** Closes the active segment. If an append is in flight, the next one does so. */
  async sealActiveSegment(): Promise<void> {
    this.#appender.requestRoll();
    await this.flush();
    if (this.#state.isWritable) await this.#appender.sealActive();
  }

  setHighWatermark(offset: number): void {
    // This runs for every flush, so the message is built only on failure.
    if (offset > this.logEndOffset)
      assert(false, `high watermark ${offset} is at most the log end ${this.logEndOffset}`);
    this.#highWatermark = offset;
    this.#appender.producers?.onHighWatermark(offset);
    this.replica?.onHighWatermark(offset);
  }

  setConfig(config: LogConfig): void {
    const previous = this.config;
    this.#appender.config = clampLogConfig(config);
    this.#flusher.setPolicy(config);
    if (!isDeepStrictEqual(previous, this.config)) this.onConfigChanged?.(this);
  }

  get config(): LogConfig {
    return this.#appender.config;
  }

  /**
   * Appends one batch. `fill` runs synchronously; if it throws, nothing is appended.
   * @throws StorageError fenced-epoch, unknown-epoch, sticky, busy, disk-full, corrupt, closed, deleted, fenced-producer,
   *   sequence-gap, old-duplicate, reused-sequence, invalid-transaction (before `fill` is called), record-too-large
   */
  append(options: BatchOptions, fill: (writer: BatchWriter) => void, arrivalStamp = 0): Append {
    this.#prepareAppend(options.leaderEpoch);
    return this.#appender.append(options, fill, arrivalStamp);
  }

  /** Appends a transaction marker, even if no transaction is open. @throws as `append`, and fenced-coordinator */
  endTransaction(end: TransactionEnd): Append {
    this.#prepareAppend(undefined);
    return this.#appender.endTransaction(end);
  }

  get arrivals(): StoreContext['arrivals'] {
    return this.#store.arrivals;
  }

  /** Starts the waiting flushes of all logs. */
  endLinger(): void {
    this.#store.linger.end();
  }

  /** Whether a record that gets no acknowledgement is committed before its flush. A replica commits only whole batches. */
  get defersUnacknowledged(): boolean {
    return this.#store.unacknowledgedFlushMs > 0 && this.replica === undefined;
  }

  #prepareAppend(leaderEpoch: number | undefined): void {
    this.#state.checkAppend(leaderEpoch);
    if (this.usedEndOffset > this.#appender.logEndOffset) this.skipUsedOffsets();
  }

  /**
   * Appends an empty batch over the offsets that a lost tail may have had, so that no reader's position lies beyond a new
   * record. The first append does this by itself. Returns whether there were any.
   */
  skipUsedOffsets(): boolean {
    const { logEndOffset: offset, leaderEpoch } = this;
    const endOffset = this.usedEndOffset;
    if (endOffset <= offset || !this.#state.isWritable) return false;
    for (const batch of emptyBatches({ offset, endOffset }, leaderEpoch))
      this.#appender.appendCopy(batch, viewOf(batch), 0, false);
    this.losses.recordSkip({ offset, endOffset });
    this.#store.log.warn('log.offsets-skipped', { log: this.name, offset, endOffset });
    this.replica?.onSealed?.();
    void this.flush(); // a failure sets `failed`
    return true;
  }

  /** Flushes all appended records. Resolves with the error on failure. */
  flush(): Promise<StorageError | undefined> {
    return this.#flusher.flush();
  }

  /** Flushes all appended records in their segments, including journaled ones. An error sets `failed`. */
  async flushSegments(): Promise<void> {
    await this.#flusher.flush();
    await this.#flusher.writeBack();
  }

  /**
   * Appends exactly one record. Consecutive calls share a batch, which has no producer id.
   * @throws the same errors as `append`
   */
  join(fill: (writer: BatchWriter) => void, arrivalStamp = 0): WriteProgress {
    this.#prepareAppend(undefined);
    return this.#appender.join(fill, arrivalStamp);
  }

  /**
   * Reads complete batches below `upTo`, starting with the one that contains or follows `offset`. The first batch may
   * exceed `maxBytes`. The result may be short; continue at `nextOffset`.
   * @param isolation `committed` requires `upTo` to be at most the last stable offset
   * @throws StorageError offset-out-of-range, corrupt, io, closed, deleted
   */
  async read(
    offset: number,
    maxBytes: number,
    upTo: number,
    isolation: Isolation = 'all',
    batchBytesMax?: number,
  ): Promise<RecordRange> {
    this.#state.ensureOpen();
    const upToOffset = Math.min(upTo, this.logEndOffset);
    if (offset < this.logStartOffset || offset > upToOffset) {
      const range = `${this.logStartOffset} to ${upToOffset}`;
      throw new StorageError(
        'offset-out-of-range',
        `${this.name}: offset ${offset} is out of range (${range})`,
      );
    }
    const cached = this.readCached(offset, maxBytes, upToOffset, isolation);
    return cached ?? this.reads.byOffset.read(offset, maxBytes, upToOffset, isolation, batchBytesMax);
  }

  /** A synchronous `read` from the tail cache. Returns undefined on a miss, or if `read` would throw. */
  readCached(
    offset: number,
    maxBytes: number,
    upTo: number,
    isolation: Isolation = 'all',
  ): RecordRange | undefined {
    const upToOffset = Math.min(upTo, this.logEndOffset);
    if (!this.#state.isOpen || offset < this.logStartOffset || offset > upToOffset) return undefined;
    if (offset === upToOffset) return emptyRange(offset);
    return this.reads.byOffset.readCached(offset, maxBytes, upToOffset, isolation);
  }

  /** First record with timestamp ≥ `timestampMs` below `upTo`. @throws StorageError corrupt, io, closed, deleted */
  async offsetForTime(timestampMs: number, upTo: number): Promise<TimestampedOffset | undefined> {
    this.#state.ensureOpen();
    return this.reads.byTime.offsetForTime(timestampMs, Math.min(upTo, this.logEndOffset));
  }

  /** Like {@link offsetForTime}, but after every record that is both dated and stored before `timeMs`. */
  async replayStart(timeMs: number, upTo: number): Promise<TimestampedOffset | undefined> {
    this.#state.ensureOpen();
    const timeOfStamp = (stamp: number): number => this.arrivals.timeOf(stamp);
    return this.reads.byTime.replayStart(timeMs, Math.min(upTo, this.logEndOffset), timeOfStamp);
  }

  /** First record among those with the largest timestamp below `upTo`. @throws as `offsetForTime` */
  async offsetOfMaxTimestamp(upTo: number): Promise<TimestampedOffset | undefined> {
    this.#state.ensureOpen();
    return this.reads.byTime.offsetOfMaxTimestamp(Math.min(upTo, this.logEndOffset));
  }

  /** Returns the end of the latest epoch at or below `leaderEpoch`, or undefined if all epochs are newer. */
  endOfEpoch(leaderEpoch: number): EpochEnd | undefined {
    const current = { leaderEpoch: this.leaderEpoch, endOffset: this.logEndOffset };
    return endOfEpoch(this.#context.segments, leaderEpoch, current);
  }

  /**
   * Durably advances the log start offset, deletes the segments below it and returns the resulting offset.
   * @throws StorageError offset-out-of-range (above the high watermark), sticky, corrupt, io, disk-full, closed,
   * deleted
   */
  async deleteRecords(beforeOffset: number): Promise<number> {
    this.#state.ensureCanAdvanceStart();
    return this.#retention.deleteRecords(beforeOffset);
  }

  /** Waits until the deletions in progress have freed their space. A shared volume frees it after `deleteRecords`. */
  async spaceFreed(): Promise<void> {
    await this.#retention.settled();
    await this.#store.volume?.cleanedUp(this.directory);
  }

  /** See {@link LogRetention.spared}. */
  get spared(): readonly SparedSegment[] {
    return this.#retention.spared;
  }

  /** See {@link LogRetention.previewStart}. @throws StorageError io */
  previewStart(limits: RetentionLimits): Promise<number> {
    return this.#retention.previewStart(limits);
  }

  /** See {@link LogRetention.deleteOldestSegment}. @throws as `deleteRecords` */
  deleteOldestSegment(oldest: Segment): Promise<boolean> {
    return this.#retention.deleteOldestSegment(oldest);
  }

  sampleRetainedSizes(): Promise<RetainedSize> {
    return sampleRetainedSizes(this.#store, this.#context);
  }

  /** A cheap check for whether {@link maintain} has work to do. */
  maintenanceDue(): boolean {
    return this.#state.canAdvanceStart && (this.#retention.isDue() || this.#metadata.isRefreshDue);
  }

  /** Rolls by age, applies retention and refreshes the manifest. @throws StorageError io, disk-full */
  async maintain(): Promise<void> {
    if (this.#state.canAdvanceStart) await this.#retention.maintain();
    if (this.#state.isWritable && this.#metadata.isRefreshDue) await this.#metadata.rewriteManifest();
  }

  /** Flushes and checkpoints, so that reopening needs no scan. Idempotent. @throws StorageError io */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** Rejects further operations and cancels queued metadata writes. */
  markDeleted(): void {
    this.#state.markDeleted();
    this.replica?.onClosing();
    this.#flusher.abandon();
    this.#metadata.abandon();
  }

  /** Releases all resources after `markDeleted`. */
  async abandon(): Promise<void> {
    await this.#flusher.idle();
    // Otherwise a checkpoint could start the write-back while the files are being deleted.
    await this.#flusher.writeBack();
    await this.#retention.settled();
    this.#appender.discardUnflushed();
    await this.#release('deleted');
  }

  /** The state needed to reopen a failed log in this process. */
  get failure(): LogFailure | undefined {
    if (this.failed === undefined) return undefined;
    const segments = this.#context.segments.all;
    return {
      isSettled: () => this.#flusher.isSettled,
      isTransient: () => this.#flusher.isFailureTransient,
      abandon: () => this.#flusher.abandon(),
      flushedBytesOf: (base) => {
        const segment = segments.find(({ baseOffset }) => baseOffset === base);
        return segment && Math.max(segment.flushedBytes, segment.journaledBytes);
      },
    };
  }

  get compacted(): CompactedLog {
    // Keep the spread last: properties after it give each object its own hidden class (about 0.5 KiB).
    this.#compactedLog ??= {
      config: () => this.config,
      checkpoint: undefined,
      reach: undefined,
      obsoleteFiles: [],
      persistMergedEpochs: () => this.#metadata.persistMergedEpochs(),
      isWritable: () => this.#state.isWritable && (this.isSoleCopy || this.damagedSegments.length === 0),
      stableOffset: () => Math.min(this.#highWatermark, this.flushedOffset, this.firstUnstableOffset),
      isClosed: (segment) => this.#appender.isClosed(segment),
      isLatestProducerBatch: (producerId, offset) =>
        this.producers?.isLatestProducerBatch(producerId, offset) === true,
      invalidatePositions: (segmentBases, newestBase) =>
        this.#metadata.invalidatePositions(segmentBases, newestBase),
      beforePurging: async (offset) => {
        if (this.replica === undefined) return;
        this.replica.purgedOffset = Math.max(this.replica.purgedOffset, offset);
        await this.#metadata.persistManifest();
      },
      exclusively: (change) => this.#retention.exclusively(change),
      ...this.#context,
    };
    return this.#compactedLog;
  }

  get reads(): LogReads {
    this.#reads ??= new LogReads(this.#store, this.#context);
    return this.#reads;
  }

  // FlusherHost methods. Only the flusher calls these, except that a snapshot also seals the shared batch.

  sealShared(): void {
    this.#appender.sealShared();
  }

  takeDirty(): DirtyRange[] {
    return this.#context.tail.takeDirty();
  }

  segmentBytes(): number {
    return this.#appender.segmentBytes;
  }

  async flushRecoveredSegment(hasFailed: () => boolean): Promise<void> {
    const segment = this.#recoveredSegment;
    this.#recoveredSegment = undefined;
    if (segment === undefined || segment.isRemoved) return;
    const { files, fileSystem, volume } = this.#store;
    try {
      await files.with(segment.path, async (file) => {
        // Another epoch's segment is never written on a shared volume, where a manifest gives its size.
        if (volume === undefined) await repeatTruncation(fileSystem, file, segment, hasFailed);
        await file.datasync();
      });
    } catch (error) {
      // Retention or compaction may have removed the file in the meantime.
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    } finally {
      files.drop(segment.path);
    }
  }

  async createSegment(segment: Segment, synchronous: boolean): Promise<void> {
    const { files, fileSystem } = this.#store;
    await files.create(segment.path, synchronous);
    await fileSystem.syncDirectory(this.#context.directory);
    this.#metadata.onSegmentCreated();
  }

  segmentClosed(segment: Segment): void {
    this.#context.background.add('indexing', this.#context.indexBuilder.closeSegment(segment));
    // Without a successor the log is idle, and may not flush again for a long time.
    if (segment === this.#context.segments.newest)
      this.#metadata.onSegmentSealed(this.#checkpointAtFlushedEnd(segment));
  }

  bytesFlushed(ranges: readonly DirtyRange[]): void {
    this.#appender.onFlushed(ranges);
  }

  journalTarget({ leaderEpoch, baseOffset }: Segment): JournalTarget {
    const topicDirectory = basename(dirname(this.#context.directory));
    return { topicDirectory, topicId: this.topicId, partition: this.partition, leaderEpoch, baseOffset };
  }

  limitChunks(bytesMax: number): void {
    this.#context.tail.chunkBytesMax = bytesMax;
  }

  flushed(endOffset: number, batches: number, durationMs: number): void {
    const { counters } = this.#store;
    this.#flushedOffset = endOffset;
    counters.flushes++;
    counters.flushedBatches += batches;
    counters.flushSeconds.observe(durationMs / 1000);
    counters.flushBatches.observe(batches);
  }

  segmentFlushed(bytes: number): void {
    const { background, index } = this.#context;
    this.#store.cache.trim();
    const { active } = this.#appender;
    if (active?.index?.hasFullRuns) {
      background.add('indexing', index.store(active, active.index, this.#flushedOffset, false));
    }
    if (active !== undefined) this.#metadata.onFlushed(bytes, this.#checkpointAtFlushedEnd(active));
  }

  allowUnflushed(recordCount: number): Promise<void> | undefined {
    // No stored position refers to the deferred records of an internal log.
    return this.isInternal ? undefined : this.#metadata.allowUnflushed(recordCount);
  }

  acknowledged(offset: number): void {
    if (this.replica !== undefined) this.replica.storedOffset = offset;
    this.losses.onAcknowledged(this.isInternal ? this.#flushedOffset : offset);
    try {
      this.onCommitted?.(offset);
    } catch (error) {
      // A listener's exception must not fail a successful flush.
      this.#store.log.error('log.commit-listener-failed', { log: this.name, error });
    }
  }

  flushFailed(error: StorageError): void {
    try {
      this.#appender.discardUnflushed();
      this.#state.flushFailed(error, this.#flushedOffset);
      this.onFailed?.();
    } catch (listenerError) {
      this.#store.log.error('log.failure-listener-failed', { log: this.name, error: listenerError });
    }
  }

  unflushedBytes(): number {
    return this.#store.counters.unflushedBytes;
  }

  isCacheOverfull(): boolean {
    return this.#store.cache.isOverfull;
  }

  get #manifest(): Manifest {
    return {
      leaderEpoch: this.leaderEpoch,
      // Recovery assumes that everything below this offset was on disk.
      highWatermark: Math.min(this.#highWatermark, this.flushedOffset),
      logStartOffset: this.logStartOffset,
      purgedOffset: this.replica?.purgedOffset,
      usedEndOffset: this.usedEndOffset > this.#flushedOffset ? this.usedEndOffset : undefined,
      gaps: this.losses.stored.gaps,
      lossOffset: this.losses.stored.lossOffset,
    };
  }

  /** The flushed end of a segment is always a batch boundary, because write groups are flushed whole. */
  #checkpointAtFlushedEnd({ baseOffset, flushedBytes }: Segment): RecoveryCheckpoint {
    return { segmentBase: baseOffset, bytePosition: flushedBytes, logEndOffset: this.#flushedOffset };
  }

  async #close(): Promise<void> {
    if (!this.#state.isOpen) return;
    this.#state.markClosed();
    this.replica?.onClosing();
    await this.#flusher.flush();
    await this.#flusher.idle();
    await this.#flusher.writeBack();
    await this.#flusher.trimPreallocation();
    await this.#retention.settled();
    try {
      // The contents of a failed log's files are unknown. Write no checkpoint, so that recovery scans them.
      if (this.failed !== undefined) return;
      this.losses.noteExactEnd();
      const { background, indexBuilder, segments } = this.#context;
      const { active } = this.#appender;
      if (active !== undefined) background.add('indexing', indexBuilder.closeSegment(active));
      await indexBuilder.settled();
      await this.#metadata.close(segments.newest && this.#checkpointAtFlushedEnd(segments.newest));
    } catch (error) {
      throw toStorageError(error, `closing ${this.name}`);
    } finally {
      await this.#release('closed');
    }
  }

  async #release(reason: 'closed' | 'deleted'): Promise<void> {
    const { background, indexBuilder, segments, tail } = this.#context;
    // Must come first: a queued metadata write could otherwise overwrite the files of a reopened log.
    this.#metadata.abandon();
    await this.#reads?.byOffset.close();
    await indexBuilder.settled();
    await background.settled();
    indexBuilder.release(reason);
    this.#flusher.close();
    this.producers?.release();
    tail.release();
    for (const segment of segments) {
      this.#store.files.drop(segment.path);
      this.#store.indexCache.drop(segment);
    }
  }
}

function initialHighWatermark({ replica }: PartitionLogOptions, recovered: RecoveredLog): number {
  const { logStartOffset, logEndOffset, manifest } = recovered;
  if (replica === undefined) return logEndOffset;
  return Math.min(
    logEndOffset,
    Math.max(replica.highWatermark, manifest?.highWatermark ?? 0, logStartOffset),
  );
}
