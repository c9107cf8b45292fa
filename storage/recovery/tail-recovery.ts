// Verifies the newest segment from the checkpoint, or from its start. The first torn batch ends the log: the rest is
// copied to a `.cut` file and truncated. The remaining tail is rewritten and flushed before the log opens, because a
// killed process can leave data that exists only in the page cache, even after a flush.
import { join } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { cutFileName, segmentFileName } from '../files/file-names.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import type { RecoveryCheckpoint } from '../files/manifest.ts';
import { batchBaseOffsetAt, batchLastOffsetAt, verifyBatch, viewOf } from '../format/frame.ts';
import { OffsetIndex } from '../indexes/offset-index.ts';
import {
  CORRUPTION_SEARCH_BYTES_MAX,
  CUT_ZEROS_MAX,
  SCAN_BYTES,
  UNFLUSHED_LOG_BYTES_MAX,
} from '../limits.ts';
import { BatchScan } from '../segments/batch-scan.ts';
import { findNextBatch, hasEpochIn, readExtents } from '../segments/extents.ts';
import { Segment } from '../segments/segment.ts';
import { endOfNonZeroBytes } from '../segments/zero-tail.ts';
import type { StoreContext } from '../store-context.ts';
import type { ProducerRecovery, SegmentFile } from './producer-recovery.ts';
import { type BatchBoundary, damagedRecordsAtEnd, isDamageBefore } from './torn-writes.ts';

export interface TailResult {
  readonly byteSize: number;
  readonly endOffset: number;
  readonly corrupt: StorageError | undefined;
  /** Whether invalid bytes were removed. A torn write cannot be told from damage to the newest records. */
  readonly isCut?: boolean;
  /** The end of the last complete batch that was removed. If the cause was damage, readers may have seen it. */
  readonly cutEndOffset?: number;
}

interface NewestFile {
  readonly directory: string;
  readonly logId: number;
  readonly file: SegmentFile;
  readonly checkpoint: RecoveryCheckpoint | undefined;
  /** The flushed size before a failure in this process. Later bytes are truncated. */
  readonly flushedBytes: number | undefined;
  /** Data below this offset was once flushed, so an invalid batch there is corruption and not a torn write. */
  readonly durableOffset: number;
  /** The batches behind damage that ends at or below this offset are kept. */
  readonly repairableOffset: number;
  /** Whether no other replica can supply a tail that is cut off. */
  readonly isSoleCopy: boolean;
}

export async function recoverNewestSegment(
  store: StoreContext,
  newest: NewestFile,
  producers: ProducerRecovery,
): Promise<TailResult> {
  const { directory, file, checkpoint, flushedBytes, durableOffset } = newest;
  const path = join(directory, file.name);
  const checkpointBoundary = startOfScan(file, checkpoint);
  const end = Math.min(flushedBytes ?? file.byteSize, file.byteSize);
  if (checkpointBoundary.position === file.byteSize) {
    return { byteSize: file.byteSize, endOffset: checkpointBoundary.offset, corrupt: undefined };
  }
  const handle = await store.fileSystem.open(path, 'write');
  try {
    let start = checkpointBoundary;
    let scan = new BatchScan(Math.min(start.position, end), end);
    let offset = await scanBatches(handle, scan, file, start.offset, producers);
    const isConfirmed =
      offset > checkpointBoundary.offset || (await confirmCheckpoint(store, newest, handle, end));
    if (!isConfirmed) {
      scan = new BatchScan(0, end);
      offset = await scanBatches(handle, scan, file, file.baseOffset, producers);
      if (
        offset !== checkpointBoundary.offset ||
        scan.position + scan.byteLength !== checkpointBoundary.position
      ) {
        start = segmentStart(file);
        producers.invalidate();
      }
    }
    while (scan.position + scan.byteLength < end) {
      const next = await findBatchBehindDamage(
        newest,
        handle,
        { position: scan.position + scan.byteLength, offset },
        end,
      );
      if (next === undefined) break;
      producers.skipDamage(file);
      scan = new BatchScan(next.position, end);
      offset = await scanBatches(handle, scan, file, next.offset, producers);
    }
    const byteSize = scan.position + scan.byteLength;
    store.counters.recoveredBytes += byteSize - start.position;
    if (
      byteSize < end &&
      offset < durableOffset &&
      (await validBatchFollows(handle, byteSize, file, offset, durableOffset))
    ) {
      const message = `${path} is corrupt at byte ${byteSize}, offset ${offset}; the partition is readable only up to that offset`;
      store.log.error('log.damaged', { path, position: byteSize, offset });
      return { byteSize, endOffset: offset, corrupt: new StorageError('corrupt', message) };
    }
    const cutEndOffset = await endOfCompleteBatches(handle, file, { position: byteSize, offset }, end);
    const hadData =
      byteSize < file.byteSize && (await truncateTail(store, newest, handle, { position: byteSize, offset }));
    // At most UNFLUSHED_LOG_BYTES_MAX, or one larger batch, was written after the last successful flush.
    const unflushedStart = Math.min(scan.position, byteSize - UNFLUSHED_LOG_BYTES_MAX);
    // Another epoch's segment is never written on a shared volume. Its manifest excludes a failed flush instead.
    if (!store.volume) await rewrite(store, path, handle, Math.max(start.position, unflushedStart), byteSize);
    await handle.datasync();
    return {
      byteSize,
      endOffset: offset,
      corrupt: undefined,
      isCut: hadData && byteSize < end,
      cutEndOffset,
    };
  } finally {
    await handle.close();
  }
}

