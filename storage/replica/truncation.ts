// Truncates, empties or deletes a replica. Everything that refers to the removed records is durably dropped first, then
// the segments, newest first. A crash at any step therefore leaves a valid prefix of the log.

import { dirname, join } from 'node:path';
import { readCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { StorageError } from '../errors.ts';
import {
  CHECKPOINT_FILE,
  COMPACTION_CHECKPOINT_FILE,
  LEADER_EPOCHS_FILE,
  PRODUCER_SNAPSHOT_FILE,
  parseSegmentFileName,
  replicaCutFileName,
  segmentFileName,
} from '../files/file-names.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import {
  type RecoveryCheckpoint,
  readCheckpoint,
  readManifest,
  writeCheckpoint,
  writeManifest,
} from '../files/manifest.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { batchBaseOffsetAt, batchLastOffsetAt } from '../format/frame.ts';
import { clearLogs, OffsetIndex } from '../indexes/offset-index.ts';
import type { LogStore } from '../log-store.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { readProducerSnapshot } from '../producers/snapshot.ts';
import { backUpRange } from '../recovery/tail-recovery.ts';
import { BatchScan } from '../segments/batch-scan.ts';
import { findNextBatch } from '../segments/extents.ts';
import { epochAt, readLeaderEpochs } from '../segments/leader-epochs.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import type { PartitionOptions } from '../store-partitions.ts';
import { openSegment } from '../zstd-files/either-form.ts';
import { expandSegment } from '../zstd-files/expand.ts';

type ReplicaName = Pick<PartitionOptions, 'topic' | 'topicId' | 'partition' | 'logId'>;

/** @throws StorageError offline if its volume is, because the log may then be intact */
export function replicaExists(store: LogStore, name: ReplicaName): Promise<boolean> {
  return store.placement.exists(name);
}

/**
 * Closes the log and moves every batch that ends above `offset` to `.cut` files, whose names it returns. The caller
 * reopens the log, even after an error.
 */
export async function truncateReplica(
  store: LogStore,
  name: ReplicaName,
  log: PartitionLog,
  offset: number,
): Promise<string[]> {
  const { context } = store;
  const { fileSystem } = context;
  const directory = directoryOf(store, name);
  await store.closePartition(log);
  if (log.failed !== undefined && log.failed.code !== 'corrupt') throw log.failed;
  // Replay would otherwise restore the removed batches.
  await context.journal.release(name);
  const { segments, purgedOffset } = log.replica!;
  const index = new OffsetIndex(context.index, name.logId, context.indexCache);
  const last =
    offset > log.logStartOffset ? segments.findLast(({ baseOffset }) => baseOffset < offset) : undefined;
  const end = last && (await context.scans.run(() => findEnd(fileSystem, index, last, offset)));
  const endOffset = end?.logEndOffset ?? offset;
  // First, because it needs disk space and may fail.
  if (last !== undefined && end !== undefined && end.bytePosition < last.byteSize)
    await context.scans.run(() => expandSegment(fileSystem, last.path, 'keep'));

  for (const segment of segments) {
    if (last === undefined || segment.endOffset > endOffset) await index.dropSegment(segment);
  }
  // Rows that reappeared after a power failure could describe other batches at the same positions.
  await context.index.sync?.();
  await forgetEndAbove(context, name, endOffset);
  await rewindMetadata(fileSystem, directory, endOffset, end);
  const nowMs = context.clock.now();
  const keptAs = await removeSegments(context, directory, last?.baseOffset ?? -1, { fromOffset: 0, nowMs });
  if (last === undefined || end === undefined) {
    const { leaderEpoch } = log;
    const manifest = { leaderEpoch, highWatermark: offset, logStartOffset: offset, purgedOffset };
    await writeManifest(fileSystem, directory, manifest, 'durable');
  } else if (end.bytePosition < last.byteSize) {
    const cutName = replicaCutFileName(
      segmentFileName(epochAt(last, endOffset).leaderEpoch, endOffset),
      nowMs,
    );
    await withFile(fileSystem.open(last.path, 'write'), async (file) => {
      const { bytePosition } = end;
      await backUpRange(context, join(directory, cutName), file, bytePosition, last.byteSize - bytePosition);
      await fileSystem.syncDirectory(directory);
      await file.truncate(bytePosition);
      await file.datasync();
    });
    keptAs.unshift(cutName);
  }
  return keptAs;
}

