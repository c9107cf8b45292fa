// Implements `Partition` on a storage log: maintains the high watermark, notifies readers and maps errors. With a
// single replica, the high watermark is the flushed offset, or the written offset if `flush.messages` is above 1. In a
// cluster, replication owns the log and its high watermark.

import type { ArrivalMark } from '../../protocols/port/arrivals.ts';
import type {
  Appended,
  AppendRejected,
  AppendRejection,
  BatchOptions,
  BatchPosition,
  Clock,
  EpochEnd,
  Logger,
  Partition,
  ProducerView,
  Published,
  ReadOptions,
  ReadRejected,
  ReadRejection,
  ReadResult,
  RecordRange,
  RecordsDeleted,
  RecordWriter,
  SegmentView,
  SpanProgress,
  SpanRead,
  SpanResult,
  TimestampedOffset,
  TransactionEnd,
  Visibility,
} from '../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../protocols/records/delay-topic.ts';
import { withDeadline } from '../../storage/base/timeout.ts';
import type { RetentionLimits } from '../../storage/index.ts';
import { type Append, isOutOfDescriptors, type PartitionLog, StorageError } from '../../storage/index.ts';
import { AdvanceListeners } from './advance-listeners.ts';
import type { LeaderProxy, PartitionOffsets } from './leader-proxy.ts';
import type { AppendPause, Leadership } from './leadership.ts';
import { BATCH_BYTES_MAX } from './limits.ts';
import { toAppendRejection, toReadRejection } from './storage-errors.ts';

type WriteOutcome = Promise<StorageError | undefined>;

/** The result of appends and reads while the partition has no usable log. */
interface UnavailableRejection {
  readonly refused: ReadRejection & AppendRejection;
  readonly message: string;
}

/** A range of arrival stamps that is kept for one batch. Until it ends, no other batch gets a stamp above `firstStamp`. */
export interface StampReservation {
  readonly nodeId: number;
  readonly lockId: number;
  readonly firstStamp: number;
  readonly endStamp: number;
  readonly ended: Promise<void>;
}

const NO_RESERVATIONS: readonly StampReservation[] = [];
const PUBLISHED: Published = {};
const ALREADY_PUBLISHED: Promise<Published> = Promise.resolve(PUBLISHED);
/** After this, a reopen that hangs stops holding up the connections that publish to the partition. */
const REOPENING_WAIT_MAX_MS = 10_000;
/** A stalled disk must not hold up the lists of topics. */
const SPARSE_CHECK_MAX_MS = 5000;
const NO_BYTES = Buffer.alloc(0);

export class HubPartition implements Partition {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  /** Set in a cluster, until the topic is deleted. */
  proxy: LeaderProxy | undefined = undefined;
  reopening: Promise<void> | undefined = undefined;
  finalOffset: number | undefined = undefined;
  /** In the order of their stamps. A change of role ends them. */
  reservations: readonly StampReservation[] = NO_RESERVATIONS;
  expeditedEnd = 0;
  erasedTail: Partition['erasedTail'] = undefined;
  readonly #clock: Clock;
  readonly #isInternal: boolean;
  readonly #restoreGap: Partition['restoreGap'];
  #log: PartitionLog | undefined;
  /** Same as `#log`, but undefined on a follower and for internal topics, which only their state table writes to. */
  #writableLog: PartitionLog | undefined;
  #unavailableRejection: UnavailableRejection;
  #openFailure: StorageError | undefined;
  #isDeleted = false;
  #leaderEpoch: number;
  #isReplicated = false;
  #leadership: Leadership | undefined;
  #hasCommittedEpoch = false;

  readonly #advanceListeners: AdvanceListeners;
  #arrivalListeners: readonly ((mark: ArrivalMark | undefined) => void)[] = [];
  #lastPublishWrite: WriteOutcome | undefined;
  readonly #writeResults = new SharedAppendResult();
  readonly #flushResults = new SharedAppendResult();
  readonly #reopenListeners = new Set<(log: PartitionLog) => void>();

