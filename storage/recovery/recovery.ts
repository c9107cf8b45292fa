// Recovers a partition from its files. A segment is flushed before its successor is created, so only the newest one can
// have a torn tail (see tail-recovery.ts).

import { basename, join } from 'node:path';
import { assert } from '../base/assert.ts';
import { mapConcurrently } from '../base/concurrently.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import {
  CHECKPOINT_FILE,
  cutFileName,
  MANIFEST_FILE,
  parseCutFileName,
  parseSegmentFileName,
} from '../files/file-names.ts';
import type { LogEnd } from '../files/log-ends.ts';
import { type Manifest, type RecoveryCheckpoint, readCheckpoint, readManifest } from '../files/manifest.ts';
import { OffsetIndex } from '../indexes/offset-index.ts';
import { SEGMENT_PROBES_MAX, UNKNOWN_END_MARGIN } from '../limits.ts';
import type { ProducerStates } from '../producers/producer-states.ts';
import { epochStarts, laterEpochsOf } from '../segments/leader-epochs.ts';
import { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { type SegmentStatus, statSegment } from '../zstd-files/either-form.ts';
import { createEmptySegment, isIncomplete, recordedStartOffset, restoreLostFiles } from './lost-segments.ts';
import { finishMerges, recoverMergedEpochs } from './merged-segments.ts';
import {
  removeBelowStart,
  removeCleanedFiles,
  removeOldCutFiles,
  removeStartMarkers,
} from './orphaned-files.ts';
import { ProducerRecovery, type SegmentFile } from './producer-recovery.ts';
import { findSuperseded, storedEndOffset } from './superseded-segments.ts';
import { recoverNewestSegment, startOfScan, type TailResult } from './tail-recovery.ts';

export interface RecoveredLog {
  readonly segments: readonly Segment[];
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  readonly manifest: Manifest | undefined;
  /** Whether the checkpoint already covers the whole log. */
  readonly checkpointAtEnd: boolean;
  /** Set if flushed data is corrupt. The log then ends before the corruption and is read-only. */
  readonly corrupt: StorageError | undefined;
  /** See {@link TailResult.isCut}. */
  readonly hasCutTail?: boolean | undefined;
  /** See {@link TailResult.cutEndOffset}. Undefined if another replica can supply the tail. */
  readonly cutEndOffset?: number | undefined;
  /** A replica's segments in which recovery skipped damage. The log is read-only until it is repaired and reopened. */
  readonly damaged: readonly Segment[];
  /** Segments whose files are known to lack records. The log stays writable. */
  readonly incomplete?: readonly Segment[];
  readonly producers: ProducerStates | undefined;
  /** Whether producer state was replayed from segments, which makes an early checkpoint worthwhile. */
  readonly producersRebuilt: boolean;
  /** Whether the segments were searched for leader epochs, which leader-epochs.json then spares the next start. */
  readonly epochsRebuilt?: boolean;
}

/** Describes an earlier instance of the log, in this process, whose write or flush failed. */
export interface LogFailure {
  /**
   * Returns a segment's flushed size, which is final once `isSettled` returns true. Recovery truncates later bytes,
   * because they may never reach the disk, even after another flush.
   */
  readonly flushedBytesOf: (baseOffset: number) => number | undefined;
  /** Whether all I/O has completed. A hung call could still write. */
  readonly isSettled: () => boolean;
  /** Whether the log may reopen by itself, because its files are still in place. A hung call can still change this. */
  readonly isTransient: () => boolean;
  /** Called on deletion, so that late completions do not touch new files with the same names. */
  readonly abandon: () => void;
}

export interface ReplicaOptions {
  /** Only the records below this offset are known to be committed. */
  readonly highWatermark: number;
  /** A copy of the log start offset from outside the log's directory. It may lag by seconds. */
  readonly logStartOffset?: number | undefined;
  readonly isSoleCopy?: boolean;
}

/** The facts about a log's end that are stored outside its directory. */
interface KnownEnd extends LogEnd {
  /** The end of the journal entries that replay could not place. */
  readonly journaledOffset: number;
}

export interface DirectoryScan {
  readonly names: readonly string[];
  /** Undefined if missing or corrupt. */
  readonly manifest: Manifest | undefined;
}

/** Rejects with ENOENT when the directory is missing. @throws StorageError format */
export async function scanLogDirectory(
  { fileSystem }: Pick<StoreContext, 'fileSystem'>,
  directory: string,
): Promise<DirectoryScan> {
  const names = await fileSystem.readdir(directory);
  const manifest = names.includes(MANIFEST_FILE) ? await readManifest(fileSystem, directory) : undefined;
  return { names, manifest };
}

/** Highest leader epoch in the file names and the manifest; 0 when there is none. */
export function highestLeaderEpoch({ names, manifest }: DirectoryScan): number {
  const epochs = names.map((name) => parseSegmentFileName(name)?.leaderEpoch ?? 0);
  return epochs.reduce((highest, epoch) => Math.max(highest, epoch), manifest?.leaderEpoch ?? 0);
}

/**
 * A `leaderEpoch` below the one on disk is rejected before any segment is modified.
 * @throws StorageError fenced-epoch, format, corrupt, io
 */
export async function recoverLog(
  store: StoreContext,
  directory: string,
  logId: number,
  { names: listedNames, manifest }: DirectoryScan,
  leaderEpoch: number,
  failure: LogFailure | undefined,
  replica?: ReplicaOptions,
  knownEnd: KnownEnd = { floor: 0, bound: 0, journaledOffset: 0 },
): Promise<RecoveredLog> {
  const { fileSystem, log } = store;
  const names = await finishMerges(store, directory, listedNames);
  if (manifest === undefined && names.includes(MANIFEST_FILE)) {
    log.warn('log.manifest-damaged', { directory, lost: 'the log start offset, if it was advanced' });
  }
  const checkpoint = names.includes(CHECKPOINT_FILE)
    ? await readCheckpoint(fileSystem, directory)
    : undefined;
  await removeCleanedFiles(store, directory, names);
  const { files: named, empty, conflicting } = await classifySegmentFiles(store, directory, logId, names);
  const { files: found, isRebuilt: epochsRebuilt } = await recoverMergedEpochs(store, {
    directory,
    names,
    files: named,
    checkpoint,
    leaderEpoch,
    isReplica: replica !== undefined,
  });
  const newest = found.at(-1);
  const diskLeaderEpoch = [...found, ...empty, ...conflicting].reduce(
    (highest, file) => Math.max(highest, file.leaderEpoch),
    manifest?.leaderEpoch ?? 0,
  );
  if (leaderEpoch < diskLeaderEpoch) {
    throw new StorageError(
      'fenced-epoch',
      `${directory} has leader epoch ${diskLeaderEpoch}, above ${leaderEpoch}`,
    );
  }
  // The partition may have been copied from another directory, or `node.json` recreated.
  const { features } = store;
  if (!features.listed.includes('compression') && found.some(({ compressed }) => compressed))
    await features.require('compression');
  const [conflict] = conflicting;
  if (conflict !== undefined) {
    const contents = { directory, files: found, checkpoint, names, manifest };
    return recoverUpToConflict(store, conflict, contents);
  }
  const firstBase = found[0]?.baseOffset ?? 0;
  // The copy keeps lost files from raising the start of the other replicas. It never deletes a record itself.
  const copiedStart = replica?.isSoleCopy ? undefined : replica?.logStartOffset;
  const recordedStart = manifest
    ? recordedStartOffset(manifest, names, firstBase)
    : copiedStart && Math.min(copiedStart, firstBase);
  const files = await restoreLostFiles(store, directory, found, empty, recordedStart);
  await removeStartMarkers(store, directory, names, manifest);
  const startOffset = recordedStart ?? 0;
  // Skip segments below the log start offset. A crash can undo only some deletions, and replaying the segments that
  // reappear would give stale producer state.
  const retainedFiles = files.filter(
    (_, index) => (files[index + 1]?.baseOffset ?? Number.POSITIVE_INFINITY) > startOffset,
  );
  const producers = new ProducerRecovery(store, {
    directory,
    files: retainedFiles,
    checkpoint,
    names,
    isReplica: replica !== undefined,
  });
  const isSoleCopy = replica?.isSoleCopy ?? true;
  // A survey does not say whether other replicas exist, and must not take a lost log for the longest.
  const isKnownSoleCopy = replica?.isSoleCopy ?? replica === undefined;
  const durableOffset = Math.max(manifest?.highWatermark ?? 0, checkpoint?.logEndOffset ?? 0);
  let tailResult: TailResult | undefined;
  if (newest === undefined) {
    await producers.begin(startOffset);
  } else if (newest.compressed !== undefined) {
    // The file was complete and flushed before it got its name, so it has no torn tail.
    tailResult = { byteSize: newest.byteSize, endOffset: newest.compressed.endOffset, corrupt: undefined };
    await producers.begin(tailResult.endOffset);
  } else {
    await producers.begin(startOfScan(newest, checkpoint).offset);
    const tail = {
      directory,
      logId,
      file: newest,
      checkpoint,
      flushedBytes: failure?.flushedBytesOf(newest.baseOffset),
      durableOffset,
      isSoleCopy: isKnownSoleCopy,
      repairableOffset: Math.max(durableOffset, replica?.highWatermark ?? 0),
    };
    tailResult = await store.scans
      .run(() => recoverNewestSegment(store, tail, producers))
      .catch((error: unknown) => {
        producers.release();
        throw error;
      });
  }
  const segments = files.map((file, index) => {
    const { leaderEpoch, baseOffset, byteSize, compressed, laterEpochs } = file;
    const next = files[index + 1];
    const end = tailResult !== undefined && next === undefined ? tailResult : undefined;
    return new Segment(directory, leaderEpoch, baseOffset, {
      byteSize: end?.byteSize ?? byteSize,
      endOffset: end?.endOffset ?? next?.baseOffset ?? baseOffset,
      compressed,
      // The file's tail may have been lost, or a successor torn before its first flush.
      laterEpochs: end ? laterEpochsOf(epochStarts([file]), file, end.endOffset) : laterEpochs,
    });
  });
  if (tailResult !== undefined && tailResult.byteSize === 0 && tailResult.corrupt === undefined) {
    const tornSegment = segments.pop()!; // tailResult implies at least one segment
    await fileSystem.unlink(tornSegment.path);
    await fileSystem.syncDirectory(directory);
  }
  if (tailResult?.corrupt === undefined) await removeBelowStart(store, directory, segments, manifest);
  const scannedEnd = tailResult?.endOffset ?? 0;
  /** Covers the offsets of a lost tail, so that they are a reported gap and are not reused. */
  let extended: Segment | undefined;
  const accountedOffset = Math.max(
    durableOffset,
    scannedEnd,
    startOffset,
    tailResult?.cutEndOffset ?? 0,
    manifest?.usedEndOffset ?? 0,
  );
  const reachedOffset = Math.max(knownEnd.floor, knownEnd.journaledOffset);
  const isSkippedAnyway =
    accountedOffset + (manifest?.unflushedMax ?? 0) >= Math.max(reachedOffset, knownEnd.bound);
  // The files are lost or an older copy, so readers may have seen any offset below the bound.
  const isOutdated =
    isKnownSoleCopy &&
    ((accountedOffset < reachedOffset && !isSkippedAnyway) ||
      (manifest === undefined && newest === undefined && knownEnd.bound > 0));
  const usedOffset = isOutdated ? Math.max(durableOffset, reachedOffset, knownEnd.bound) : durableOffset;
  const hasLostTail = usedOffset > Math.max(scannedEnd, startOffset) && tailResult?.corrupt === undefined;
  // Another replica supplies a lost tail.
  if (hasLostTail && isSoleCopy && (manifest !== undefined || segments.length > 0 || isOutdated)) {
    log.error('log.records-missing', { directory, logEndOffset: scannedEnd, highWatermark: usedOffset });
    if (segments.length === 0)
      segments.push(await createEmptySegment(store, directory, diskLeaderEpoch, startOffset));
    segments.at(-1)!.endOffset = usedOffset;
    extended = segments.at(-1);
  }
  const oldest =
    segments[0] ?? [...files, ...empty].toSorted((a, b) => a.baseOffset - b.baseOffset)[0] ?? NO_FILE;
  // Without a segment to continue from, a single copy must not reuse the offsets that its file names show.
  const isRecorded = recordedStart !== undefined && (segments.length > 0 || replica !== undefined);
  const logStartOffset = isRecorded ? startOffset : Math.max(startOffset, oldest.baseOffset);
  assert((segments[0]?.baseOffset ?? 0) <= logStartOffset, 'the segments cover the log from its start');
  if (logStartOffset > oldest.baseOffset) {
    // Only the manifest records this offset, and a killed process may not have synced its rename.
    await fileSystem.syncDirectory(directory);
  }
  const logEndOffset = Math.max(extended?.endOffset ?? scannedEnd, logStartOffset);
  const highWatermark = manifest?.highWatermark ?? 0;
  if (logEndOffset < highWatermark) {
    log.error('log.records-missing', { directory, logEndOffset, highWatermark });
  }
  await removeOldCutFiles(store, directory, names, segments[0]?.baseOffset ?? logStartOffset);
  const incomplete: Segment[] = [];
  for (const segment of segments) {
    const mayEndInSkip = isSoleCopy && segment.endOffset - segment.baseOffset >= UNKNOWN_END_MARGIN / 2;
    if (
      segment === extended ||
      isIncomplete(segment) ||
      (mayEndInSkip && (await endsEarly(store, directory, segment)))
    )
      incomplete.push(segment);
  }
  const last = segments.at(-1);
  const checkpointAtEnd =
    last === undefined ||
    (checkpoint?.segmentBase === last.baseOffset &&
      checkpoint.bytePosition === last.byteSize &&
      checkpoint.producers !== undefined);
  return {
    segments,
    logStartOffset,
    logEndOffset,
    manifest,
    checkpointAtEnd,
    corrupt: tailResult?.corrupt,
    hasCutTail: tailResult?.isCut || names.some((name) => isCutAtEnd(name, last, logEndOffset)),
    cutEndOffset: isSoleCopy ? tailResult?.cutEndOffset : undefined,
    producers: await producers.finish(logEndOffset),
    damaged: segments.filter(({ baseOffset }) => producers.damagedBases.has(baseOffset)),
    incomplete,
    producersRebuilt: producers.isRebuilt,
    epochsRebuilt,
  };
}

/** Without this check, lag and record counts would include a skip until a reader has reached it. */
async function endsEarly(
  { fileSystem }: StoreContext,
  directory: string,
  segment: Segment,
): Promise<boolean> {
  const endOffset = await storedEndOffset(fileSystem, directory, {
    ...segment,
    name: basename(segment.path),
  });
  return endOffset !== undefined && endOffset < segment.endOffset;
}

/** Whether the file holds a tail that an earlier recovery cut, and the log has not grown since. */
function isCutAtEnd(name: string, last: Segment | undefined, logEndOffset: number): boolean {
  const cut = parseCutFileName(name);
  if (cut === undefined) return false;
  if (cut.position === 0) return cut.baseOffset === logEndOffset;
  return cut.baseOffset === last?.baseOffset && cut.position === last.byteSize;
}

const NO_FILE = { baseOffset: 0 };

interface SegmentFiles {
  /** Non-empty files in offset order. */
  readonly files: readonly SegmentFile[];
  /**
   * Empty files. Their base offsets do not prove where the log ended, because a failed write may have truncated the
   * previous file.
   */
  readonly empty: readonly SegmentFile[];
  /** Files from the first duplicate base offset or decreasing leader epoch onwards. */
  readonly conflicting: readonly SegmentFile[];
}

interface LogContents {
  readonly directory: string;
  readonly files: readonly SegmentFile[];
  readonly checkpoint: RecoveryCheckpoint | undefined;
  readonly names: readonly string[];
  readonly manifest: Manifest | undefined;
}

/** Opens the log read-only up to the first conflicting segment, without modifying any file. */
async function recoverUpToConflict(
  store: StoreContext,
  { name, baseOffset }: SegmentFile,
  { directory, files, checkpoint, names, manifest }: LogContents,
): Promise<RecoveredLog> {
  const path = join(directory, name);
  const message = `${path} conflicts with the preceding segments; the partition is readable only up to offset ${baseOffset}`;
  store.log.error('log.damaged', { path, offset: baseOffset });
  const segments = files.map(
    (file, index) =>
      new Segment(directory, file.leaderEpoch, file.baseOffset, {
        byteSize: file.byteSize,
        endOffset: files[index + 1]?.baseOffset ?? baseOffset,
        compressed: file.compressed,
        laterEpochs: file.laterEpochs,
      }),
  );
  const logStartOffset = Math.max(manifest?.logStartOffset ?? 0, files[0]?.baseOffset ?? baseOffset);
  const logEndOffset = Math.max(baseOffset, logStartOffset);
  const producers = new ProducerRecovery(store, { directory, files, checkpoint, names });
  await producers.begin(baseOffset);
  return {
    segments,
    logStartOffset,
    logEndOffset,
    manifest,
    checkpointAtEnd: true,
    corrupt: new StorageError('corrupt', message),
    producers: await producers.finish(logEndOffset),
    damaged: [],
    producersRebuilt: false,
  };
}

async function classifySegmentFiles(
  store: StoreContext,
  directory: string,
  logId: number,
  names: readonly string[],
): Promise<SegmentFiles> {
  const segmentNames = names.filter(parseSegmentFileName);
  // Tail recovery must know the form of its file, and the last file may be empty.
  const newestNames = segmentNames.toSorted().slice(-2);
  const indexedSizes = await indexedSizesOf(store, logId, segmentNames);
  const listed = await mapConcurrently(
    segmentNames,
    SEGMENT_PROBES_MAX,
    async (name): Promise<SegmentFile> => {
      const path = join(directory, name);
      const probing = statSegment(store.fileSystem, path, indexedSizes.get(name));
      const status: SegmentStatus = await probing.catch((error: unknown) => {
        // An unreadable older segment must not keep the log closed. Reads and the scrubber report it.
        if (errorCodeOf(error) !== 'EIO' || newestNames.includes(name)) throw error;
        return store.fileSystem.stat(path);
      });
      const { size: byteSize, mtimeMs, compressed } = status;
      const { leaderEpoch, baseOffset } = parseSegmentFileName(name)!;
      return { name, leaderEpoch, baseOffset, byteSize, mtimeMs, compressed };
    },
  );
  listed.sort((a, b) => a.baseOffset - b.baseOffset || a.leaderEpoch - b.leaderEpoch);
  const files = store.volume ? listed : await retireSuperseded(store, directory, listed, indexedSizes);
  const nonEmpty = files.filter(({ byteSize }) => byteSize > 0);
  const empty = files.filter(({ byteSize }) => byteSize === 0);
  const conflictIndex = nonEmpty.findIndex((file, index) => {
    const previous = nonEmpty[index - 1];
    return (
      previous !== undefined &&
      (file.leaderEpoch < previous.leaderEpoch || file.baseOffset === previous.baseOffset)
    );
  });
  if (conflictIndex < 0) return { files: nonEmpty, empty, conflicting: [] };
  const endOffset = nonEmpty[conflictIndex]!.baseOffset; // found above
  const validCount = nonEmpty.findIndex(({ baseOffset }) => baseOffset >= endOffset);
  return { files: nonEmpty.slice(0, validCount), empty, conflicting: nonEmpty.slice(validCount) };
}

/** Returns the remaining files. */
async function retireSuperseded(
  { fileSystem, log }: StoreContext,
  directory: string,
  files: readonly SegmentFile[],
  indexedSizes: ReadonlyMap<string, number | undefined>,
): Promise<readonly SegmentFile[]> {
  const superseded = new Set(
    await findSuperseded(
      fileSystem,
      directory,
      files,
      ({ name, byteSize }) => indexedSizes.get(name) === byteSize,
    ),
  );
  if (superseded.size === 0) return files;
  // A killed process may not have flushed the result's name.
  await fileSystem.syncDirectory(directory);
  for (const { name } of superseded) {
    const keptAs = cutFileName(name, 0);
    await fileSystem.rename(join(directory, name), join(directory, keptAs));
    await fileSystem.syncDirectory(directory);
    log.warn('log.segment-superseded', { directory, segment: name, keptAs });
  }
  return files.filter((file) => !superseded.has(file));
}

/** The uncompressed sizes that the index has for the segments before the newest, by name. */
async function indexedSizesOf(
  { index }: StoreContext,
  logId: number,
  segmentNames: readonly string[],
): Promise<Map<string, number | undefined>> {
  const names = segmentNames.toSorted();
  const baseOffsets = names.map((name) => parseSegmentFileName(name)!.baseOffset);
  // Without the index, the files are opened instead.
  const sizes = await new OffsetIndex(index, logId).closedSizes(baseOffsets).catch(() => []);
  return new Map(sizes.map((size, at) => [names[at]!, size]));
}
