// Recovers what merging adds to a log: an interrupted merge, and the leader epochs that start inside a segment.

import { join } from 'node:path';
import { errorCodeOf } from '../errors.ts';
import { LEADER_EPOCHS_FILE, parseMergeMarkerName, parseSegmentFileName } from '../files/file-names.ts';
import type { RecoveryCheckpoint } from '../files/manifest.ts';
import {
  BATCH_LEADER_EPOCH_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  viewOf,
} from '../format/frame.ts';
import { MULTI_EPOCH_BYTES_MAX } from '../limits.ts';
import { type FilePart, readFileExtents } from '../segments/extents.ts';
import { lastBatchOf } from '../segments/last-batch.ts';
import {
  type EpochStart,
  hasMergedEpochs,
  laterEpochsOf,
  readLeaderEpochs,
  type StoredEpochs,
} from '../segments/leader-epochs.ts';
import type { StoreContext } from '../store-context.ts';
import { statSegment } from '../zstd-files/either-form.ts';
import type { SegmentFile } from './producer-recovery.ts';

/**
 * Deletes the sources of a merge whose result is in place, and returns the remaining names. The log would be readable with
 * them, but size limits would count their records twice.
 */
export async function finishMerges(
  { fileSystem }: StoreContext,
  directory: string,
  names: readonly string[],
): Promise<readonly string[]> {
  const remaining = new Set(names);
  const baseOf = (name: string): number => parseSegmentFileName(name)?.baseOffset ?? -1;
  for (const { segmentName, byteSize, endOffset } of names.flatMap(
    (name) => parseMergeMarkerName(name) ?? [],
  )) {
    // A merge never includes the newest segment, so the log was truncated if the successor is gone.
    if (!remaining.has(segmentName) || !names.some((name) => baseOf(name) === endOffset)) continue;
    // The result may have been compressed since. If it is unreadable, its sources must stay.
    const result = await statSegment(fileSystem, join(directory, segmentName), byteSize).catch(
      (error: unknown) => {
        if (errorCodeOf(error) !== 'EIO') throw error;
      },
    );
    if (result?.size !== byteSize) continue;
    // A killed process may not have flushed the rename, or its last deletion.
    await fileSystem.syncDirectory(directory);
    for (const name of [...remaining].sort()) {
      if (baseOf(name) <= baseOf(segmentName) || baseOf(name) >= endOffset) continue;
      await fileSystem.unlink(join(directory, name));
      await fileSystem.syncDirectory(directory);
      remaining.delete(name);
    }
  }
  return [...remaining];
}

interface EpochRecovery {
  readonly directory: string;
  readonly names: readonly string[];
  /** In offset order. */
  readonly files: readonly SegmentFile[];
  /** No batch has a higher epoch. */
  readonly leaderEpoch: number;
  readonly isReplica: boolean;
  readonly checkpoint: RecoveryCheckpoint | undefined;
}

