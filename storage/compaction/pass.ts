// One compaction pass: maps the keys of as many dirty records as fit, then rewrites the segments up to that offset
// without superseded records.
//
// The checkpoint may advance only after every replaced file is durably deleted. A later pass drops tombstones on the
// strength of the checkpoint, so a file that reappeared after a crash would resurrect deleted keys.

import { StorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import type { OpenFile } from '../files/file-system.ts';
import { AbortedBatches } from '../format/aborted-batches.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import type { CompactedLog } from '../partition/compacted-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';
import { ClosedSegmentScan } from './closed-segment-scan.ts';
import { CompactedFile, spaceForCopy } from './compacted-file.ts';
import type { KeyOffsetMap } from './key-offset-map.ts';
import { lastAppendedAtMs, replaceSegments } from './segment-swap.ts';

const RECORDS_PER_YIELD_CHECK = 32;

interface PassOptions {
  readonly log: CompactedLog;
  /** The compactable prefix of the log. */
  readonly segments: readonly Segment[];
  readonly cleanedOffset: number;
  /** An empty map, which the pass fills with the latest offset of each key. */
  readonly map: KeyOffsetMap;
  readonly throttle: Throttle;
  /** Tombstones and transaction markers below this offset are removed. */
  readonly tombstonesExpireBelow: number;
  /** Tombstones below this offset are already tracked by the checkpoint. */
  readonly tombstonesTrackedBelow: number;
  /** Limit on the uncompressed size of the segments that are merged into one. */
  readonly segmentBytes: number;
  /** Compresses the replacement of compressed segments. Never rejects. */
  recompress(segment: Segment): Promise<void>;
  /** Polled to cancel the pass. */
  stopped(): boolean;
}

interface PassResult {
  /** The log is compacted below this offset. */
  readonly endOffset: number;
  /** Whether the pass kept tombstones or transaction markers that the checkpoint does not track yet. */
  readonly keptTombstones: boolean;
  /** Whether a damaged segment below `endOffset` was left as it is. */
  readonly hasSkippedDamage: boolean;
}

interface CompactedGroup {
  readonly group: readonly Segment[];
  /** Absent if the group is one segment that stays as it is. */
  readonly replacement?: Segment;
}

interface ChangeCounts {
  readonly records: number;
  readonly batches: number;
}

export class CompactionPass {
  readonly #context: StoreContext;
  readonly #options: PassOptions;
  #endOffset = 0;
  #keptTombstones = false;
  /** A damaged segment keeps its superseded and aborted records, so later tombstones and markers must stay too. */
  #hasSkippedDamage = false;
  /** Set once a segment has been left as it is for lack of space. The same applies, and the pass then fails at its end. */
  #shortage: NoSpaceForCopy | undefined;

  constructor(context: StoreContext, options: PassOptions) {
    this.#context = context;
    this.#options = options;
  }

  /** @throws StorageError corrupt, disk-full, or closed if cancelled; file system errors */
  async run(): Promise<PassResult> {
    this.#endOffset = await this.#mapKeys();
    let segments = this.#options.segments.filter(({ baseOffset }) => baseOffset < this.#endOffset);
    while (segments.length > 0) {
      // A rewrite would destroy the damaged bytes and hide the loss.
      if (segments[0]!.damage !== undefined) {
        this.#hasSkippedDamage = true;
        segments = segments.slice(1);
        continue;
      }
      const { group, replacement } = await this.#compactGroup(segments);
      // Otherwise a pass would expand the whole log, which could fill the disk or trigger retention by size.
      if (replacement !== undefined && group.some(({ compressed }) => compressed !== undefined))
        await this.#options.recompress(replacement);
      segments = segments.slice(group.length);
    }
    if (this.#shortage !== undefined) throw this.#shortage;
    return {
      endOffset: this.#endOffset,
      keptTombstones: this.#keptTombstones,
      hasSkippedDamage: this.#hasSkippedDamage,
    };
  }

  /** Fills the map and returns the end offset of the pass. */
  async #mapKeys(): Promise<number> {
    const { segments, cleanedOffset } = this.#options;
    let endOffset = cleanedOffset;
    for (const segment of segments) {
      if (segment.endOffset <= cleanedOffset) continue;
      // The scrubber may clear the damage before `run` reaches the segment, whose keys are then still unmapped.
      this.#hasSkippedDamage ||= segment.damage !== undefined;
      const firstUnmappedOffset = segment.damage === undefined ? await this.#mapSegment(segment) : -1;
      // Leave a partly mapped segment to the next pass, unless it is the first dirty one.
      if (firstUnmappedOffset >= 0) return endOffset > cleanedOffset ? endOffset : firstUnmappedOffset;
      endOffset = segment.endOffset;
    }
    return endOffset;
  }

  /** Returns the offset of the first record that did not fit in the map, or -1 if all did. */
  async #mapSegment(segment: Segment): Promise<number> {
    const { cleanedOffset, map } = this.#options;
    let firstUnmappedOffset = -1;
    let records = 0;
    await this.#forEachBatch(segment, async (batches, isAborted) => {
      const { cursor } = batches;
      if (cursor.batchLastOffset < cleanedOffset || cursor.batchIsControl || isAborted) return true;
      while (cursor.nextRecord()) {
        const { keyStart, offset } = cursor;
        if (keyStart < 0 || offset < cleanedOffset) continue;
        if (!map.put(batches.view, keyStart, cursor.keyEnd, offset)) {
          firstUnmappedOffset = offset;
          return false;
        }
        if (++records % RECORDS_PER_YIELD_CHECK === 0 && this.#shouldYield) await this.#yield(batches);
      }
      return true;
    });
    return firstUnmappedOffset;
  }

  /** Visits the batches of a segment until `visit` returns false. */
  #forEachBatch(
    segment: Segment,
    visit: (batches: ClosedSegmentScan, isAborted: boolean) => Promise<boolean>,
  ): Promise<void> {
    return this.#withSegmentFile(segment, async (file) => {
      const batches = new ClosedSegmentScan(segment, this.#options.log.partition);
      const { cursor } = batches;
      let aborted: AbortedBatches | undefined;
      for (let step = batches.step(); step !== 'end'; step = batches.step()) {
        if (step === 'more') {
          await batches.load(file);
          continue;
        }
        if (this.#shouldYield) await this.#yield(batches);
        let isAborted = false;
        if (cursor.batchIsTransactional && !cursor.batchIsControl) {
          aborted ??= await this.#loadAbortedBatches(segment, cursor.batchBaseOffset);
          isAborted = aborted.has(cursor.batchProducerId, cursor.batchBaseOffset);
        }
        if (!(await visit(batches, isAborted))) break;
      }
      await this.#yield(batches);
    });
  }

  /**
   * Loads the aborted transactions from offset `first` on. All have ended: the segment is below the last stable offset.
   */
  async #loadAbortedBatches(segment: Segment, first: number): Promise<AbortedBatches> {
    const transactions = await this.#options.log.aborted.find(segment, {
      first,
      last: segment.endOffset - 1,
    });
    if (transactions === 'segment-removed') throw this.#cancelledError();
    return new AbortedBatches(transactions ?? []);
  }

  /** Treats a read error on a removed segment as cancellation. */
  async #withSegmentFile(segment: Segment, use: (file: OpenFile) => Promise<void>): Promise<void> {
    try {
      await this.#context.segmentFiles.read(segment, use);
    } catch (error) {
      throw segment.isRemoved ? this.#cancelledError() : error;
    }
  }

  /** Rewrites as many leading segments as fit in one file. */
  async #compactGroup(segments: readonly Segment[]): Promise<CompactedGroup> {
    const { log, throttle, segmentBytes } = this.#options;
    const { counters } = this.#context;
    const first = segments[0]!;
    if (!(await this.#shouldRewrite(first))) return { group: [first] };
    const file = new CompactedFile(this.#context, throttle, log, first);
    try {
      await file.create();
      const group: Segment[] = [];
      const changes = { records: 0, batches: 0 };
      for (const segment of segments) {
        const fits = file.byteSize + segment.byteSize <= segmentBytes;
        const isSameEpoch = segment.lastEpoch === first.leaderEpoch;
        const canMerge = fits && isSameEpoch && segment.damage === undefined;
        if (group.length > 0 && !(canMerge && (await log.disk.hasSpaceToRewrite(spaceForCopy(log, segment)))))
          break;
        const { records, batches } = await this.#compactSegment(segment, file);
        changes.records += records;
        changes.batches += batches;
        group.push(segment);
      }
      const isUnchanged = group.length === 1 && changes.records + changes.batches === 0;
      if (!isUnchanged) {
        const replacement = await file.finish(group, await lastAppendedAtMs(this.#context, log, group));
        if (!(await replaceSegments(this.#context, log, group, replacement))) throw this.#cancelledError();
        if (replacement.laterEpochs?.length !== first.laterEpochs?.length) await log.persistMergedEpochs();
        counters.compactedRecords += changes.records;
        return { group, replacement };
      }
    } catch (error) {
      await file.discard();
      throw error;
    } finally {
      file.release();
    }
    await file.discard();
    return { group: [first] };
  }

  /** If a full copy of the segment would not fit on the disk, a dry run finds the size of its surviving records. */
  async #shouldRewrite(segment: Segment): Promise<boolean> {
    const { log, throttle } = this.#options;
    if (await log.disk.hasSpaceToRewrite(spaceForCopy(log, segment))) return true;
    const dryRun = new CompactedFile(this.#context, throttle, log, segment);
    const { records, batches } = await this.#compactSegment(segment, dryRun).finally(() => dryRun.release());
    if (records + batches === 0) return false;
    const neededBytes = spaceForCopy(log, segment, dryRun.byteSize);
    if (await log.disk.hasSpaceToRewrite(neededBytes)) return true;
    this.#shortage ??= new NoSpaceForCopy(
      `compacting ${log.directory}`,
      neededBytes,
      log.disk.rewriteFloorBytes,
    );
    return false;
  }

  get #mayPurge(): boolean {
    return !this.#hasSkippedDamage && this.#shortage === undefined;
  }

  /**
   * Copies a segment's surviving records to `output`. Returns the number of records dropped, and the number of batches
   * that either lost their transactional flag or were already empty and are now dropped.
   */
  async #compactSegment(segment: Segment, output: CompactedFile): Promise<ChangeCounts> {
    const changes = { records: 0, batches: 0 };
    let records = 0;
    await this.#forEachBatch(segment, async (batches, isAborted) => {
      const { cursor } = batches;
      if (!output.fits(cursor)) await output.ensureCapacity(cursor);
      output.begin(cursor);
      while (cursor.nextRecord()) {
        if (this.#keepsRecord(batches, isAborted)) output.keep(cursor);
        else changes.records++;
        if (++records % RECORDS_PER_YIELD_CHECK === 0 && this.#shouldYield) await this.#yield(batches);
      }
      if (this.#canClearTransactionalFlag(cursor)) {
        output.clearTransactionalFlag();
        changes.batches++;
      }
      const { batchProducerId, batchBaseOffset } = cursor;
      const isLatestProducerBatch =
        batchProducerId >= 0 && this.#options.log.isLatestProducerBatch(batchProducerId, batchBaseOffset);
      const isKept = output.end(cursor, isLatestProducerBatch);
      // `CompactedFile.finish` restores the final batch.
      const isLast = cursor.batchLastOffset + 1 >= segment.endOffset;
      if (!isKept && cursor.batchRecordCount === 0 && !isLast && !output.endsKeptEpoch(cursor))
        changes.batches++;
      return true;
    });
    return changes;
  }

  /**
   * Only committed records survive the pass, so their batches can drop the transactional flag. The marker can then be
   * removed without recovery mistaking the transaction for an open one.
   */
  #canClearTransactionalFlag(cursor: BatchCursor): boolean {
    return cursor.batchIsTransactional && !cursor.batchIsControl && cursor.batchLastOffset < this.#endOffset;
  }

  #keepsRecord({ cursor, view }: ClosedSegmentScan, isAborted: boolean): boolean {
    const { map, tombstonesExpireBelow, tombstonesTrackedBelow } = this.#options;
    const { offset, keyStart } = cursor;
    if (isAborted) return false;
    if (offset >= this.#endOffset) return true;
    if (cursor.batchIsControl) return this.#keepsMarker(cursor);
    // The front ends reject records without a key on a compacted topic.
    if (keyStart < 0) return false;
    if (map.latestOffset(view, keyStart, cursor.keyEnd) > offset) return false;
    if (cursor.valueStart >= 0) return true;
    if (offset < tombstonesExpireBelow && this.#mayPurge) return false;
    if (offset >= tombstonesTrackedBelow) this.#keptTombstones = true;
    return true;
  }

  /**
   * Whether a transaction marker survives. It has the same retention as a tombstone, so that a consumer partway through
   * the transaction reaches it. It is also kept while it is its producer's latest batch.
   */
  #keepsMarker({ batchBaseOffset, batchProducerId }: BatchCursor): boolean {
    const { log, tombstonesExpireBelow, tombstonesTrackedBelow } = this.#options;
    if (log.isLatestProducerBatch(batchProducerId, batchBaseOffset)) return true;
    if (batchBaseOffset < tombstonesExpireBelow && this.#mayPurge) return false;
    if (batchBaseOffset >= tombstonesTrackedBelow) this.#keptTombstones = true;
    return true;
  }

  get #shouldYield(): boolean {
    return this.#options.throttle.shouldPause();
  }

  async #yield(batches: ClosedSegmentScan): Promise<void> {
    const { throttle } = this.#options;
    throttle.spend(batches.takeBytes());
    if (this.#options.stopped() || !this.#options.log.isWritable()) throw this.#cancelledError();
    await throttle.pause();
  }

  #cancelledError(): StorageError {
    return new StorageError('closed', `compaction of ${this.#options.log.name} was cancelled`);
  }
}
