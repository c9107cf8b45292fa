// Advances the log start offset for retention and DeleteRecords, and deletes the closed segments below it. The order
// is: memory, then the manifest (durably), then the files, oldest first. After a crash, recovery uses the manifest to
// delete the remaining files, and to find the end offset of a log without segments.

import { join } from 'node:path';
import type { SparedSegment } from '../backlog-guard.ts';
import { assert } from '../base/assert.ts';
import type { RetentionLimits } from '../base/log-types.ts';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import { startMarkerName } from '../files/file-names.ts';
import { emptyFile, removeIfExists } from '../files/metadata-file.ts';
import type { LogConfig } from '../log-config.ts';
import {
  type ClockReading,
  excessSegmentCount,
  isAppendedInFuture,
  isExpired,
  readClocks,
  withSkippedTime,
} from '../segments/retention.ts';
import { modifiedAtMs, type Segment } from '../segments/segment.ts';
import type { SegmentTimes } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import type { LogAppender } from './appender.ts';
import type { LogContext } from './log-context.ts';
import type { LogMetadataFiles } from './metadata-files.ts';
import { sampleRetainedSizes } from './retained-sizes.ts';
import { isPastRetention, retentionAgeMs, toAgedSegment } from './segment-age.ts';

const NOT_COPIED = 'some of them could not be copied to an internal topic. Retry when it is writable';

interface RetentionPlan {
  /** The new log start offset. It is below `expiredEnd` if a backlog is spared. */
  readonly start: number;
  readonly expiredEnd: number;
  readonly sparedEnd: number;
  readonly closedSegments: readonly Segment[];
}

export class LogRetention {
  readonly #store: StoreContext;
  readonly #log: LogContext;
  readonly #appender: LogAppender;
  readonly #metadata: LogMetadataFiles;
  #startOffset: number;
  /** The end of the segments that the last check found past `retentionMs`, if it spared any. */
  #sparedEnd = 0;
  /** The end of the segments that the last check found past `retentionMs` only with the time that the clock has skipped. */
  #unconfirmed: { readonly end: number; readonly retentionMs: number } | undefined;
  /** Tail of the queue of exclusive operations. Never rejects. */
  #exclusiveQueue: Promise<unknown> = Promise.resolve();

  constructor(
    store: StoreContext,
    log: LogContext,
    appender: LogAppender,
    metadata: LogMetadataFiles,
    startOffset: number,
  ) {
    this.#store = store;
    this.#log = log;
    this.#appender = appender;
    this.#metadata = metadata;
    this.#startOffset = startOffset;
  }

  get startOffset(): number {
    return this.#startOffset;
  }

