// Reads the batches that another replica needs for a repair. One leader wrote all batches of an epoch, so any file of that
// epoch is a valid source, whether or not its replica is in sync.

import { join } from 'node:path';
import type { OffsetRange } from '../base/log-types.ts';
import { readCompactionCheckpoint } from '../compaction/checkpoint.ts';
import { parseSegmentFileName } from '../files/file-names.ts';
import type { Losses } from '../files/manifest.ts';
import { batchBaseOffsetAt, batchByteLengthAt, batchLastOffsetAt, viewOf } from '../format/frame.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { type FilePart, flushedPartOf, readFileExtents } from '../segments/extents.ts';
import { epochAt } from '../segments/leader-epochs.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { statSegment } from '../zstd-files/either-form.ts';

export interface WantedRange extends OffsetRange {
  readonly leaderEpoch: number;
}

/** All of the source's batches from the wanted offset up to `endOffset`. Compaction may have left none. */
interface Batches {
  readonly batches: Buffer;
  readonly endOffset: number;
}

/** How far a copy of a log is compacted. */
export interface CompactionState {
  /** Superseded and aborted records are removed below this offset. */
  readonly cleanedOffset: number;
  /** Tombstones and transaction markers may be removed below this offset. */
  readonly purgedOffset: number;
}

export type IntactBatches = Batches &
  CompactionState & {
    /** Those of the source's log, whose batches may stand for a gap. */
    readonly losses?: Losses;
  };

/** A replica that was copied from a purged log is clean up to the purged offset, even without a checkpoint. */
export async function compactionStateOf(store: StoreContext, log: PartitionLog): Promise<CompactionState> {
  const { cleanedOffset } = await readCompactionCheckpoint(store.fileSystem, log.directory);
  const purgedOffset = log.replica?.purgedOffset ?? 0;
  return { cleanedOffset: Math.max(cleanedOffset, purgedOffset), purgedOffset };
}

/** Returns the start of the range, about 1 MiB at most, or undefined if this replica has no intact copy of it. */
export async function readIntactBatches(
  store: StoreContext,
  log: PartitionLog,
  wanted: WantedRange,
): Promise<IntactBatches | undefined> {
  // Compaction continues during the read, so the cleaned offset is taken before it and the purged offset after it.
  const { cleanedOffset } = await compactionStateOf(store, log);
  const stored = await readFromSegment(store, log, wanted);
  const found = stored ?? (await readFromCutFiles(store, log, wanted));
  const { purgedOffset } = log.replica!;
  return (
    found && {
      ...found,
      cleanedOffset: stored === undefined ? 0 : cleanedOffset,
      purgedOffset,
      ...(!log.losses.isEmpty && { losses: log.losses.stored }),
    }
  );
}

/** The segment that holds the start of the range in the wanted epoch, if there is one. */
export function segmentWith(log: PartitionLog, { offset, leaderEpoch }: WantedRange): Segment | undefined {
  const segment = log.segments.findLast(({ baseOffset }) => baseOffset <= offset);
  if (segment === undefined || offset >= segment.endOffset) return undefined;
  return epochAt(segment, offset).leaderEpoch === leaderEpoch ? segment : undefined;
}

async function readFromSegment(
  store: StoreContext,
  log: PartitionLog,
  range: WantedRange,
): Promise<Batches | undefined> {
  const segment = segmentWith(log, range);
  if (segment === undefined) return undefined;
  const wanted = { ...range, endOffset: Math.min(range.endOffset, epochAt(segment, range.offset).endOffset) };
  if (segment.flushedBytes < segment.byteSize) await log.flushSegments();
  const part = flushedPartOf(segment);
  const entry = await indexEntryBelow(log, segment, wanted.offset);
  const found =
    (entry && (await readPart(store, segment.path, { ...part, ...entry }, wanted, true))) ??
    (await readPart(store, segment.path, part, wanted, false));
  return segment.isRemoved || !log.isOpen || found === 'damaged' ? undefined : found;
}

async function indexEntryBelow(log: PartitionLog, segment: Segment, offset: number) {
  const inMemory = segment.index?.floor(offset) ?? 'not-in-memory';
  const entry = inMemory === 'not-in-memory' ? await log.compacted.index.floor(segment, offset) : inMemory;
  const isUsable = typeof entry === 'object' && entry.position < segment.flushedBytes;
  return isUsable ? { position: entry.position, offset: entry.offset } : undefined;
}

/** @param isHinted whether the part starts at an index entry. The result is undefined if the entry proves wrong. */
async function readPart(
  store: StoreContext,
  path: string,
  part: FilePart,
  wanted: WantedRange,
  isHinted: boolean,
): Promise<Batches | 'damaged' | undefined> {
  for await (const { offset, endOffset, batches } of readFileExtents(store, path, part)) {
    if (isHinted && offset === part.offset && (batches && batchBaseOffsetAt(viewOf(batches), 0)) !== offset)
      return undefined;
    if (endOffset > wanted.offset)
      return batches === undefined ? 'damaged' : select(batches, endOffset, wanted);
  }
  return undefined;
}

function select(run: Buffer, runEndOffset: number, wanted: WantedRange): Batches {
  const view = viewOf(run);
  let start = 0;
  while (batchLastOffsetAt(view, start) < wanted.offset) start += batchByteLengthAt(view, start);
  let end = start;
  while (end < run.length && batchBaseOffsetAt(view, end) < wanted.endOffset)
    end += batchByteLengthAt(view, end);
  return {
    batches: Buffer.from(run.subarray(start, end)),
    endOffset: Math.min(runEndOffset, wanted.endOffset),
  };
}

/** Searches the bytes that this replica has cut from its log. Where they start is unknown, so a gap proves nothing. */
async function readFromCutFiles(
  store: StoreContext,
  log: PartitionLog,
  wanted: WantedRange,
): Promise<Batches | undefined> {
  const { leaderEpoch, endOffset } = wanted;
  for (const name of await store.fileSystem.readdir(log.directory)) {
    const cut = name.endsWith('.cut') ? parseSegmentFileName(`${name.split('.')[0]}.log`) : undefined;
    if (cut?.leaderEpoch !== leaderEpoch || cut.baseOffset > wanted.offset) continue;
    const path = join(log.directory, name);
    const { size } = await statSegment(store.fileSystem, path);
    const part = { leaderEpoch, offset: 0, endOffset, position: 0, endPosition: size, isPartial: true };
    const found = await readPart(store, path, part, wanted, false);
    if (typeof found !== 'object' || found.batches.length === 0) continue;
    if (batchBaseOffsetAt(viewOf(found.batches), 0) <= wanted.offset) return found;
  }
  return undefined;
}
