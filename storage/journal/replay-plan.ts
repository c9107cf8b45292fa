// Decides which journal entries belong in their segment file. The name is no proof: after a copy, the journal can be older
// or newer than the file, which may since have been compressed, compacted, merged or truncated.
import { join } from 'node:path';
import type { OffsetRange } from '../base/log-types.ts';
import { ignoreBadSector, ignoreMissing } from '../errors.ts';
import { parseSegmentFileName, segmentFileName, TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import { readManifest } from '../files/manifest.ts';
import { readTopicId } from '../files/topic-directories.ts';
import {
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  isWholeBatch,
  viewOf,
} from '../format/frame.ts';
import { readExtents, wholeFile } from '../segments/extents.ts';
import { batchEndingAt } from '../segments/last-batch.ts';
import { CompressedFile } from '../zstd-files/compressed-file.ts';
import { openSegment } from '../zstd-files/either-form.ts';
import { type Extent, type JournalTarget, mergeExtents, type SegmentPatch } from './journal-format.ts';

/** Adjacent batches. */
export interface Run extends Extent, OffsetRange {}

export interface UnplacedRun extends Run {
  readonly reason: string;
}

/** Omits the runs that a compressed segment already holds, and those that retention has deleted. */
export interface ReplayPlan {
  readonly path: string;
  readonly writes: readonly Run[];
  readonly unplaced: readonly UnplacedRun[];
}

const OTHER_CONTENTS = 'the segment has been rewritten since';

/**
 * Changes no file.
 * @param root the log directory that holds the partition
 * @param allowsHoles whether a corrupt journal block can explain missing bytes before an entry
 */
export async function planReplay(
  fileSystem: FileSystem,
  root: string,
  { target, extents }: SegmentPatch,
  allowsHoles = false,
): Promise<ReplayPlan> {
  const topicDirectory = join(root, TOPICS_DIRECTORY, target.topicDirectory);
  const directory = join(topicDirectory, String(target.partition));
  const path = join(directory, segmentFileName(target.leaderEpoch, target.baseOffset));
  const runs = mergeExtents(extents).map(toRun);
  const refuse = (refused: readonly Run[], reason: string): ReplayPlan => ({
    path,
    writes: [],
    unplaced: refused.map((run) => ({ ...run, reason })),
  });
  if (((await readTopicId(fileSystem, topicDirectory)) ?? target.topicId) !== target.topicId)
    return refuse(runs, 'the directory belongs to another topic of that name');
  const status = await fileSystem.stat(path).catch(ignoreMissing);
  if (status === undefined) {
    const startOffset = (await readManifest(fileSystem, directory))?.logStartOffset ?? 0;
    return refuse(
      runs.filter(({ endOffset }) => endOffset > startOffset),
      'the segment is missing',
    );
  }
  const nextBaseOffset = await nextBaseOffsetOf(fileSystem, directory, target, runs.at(-1)?.endOffset ?? 0);
  const writes: Run[] = [];
  const unplaced: UnplacedRun[] = [];
  const file = await openSegment(fileSystem, path);
  try {
    for (const run of runs) {
      const stored = Buffer.alloc(run.bytes.length);
      await file.read(stored, 0, stored.length, run.position).catch(ignoreBadSector);
      if (stored.equals(run.bytes)) {
        // After a failed flush, the bytes may exist only in the page cache.
        if (!(file instanceof CompressedFile)) writes.push(run);
      } else if (file instanceof CompressedFile || run.endOffset > nextBaseOffset)
        unplaced.push({ ...run, reason: OTHER_CONTENTS });
      else if (run.position > status.size && !allowsHoles)
        unplaced.push({ ...run, reason: 'the segment ends before their position' });
      else if ((await continuesFile(file, run, stored)) || (await agreesWithFile(file, status.size, run)))
        writes.push(run);
      else unplaced.push({ ...run, reason: OTHER_CONTENTS });
    }
  } finally {
    await file.close();
  }
  return { path, writes, unplaced };
}

export function toRun({ position, bytes }: Extent): Run {
  let [offset, endOffset] = [0, 0];
  for (const batch of batchesOf({ position, bytes })) {
    if (batch.position === position) offset = batch.offset;
    endOffset = batch.endOffset;
  }
  return { position, bytes, offset, endOffset };
}

function* batchesOf({ position, bytes }: Extent): Generator<Run, void> {
  const view = viewOf(bytes);
  for (let at = 0; isWholeBatch(view, at, bytes.length); at += batchByteLengthAt(view, at)) {
    yield {
      position: position + at,
      bytes: bytes.subarray(at, at + batchByteLengthAt(view, at)),
      offset: batchBaseOffsetAt(view, at),
      endOffset: batchLastOffsetAt(view, at) + 1,
    };
  }
}

/** The base offset of the next segment that has records, but at most `endOffset`. */
async function nextBaseOffsetOf(
  fileSystem: FileSystem,
  directory: string,
  { baseOffset }: JournalTarget,
  endOffset: number,
): Promise<number> {
  let next = endOffset;
  for (const name of await fileSystem.readdir(directory)) {
    const base = parseSegmentFileName(name)?.baseOffset ?? -1;
    if (base > baseOffset && base < next && (await fileSystem.stat(join(directory, name))).size > 0)
      next = base;
  }
  return next;
}

/** The usual state after a crash: the run follows the preceding batch, and replaces only bytes that were never written. */
async function continuesFile(file: OpenFile, run: Run, stored: Buffer): Promise<boolean> {
  const { bytes } = run;
  for (let at = 0; at < stored.length; at++) if (stored[at] !== 0 && stored[at] !== bytes[at]) return false;
  return (await batchEndingAt(file, run.position).catch(ignoreBadSector))?.endOffset === run.offset;
}

/** Whether every intact batch of the file would stay intact and in offset order. */
async function agreesWithFile(file: OpenFile, byteSize: number, run: Run): Promise<boolean> {
  for await (const { batches, position } of readExtents(file, wholeFile(byteSize))) {
    for (const batch of batches ? batchesOf({ position, bytes: batches }) : []) {
      const at = batch.position - run.position;
      const end = at + batch.bytes.length;
      if (at >= run.bytes.length) return batch.offset >= run.endOffset;
      const agrees =
        end <= 0 ? batch.endOffset <= run.offset : at >= 0 && batch.bytes.equals(run.bytes.subarray(at, end));
      if (!agrees) return false;
    }
  }
  return true;
}