  /** The segments that are kept beyond their retention, oldest first. A follower has none, because its leader decides. */
  get spared(): SparedSegment[] {
    const { sparesBacklogs, retentionMs } = this.#appender.config;
    const sparedEnd = sparesBacklogs ? this.#sparedEnd : 0;
    const end = Math.max(
      sparedEnd,
      this.#unconfirmed?.retentionMs === retentionMs ? this.#unconfirmed.end : 0,
    );
    if (end <= this.#startOffset || !this.#appliesRetention) return [];
    const now = readClocks(this.#store.clock);
    const latest = withSkippedTime(now);
    return this.#closedBelow(latest ? end : sparedEnd)
      .filter(({ endOffset }) => endOffset > this.#startOffset)
      .map((segment) => {
        const { endOffset, diskBytes } = segment;
        const times = segment.index?.times ?? segment.times;
        const ageMs = times ? retentionAgeMs(this.#store, segment, times, latest ?? now) : retentionMs;
        return { endOffset, diskBytes, ageMs, ...(endOffset > sparedEnd && { isUnconfirmed: true }) };
      });
  }

  /**
   * Durably advances the log start offset. May wait for a flush, because the producer snapshot is written first and
   * must not be ahead of the log.
   * @throws StorageError offset-out-of-range, closed; after io, disk-full or sticky, the offset may have advanced in
   * memory only
   */
  async deleteRecords(beforeOffset: number): Promise<number> {
    const { name } = this.#log;
    const highWatermark = this.#log.partition.highWatermark;
    if (beforeOffset > highWatermark || beforeOffset < 0) {
      throw new StorageError(
        'offset-out-of-range',
        `${name}: cannot delete records before offset ${beforeOffset}; it must be between 0 and the high watermark ${highWatermark}`,
      );
    }
    if (!this.#store.removalGuards.isEmpty && (await this.#removableEnd(beforeOffset)) < beforeOffset)
      throw new StorageError(
        'io',
        `${name}: cannot delete records before offset ${beforeOffset}; ${NOT_COPIED}`,
      );
    this.#advanceStartOffset(beforeOffset);
    await this.exclusively(() => this.#persistStart());
    if (this.#metadata.startOffset < beforeOffset) {
      throw new StorageError('closed', `${name} was closed before the new log start offset was persisted`);
    }
    return this.#startOffset;
  }

  /** Whether {@link maintain} may have work to do. */
  isDue(): boolean {
    const now = readClocks(this.#store.clock);
    const { segments } = this.#log;
    if (this.#isRollDue(now) || this.#metadata.isStartBehind) return true;
    if (this.#appender.hasIdlePreallocation(now.monotonicMs)) return true;
    const oldest = segments.at(0);
    if (oldest === undefined || !this.#isClosed(oldest)) return false;
    return oldest.endOffset <= this.#startOffset || this.#mayDelete(oldest, now);
  }

  /** Rolls by age and applies retention. */
  async maintain(): Promise<void> {
    const now = readClocks(this.#store.clock);
    if (!this.#log.state.canAdvanceStart) return;
    if (this.#isRollDue(now)) await this.#appender.sealActive();
    else await this.#appender.trimIdlePreallocation(now.monotonicMs);
    if (this.#appliesRetention) {
      const { config } = this.#appender;
      const { start, expiredEnd, sparedEnd, closedSegments } = await this.#plan(now, config);
      const latest = Number.isFinite(config.retentionMs) ? withSkippedTime(now) : undefined;
      const end = latest && (await this.#expiredEnds(closedSegments, expiredEnd, latest, config)).at(-1);
      this.#unconfirmed = end === undefined ? undefined : { end, retentionMs: config.retentionMs };
      this.#sparedEnd = sparedEnd;
      const removableEnd = this.#store.removalGuards.isEmpty ? start : await this.#removableEnd(start);
      // A replica that has become a follower meanwhile deletes only what its leader decides.
      if (this.#appliesRetention) this.#advanceStartOffset(removableEnd);
    }
    await this.exclusively(() => this.#persistStart());
  }

  /** The log start offset that {@link maintain} would set now under these limits. */
  async previewStart(limits: RetentionLimits): Promise<number> {
    const now = readClocks(this.#store.clock);
    const unlimited = { retentionMs: Number.POSITIVE_INFINITY, retentionBytes: Number.POSITIVE_INFINITY };
    const config = {
      ...this.#appender.config,
      deletes: true,
      sparesBacklogs: false,
      ...unlimited,
      ...limits,
    };
    const rolling = this.#isRollDue(now, config) ? this.#appender.active : undefined;
    return (await this.#plan(now, config, rolling)).start;
  }

  /** Deletes the segment, even if it is active, provided that it is the oldest and the cleanup policy allows. */
  async deleteOldestSegment(oldest: Segment): Promise<boolean> {
    const { segments, partition, state } = this.#log;
    if (oldest !== segments.at(0) || !this.#appliesRetention || !state.canAdvanceStart) return false;
    if (oldest === this.#appender.active) {
      await partition.flush();
      await this.#appender.sealActive();
    }
    if (!this.#isClosed(oldest) || oldest.endOffset > partition.highWatermark || !state.canAdvanceStart)
      return false;
    await this.deleteRecords(oldest.endOffset);
    return oldest.isRemoved;
  }

  /**
   * Runs `change` with exclusive access to the segment list and its files. Keep it short: DeleteRecords waits for it.
   */
  exclusively<Result>(change: () => Promise<Result>): Promise<Result> {
    const result = this.#exclusiveQueue.then(change);
    this.#exclusiveQueue = result.catch(() => {});
    return result;
  }

  async settled(): Promise<void> {
    await this.#exclusiveQueue;
  }

  get #appliesRetention(): boolean {
    // A trial's configuration may lack the retention settings of the original hub.
    if (this.#store.features.listed.includes('trial')) return false;
    return this.#appender.config.deletes && this.#log.partition.replica?.isLeader !== false;
  }

  async #removableEnd(offset: number): Promise<number> {
    return offset <= this.#startOffset
      ? offset
      : this.#store.removalGuards.limit(this.#log.partition, offset);
  }

  #advanceStartOffset(offset: number): void {
    if (offset <= this.#startOffset) return;
    assert(offset <= this.#log.partition.highWatermark, 'logStartOffset <= highWatermark');
    this.#startOffset = offset;
    this.#log.partition.onStartMoved?.();
  }

  /** Persists the log start offset, then deletes the segments below it. */
  async #persistStart(): Promise<void> {
    if (!this.#log.state.canAdvanceStart) return;
    // Capture the offset, since a later advance would not be durable yet.
    const startOffset = this.#startOffset;
    try {
      await this.#writeStart(startOffset);
      await this.#removeBelow(startOffset);
    } catch (error) {
      throw toStorageError(error, `advancing the log start offset of ${this.#log.name}`);
    }
  }

  async #writeStart(startOffset: number): Promise<void> {
    try {
      await this.#metadata.persistStart();
    } catch (error) {
      if (toStorageError(error, 'writing the manifest').code !== 'disk-full') throw error;
      await this.#removeWithoutManifest(startOffset);
    }
  }

  async #removeBelow(startOffset: number): Promise<void> {
    assert(
      startOffset <= this.#metadata.startOffset,
      'the manifest records a deletion before any file is removed',
    );
    const { newest } = this.#log.segments;
    if (newest !== undefined && newest.endOffset <= startOffset) await this.#appender.sealActive();
    const obsolete = this.#closedBelow(startOffset);
    this.#detach(obsolete, startOffset);
    for (const segment of obsolete) await this.#remove(segment);
  }

  /**
   * Frees space for the manifest and writes it. Meanwhile a marker tells recovery that the missing files are no damage.
   * It is the oldest segment under a new name, because a full disk may refuse even an empty file.
   */
  async #removeWithoutManifest(startOffset: number): Promise<void> {
    const { segments, directory } = this.#log;
    const { fileSystem, files } = this.#store;
    // Until the manifest is written, only the newest file records the log end offset.
    const obsolete = this.#closedBelow(startOffset).filter((segment) => segment !== segments.newest);
    const [oldest, ...others] = obsolete;
    if (oldest === undefined) return this.#metadata.persistStart();
    const markerPath = join(directory, startMarkerName(obsolete.at(-1)!.endOffset));
    this.#detach(obsolete, startOffset);
    const isMarked = await fileSystem.rename(oldest.path, markerPath).then(
      () => true,
      // The disk must be freed even so. A crash before the manifest is written then reports the records as lost.
      () => false,
    );
    files.drop(oldest.path);
    await fileSystem.syncDirectory(directory);
    if (isMarked) await emptyFile(fileSystem, markerPath);
    for (const segment of isMarked ? others : obsolete) {
      await this.#remove(segment);
      await fileSystem.syncDirectory(directory);
    }
    await this.#metadata.persistStart();
    await removeIfExists(fileSystem, markerPath);
  }

  #closedBelow(startOffset: number): Segment[] {
    const { all } = this.#log.segments;
    const count = all.findIndex((segment) => segment.endOffset > startOffset || !this.#isClosed(segment));
    return all.slice(0, count < 0 ? all.length : count);
  }

  /** Hides the oldest segments from readers. */
  #detach(obsolete: readonly Segment[], startOffset: number): void {
    if (obsolete.length === 0) return;
    const { segments, tail, indexBuilder, background } = this.#log;
    segments.replace(obsolete, []);
    tail.evictRemoved();
    const baseOffset = segments.at(0)?.baseOffset ?? startOffset;
    background.add('dropping index entries', indexBuilder.dropBelow(obsolete, baseOffset));
  }

  async #remove(segment: Segment): Promise<void> {
    const { name } = this.#log;
    const { files, fileSystem, log } = this.#store;
    files.drop(segment.path);
    try {
      await fileSystem.unlink(segment.path);
      // A reader may have reopened the file meanwhile, which would keep its disk space in use.
      files.drop(segment.path);
    } catch (error) {
      // The segment is already invisible to readers, and recovery removes the file.
      if (errorCodeOf(error) !== 'ENOENT') {
        log.warn('log.segment-not-removed', { log: name, path: segment.path, error });
      }
    }
  }

  /** An idle segment also rolls once it is past retention, because only closed segments can be deleted. */
  #isRollDue({ monotonicMs }: ClockReading, config = this.#appender.config): boolean {
    if (this.#appender.isRollDueByAge(monotonicMs)) return true;
    const appendedAtMs = this.#appender.active?.appendedAtMonotonicMs;
    return config.deletes && appendedAtMs !== undefined && monotonicMs - appendedAtMs > config.retentionMs;
  }

  /** Whether the oldest segment may be eligible for deletion. */
  #mayDelete(oldest: Segment, now: ClockReading): boolean {
    const { segments } = this.#log;
    const { config } = this.#appender;
    if (!this.#appliesRetention) return false;
    if (Number.isFinite(config.retentionBytes)) {
      if (excessSegmentCount([oldest.diskBytes], segments.diskBytes, config) > 0) return true;
    }
    if (!Number.isFinite(config.retentionMs)) return false;
    const times = oldest.index?.times ?? oldest.times;
    return (
      times === undefined || isExpired(toAgedSegment(oldest, times), withSkippedTime(now) ?? now, config)
    );
  }

  /** Applies size and time retention. @param rolling the active segment, if it is to count as closed */
  async #plan(now: ClockReading, config: LogConfig, rolling?: Segment): Promise<RetentionPlan> {
    const { segments } = this.#log;
    const sizeOf =
      segments.diskBytes > config.retentionBytes
        ? await sampleRetainedSizes(this.#store, this.#log)
        : undefined;
    const upToOffset = Math.min(this.#log.partition.highWatermark, this.#log.partition.flushedOffset);
    const closedSegments: Segment[] = [];
    for (const segment of segments) {
      if (segment !== rolling && (!this.#isClosed(segment) || segment.endOffset > upToOffset)) break;
      closedSegments.push(segment);
    }
    let start = this.#startOffset;
    if (sizeOf !== undefined) {
      const logBytes = segments.all.reduce((bytes, segment) => bytes + sizeOf(segment), 0);
      const last = closedSegments[excessSegmentCount(closedSegments.map(sizeOf), logBytes, config) - 1];
      if (last !== undefined) start = Math.max(start, last.endOffset);
    }
    if (!Number.isFinite(config.retentionMs))
      return { start, expiredEnd: start, sparedEnd: 0, closedSegments };
    const expiredEnds = await this.#expiredEnds(closedSegments, start, now, config);
    const expiredEnd = expiredEnds.at(-1) ?? start;
    const guard = config.sparesBacklogs && expiredEnd > start ? this.#store.backlogs.guard : undefined;
    const neededOffset = guard === undefined ? expiredEnd : await guard.neededFrom(this.#log.partition);
    return {
      start: expiredEnds.findLast((endOffset) => endOffset <= neededOffset) ?? start,
      expiredEnd,
      sparedEnd: neededOffset < expiredEnd ? expiredEnd : 0,
      closedSegments,
    };
  }

  /** The end offsets of the consecutive expired segments above `start`. */
  async #expiredEnds(
    segments: readonly Segment[],
    start: number,
    now: ClockReading,
    config: LogConfig,
  ): Promise<number[]> {
    const ends: number[] = [];
    for (const segment of segments) {
      if (segment.endOffset <= start) continue;
      if (segment.isRemoved || !(await this.#isExpired(segment, now, config))) break;
      ends.push(segment.endOffset);
    }
    return ends;
  }

  async #isExpired(segment: Segment, now: ClockReading, config: LogConfig): Promise<boolean> {
    const { indexBuilder, background } = this.#log;
    // Only a preview reaches the active segment, whose last record must not be cached.
    if (segment === this.#appender.active)
      return now.monotonicMs - (segment.appendedAtMonotonicMs ?? now.monotonicMs) > config.retentionMs;
    const times =
      (await indexBuilder.indexedTimes(segment)) ?? (await this.#unindexedTimes(segment, now, config));
    if (await isPastRetention(this.#store, this.#log, segment, times, now, config.retentionMs)) return true;
    if (!now.countsSkippedTime && isAppendedInFuture(toAgedSegment(segment, times), now)) {
      const update = indexBuilder.changeTimes(segment, { ...times, appendedAtMs: this.#store.clock.now() });
      background.add('storing times', update);
    }
    return false;
  }

  /** Times of an unindexed segment. Skips the scan if the file's mtime already shows that it has expired. */
  async #unindexedTimes(segment: Segment, now: ClockReading, config: LogConfig): Promise<SegmentTimes> {
    const mtimeMs = await modifiedAtMs(this.#store, segment);
    const mtimeEstimate = {
      firstTimestampMs: -1,
      maxTimestampMs: -1,
      appendedAtMs: Math.min(mtimeMs, this.#store.clock.now()),
    };
    if (isExpired(toAgedSegment(segment, mtimeEstimate), now, config)) return mtimeEstimate;
    try {
      return (await this.#log.indexBuilder.loadOrScanTimes(segment)) ?? mtimeEstimate;
    } catch (error) {
      // A corrupt segment must still expire.
      if (error instanceof StorageError && error.code === 'corrupt') return mtimeEstimate;
      throw error;
    }
  }

  #isClosed(segment: Segment): boolean {
    return this.#appender.isClosed(segment);
  }
}