/**
 * Empties a closed log, which may be corrupt, so that it continues at `logStartOffset`.
 * @param keepFromOffset the segments from the one with this offset become `.cut` files, whose names are returned
 */
export async function resetReplica(
  store: LogStore,
  name: ReplicaName,
  start: { readonly leaderEpoch: number; readonly logStartOffset: number; readonly purgedOffset: number },
  keepFromOffset = Number.POSITIVE_INFINITY,
): Promise<string[]> {
  const keptAs = await removeRecords(store, name, keepFromOffset);
  const manifest = { ...start, highWatermark: start.logStartOffset };
  await writeManifest(store.context.fileSystem, directoryOf(store, name), manifest, 'durable');
  return keptAs;
}

/** Deletes a closed log, if it exists. */
export async function deleteReplica(store: LogStore, name: ReplicaName): Promise<void> {
  const { fileSystem, index, journal, logEnds } = store.context;
  logEnds?.set(name, 0);
  if (store.placement.file.placementOf(name) !== undefined) {
    await clearLogs(index, name.logId, name.logId);
    await index.sync?.();
    await store.deletePlacedPartition(name);
    await journal.release(name);
    return journal.cutSetAside(name, 0);
  }
  if (!(await replicaExists(store, name))) return journal.cutSetAside(name, 0);
  const directory = directoryOf(store, name);
  await removeRecords(store, name, Number.POSITIVE_INFINITY);
  await fileSystem.removeTree(directory);
  await fileSystem.syncDirectory(dirname(directory));
}

function directoryOf(store: LogStore, name: ReplicaName): string {
  return store.placement.directoryOf(name);
}

async function removeRecords(store: LogStore, name: ReplicaName, fromOffset: number): Promise<string[]> {
  const { context } = store;
  const directory = directoryOf(store, name);
  await context.journal.release(name);
  await clearLogs(context.index, name.logId, name.logId);
  await context.index.sync?.();
  await forgetEndAbove(context, name, 0);
  await rewindMetadata(context.fileSystem, directory, 0, undefined);
  return removeSegments(context, directory, -1, { fromOffset, nowMs: context.clock.now() });
}

/** Recovery would otherwise restore the removed batches, or take the shorter log for an older copy. */
async function forgetEndAbove(
  { journal, logEnds }: StoreContext,
  name: ReplicaName,
  offset: number,
): Promise<void> {
  if (logEnds !== undefined && logEnds.get(name).floor > offset)
    logEnds.set(name, logEnds.get(name).bound, 0);
  await journal.cutSetAside(name, offset);
}

/** Finds the end of the segment's last batch that lies entirely below `offset`. */
async function findEnd(
  fileSystem: FileSystem,
  index: OffsetIndex,
  segment: Segment,
  offset: number,
): Promise<RecoveryCheckpoint> {
  const entry = await index.floor(segment, offset - 1);
  return withFile(openSegment(fileSystem, segment.path), async (file) => {
    // Index entries are only hints.
    const isUsable = entry !== undefined && entry.position < segment.byteSize;
    const end =
      (isUsable ? await scanTo(file, segment, offset, entry) : undefined) ??
      (await scanTo(file, segment, offset, undefined));
    if (end === undefined)
      throw new StorageError('corrupt', `${segment.path} is corrupt before offset ${offset}`);
    return end;
  });
}

