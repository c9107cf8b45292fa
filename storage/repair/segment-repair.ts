// Replaces a damaged segment of an open log with a copy in which the damaged ranges come from other replicas, or are gaps.
// The original is untouched until the copy is complete and durable, and is then replaced as in a compaction.

import { join } from 'node:path';
import type { OffsetRange } from '../base/log-types.ts';
import { readCompactionCheckpoint, writeCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { CompactedFile } from '../compaction/compacted-file.ts';
import { replaceSegments } from '../compaction/segment-swap.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import { cutFileName, segmentFileName } from '../files/file-names.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { emptyBatch } from '../format/empty-batch.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { backUpRange } from '../recovery/tail-recovery.ts';
import { flushedPartOf, readFileExtents } from '../segments/extents.ts';
import { modifiedAtMs, type Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { Throttle } from '../throttle.ts';
import { type CompactionState, compactionStateOf, type WantedRange } from './intact-batches.ts';
import { RangeCopier, type RepairSource } from './range-copier.ts';
import { verifySegment } from './verification.ts';

interface Repair {
  readonly store: StoreContext;
  readonly log: PartitionLog;
  readonly segment: Segment;
  readonly sources: readonly RepairSource[];
  readonly throttle: Throttle;
  /** The offset up to which no other replica has the range. Undefined if that is uncertain. */
  readonly lostEndOf?: (wanted: WantedRange) => Promise<number | undefined>;
  /** Runs instead of {@link keepDamagedBytes}. A rejection leaves the segment unchanged. */
  readonly keepOriginal?: () => Promise<void>;
}

/**
 * Returns the ranges that were replaced, which are none if the segment proves intact. Calls for one log must not overlap.
 * @throws StorageError corrupt if a range is unavailable, busy, closed, disk-full; file system errors
 */
export async function repairSegment(repair: Repair): Promise<readonly OffsetRange[]> {
  const { store, log, segment, sources, throttle } = repair;
  const { background, isClosed } = log.compacted;
  if (!isClosed(segment)) await log.sealActiveSegment();
  // An append in flight rolls the segment instead.
  if (!isClosed(segment)) throw new StorageError('busy', `${segment.path} is still being written`);
  await recreateIfMissing(repair);
  const ranges = segment.damage?.ranges ?? (await verifySegment(store, log, segment, throttle, () => false));
  if (ranges === undefined) throw cancelled(repair);
  if (ranges.length === 0) return ranges;
  // Damage cancels a compaction in progress, and no other starts.
  await background.settled();
  const state = await compactionStateOf(store, log);
  const newCopier = () => new RangeCopier(sources, segment, state, (wanted) => giveUp(repair, wanted));
  // A trial spares the disk a copy of the segment on every attempt while a range is unavailable.
  const trial = newCopier();
  for (const range of ranges) await trial.copy(range, log.logStartOffset, () => ensureCurrent(repair));
  if (!(await log.compacted.disk.hasSpaceFor(segment.byteSize)))
    throw new NoSpaceForCopy('the repair', segment.byteSize, log.compacted.disk.reserveBytes);
  ensureCurrent(repair);
  const rewriting = rewrite(repair, newCopier());
  // Closing the log cancels the rewrite and waits for it.
  background.add(
    'repairing',
    rewriting.catch(() => {}),
  );
  await rewriting;
  return ranges.map(({ offset, endOffset }) => ({ offset, endOffset }));
}

async function giveUp({ log, segment, lostEndOf }: Repair, wanted: WantedRange) {
  const { offset } = wanted;
  const peersEnd = await lostEndOf?.(wanted);
  if (peersEnd === undefined) return undefined;
  const ownEnd = await log.reads.gaps.confirmedEnd(segment, offset);
  if (ownEnd === undefined) return undefined;
  const endOffset = Math.min(wanted.endOffset, peersEnd, ownEnd);
  const batches = await log.reads.gaps.replacementFor(
    segment,
    { offset, endOffset },
    log.failed !== undefined,
  );
  return { batches, endOffset };
}

/** Keeps the last copy of damaged bytes for a salvage by hand, if they can be read. */
async function keepDamagedBytes({ store, log, segment }: Repair): Promise<void> {
  const name = segmentFileName(segment.leaderEpoch, segment.baseOffset);
  for (const { position, endPosition } of segment.damage?.ranges ?? []) {
    const path = join(log.directory, cutFileName(name, position));
    await store.segmentFiles
      .read(segment, (file) => backUpRange(store, path, file, position, endPosition - position))
      .catch((error: unknown) => store.log.error('log.cut-not-kept', { path, error }));
  }
}

/** An empty file stands for one that was deleted under the open log, so that all of its records count as damaged. */
function recreateIfMissing({ store: { fileSystem }, log, segment }: Repair): Promise<void> {
  return log.compacted.exclusively(async () => {
    if (segment.isRemoved || !log.isRepairable) return;
    try {
      await fileSystem.stat(segment.path);
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
      await (await fileSystem.open(segment.path, 'create')).close();
    }
  });
}

async function rewrite(repair: Repair, copier: RangeCopier): Promise<void> {
  const { store, log, segment, throttle } = repair;
  const { compacted } = log;
  const file = new CompactedFile(store, throttle, compacted, segment);
  const cursor = new BatchCursor();
  let endOffset = segment.baseOffset;
  const append = async (bytes: Buffer): Promise<void> => {
    ensureCurrent(repair);
    for (cursor.reset({ bytes, start: 0, end: bytes.length, nextOffset: 0 }); cursor.nextBatch();) {
      if (!file.fits(cursor)) await file.ensureCapacity(cursor);
      file.begin(cursor);
      while (cursor.nextRecord()) file.keep(cursor);
      file.end(cursor, true);
      endOffset = cursor.batchLastOffset + 1;
    }
  };
  try {
    await file.create();
    for await (const extent of readFileExtents(store, segment.path, flushedPartOf(segment))) {
      if (extent.batches === undefined) await copier.copy(extent, log.logStartOffset, append);
      else await append(extent.batches);
    }
    // The source's compaction may have removed the batch that marks the segment's end.
    if (endOffset < segment.endOffset) await append(emptyBatch(segment.endOffset - 1, segment.lastEpoch));
    const times = await compacted.indexBuilder.indexedTimes(segment);
    const appendedAtMs = times?.appendedAtMs ?? (await modifiedAtMs(store, segment));
    const replacement = await file.finish([segment], appendedAtMs);
    ensureCurrent(repair);
    if (copier.gaps.length > 0) await (repair.keepOriginal?.() ?? keepDamagedBytes(repair));
    for (const gap of copier.gaps) log.losses.record(gap);
    for (const losses of copier.sourceLosses.values()) log.losses.merge(losses);
    // This also stores the losses.
    await recordCompactionState(repair, copier.state);
    const repairable = { ...compacted, isWritable: () => log.isRepairable };
    if (!(await replaceSegments(store, repairable, [segment], replacement))) throw cancelled(repair);
  } catch (error) {
    await file.discard();
    throw error;
  } finally {
    file.release();
  }
}

/** Must be durable before the swap: compaction has to revisit records that the source had not removed yet. */
async function recordCompactionState(
  { store: { fileSystem }, log }: Repair,
  { cleanedOffset, purgedOffset }: CompactionState,
): Promise<void> {
  await log.compacted.beforePurging(purgedOffset);
  const stored = await readCompactionCheckpoint(fileSystem, log.directory);
  if (stored.cleanedOffset <= cleanedOffset) return;
  const rounds = stored.rounds.filter(({ endOffset }) => endOffset <= cleanedOffset);
  log.compacted.checkpoint = { cleanedOffset, rounds };
  await writeCompactionCheckpoint(fileSystem, log.directory, log.compacted.checkpoint);
}

function ensureCurrent(repair: Repair): void {
  if (repair.segment.isRemoved || !repair.log.isRepairable) throw cancelled(repair);
}

function cancelled({ segment }: Repair): StorageError {
  return new StorageError('closed', `the repair of ${segment.path} was cancelled`);
}