/** Uses the checkpoint only if it lies within this segment. */
export function startOfScan(file: SegmentFile, checkpoint: RecoveryCheckpoint | undefined): BatchBoundary {
  if (
    checkpoint !== undefined &&
    checkpoint.segmentBase === file.baseOffset &&
    checkpoint.bytePosition <= file.byteSize &&
    checkpoint.logEndOffset >= file.baseOffset
  ) {
    return { position: checkpoint.bytePosition, offset: checkpoint.logEndOffset };
  }
  return segmentStart(file);
}

function segmentStart({ baseOffset }: SegmentFile): BatchBoundary {
  return { position: 0, offset: baseOffset };
}

/**
 * Called when no valid batch follows the checkpoint. Either the next write was torn, or the checkpoint is wrong (the
 * file was replaced, or the checkpoint predates checksums) and trusting it would lose records. It is confirmed if a
 * scan from the preceding index entry ends exactly there. Otherwise the caller scans the whole file.
 */
async function confirmCheckpoint(
  store: StoreContext,
  { directory, logId, file, checkpoint }: NewestFile,
  handle: OpenFile,
  end: number,
): Promise<boolean> {
  const { position, offset } = startOfScan(file, checkpoint);
  if (position === 0) return offset === file.baseOffset;
  if (position > end) return false;
  // A successor has no index. Its manifest lists the checkpoint together with the segment that it describes.
  if (store.volume) return true;
  const segment = new Segment(directory, file.leaderEpoch, file.baseOffset);
  const entry = await new OffsetIndex(store.index, logId)
    .floor(segment, offset - 1)
    .catch((error: unknown) => {
      store.log.warn('log.index-not-read', { directory, error });
      return undefined;
    });
  if (entry === undefined || entry.position >= position) return false;
  const scan = new BatchScan(entry.position, position);
  const scannedOffset = await scanBatches(handle, scan, file, entry.offset, undefined);
  return scannedOffset === offset && scan.position + scan.byteLength === position;
}

/** Scans valid, ascending batches of the file's epoch. Returns their end offset and leaves `scan` at their end. */
async function scanBatches(
  handle: OpenFile,
  scan: BatchScan,
  file: SegmentFile,
  startOffset: number,
  producers: ProducerRecovery | undefined,
): Promise<number> {
  let offset = startOffset;
  for (;;) {
    const step = scan.step();
    if (step === 'more') {
      await scan.load(handle);
      continue;
    }
    if (step === 'newer') {
      throw new StorageError(
        'format',
        `${file.name} was written in a newer format; upgrade to a newer release`,
      );
    }
    if (step !== 'good') return offset;
    const { view, at } = scan;
    const continuesLog = batchBaseOffsetAt(view, at) >= offset && hasEpochIn(view, at, file);
    if (!continuesLog) {
      scan.byteLength = 0;
      return offset;
    }
    producers?.replayBatch(view, at);
    offset = batchLastOffsetAt(view, at) + 1;
  }
}

/** Undefined if the log ends at the invalid bytes, because they may be a torn write or nothing intact follows. */
async function findBatchBehindDamage(
  { file: { leaderEpoch, lastEpoch }, repairableOffset, isSoleCopy }: NewestFile,
  handle: OpenFile,
  start: BatchBoundary,
  endPosition: number,
): Promise<BatchBoundary | undefined> {
  const { position, offset } = start;
  const findBelow = (endOffset: number) =>
    findNextBatch(handle, { leaderEpoch, lastEpoch, endOffset, endPosition }, position, offset);
  const flushed = offset < repairableOffset ? await findBelow(repairableOffset + 1) : undefined;
  if (flushed !== undefined || !isSoleCopy) return flushed;
  const next = await findBelow(Number.MAX_SAFE_INTEGER);
  return next && next.offset > offset && (await isDamageBefore(handle, start, next.position))
    ? next
    : undefined;
}

async function endOfCompleteBatches(
  handle: OpenFile,
  { leaderEpoch, lastEpoch }: SegmentFile,
  { position, offset }: BatchBoundary,
  endPosition: number,
): Promise<number> {
  // A record's value can imitate a batch, but no real tail has more offsets than bytes.
  const part = {
    leaderEpoch,
    lastEpoch,
    offset,
    endOffset: offset + endPosition - position,
    position,
    endPosition,
    isPartial: true,
  };
  let endOffset = offset + (await damagedRecordsAtEnd(handle, { position, offset }, endPosition));
  for await (const extent of readExtents(handle, part))
    if (extent.batches !== undefined) endOffset = Math.min(extent.endOffset, part.endOffset);
  return endOffset;
}