/** Adds the later epochs to the merged files. `isRebuilt` is set if leader-epochs.json must be written again. */
export async function recoverMergedEpochs(
  store: StoreContext,
  recovery: EpochRecovery,
): Promise<{ readonly files: readonly SegmentFile[]; readonly isRebuilt: boolean }> {
  const { features, fileSystem, volume } = store;
  const { directory, names } = recovery;
  const isListed = features.listed.includes('merged-epochs');
  // On a shared volume, another node may have merged the log.
  const mayBeMerged = isListed || volume !== undefined;
  const isRead = names.includes(LEADER_EPOCHS_FILE) && recovery.files.length > 0;
  const read = isRead ? await readLeaderEpochs(fileSystem, directory) : undefined;
  // A replica does not write the file for every epoch.
  const isOutdated =
    read !== undefined &&
    !recovery.isReplica &&
    volume === undefined &&
    (predates(read, recovery.files) || (await endsInUnlistedEpoch(store, recovery, read, isListed)));
  const stored = isOutdated ? undefined : read;
  const isRebuilt = stored === undefined && (mayBeMerged || isOutdated) && recovery.files.length > 0;
  if (!isRebuilt && !stored?.isMerged) return { files: recovery.files, isRebuilt };
  const files: SegmentFile[] = [];
  for (const [index, file] of recovery.files.entries()) {
    const next = recovery.files[index + 1];
    const endOffset = next?.baseOffset ?? Number.MAX_SAFE_INTEGER;
    const lastEpoch = next?.leaderEpoch ?? recovery.leaderEpoch;
    const part = {
      leaderEpoch: file.leaderEpoch,
      lastEpoch,
      offset: file.baseOffset,
      endOffset,
      position: 0,
      endPosition: file.byteSize,
      isPartial: true,
    };
    const starts = stored?.starts ?? (await scanEpochs(store, recovery, file.name, part));
    const laterEpochs = laterEpochsOf(starts, file, endOffset);
    const isMerged = laterEpochs !== undefined && laterEpochs.at(-2)! <= lastEpoch;
    // Properties after a spread would give each object its own hidden class.
    files.push(isMerged ? { laterEpochs, lastEpoch: laterEpochs.at(-2)!, ...file } : file);
  }
  // The partition may have been restored or copied from another directory, or `node.json` recreated.
  if (!isListed && hasMergedEpochs(files)) await features.require('merged-epochs');
  return { files, isRebuilt };
}

/** Whether the file may be older than a merge, whose later epochs would then be taken for damage. */
function predates({ starts, isMerged }: StoredEpochs, files: readonly SegmentFile[]): boolean {
  const [first, newest] = [files[0]!, files.at(-1)!]; // the file is read only if there are segments
  if (newest.leaderEpoch > (starts.at(-1)?.[0] ?? -1)) return true;
  const baseOffsets = new Set(files.map(({ baseOffset }) => baseOffset));
  return (
    !isMerged &&
    starts.some(
      ([epoch, offset]) => epoch > first.leaderEpoch && offset > first.baseOffset && !baseOffsets.has(offset),
    )
  );
}

/** A merged segment is the newest if its successors are lost. No file name then shows its later epochs. */
async function endsInUnlistedEpoch(
  { fileSystem }: StoreContext,
  { directory, files, checkpoint, leaderEpoch }: EpochRecovery,
  { starts }: StoredEpochs,
  hasMerged: boolean,
): Promise<boolean> {
  const { name, baseOffset, byteSize } = files.at(-1)!; // as in `predates`
  const listedEpoch = starts.at(-1)?.[0] ?? 0;
  const epochMax = hasMerged ? leaderEpoch : leaderEpoch - 1;
  const isCheckpointed = checkpoint?.segmentBase === baseOffset && checkpoint.bytePosition === byteSize;
  if (isCheckpointed || listedEpoch >= epochMax || byteSize > MULTI_EPOCH_BYTES_MAX) return false;
  return ((await lastBatchOf(fileSystem, join(directory, name), byteSize))?.leaderEpoch ?? 0) > listedEpoch;
}

async function scanEpochs(
  store: StoreContext,
  { directory, isReplica }: EpochRecovery,
  name: string,
  part: FilePart,
): Promise<EpochStart[]> {
  const starts: EpochStart[] = [];
  if (part.lastEpoch === part.leaderEpoch || part.endPosition > MULTI_EPOCH_BYTES_MAX) return starts;
  await store.scans.run(async () => {
    for await (const { batches, offset } of readFileExtents(store, join(directory, name), part)) {
      if (batches === undefined) continue;
      const view = viewOf(batches);
      let previousEnd = offset;
      for (let at = 0; at < batches.length; at += batchByteLengthAt(view, at)) {
        const epoch = view.getUint32(at + BATCH_LEADER_EPOCH_AT);
        // Only a replica's compaction keeps the last batch of every epoch. Elsewhere, a late end is the safe guess.
        const startOffset = isReplica ? previousEnd : batchBaseOffsetAt(view, at);
        if (epoch > (starts.at(-1)?.[0] ?? part.leaderEpoch))
          starts.push([epoch, Math.max(startOffset, part.offset + 1)]);
        previousEnd = batchLastOffsetAt(view, at) + 1;
      }
    }
  });
  return starts;
}
