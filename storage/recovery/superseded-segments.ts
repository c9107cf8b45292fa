// Finds the sources of a merge or compaction that are still beside its result, as in a copy that was updated without
// deleting files. A segment ends where the next file begins, so an outdated source would hide the result's records.

import { join } from 'node:path';
import { mapConcurrently } from '../base/concurrently.ts';
import type { FileSystem } from '../files/file-system.ts';
import { isGapBatchAt } from '../format/empty-batch.ts';
import {
  BATCH_LEADER_EPOCH_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  viewOf,
} from '../format/frame.ts';
import { SEGMENT_PROBES_MAX } from '../limits.ts';
import { readFileExtents, wholeFile } from '../segments/extents.ts';
import { lastBatchOf } from '../segments/last-batch.ts';
import type { SegmentFile } from './producer-recovery.ts';

type NamedFile = Pick<SegmentFile, 'name' | 'leaderEpoch' | 'baseOffset' | 'byteSize' | 'compressed'>;

/**
 * Returns the files whose offsets an earlier, intact file covers, oldest first.
 * @param files in offset order
 * @param endsAtSuccessor whether a file is known not to overlap the next, so that it need not be opened
 */
export async function findSuperseded<File extends NamedFile>(
  fileSystem: FileSystem,
  directory: string,
  files: readonly File[],
  endsAtSuccessor: (file: File) => boolean = () => false,
): Promise<File[]> {
  const endOffsets = await mapConcurrently(files.slice(0, -1), SEGMENT_PROBES_MAX, async (file) =>
    endsAtSuccessor(file) ? undefined : storedEndOffset(fileSystem, directory, file),
  );
  const superseded: File[] = [];
  for (let index = 0; index < endOffsets.length; index++) {
    const [result, next, endOffset = 0] = [files[index]!, files[index + 1]!, endOffsets[index]];
    if (endOffset <= next.baseOffset || next.baseOffset === result.baseOffset) continue;
    const sources = files.slice(index + 1).filter(({ baseOffset }) => baseOffset < endOffset);
    if (!(await supersedes(fileSystem, directory, result, sources, endOffset))) continue;
    for (const source of sources) superseded.push(source);
    index += sources.length;
  }
  return superseded;
}

/** The end offset of a file's last batch. Undefined if that batch is damaged. */
export async function storedEndOffset(
  fileSystem: FileSystem,
  directory: string,
  { name, byteSize, compressed }: NamedFile,
): Promise<number | undefined> {
  if (compressed !== undefined || byteSize === 0) return compressed?.endOffset;
  return (await lastBatchOf(fileSystem, join(directory, name), byteSize))?.endOffset;
}

async function supersedes(
  fileSystem: FileSystem,
  directory: string,
  result: NamedFile,
  sources: readonly NamedFile[],
  endOffset: number,
): Promise<boolean> {
  const extentsOf = ({ name, byteSize }: NamedFile) =>
    readFileExtents({ fileSystem }, join(directory, name), wholeFile(byteSize));
  let [scannedEnd, lastEpoch] = [0, 0];
  for await (const { batches } of extentsOf(result)) {
    if (batches === undefined) return false;
    const view = viewOf(batches);
    for (let at = 0; at < batches.length; at += batchByteLengthAt(view, at)) {
      const offset = batchBaseOffsetAt(view, at);
      scannedEnd = batchLastOffsetAt(view, at) + 1;
      lastEpoch = view.getUint32(at + BATCH_LEADER_EPOCH_AT);
      // A file inside a gap has returned with the lost records.
      if (
        isGapBatchAt(view, at) &&
        sources.some(({ baseOffset }) => offset <= baseOffset && baseOffset < scannedEnd)
      )
        return false;
    }
  }
  // A later epoch has replaced a truncated tail.
  if (scannedEnd !== endOffset || sources.some(({ leaderEpoch }) => leaderEpoch > lastEpoch)) return false;
  for (const source of sources)
    for await (const extent of extentsOf(source))
      if (extent.batches && extent.endOffset > endOffset) return false;
  return true;
}
