// Removes selected records from a log, one segment at a time. Every batch frame and transaction marker stays, so offsets,
// leader epochs, producer state and the outcomes of transactions do not change.
//
// Nothing records the progress on disk. After a restart, the segments are read again, and only those that still have a
// selected record are rewritten.

import { join } from 'node:path';
import { errorCodeOf, StorageError, toStorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import { COMPACTION_CHECKPOINT_FILE } from '../files/file-names.ts';
import type { BatchCursor } from '../format/batch-cursor.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { NOTHING_COMPACTED, writeCompactionCheckpoint } from './checkpoint.ts';
import { ClosedSegmentScan } from './closed-segment-scan.ts';
import { CompactedFile, spaceForCopy } from './compacted-file.ts';
import type { Recompress } from './compaction.ts';
import { deleteObsoleteFiles, lastAppendedAtMs, replaceSegments } from './segment-swap.ts';

export interface LogErasure {
  readonly log: PartitionLog;
  /** Records at or above this offset stay. */
  readonly endOffset: number;
  /** Whether to erase the cursor's record. It must not move the cursor to another record. */
  selects(cursor: BatchCursor): boolean;
  /** The segments that are known to have no selected record. A repair or a reopening makes new, unknown ones. */
  readonly cleanSegments: WeakSet<Segment>;
  /** Polled to cancel the work. */
  stopped(): boolean;
}

/** The segments that may still have a selected record. */
export function uncheckedSegments({ log, endOffset, cleanSegments }: LogErasure): Segment[] {
  return log.segments.filter((segment) => segment.baseOffset < endOffset && !cleanSegments.has(segment));
}

export class Eraser {
  readonly #store: StoreContext;
  readonly #throttle: Throttle;
  readonly #recompress: Recompress;

  /** @param bytesPerSecond limits the combined reads and writes */
  constructor(store: StoreContext, bytesPerSecond: number, recompress: Recompress) {
    this.#store = store;
    this.#throttle = new Throttle(store.clock, bytesPerSecond);
    this.#recompress = recompress;
  }

  /**
   * Erases the selected records of every segment that can be rewritten now, and then throws the first failure, if any.
   * @throws StorageError busy (try again soon), corrupt, disk-full, io, closed
   */
  async erase(erasure: LogErasure): Promise<void> {
    const { log, endOffset } = erasure;
    const { features, removalGuards, rewrites } = this.#store;
    this.#ensureRunning(erasure);
    if (log.highWatermark < endOffset) throw busy(`${log.name} is still catching up`);
    await features.require('erasure');
    if (uncheckedSegments(erasure).some((segment) => !log.isClosed(segment))) await log.sealActiveSegment();
    if ((await removalGuards.limit(log, endOffset)) < endOffset)
      throw busy(`the hub still needs records of ${log.name}`);
    let failure: StorageError | undefined;
    for (const segment of uncheckedSegments(erasure)) {
      await rewrites.run(log.directory, () => {
        const erasing = this.#eraseSegment(erasure, segment).catch((error: unknown) => {
          // Retention has deleted the segment meanwhile.
          if (segment.isRemoved && segment.endOffset <= log.logStartOffset) return;
          failure ??= toStorageError(error, `erasing records of ${log.name}`);
        });
        // Closing the log cancels this work and waits for it.
        log.compacted.background.add('erasing', erasing);
        return erasing;
      });
    }
    if (failure !== undefined) throw failure;
  }

  async #eraseSegment(erasure: LogErasure, segment: Segment): Promise<void> {
    const { log, cleanSegments } = erasure;
    const { compacted } = log;
    this.#ensureRunning(erasure);
    if (segment.isRemoved) return;
    // A rewrite would destroy the damaged bytes and hide the loss.
    if (segment.damage !== undefined) throw new StorageError('corrupt', `${segment.path} is damaged`);
    if (!log.isClosed(segment) || segment.flushedBytes < segment.byteSize)
      throw busy(`the newest segment of ${log.name} is still being written`);
    if (segment.byteSize > 0 && segment.endOffset > compacted.stableOffset())
      throw busy(`${log.name} has an open transaction or uncommitted records`);
    await deleteObsoleteFiles(this.#store, log.directory, compacted.obsoleteFiles);
    if (segment.byteSize === 0 || !(await this.#hasSelected(erasure, segment))) {
      cleanSegments.add(segment);
      return;
    }
    const replacement = await this.#rewrite(erasure, segment);
    cleanSegments.add(replacement);
    if (segment.compressed !== undefined) await this.#recompress(log, replacement, erasure.stopped);
  }

  async #hasSelected(erasure: LogErasure, segment: Segment): Promise<boolean> {
    let isFound = false;
    await this.#forEachBatch(erasure, segment, (cursor) => {
      while (!isFound && cursor.nextRecord()) isFound = isSelected(erasure, cursor);
      return !isFound;
    });
    return isFound;
  }

  async #rewrite(erasure: LogErasure, segment: Segment): Promise<Segment> {
    const store = this.#store;
    const log = erasure.log.compacted;
    const neededBytes = spaceForCopy(log, segment);
    if (!(await log.disk.hasSpaceToRewrite(neededBytes)))
      throw new NoSpaceForCopy(`erasing records of ${log.name}`, neededBytes, log.disk.rewriteFloorBytes);
    await this.#allowGaps(log.directory);
    const file = new CompactedFile(store, this.#throttle, log, segment);
    let erasedCount = 0;
    try {
      await file.create();
      await this.#forEachBatch(erasure, segment, async (cursor) => {
        if (!file.fits(cursor)) await file.ensureCapacity(cursor);
        file.begin(cursor);
        while (cursor.nextRecord()) {
          if (isSelected(erasure, cursor)) erasedCount++;
          else file.keep(cursor);
        }
        file.end(cursor, true);
        return true;
      });
      const replacement = await file.finish([segment], await lastAppendedAtMs(store, log, [segment]));
      if (!(await replaceSegments(store, log, [segment], replacement))) throw cancelled(erasure);
      if (replacement.laterEpochs?.length !== segment.laterEpochs?.length) await log.persistMergedEpochs();
      store.counters.erasedRecords += erasedCount;
      return replacement;
    } catch (error) {
      await file.discard();
      throw error;
    } finally {
      file.release();
    }
  }

  /** The checkpoint file tells `log verify` that gaps between offsets are legal. */
  async #allowGaps(directory: string): Promise<void> {
    const { fileSystem } = this.#store;
    try {
      await fileSystem.stat(join(directory, COMPACTION_CHECKPOINT_FILE));
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
      await writeCompactionCheckpoint(fileSystem, directory, NOTHING_COMPACTED);
    }
  }

  /** Visits the batches of a segment until `visit` returns false. */
  #forEachBatch(
    erasure: LogErasure,
    segment: Segment,
    visit: (cursor: BatchCursor) => boolean | Promise<boolean>,
  ): Promise<void> {
    return this.#store.segmentFiles.read(segment, async (file) => {
      const batches = new ClosedSegmentScan(segment, erasure.log);
      for (let step = batches.step(); step !== 'end'; step = batches.step()) {
        if (step === 'more') await batches.load(file);
        else if (!(await visit(batches.cursor))) return;
        this.#throttle.spend(step === 'more' ? 0 : batches.takeBytes());
        if (!this.#throttle.shouldPause()) continue;
        this.#ensureRunning(erasure);
        await this.#throttle.pause();
      }
    });
  }

  #ensureRunning(erasure: LogErasure): void {
    const { log } = erasure;
    if (erasure.stopped() || !log.isOpen) throw cancelled(erasure);
    if (!log.compacted.isWritable())
      throw log.failed ?? new StorageError('corrupt', `${log.name} is damaged, and awaits its repair`);
  }
}

function isSelected({ endOffset, selects }: LogErasure, cursor: BatchCursor): boolean {
  return !cursor.batchIsControl && cursor.offset < endOffset && selects(cursor);
}

function busy(message: string): StorageError {
  return new StorageError('busy', message);
}

function cancelled({ log }: LogErasure): StorageError {
  return new StorageError('closed', `the erasure in ${log.name} was interrupted`);
}
