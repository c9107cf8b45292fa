// Replaces adjacent segments with their compacted or merged version. A crash between any two steps leaves a readable log,
// because a segment always ends at the base offset in the next file's name.
//
// 1. `<first>.log.cleaned` is complete and durable. After a crash, recovery deletes it.
// 2. Journal entries and checkpoints that hold byte positions in the old segments are durably removed.
// 3. The new segment enters the segment list. Readers of the old ones retry. The index rows of the old segments are
//    durably removed, because the keys of the first would also match the new file.
// 4. The file is durably renamed over the first old segment. After a crash, it is read up to the second one.
// 5. The other old segments are deleted oldest first, each durably before the next. If the third were deleted while the
//    second remained, the third's records would be hidden past the end of the first.
// 6. The new index rows are written. Earlier, they could survive a power loss that restores the old file. If step 4 or 5
//    fails after the rename, the index stays in memory.

import { join } from 'node:path';
import { ageMs } from '../base/wall-time.ts';
import { errorCodeOf } from '../errors.ts';
import { segmentFileName } from '../files/file-names.ts';
import type { CompactedLog } from '../partition/compacted-log.ts';
import { modifiedAtMs, type Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';

/**
 * Returns false, without changes, if the log was closed or one of the segments was removed in the meantime.
 * @param replacement has the name of `replaced[0]` and the path of the `.cleaned` file
 * @param keepsRecords whether every batch stays the same, so that caches of records stay valid
 */
export async function replaceSegments(
  context: StoreContext,
  log: CompactedLog,
  replaced: readonly Segment[],
  replacement: Segment,
  keepsRecords = false,
): Promise<boolean> {
  const { obsoleteFiles } = log;
  await context.journal.releaseBelow(log.partition, replaced.at(-1)!.baseOffset + 1);
  const isReplaced = await log.exclusively(async () => {
    if (!log.isWritable() || replaced.some((segment) => segment.isRemoved)) return false;
    await invalidatePositions(log, replaced);
    await renameOverFirst(context, log, replaced, replacement, keepsRecords);
    return true;
  });
  if (!isReplaced) return false;
  const obsoletePaths = replaced.slice(1).map(({ path }) => path);
  for (const path of obsoletePaths) obsoleteFiles.push(path);
  for (const path of obsoletePaths) context.files.drop(path);
  if (obsoleteFiles.length === 0) await context.fileSystem.syncDirectory(log.directory);
  await deleteObsoleteFiles(context, log.directory, obsoleteFiles);
  if (!replacement.isRemoved) log.background.add('indexing', log.indexBuilder.closeSegment(replacement));
  return true;
}

/** Deletes the files in order, each durably before the next, and removes them from the array. */
export async function deleteObsoleteFiles(
  { fileSystem, files, volume }: Pick<StoreContext, 'fileSystem' | 'files' | 'volume'>,
  directory: string,
  obsoleteFiles: string[],
): Promise<void> {
  if (obsoleteFiles.length === 0) return;
  // A shared volume's manifest commits the rename and all deletions at once.
  const isAtomic = volume !== undefined;
  // The rename of their replacement must be durable first. An earlier attempt may have failed to flush it.
  if (!isAtomic) await fileSystem.syncDirectory(directory);
  for (let path = obsoleteFiles[0]; path !== undefined; path = obsoleteFiles[0]) {
    try {
      await fileSystem.unlink(path);
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    }
    // A late reader may have reopened the file, and an open descriptor keeps its disk space allocated.
    files.drop(path);
    if (!isAtomic || obsoleteFiles.length === 1) await fileSystem.syncDirectory(directory);
    obsoleteFiles.shift();
  }
}

/** Resets a recovery checkpoint that points into the replaced segments, whose byte positions are about to change. */
async function invalidatePositions(log: CompactedLog, replaced: readonly Segment[]): Promise<void> {
  const baseOffsets = replaced.map(({ baseOffset }) => baseOffset);
  const newest = log.segments.all.findLast(({ flushedBytes }) => flushedBytes > 0);
  await log.invalidatePositions(baseOffsets, newest?.baseOffset ?? baseOffsets[0] ?? 0);
}

async function renameOverFirst(
  { files, fileSystem, index }: StoreContext,
  log: CompactedLog,
  replaced: readonly Segment[],
  replacement: Segment,
  keepsRecords: boolean,
): Promise<void> {
  const cleanedPath = replacement.path;
  const path = join(log.directory, segmentFileName(replacement.leaderEpoch, replacement.baseOffset));
  // Pin the descriptor, so that readers using the old path still reach the file during the rename.
  await files.with(cleanedPath, async () => {
    log.segments.replace(replaced, [replacement], keepsRecords);
    try {
      await log.indexBuilder.drop(replaced);
      await index.sync?.();
      await fileSystem.rename(cleanedPath, path);
    } catch (error) {
      log.segments.replace([replacement], replaced, keepsRecords);
      throw error;
    }
    replacement.path = path;
    files.drop(cleanedPath);
    // A descriptor cached for this path refers to the replaced file.
    files.drop(path);
  });
  log.tail.evictRemoved();
}

/** Returns the wall-clock time of the last append to any of the segments, which their replacement inherits. */
export async function lastAppendedAtMs(
  context: StoreContext,
  { indexBuilder }: CompactedLog,
  segments: readonly Segment[],
): Promise<number> {
  const { clock } = context;
  let latestMs: number | undefined;
  for (const segment of segments) {
    const times = await indexBuilder.indexedTimes(segment);
    const atMs = times?.appendedAtMs ?? (await modifiedAtMs(context, segment));
    if (latestMs === undefined || ageMs(clock, atMs) <= ageMs(clock, latestMs)) latestMs = atMs;
  }
  return latestMs ?? 0;
}