/** Undefined if a batch is in a newer format, or `start` is not a batch below `offset`. */
async function scanTo(
  file: OpenFile,
  segment: Segment,
  offset: number,
  start: { readonly offset: number; readonly position: number } | undefined,
): Promise<RecoveryCheckpoint | undefined> {
  let scan = new BatchScan(start?.position ?? 0, segment.byteSize);
  const end = { segmentBase: segment.baseOffset, bytePosition: 0, logEndOffset: segment.baseOffset };
  while (end.logEndOffset < offset) {
    const step = scan.step();
    if (step === 'end') break;
    if (step === 'more') {
      await scan.load(file);
      continue;
    }
    if (step !== 'good') {
      if (scan.position === start?.position || step === 'newer') return undefined;
      // The damage is left for a repair, unless nothing intact follows it below `offset`.
      const { leaderEpoch, lastEpoch, byteSize: endPosition } = segment;
      const part = { leaderEpoch, lastEpoch, endOffset: offset, endPosition };
      const next = await findNextBatch(file, part, scan.position, end.logEndOffset);
      if (next === undefined) break;
      scan = new BatchScan(next.position, segment.byteSize);
      continue;
    }
    const lastOffset = batchLastOffsetAt(scan.view, scan.at);
    const isAtStart = scan.position === start?.position;
    if (isAtStart && (batchBaseOffsetAt(scan.view, scan.at) !== start.offset || lastOffset >= offset))
      return undefined;
    if (lastOffset >= offset) break;
    end.bytePosition = scan.position + scan.byteLength;
    end.logEndOffset = lastOffset + 1;
  }
  return end;
}

/** @param end undefined if no segment remains */
async function rewindMetadata(
  fileSystem: FileSystem,
  directory: string,
  endOffset: number,
  end: RecoveryCheckpoint | undefined,
): Promise<void> {
  const remove = (file: string) => removeIfExists(fileSystem, join(directory, file));
  const checkpoint = await readCheckpoint(fileSystem, directory);
  if (end === undefined) await remove(CHECKPOINT_FILE);
  else if (checkpoint !== undefined && checkpoint.logEndOffset > endOffset) {
    await writeCheckpoint(
      fileSystem,
      directory,
      { ...end, producers: checkpoint.producers ?? true },
      'atomic',
    );
  }
  // These three cover only committed records, so they change only in a reset or after an unclean election.
  const manifest = await readManifest(fileSystem, directory);
  if (manifest !== undefined && manifest.highWatermark > endOffset) {
    await writeManifest(fileSystem, directory, { ...manifest, highWatermark: endOffset }, 'atomic');
  }
  const snapshot = await readProducerSnapshot(fileSystem, directory);
  if (snapshot !== undefined && snapshot.logEndOffset > endOffset) await remove(PRODUCER_SNAPSHOT_FILE);
  const { cleanedOffset } = await readCompactionCheckpoint(fileSystem, directory);
  if (cleanedOffset > endOffset) await remove(COMPACTION_CHECKPOINT_FILE);
  // Recovery has to search the segments without this file, so it stays unless it lists a removed epoch.
  const epochs = await readLeaderEpochs(fileSystem, directory);
  if (end === undefined || epochs?.starts.some(([, offset]) => offset >= endOffset))
    await remove(LEADER_EPOCHS_FILE);
  await fileSystem.syncDirectory(directory);
}

/**
 * Removes the segment files that start above `baseOffset`, each durably before the next, so that no hole can appear.
 * Those from the one with `keep.fromOffset` are renamed instead. Returns their new names, in offset order.
 */
async function removeSegments(
  { fileSystem, files }: StoreContext,
  directory: string,
  baseOffset: number,
  keep: { readonly fromOffset: number; readonly nowMs: number },
): Promise<string[]> {
  const baseOf = (name: string) => parseSegmentFileName(name)?.baseOffset ?? -1;
  const names = (await fileSystem.readdir(directory)).filter((name) => baseOf(name) > baseOffset);
  const keptAs: string[] = [];
  let isKept = Number.isFinite(keep.fromOffset);
  for (const name of names.sort().reverse()) {
    const path = join(directory, name);
    if (isKept) keptAs.unshift(replicaCutFileName(name, keep.nowMs));
    await (isKept ? fileSystem.rename(path, join(directory, keptAs[0]!)) : fileSystem.unlink(path));
    isKept &&= baseOf(name) > keep.fromOffset;
    files.drop(path);
    await fileSystem.syncDirectory(directory);
  }
  return keptAs;
}

async function withFile<Result>(
  opening: Promise<OpenFile>,
  use: (file: OpenFile) => Promise<Result>,
): Promise<Result> {
  const file = await opening;
  try {
    return await use(file);
  } finally {
    await file.close();
  }
}
