// Truncates a closed log at a batch boundary and saves the removed bytes as `*.cut` files.
//
// Index rows and checkpoints that refer to the removed range go first, then the segments, newest first. A crash at any
// point therefore leaves a log that opens.

import { basename, dirname, join } from 'node:path';
import { readCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { StorageError, toStorageError } from '../errors.ts';
import {
  CHECKPOINT_FILE,
  COMPACTION_CHECKPOINT_FILE,
  cutFileName,
  PRODUCER_SNAPSHOT_FILE,
  parseSegmentFileName,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { clearFloor } from '../files/log-ends.ts';
import { readCheckpoint, readManifest, writeCheckpoint, writeManifest } from '../files/manifest.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import { readTopicId } from '../files/topic-directories.ts';
import { batchBaseOffsetAt, batchLastOffsetAt } from '../format/frame.ts';
import type { IndexDatabase } from '../indexes/database.ts';
import { OffsetIndex } from '../indexes/offset-index.ts';
import { cutSetAside } from '../journal/set-aside.ts';
import { readProducerSnapshot } from '../producers/snapshot.ts';
import { backUpRange } from '../recovery/tail-recovery.ts';
import { epochStarts, readLeaderEpochs, writeLeaderEpochs } from '../segments/leader-epochs.ts';
import { Segment, SegmentList } from '../segments/segment.ts';
import { decompressedView } from '../zstd-files/either-form.ts';
import { expandSegment } from '../zstd-files/expand.ts';
import { inspectBatches, sizeWithoutPreallocation } from './batches.ts';
import type { CheckedSegment } from './verify-segment.ts';

export interface TruncationPlan {
  readonly directory: string;
  /** The new log end offset, at or below the requested offset. */
  readonly endOffset: number;
  /** The segment to shorten and its new size in bytes. Undefined when truncating at a segment boundary. */
  readonly shortened: { readonly segment: CheckedSegment; readonly position: number } | undefined;
  /** Segments removed entirely, in offset order. */
  readonly removed: readonly CheckedSegment[];
  /** Total bytes that the truncation removes from the log. */
  readonly cutBytes: number;
  /** Unchanged segments, in offset order. */
  readonly kept: readonly CheckedSegment[];
}

/** Plans a truncation at `offset`. @throws StorageError offset-out-of-range, corrupt (before `offset`), format, io */
export async function planTruncation(
  storedFiles: FileSystem,
  directory: string,
  offset: number,
): Promise<TruncationPlan> {
  const fileSystem = decompressedView(storedFiles);
  try {
    const segments = await listSegments(fileSystem, directory);
    const manifest = await readManifest(fileSystem, directory);
    const first = segments[0];
    if (first === undefined) throw new StorageError('offset-out-of-range', `${directory} has no records`);
    const start = Math.max(first.baseOffset, manifest?.logStartOffset ?? 0);
    if (offset < start) {
      throw new StorageError(
        'offset-out-of-range',
        `offset ${offset} is before the log start offset ${start} of ${directory}`,
      );
    }
    // Scan the preceding segment even if `offset` is a segment boundary: after an interrupted compaction it can extend
    // past the next segment's base offset.
    const segmentIndex = segments.findLastIndex(({ baseOffset }) => baseOffset < offset);
    const segment = segments[segmentIndex];
    if (segment === undefined) return planRemoveAll(directory, offset, segments);
    const point = await findTruncationPoint(
      fileSystem,
      segment,
      offset,
      segments[segmentIndex + 1] === undefined,
    );
    // No visible record remains if the batch starts before the log start offset.
    if (point.endOffset < start) return planRemoveAll(directory, start, segments);
    const removed = segments.slice(point.position === 0 ? segmentIndex : segmentIndex + 1);
    const isShortened = point.position > 0 && point.position < segment.byteSize;
    const shortenedBytes = isShortened ? segment.byteSize - point.position : 0;
    return {
      directory,
      endOffset: point.endOffset,
      shortened: isShortened ? { segment, position: point.position } : undefined,
      removed,
      cutBytes: removed.reduce((sum, { byteSize }) => sum + byteSize, shortenedBytes),
      kept: segments.slice(0, point.position < segment.byteSize ? segmentIndex : segmentIndex + 1),
    };
  } catch (error) {
    throw toStorageError(error, `reading ${directory}`);
  }
}

/**
 * Executes a plan. After an error the log still opens and the call can be retried. @throws StorageError io, disk-full
 */
export async function truncateLog(
  fileSystem: FileSystem,
  plan: TruncationPlan,
  index: { readonly database: IndexDatabase; readonly logId: number } | undefined,
  dataDirectory = join(plan.directory, '../../..'),
): Promise<void> {
  const { directory, shortened, removed } = plan;
  try {
    if (shortened !== undefined) await expandSegment(fileSystem, shortened.segment.path, 'keep');
    if (index !== undefined) await dropIndexRows(plan, new OffsetIndex(index.database, index.logId));
    await index?.database.sync?.();
    const topicId = await readTopicId(fileSystem, dirname(directory));
    if (topicId !== undefined) {
      const id = { topicId, partition: Number(basename(directory)) };
      await clearFloor(fileSystem, dataDirectory, id);
      await cutSetAside(fileSystem, dataDirectory, id, plan.endOffset);
    }
    await rewindCheckpoints(fileSystem, plan);
    for (const { path } of [...removed].reverse()) {
      await fileSystem.rename(path, join(directory, cutFileName(basename(path), 0)));
      await fileSystem.syncDirectory(directory);
    }
    if (shortened !== undefined) await truncateSegment(fileSystem, directory, shortened);
    // Without the file, the next start searches the segments for merged epochs.
    const epochs = await readLeaderEpochs(fileSystem, directory);
    if (epochs === undefined) return;
    const starts = epochs.isMerged
      ? epochs.starts.filter(([, offset]) => offset < plan.endOffset)
      : epochStarts(remainingSegments(plan));
    await writeLeaderEpochs(fileSystem, directory, starts, epochs.isMerged);
  } catch (error) {
    throw toStorageError(error, `truncating ${directory}`);
  }
}

function planRemoveAll(
  directory: string,
  endOffset: number,
  removed: readonly CheckedSegment[],
): TruncationPlan {
  const cutBytes = removed.reduce((sum, { byteSize }) => sum + byteSize, 0);
  return { directory, endOffset, shortened: undefined, removed, cutBytes, kept: [] };
}

async function listSegments(fileSystem: FileSystem, directory: string): Promise<CheckedSegment[]> {
  const segments: CheckedSegment[] = [];
  for (const name of await fileSystem.readdir(directory)) {
    const parsed = parseSegmentFileName(name);
    if (parsed === undefined) continue;
    const path = join(directory, name);
    const { size } = await fileSystem.stat(path);
    segments.push({ path, ...parsed, byteSize: size });
  }
  segments.sort((a, b) => a.baseOffset - b.baseOffset || a.leaderEpoch - b.leaderEpoch);
  const newest = segments.pop();
  if (newest === undefined) return segments;
  const byteSize = await sizeWithoutPreallocation(fileSystem, newest.path, newest.byteSize);
  return [...segments, { ...newest, byteSize }];
}

/** Returns the position of the first batch that ends at or after `offset`, and the resulting log end offset. */
async function findTruncationPoint(
  fileSystem: FileSystem,
  segment: CheckedSegment,
  offset: number,
  isNewest: boolean,
): Promise<{ readonly position: number; readonly endOffset: number }> {
  let endOffset = segment.baseOffset;
  for await (const part of inspectBatches(fileSystem, segment.path, segment.byteSize)) {
    if (part.kind === 'invalid') {
      if (endOffset === offset) return { position: part.position, endOffset };
      const problem = `${segment.path} is corrupt at byte ${part.position}, offset ${endOffset}`;
      throw new StorageError('corrupt', `${problem}: truncate at that offset (--at ${endOffset}) or earlier`);
    }
    const { view, at, position } = part;
    if (batchLastOffsetAt(view, at) >= offset) {
      // If an offset gap precedes the batch, the log ends at the start of the gap.
      return { position, endOffset: Math.min(endOffset, batchBaseOffsetAt(view, at)) };
    }
    endOffset = batchLastOffsetAt(view, at) + 1;
  }
  if (offset > endOffset && isNewest) {
    throw new StorageError(
      'offset-out-of-range',
      `offset ${offset} is past the end offset ${endOffset} of ${segment.path}`,
    );
  }
  return { position: segment.byteSize, endOffset };
}

/**
 * Rewinds the manifest and removes checkpoints and snapshots past the new end. The manifest is always written, because
 * if no segment remains it is the only record of the end offset and leader epoch.
 */
async function rewindCheckpoints(fileSystem: FileSystem, plan: TruncationPlan): Promise<void> {
  const { directory, endOffset, kept, removed, shortened } = plan;
  const files = [...kept, ...(shortened === undefined ? [] : [shortened.segment])];
  const manifest = await readManifest(fileSystem, directory);
  const newest = removed.at(-1) ?? files.at(-1);
  const logStartOffset = manifest?.logStartOffset ?? files[0]?.baseOffset ?? endOffset;
  const rewoundManifest = {
    leaderEpoch: Math.max(manifest?.leaderEpoch ?? 0, newest?.leaderEpoch ?? 0),
    highWatermark: Math.min(manifest?.highWatermark ?? endOffset, endOffset),
    logStartOffset: files.length === 0 ? endOffset : logStartOffset,
    gaps: manifest?.gaps,
    lossOffset: manifest?.lossOffset,
  };
  await writeManifest(fileSystem, directory, rewoundManifest, 'durable');
  const checkpoint = await readCheckpoint(fileSystem, directory);
  if (checkpoint === undefined || checkpoint.logEndOffset > endOffset) {
    await removeIfExists(fileSystem, join(directory, CHECKPOINT_FILE));
  } else {
    // Transaction markers may be removed, so recovery must search for open transactions again.
    const { stableOffset: _stale, ...withoutStableOffset } = checkpoint;
    await writeCheckpoint(fileSystem, directory, withoutStableOffset, 'durable');
  }
  const snapshot = await readProducerSnapshot(fileSystem, directory);
  if (snapshot === undefined || snapshot.logEndOffset > endOffset) {
    await removeIfExists(fileSystem, join(directory, PRODUCER_SNAPSHOT_FILE));
  }
  const { cleanedOffset } = await readCompactionCheckpoint(fileSystem, directory);
  if (cleanedOffset > endOffset) {
    await removeIfExists(fileSystem, join(directory, COMPACTION_CHECKPOINT_FILE));
  }
  await fileSystem.syncDirectory(directory);
}

async function truncateSegment(
  fileSystem: FileSystem,
  directory: string,
  { segment, position }: NonNullable<TruncationPlan['shortened']>,
): Promise<void> {
  const file = await fileSystem.open(segment.path, 'write');
  try {
    const backup = join(directory, cutFileName(basename(segment.path), position));
    await backUpRange({ fileSystem }, backup, file, position, segment.byteSize - position);
    await fileSystem.syncDirectory(directory);
    await file.truncate(position);
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** Drops the index rows of the removed segments and of the shortened one, whose entries would point past its end. */
async function dropIndexRows(plan: TruncationPlan, index: OffsetIndex): Promise<void> {
  const segments = [...plan.removed, ...(plan.shortened === undefined ? [] : [plan.shortened.segment])];
  for (const { leaderEpoch, baseOffset } of segments) {
    await index.dropSegment(new Segment(plan.directory, leaderEpoch, baseOffset));
  }
}

function remainingSegments({ directory, kept, shortened }: TruncationPlan): SegmentList {
  const segments = shortened === undefined ? kept : [...kept, shortened.segment];
  return new SegmentList(
    segments.map(({ leaderEpoch, baseOffset }) => new Segment(directory, leaderEpoch, baseOffset)),
  );
}
