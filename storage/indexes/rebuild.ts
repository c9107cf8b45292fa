// Completes or rebuilds the index of closed segments, resuming from the last valid entry if there is one.

import type { OffsetRange } from '../base/log-types.ts';
import { StorageError, toStorageError } from '../errors.ts';
import type { OpenFile } from '../files/file-system.ts';
import {
  BATCH_FIRST_TIMESTAMP_AT,
  batchBaseOffsetAt,
  batchLastOffsetAt,
  batchRecordCountAt,
  readInt64,
} from '../format/frame.ts';
import { BatchScan } from '../segments/batch-scan.ts';
import { findNextBatch } from '../segments/extents.ts';
import { type DamageListener, modifiedAtMs, reportCorruptBatch, type Segment } from '../segments/segment.ts';
import { type IndexEntry, SegmentIndex, type SegmentTimes } from '../segments/segment-index.ts';
import type { StoreContext } from '../store-context.ts';
import { findGapTransactions, type TransactionalLog } from './gap-transactions.ts';
import type { OffsetIndex } from './offset-index.ts';

/** Entries are persisted after this many scanned bytes, to bound memory. */
const PERSIST_INTERVAL_BYTES = 64 * 1024 * 1024;

const NO_TIMES = { firstTimestampMs: -1, maxTimestampMs: -1 };

export class IndexBuilder {
  /** Set once a transaction counts as aborted because its marker is unreadable. */
  hasProvisionalAborts = false;
  readonly #store: StoreContext;
  readonly #index: OffsetIndex;
  readonly #log: DamageListener & TransactionalLog;
  /** Indexing in progress, by segment. Undefined while there is none. */
  #inFlight: Map<Segment, Promise<SegmentTimes | undefined>> | undefined;
  #releaseReason: 'closed' | 'deleted' | undefined;

  constructor(store: StoreContext, index: OffsetIndex, log: DamageListener & TransactionalLog) {
    this.#log = log;
    this.#store = store;
    this.#index = index;
  }

  /** Returns a segment's times, indexing it if necessary. @throws StorageError corrupt, io */
  async loadOrScanTimes(segment: Segment): Promise<SegmentTimes | undefined> {
    return (await this.indexedTimes(segment)) ?? this.complete(segment);
  }

  /** Like `loadOrScanTimes`, but returns undefined instead of scanning the segment. */
  async indexedTimes(segment: Segment): Promise<SegmentTimes | undefined> {
    if (segment.index !== undefined) return segment.index.times;
    segment.times ??= await this.#index.times(segment);
    return segment.times;
  }

  /** Fills in `segment.times` with one bulk read. */
  async loadTimes(segments: readonly Segment[]): Promise<void> {
    const segmentsWithoutTimes = segments.filter(
      (segment) => segment.index === undefined && segment.times === undefined,
    );
    if (segmentsWithoutTimes.length === 0) return;
    const times = await this.#index.readTimesInBulk(segmentsWithoutTimes);
    for (const [index, segment] of segmentsWithoutTimes.entries()) segment.times ??= times[index];
  }

  /** Replaces the timestamps of a closed segment, in memory and in the index. */
  async changeTimes(segment: Segment, times: SegmentTimes): Promise<void> {
    segment.times = times;
    await this.#inFlight?.get(segment)?.catch(() => {});
    if (!segment.isRemoved) await this.#index.storeTimes(segment, times);
  }

  /** Persists and releases the in-memory index of a segment that has just closed. */
  closeSegment(segment: Segment): Promise<void> {
    const { index } = segment;
    const times = index?.times;
    if (index === undefined || times === undefined) return Promise.resolve();
    const storing = this.#persist(segment, index, times).finally(() => this.#untrack(segment));
    this.#track(segment, storing);
    return storing.then(() => {});
  }

  /** Drops the entries of removed segments and all others below `baseOffset`. */
  async dropBelow(segments: readonly Segment[], baseOffset: number): Promise<void> {
    for (const segment of segments) await this.#inFlight?.get(segment)?.catch(() => {});
    await this.#index.dropBelow(segments, baseOffset);
  }