  constructor(options: {
    readonly topic: string;
    readonly topicId: string;
    readonly partition: number;
    readonly leaderEpoch: number;
    readonly internal: boolean;
    readonly restoreGap?: Partition['restoreGap'];
    readonly clock: Clock;
    readonly log: Logger;
  }) {
    this.topic = options.topic;
    this.topicId = options.topicId;
    this.partition = options.partition;
    this.#leaderEpoch = options.leaderEpoch;
    this.#isInternal = options.internal && options.topic !== DELAY_TOPIC;
    this.#clock = options.clock;
    this.#restoreGap = options.restoreGap;
    this.#advanceListeners = new AdvanceListeners((error) =>
      options.log.error('listener-failed', { partition: this.name, error }),
    );
    this.#unavailableRejection = { refused: 'not-leader', message: `${this.name} is not open` };
  }

  get name(): string {
    return `${this.topic}-${this.partition}`;
  }

  /** The store's log; undefined before {@link open}, after {@link markDeleted} and when it could not be opened. */
  get log(): PartitionLog | undefined {
    return this.#log;
  }

  get leaderEpoch(): number {
    return this.#leaderEpoch;
  }

  get isReplicated(): boolean {
    return this.#isReplicated || this.proxy !== undefined;
  }

  /** Defined while this node leads a replicated partition. */
  get leadership(): Leadership | undefined {
    return this.#leadership;
  }

  get isLeader(): boolean {
    return this.#isReplicated ? this.#leadership?.isFenced === false : this.#log !== undefined;
  }

  async confirmLeadership(): Promise<boolean> {
    return this.#leadership?.confirm() ?? this.isLeader;
  }

  get isEpochCommitted(): boolean {
    if (!this.#isReplicated) return this.#log !== undefined;
    return this.#leadership !== undefined && this.highWatermark >= this.#leadership.epochStartOffset;
  }

  get lostRanges(): Partition['lostRanges'] {
    const gap = this.restoreGap;
    return gap === undefined || this.#isRecorded(gap)
      ? this.log?.losses.unreadable
      : [gap, ...(this.log?.losses.unreadable ?? [])];
  }

  get restoreGap(): Partition['restoreGap'] {
    const gap = this.#restoreGap;
    if (gap === undefined || gap.endOffset > this.highWatermark) return undefined;
    // A log that was truncated since may have records there.
    return this.#log === undefined || gap.endOffset <= this.logStartOffset || this.#isRecorded(gap)
      ? gap
      : undefined;
  }

  #isRecorded(gap: NonNullable<Partition['restoreGap']>): boolean {
    const gaps = this.#log?.losses.stored.gaps ?? [];
    return gaps.some(({ offset, endOffset }) => offset <= gap.offset && endOffset >= gap.endOffset);
  }

  get hasKnownEnd(): boolean {
    return this.#hasCommittedEpoch || this.isEpochCommitted || this.proxy?.hasCommittedReport === true;
  }

  /** Sets this node's role in a cluster, which never calls {@link open}. @param log the local replica, if any */
  assign(log: PartitionLog | undefined, leaderEpoch: number, leadership: Leadership | undefined): void {
    const isSame = log === this.#log && leaderEpoch === this.#leaderEpoch && leadership === this.#leadership;
    if (this.#isDeleted || (this.#isReplicated && isSame)) return;
    this.#hasCommittedEpoch ||= this.isEpochCommitted;
    if (log === undefined && this.#leadership !== undefined && this.proxy !== undefined) {
      // Keep the offsets from falling until the next leader reports its own.
      const { logStartOffset, lastStableOffset, highWatermark } = this;
      Object.assign(this.proxy.reported, {
        logStartOffset,
        lastStableOffset,
        highWatermark,
        logEndOffset: highWatermark,
      });
    }
    const keepsOpenError = log === undefined && this.openError !== undefined;
    this.#isReplicated = true;
    this.#log = log;
    this.#leaderEpoch = leaderEpoch;
    this.#leadership = leadership;
    this.#writableLog = leadership === undefined || this.#isInternal ? undefined : log;
    if (this.#isInternal && log !== undefined) this.#rejectAsInternal();
    else if (!keepsOpenError)
      this.#unavailableRejection = { refused: 'not-leader', message: `this node does not lead ${this.name}` };
    this.reservations = NO_RESERVATIONS;
    this.#notifyArrival(undefined);
    this.#advanceListeners.notify();
  }

  /** Wakes readers after replication has changed the log's offsets. */
  notifyAdvance(): void {
    this.#advanceListeners.notify();
  }

  #rejectAsInternal(): void {
    this.#unavailableRejection = { refused: 'unknown-topic', message: `${this.topic} is an internal topic` };
  }

  /**
   * Attaches a log, or replaces a failed one. Until it is replaced, a failed log rejects appends and, once closed,
   * rejects reads with `not-leader`.
   * @param onFailed called when the log stops accepting appends
   */
  open(log: PartitionLog, onFailed?: () => void): void {
    if (this.#log !== undefined) detach(this.#log);
    // A failed flush loses the records that were acknowledged before it. Their offsets are not used again.
    const endOffset = Math.min(this.#log?.highWatermark ?? 0, log.usedEndOffset);
    if (endOffset > log.logEndOffset) log.losses.record({ offset: log.logEndOffset, endOffset });
    this.#log = log;
    this.#openFailure = undefined;
    this.#leaderEpoch = log.leaderEpoch;
    this.#unavailableRejection = { refused: 'not-leader', message: `${this.name} is not open` };
    if (this.#isInternal) this.#rejectAsInternal();
    else this.#writableLog = log;
    log.onCommitted = (offset) => this.#advanceTo(log, offset);
    log.onFailed = () => {
      this.#notifyArrival(undefined);
      onFailed?.();
    };
    // Wake readers whose position is now below the log start offset.
    log.onStartMoved = () => this.#advanceListeners.notify();
    for (const listener of this.#reopenListeners) listener(log);
    this.#advanceListeners.notify();
  }

  /** Makes appends and reads report that the log could not be opened. A closed log keeps the offsets from falling. */
  failToOpen(error: StorageError): void {
    this.#openFailure = error;
    // A failed log that is being retried keeps giving its own, retriable errors.
    if (error.code === 'offline' || this.#log?.failed === undefined) this.#writableLog = undefined;
    this.#unavailableRejection = {
      refused: 'storage',
      message: `${this.name} could not be opened: ${error.message}`,
    };
  }

  markDeleted(): void {
    this.finalOffset ??= this.lastStableOffset;
    if (this.#log !== undefined) detach(this.#log);
    this.#log = undefined;
    this.#writableLog = undefined;
    this.#leadership = undefined;
    this.#isDeleted = true;
    this.#unavailableRejection = { refused: 'unknown-topic', message: `topic "${this.topic}" was deleted` };
    this.#advanceListeners.notify();
  }

  get openError(): string | undefined {
    return this.#unavailableRejection.refused === 'storage' &&
      !this.#log?.isOpen &&
      this.#writableLog === undefined
      ? this.#unavailableRejection.message
      : undefined;
  }

  /** Whether the log could not be opened because the process had no free descriptor, or the disk was full. */
  get isOpenErrorTransient(): boolean {
    return this.openError !== undefined && isShortage(this.#openFailure);
  }

  /** Whether the log has failed, or could not be opened, for a reason that can pass. */
  get needsReopening(): boolean {
    const cause = this.#openFailure?.cause as NodeJS.ErrnoException | undefined;
    const hasIoError = this.openError !== undefined && cause?.code === 'EIO';
    return hasIoError || this.isOpenErrorTransient || this.#log?.failure?.isTransient() === true;
  }

  /** Whether the log could not be opened because of a pool volume. */
  get isVolumeOffline(): boolean {
    return this.openError !== undefined && this.#openFailure?.code === 'offline';
  }

  /** Makes readers and waiting publishers pause during `work`, for a limited time. */
  async whileReopening(work: () => Promise<void>): Promise<void> {
    const done = work();
    const end = (): void => {
      if (this.reopening === reopening) this.reopening = undefined;
    };
    const reopening = withDeadline(this.#clock, REOPENING_WAIT_MAX_MS, done).then(end, end);
    this.reopening = reopening;
    await done;
  }

  get deleted(): boolean {
    return this.#isDeleted;
  }

  get logStartOffset(): number {
    return this.#latest('logStartOffset', this.#log?.logStartOffset ?? 0);
  }

  get logEndOffset(): number {
    return this.#latest('logEndOffset', this.#log?.logEndOffset ?? 0);
  }

  get pendingEnd(): number {
    const log = this.#log;
    if (log === undefined) return 0;
    return log.failed === undefined ? log.logEndOffset : log.highWatermark;
  }

  get highWatermark(): number {
    return this.#latest('highWatermark', this.#log?.highWatermark ?? 0);
  }

  get lastStableOffset(): number {
    return this.#latest('lastStableOffset', this.#log === undefined ? 0 : lastStableOffsetOf(this.#log));
  }

  #latest(name: keyof PartitionOffsets, localOffset: number): number {
    const leader = this.#remoteLeader();
    return leader === undefined ? localOffset : Math.max(localOffset, leader.reported[name]);
  }

  #remoteLeader(): LeaderProxy | undefined {
    return this.#leadership === undefined ? this.proxy : undefined;
  }

  /** The leader, unless the local log has every record that is known to be committed. */
  get #leaderIfAhead(): LeaderProxy | undefined {
    const leader = this.#remoteLeader();
    const isLevel = leader?.isInSync && (this.#log?.highWatermark ?? -1) >= leader.reported.highWatermark;
    return isLevel ? undefined : leader;
  }

  get isFlushRelaxed(): boolean {
    return (this.#log?.config.flushMessages ?? 1) > 1;
  }

  get defersQos0Flush(): boolean {
    return this.#log?.defersUnacknowledged === true;
  }

  endLinger(): void {
    this.#log?.endLinger();
  }

  get markedEnd(): number {
    return this.#log?.markedEnd ?? 0;
  }

  get diskBytes(): number {
    return this.#log?.diskBytes ?? 0;
  }

  get byteSize(): number {
    return this.#log?.byteSize ?? 0;
  }

  get compactionCount(): number {
    return this.#log?.compactionCount ?? 0;
  }

  get segmentCount(): number {
    return this.#log?.segmentCount ?? 0;
  }

  get reservation(): Promise<unknown> | undefined {
    if (this.reservations.length === 0) return undefined;
    const stamp = this.#log?.arrivals.next() ?? 0;
    const due = this.reservations.filter(({ firstStamp }) => firstStamp <= stamp);
    return due.length === 0 ? undefined : Promise.all(due.map(({ ended }) => ended));
  }

  append(options: BatchOptions, fill: (writer: RecordWriter) => void): Appended | AppendRejected {
    return this.appendAt(undefined, options, fill);
  }

  /** @param reservedStamp the first record's arrival stamp, which must respect the {@link reservations} */
  appendAt(
    reservedStamp: number | undefined,
    options: BatchOptions,
    fill: (writer: RecordWriter) => void,
  ): Appended | AppendRejected {
    const log = this.#writableLog;
    if (log === undefined) return this.#unavailableRejection;
    if (options.byteLengthHint !== undefined && options.byteLengthHint > BATCH_BYTES_MAX) {
      const message = `batch of ${options.byteLengthHint} bytes exceeds the limit of ${BATCH_BYTES_MAX} bytes`;
      return { refused: 'too-large', message };
    }
    const rejection = this.#leadership?.checkAppend(options.acks === 'flushed');
    if (rejection !== undefined) return rejection;
    const logAppendTimeMs = options.logAppendTime === true ? this.#clock.now() : -1;
    try {
      const stamp =
        reservedStamp ??
        Math.min(log.arrivals.next(), this.reservations[0]?.firstStamp ?? Number.POSITIVE_INFINITY);
      const offset = log.logEndOffset;
      if (offset < this.expeditedEnd) log.endLinger();
      if (options.acks === 'written') this.proxy?.noteEarlyAcknowledgement(stamp);
      const append = log.append(options, fill, stamp);
      if (append.repeats === undefined) {
        this.#notifyArrival({ offset, stamp });
        return this.#describeAppend(log, append, options, logAppendTimeMs);
      }
      const originalTimeMs = options.logAppendTime === true ? append.repeats.maxTimestampMs : -1;
      return { ...this.#describeAppend(log, append, options, originalTimeMs), duplicate: true };
    } catch (error) {
      return toRejectionOrThrow(error);
    }
  }

  #describeAppend(
    log: PartitionLog,
    append: Append,
    options: BatchOptions,
    logAppendTimeMs: number,
  ): Appended {
    const { acks } = options;
    const { baseOffset } = append;
    const { logStartOffset } = log;
    if (acks === 'none')
      return { baseOffset, logStartOffset, logAppendTimeMs, acknowledged: ALREADY_PUBLISHED };
    // The original of a duplicate may be flushed here and still not be committed.
    const replicated = this.#leadership?.whenCommitted(
      append.committed,
      append.repeats === undefined ? log.logEndOffset : baseOffset + append.repeats.recordCount,
      options.timeoutMs,
    );
    if (acks === 'flushed') {
      const acknowledged = replicated ?? this.#flushResults.of(append.committed);
      return { baseOffset, logStartOffset, logAppendTimeMs, acknowledged };
    }
    const written = this.#writeResults.of(append.written);
    const pause = this.#leadership?.pause;
    const acknowledged = pause === undefined ? written : afterPause(pause, written);
    return {
      baseOffset,
      logStartOffset,
      logAppendTimeMs,
      acknowledged,
      settled: replicated ?? append.committed,
    };
  }

  /** See {@link Hub.publish}. */
  publish(fill: (writer: RecordWriter) => void): Promise<Published | AppendRejected> {
    if (this.proxy !== undefined) return this.proxy.publish(fill);
    // A local flush does not commit a replicated partition, which publishes only through its proxy.
    const log = this.#isReplicated ? undefined : this.#writableLog;
    if (log === undefined) return Promise.resolve(this.#unavailableRejection);
    try {
      const stamp = log.arrivals.shared();
      const offset = log.logEndOffset;
      const { committed } = log.join(fill, stamp);
      if (committed !== this.#lastPublishWrite) this.#notifyArrival({ offset, stamp });
      this.#lastPublishWrite = committed;
      return this.#flushResults.of(committed);
    } catch (error) {
      // A failed log that is closed for recovery reports its failure, not a change of leader.
      return Promise.resolve(toRejectionOrThrow(log.failed ?? error));
    }
  }

  async endTransaction(end: TransactionEnd): Promise<Published | AppendRejected> {
    const log = this.#writableLog;
    if (log === undefined) return this.#unavailableRejection;
    const rejection = this.#leadership?.checkAppend(true);
    if (rejection !== undefined) return rejection;
    const { producerId, producerEpoch, outcome, coordinatorEpoch } = end;
    try {
      const aborts = outcome === 'abort';
      const append = log.endTransaction({ producerId, producerEpoch, aborts, coordinatorEpoch });
      // A marker has no stamp, but it releases records that later ones must follow.
      this.#notifyArrival({ offset: append.baseOffset, stamp: 0 });
      const replicated = this.#leadership?.whenCommitted(append.committed, log.logEndOffset);
      const result = toAppendResult(await append.committed);
      return result.refused === undefined ? (replicated ?? result) : result;
    } catch (error) {
      return toRejectionOrThrow(error);
    }
  }

  transactionStart(producerId: number, producerEpoch?: number): number {
    return this.#log?.producers?.transactionStartOf(producerId, producerEpoch) ?? -1;
  }

  read(options: ReadOptions): Promise<ReadResult> {
    const leader = this.#remoteLeader();
    return leader === undefined ? this.readLocal(options) : this.#readAsFollower(leader, options);
  }

  /** A synchronous {@link read} from the tail cache. Returns undefined unless this node leads and has such records. */
  readCached(offset: number, maxBytes: number, upTo: Visibility): RecordRange | undefined {
    const log = this.#log;
    if (log === undefined || this.#remoteLeader() !== undefined) return undefined;
    const end = visibleEndOffset(log, upTo);
    return offset < end ? log.readCached(offset, maxBytes, end, isolationOf(upTo)) : undefined;
  }

  async #readAsFollower(leader: LeaderProxy, options: ReadOptions): Promise<ReadResult> {
    const { offset, upTo } = options;
    const log = this.#log;
    if (
      log !== undefined &&
      leader.isInSync &&
      offset >= this.logStartOffset &&
      offset < visibleEndOffset(log, upTo)
    ) {
      const result = await this.readLocal(options);
      if (result.refused === undefined) return result;
    }
    const end = upTo === 'lastStable' ? this.lastStableOffset : this.highWatermark;
    return offset < end ? leader.read(options) : { bytes: NO_BYTES, start: 0, end: 0, nextOffset: offset };
  }

  /** Like {@link read}, but never asks another node. */
  async readLocal(options: ReadOptions): Promise<ReadResult> {
    const log = this.#log;
    if (log === undefined || this.openError !== undefined)
      return this.isOpenErrorTransient
        ? { ...this.#unavailableRejection, isTemporary: true }
        : this.#unavailableRejection;
    const { offset, maxBytes } = options;
    const end = visibleEndOffset(log, options.upTo);
    const isolation = isolationOf(options.upTo);
    // An offset between the last stable offset and the high watermark is valid, but returns no records.
    let maxValidOffset = options.upTo === 'lastStable' ? log.highWatermark : end;
    // So is an offset that another replica may already have served.
    if (this.#isReplicated)
      maxValidOffset = this.#leadership === undefined ? Math.max(offset, end) : log.logEndOffset;
    // And an offset in a lost tail, which the next append skips.
    maxValidOffset = Math.max(maxValidOffset, log.usedEndOffset);
    if (offset < log.logStartOffset || offset > maxValidOffset) {
      const message = `offset ${offset} is out of range for ${this.name} (${log.logStartOffset} to ${maxValidOffset})`;
      return { refused: 'offset-out-of-range', message };
    }
    if (offset >= end) return { bytes: NO_BYTES, start: 0, end: 0, nextOffset: offset };
    try {
      return (
        log.readCached(offset, maxBytes, end, isolation) ??
        (await log.read(offset, maxBytes, end, isolation, options.batchBytesMax))
      );
    } catch (error) {
      if (!(error instanceof StorageError)) throw error;
      if (error.code === 'closed') await this.reopening;
      const isReopened = error.code === 'closed' && !this.#isReplicated && this.#log !== log;
      return isReopened ? this.readLocal(options) : this.#classifyReadError(error);
    }
  }

  #classifyReadError(error: StorageError): ReadRejected {
    const rejection = toReadRejection(error);
    // A failed log stays closed for as long as it cannot be reopened.
    if (error.code === 'closed' && !this.#isReplicated && this.#openFailure !== undefined)
      return { ...rejection, isTemporary: isShortage(this.#openFailure) };
    return isShortage(error) ? { ...rejection, isTemporary: true } : rejection;
  }

  async readInThread<Result extends SpanProgress>(
    { offset, upTo }: Pick<ReadOptions, 'offset' | 'upTo'>,
    read: SpanRead<Result>,
  ): Promise<SpanResult<Result> | undefined> {
    const log = this.#log;
    if (log === undefined || this.#remoteLeader() !== undefined) return undefined;
    const end = visibleEndOffset(log, upTo);
    if (offset < log.logStartOffset || offset >= end) return undefined;
    try {
      const isolation = upTo === 'lastStable' ? 'committed' : 'all';
      const result = await log.reads.byOffset.readInThread(offset, end, isolation, read);
      return log === this.#log && offset >= log.logStartOffset ? result : undefined;
    } catch (error) {
      if (error instanceof StorageError) return undefined;
      throw error;
    }
  }

  async deleteRecords(beforeOffset: number): Promise<RecordsDeleted | ReadRejected> {
    const leader = this.#remoteLeader();
    if (leader !== undefined) return leader.deleteRecords(beforeOffset);
    const log = this.#writableLog;
    if (log === undefined) return this.#unavailableRejection;
    const leadership = this.#leadership;
    try {
      const logStartOffset = await log.deleteRecords(beforeOffset);
      if (leadership === undefined || (await leadership.whenStartReplicated(logStartOffset)))
        return { logStartOffset };
      return {
        refused: 'not-leader',
        message: `the replicas of ${this.name} did not confirm the deletion; retry`,
      };
    } catch (error) {
      if (error instanceof StorageError) return toReadRejection(error);
      throw error;
    }
  }

  offsetForTime(
    timestampMs: number,
    upTo: Visibility,
    purpose?: 'replay',
  ): Promise<TimestampedOffset | undefined> {
    if (this.#leaderIfAhead !== undefined)
      return this.#leaderIfAhead.offsetForTime(timestampMs, upTo, purpose);
    const log = this.#log;
    if (log === undefined) return Promise.reject(new Error(this.#unavailableRejection.message));
    const end = visibleEndOffset(log, upTo);
    if (purpose !== 'replay') return log.offsetForTime(timestampMs, end);
    // Without a result, a replay starts at the end, and would miss the records that arrived during the search.
    return log.replayStart(timestampMs, end).then((found) => {
      const laterEnd = visibleEndOffset(log, upTo);
      return found === undefined && laterEnd > end ? log.replayStart(timestampMs, laterEnd) : found;
    });
  }

  offsetOfMaxTimestamp(upTo: Visibility): Promise<TimestampedOffset | undefined> {
    if (this.#leaderIfAhead !== undefined) return this.#leaderIfAhead.offsetOfMaxTimestamp(upTo);
    const log = this.#log;
    if (log === undefined) return Promise.reject(new Error(this.#unavailableRejection.message));
    return log.offsetOfMaxTimestamp(visibleEndOffset(log, upTo));
  }

  async segments(): Promise<readonly SegmentView[]> {
    const leader = this.#remoteLeader();
    if (leader !== undefined) return leader.segments();
    return (await this.#log?.reads.segments()) ?? [];
  }

  async mayBeSparse(): Promise<boolean> {
    if (this.#log === undefined || this.lastStableOffset < this.highWatermark) return true;
    const answer = this.#log.mayBeSparse().catch(() => true);
    return (await withDeadline(this.#clock, SPARSE_CHECK_MAX_MS, answer)) !== false;
  }

  async previewStart(limits: RetentionLimits): Promise<number> {
    const source = this.#remoteLeader() ?? this.#log;
    if (source === undefined) throw new Error(this.#unavailableRejection.message);
    return source.previewStart(limits);
  }

  async positionOf(offset: number): Promise<BatchPosition | ReadRejected> {
    const leader = this.#remoteLeader();
    if (leader !== undefined) return leader.positionOf(offset);
    const log = this.#log;
    if (log === undefined) return this.#unavailableRejection;
    try {
      const position = await log.reads.positionOf(offset, log.highWatermark);
      if (position !== undefined) return position;
      const message = `${this.name} has no records between offsets ${offset} and ${log.highWatermark}`;
      return { refused: 'offset-out-of-range', message };
    } catch (error) {
      if (error instanceof StorageError) return toReadRejection(error);
      throw error;
    }
  }

  endOfEpoch(leaderEpoch: number): EpochEnd | undefined {
    const log = this.#log;
    // A consumer may have read past a new leader's high watermark, and would mistake that offset for a truncation.
    if (log !== undefined && this.#isReplicated)
      return leaderEpoch === log.leaderEpoch
        ? { leaderEpoch, endOffset: log.logEndOffset }
        : log.endOfEpoch(leaderEpoch);
    const end = log?.endOfEpoch(leaderEpoch);
    // Records above the high watermark can still be lost.
    return end && log && { ...end, endOffset: Math.min(end.endOffset, log.highWatermark) };
  }

  producers(): readonly ProducerView[] {
    const producers = this.#log?.producers;
    if (producers === undefined) return [];
    return Array.from(producers.all, (state) => ({
      producerId: state.producerId,
      producerEpoch: state.epoch,
      // An epoch started by a transaction marker has no sequence yet.
      lastSequence: state.sequenceCount === 0 ? -1 : state.lastSequence,
      lastTimestampMs: state.usedAtMs,
      transactionStartOffset: producers.transactionStartOf(state.producerId),
      coordinatorEpoch: state.coordinatorEpoch,
    }));
  }

  onAdvance(listener: () => void): () => void {
    return this.#advanceListeners.add(listener);
  }

  onArrival(listener: (mark: ArrivalMark | undefined) => void): () => void {
    this.#arrivalListeners = [...this.#arrivalListeners, listener];
    return () => {
      this.#arrivalListeners = this.#arrivalListeners.filter((other) => other !== listener);
    };
  }

  #notifyArrival(mark: ArrivalMark | undefined): void {
    for (const listener of this.#arrivalListeners) listener(mark);
  }

  /** Calls `listener` when the log is replaced. Returns a function that unsubscribes. */
  onReopened(listener: (log: PartitionLog) => void): () => void {
    this.#reopenListeners.add(listener);
    return () => this.#reopenListeners.delete(listener);
  }

  #advanceTo(log: PartitionLog, committedOffset: number): void {
    log.setHighWatermark(committedOffset);
    this.#advanceListeners.notify();
  }
}

function afterPause<Result>({ ended }: AppendPause, result: Promise<Result>): Promise<Result> {
  return ended.then(() => result);
}

function detach(log: PartitionLog): void {
  log.onCommitted = undefined;
  log.onFailed = undefined;
  log.onStartMoved = undefined;
}

function lastStableOffsetOf(log: PartitionLog): number {
  // The start of an open transaction may already have been deleted.
  return Math.max(log.logStartOffset, Math.min(log.highWatermark, log.firstUnstableOffset));
}

function isolationOf(upTo: Visibility): 'committed' | 'all' {
  return upTo === 'lastStable' ? 'committed' : 'all';
}

function visibleEndOffset(log: PartitionLog, upTo: Visibility): number {
  switch (upTo) {
    case 'logEnd':
      return log.logEndOffset;
    case 'highWatermark':
      return log.highWatermark;
    case 'lastStable':
      return lastStableOffsetOf(log);
    default:
      return upTo satisfies never;
  }
}

/**
 * Converts a write's promise to an append result and caches it, so that appends in the same flush share one promise.
 */
class SharedAppendResult {
  #source: WriteOutcome | undefined;
  #result: Promise<Published | AppendRejected> = ALREADY_PUBLISHED;

  of(source: WriteOutcome): Promise<Published | AppendRejected> {
    if (source !== this.#source) {
      this.#source = source;
      this.#result = source.then(toAppendResult);
    }
    return this.#result;
  }
}

function toAppendResult(error: StorageError | undefined): Published | AppendRejected {
  return error === undefined ? PUBLISHED : toAppendRejection(error);
}

/** Converts a storage error to a result. Any other error comes from the caller's `fill` and is rethrown. */
function toRejectionOrThrow(error: unknown): AppendRejected {
  if (error instanceof StorageError) return toAppendRejection(error);
  throw error;
}

/** Whether the error is a lack of descriptors or disk space, as opposed to damage. */
function isShortage(error: StorageError | undefined): boolean {
  return isOutOfDescriptors(error) || error?.code === 'disk-full';
}