/** A valid batch below `durableOffset` after an invalid one indicates corruption and not a torn tail. */
async function validBatchFollows(
  handle: OpenFile,
  position: number,
  file: SegmentFile,
  offset: number,
  durableOffset: number,
): Promise<boolean> {
  const bytes = Buffer.allocUnsafeSlow(Math.min(file.byteSize - position, CORRUPTION_SEARCH_BYTES_MAX));
  const bytesRead = await handle.read(bytes, 0, bytes.length, position);
  const view = viewOf(bytes);
  for (let at = 1; at < bytesRead; at++) {
    if (verifyBatch(bytes, view, at, bytesRead) !== 'good') continue;
    const base = batchBaseOffsetAt(view, at);
    return base > offset && base < durableOffset;
  }
  return false;
}

/** Backs up the tail and truncates it, even if the backup fails. Returns false if it was only preallocated zeros. */
async function truncateTail(
  store: StoreContext,
  { directory, file, durableOffset }: NewestFile,
  handle: OpenFile,
  { position, offset }: BatchBoundary,
): Promise<boolean> {
  const nonZeroEnd = await endOfNonZeroBytes(handle, position, file.byteSize);
  const isPreallocated = nonZeroEnd === position && offset >= durableOffset;
  const cutBytes = isPreallocated ? 0 : Math.min(nonZeroEnd + CUT_ZEROS_MAX, file.byteSize) - position;
  const name = cutFileName(segmentFileName(file.leaderEpoch, file.baseOffset), position);
  let backupName: string | undefined = name;
  try {
    if (!isPreallocated) await backUpRange(store, join(directory, name), handle, position, cutBytes);
  } catch (error) {
    backupName = undefined;
    store.log.error('log.cut-not-kept', { path: join(directory, name), error });
  }
  await handle.truncate(position);
  await handle.datasync();
  if (isPreallocated) return false;
  await store.fileSystem.syncDirectory(directory);
  store.counters.cutBytes += cutBytes;
  store.log.warn('log.tail-cut', {
    directory,
    segment: file.name,
    position,
    cutBytes,
    logEndOffset: offset,
    keptAs: backupName,
  });
  return true;
}

/**
 * After a failed flush, the kernel may mark pages clean without having written them. If the process died before rolling
 * back, only rewriting the pages gets them flushed.
 */
async function rewrite(
  store: StoreContext,
  path: string,
  handle: OpenFile,
  from: number,
  end: number,
): Promise<void> {
  const bytes = Buffer.allocUnsafeSlow(Math.min(end - from, SCAN_BYTES));
  try {
    for (let position = from; position < end;) {
      const count = await handle.read(bytes, 0, Math.min(bytes.length, end - position), position);
      if (count === 0) return;
      await handle.write(bytes, 0, count, position);
      position += count;
    }
  } catch (error) {
    // On a copy-on-write file system a rewrite needs space. A full disk must not prevent the log from opening.
    if (errorCodeOf(error) !== 'ENOSPC') throw error;
    store.log.warn('log.not-written-again', { path, position: from, error });
  }
}

/**
 * Truncates a recovered segment to the size that it already has, so that the next flush includes the size. If the flush
 * of an earlier truncation failed, the file looks truncated, but a power loss could restore its tail.
 * @param file the segment's file, opened before this call
 * @param isCancelled whether the log has failed, after which the path may name a new file
 */
export async function repeatTruncation(
  fileSystem: FileSystem,
  file: OpenFile,
  { path, byteSize }: Segment,
  isCancelled: () => boolean,
): Promise<void> {
  const { size, mtimeMs } = await fileSystem.stat(path);
  // Another size means that compression or compaction has replaced the file with a flushed one.
  if (size !== byteSize || isCancelled()) return;
  await file.truncate(size);
  // Retention and producer expiry fall back on this time. Only the file's owner may set it.
  await fileSystem.setModifiedAt?.(path, mtimeMs).catch(() => {});
}

/** Copies a byte range to a new file and flushes it. The caller syncs the directory. */
export async function backUpRange(
  store: Pick<StoreContext, 'fileSystem'>,
  path: string,
  handle: Pick<OpenFile, 'read'>,
  position: number,
  length: number,
): Promise<void> {
  // A crash between copying and truncating leaves an earlier copy.
  await store.fileSystem.unlink(path).catch(() => {});
  const pacer = new FlushPacer();
  const copy = await store.fileSystem.open(path, 'create');
  try {
    const bytes = Buffer.allocUnsafeSlow(Math.min(length, SCAN_BYTES));
    for (let copiedBytes = 0; copiedBytes < length;) {
      const count = await handle.read(
        bytes,
        0,
        Math.min(bytes.length, length - copiedBytes),
        position + copiedBytes,
      );
      if (count === 0) break;
      await pacer.write(copy, bytes.subarray(0, count), copiedBytes);
      copiedBytes += count;
    }
    await copy.datasync();
  } finally {
    await copy.close();
  }
}