  /** Drops the entries of adjacent segments. */
  async drop(segments: readonly Segment[]): Promise<void> {
    for (const segment of segments) await this.#inFlight?.get(segment)?.catch(() => {});
    await this.#index.dropSegments(segments);
  }

  /**
   * Indexes the rest of a closed segment and returns its timestamps, or undefined if it is removed meanwhile.
   * @throws StorageError corrupt, io
   */
  complete(segment: Segment): Promise<SegmentTimes | undefined> {
    let indexing = this.#inFlight?.get(segment);
    if (indexing === undefined) {
      if (this.#releaseReason)
        return Promise.reject(
          new StorageError(
            this.#releaseReason,
            `cannot index ${segment.path}: the log is ${this.#releaseReason}`,
          ),
        );
      indexing = this.#store.scans
        .run(() => this.#completeFile(segment))
        .catch((error: unknown) => {
          throw toStorageError(error, `indexing ${segment.path}`);
        })
        .finally(() => this.#untrack(segment));
      this.#track(segment, indexing);
    }
    return indexing;
  }

  /** Called when a reader finds a wrong or missing entry. */
  async repair(segment: Segment, isEntryWrong: boolean): Promise<void> {
    if (segment.index !== undefined || segment.isRemoved) return;
    if (isEntryWrong) this.#store.log.warn('log.index-wrong', { segment: segment.path });
    await (isEntryWrong ? this.rebuild(segment) : this.complete(segment));
  }

  async rebuild(segment: Segment): Promise<SegmentTimes | undefined> {
    segment.times = undefined;
    await this.#index.dropSegment(segment);
    return this.complete(segment);
  }

  async settled(): Promise<void> {
    await Promise.allSettled(this.#inFlight?.values() ?? []);
  }

  /** Rejects further scans, which would reopen files that the log has released. */
  release(reason: 'closed' | 'deleted'): void {
    this.#releaseReason = reason;
  }

  #track(segment: Segment, work: Promise<SegmentTimes | undefined>): void {
    this.#inFlight ??= new Map();
    this.#inFlight.set(segment, work);
  }

  #untrack(segment: Segment): void {
    this.#inFlight?.delete(segment);
    if (this.#inFlight?.size === 0) this.#inFlight = undefined;
  }

  async #persist(segment: Segment, index: SegmentIndex, times: SegmentTimes): Promise<SegmentTimes> {
    await this.#index.store(segment, index, segment.endOffset, true);
    await this.#index.storeTimes(segment, times);
    segment.times = times;
    segment.index = undefined;
    return times;
  }

  async #completeFile(segment: Segment): Promise<SegmentTimes | undefined> {
    for (;;) {
      const { path } = segment;
      try {
        return await this.#store.segmentFiles.read(segment, (file) => this.#complete(segment, file));
      } catch (error) {
        if (segment.isRemoved) return undefined;
        // Retry if compaction renamed the file.
        if (segment.path === path) throw error;
      }
    }
  }

  async #complete(segment: Segment, file: OpenFile): Promise<SegmentTimes | undefined> {
    if (segment.times?.transactions?.isProvisional) return segment.times;
    const stored = await this.#index.times(segment);
    if (stored !== undefined) return stored;
    const lastEntry = await this.#index.last(segment);
    const transactions = lastEntry && (await this.#index.transactionsBelow(segment, lastEntry.offset));
    const canResume =
      lastEntry !== undefined &&
      transactions !== 'rows-missing' &&
      (await pointsToBatch(segment, file, lastEntry));
    const resumeEntry = canResume ? lastEntry : undefined;
    if (lastEntry !== undefined && resumeEntry === undefined) await this.#index.dropSegment(segment);
    const mtimeMs = await modifiedAtMs(this.#store, segment);
    const index = new SegmentIndex(this.#store.indexIntervalBytes, mtimeMs, resumeEntry);
    if (canResume) index.transactions = transactions;
    if (resumeEntry !== undefined) await this.#scan(segment, file, 0, resumeEntry.position, index, true);
    await this.#scan(segment, file, resumeEntry?.position ?? 0, segment.flushedBytes, index, false);
    if (segment.isRemoved) return undefined;
    await this.#index.store(segment, index, segment.endOffset, true);
    // After an interrupted compaction, the next file may supersede every batch of this one.
    const times = index.times ?? {
      ...NO_TIMES,
      appendedAtMs: mtimeMs,
      transactions: index.transactions?.summary,
    };
    await this.#index.storeTimes(segment, times);
    segment.times = times;
    return times;
  }

  /** With both its marker and its index entry lost, a transaction's outcome is unknown. Its records then stay hidden. */
  async #abortIn(gap: OffsetRange, index: SegmentIndex): Promise<void> {
    if (gap.offset >= gap.endOffset) return;
    const found = await findGapTransactions(this.#store.fileSystem, this.#log, gap);
    if (found === undefined || found.ended.length === 0) return;
    if (!this.#log.isSoleCopy)
      throw new StorageError(
        'corrupt',
        `${this.#log.name}: transaction markers from offset ${gap.offset} await a repair`,
      );
    const { ended, stableOffset } = found;
    for (const [at, { producerId, firstOffset }] of ended.entries()) {
      index.addMarker(gap.offset + at, producerId, true, { coordinatorEpoch: -1, firstOffset, stableOffset });
      this.#store.log.warn('log.transaction-hidden', { log: this.#log.name, producerId, firstOffset });
    }
    index.transactions!.isProvisional = true; // created by addMarker
    this.hasProvisionalAborts = true;
  }

  /** @param firstTimestampOnly stop after reading the segment's first timestamp */
  async #scan(
    segment: Segment,
    file: OpenFile,
    start: number,
    endPosition: number,
    index: SegmentIndex,
    firstTimestampOnly: boolean,
  ): Promise<void> {
    const { leaderEpoch, lastEpoch, endOffset } = segment;
    let scan = new BatchScan(start, endPosition);
    let offset = segment.baseOffset;
    let persistedPosition = scan.position;
    for (;;) {
      const step = scan.step();
      if (step === 'more') {
        await scan.load(file);
        if (segment.isRemoved) return;
        if (scan.position - persistedPosition < PERSIST_INTERVAL_BYTES) continue;
        persistedPosition = scan.position;
        await this.#index.store(segment, index, segment.endOffset, false);
        continue;
      }
      if (step === 'end') return firstTimestampOnly ? undefined : this.#abortIn({ offset, endOffset }, index);
      if (step !== 'good') {
        const error = reportCorruptBatch(this.#log, segment, scan.position);
        if (step === 'newer' || !this.#log.isSoleCopy) throw error;
        const next = await findNextBatch(
          file,
          { leaderEpoch, lastEpoch, endOffset, endPosition },
          scan.position,
          offset,
        );
        if (!firstTimestampOnly) await this.#abortIn({ offset, endOffset: next?.offset ?? endOffset }, index);
        if (next === undefined) return;
        scan = new BatchScan(next.position, endPosition);
        continue;
      }
      const { view, at } = scan;
      const baseOffset = batchBaseOffsetAt(view, at);
      if (baseOffset >= segment.endOffset) return;
      offset = batchLastOffsetAt(view, at) + 1;
      if (!firstTimestampOnly) index.addStoredBatch(view, at, scan.position);
      else if (batchRecordCountAt(view, at) > 0)
        return index.setFirstTimestamp(readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT));
    }
  }
}

async function pointsToBatch(segment: Segment, file: OpenFile, entry: IndexEntry): Promise<boolean> {
  if (entry.position >= segment.flushedBytes) return false;
  const scan = new BatchScan(entry.position, segment.flushedBytes, 1);
  for (;;) {
    const step = scan.step();
    if (step === 'more') await scan.load(file);
    else return step === 'good' && batchBaseOffsetAt(scan.view, scan.at) === entry.offset;
  }
}
