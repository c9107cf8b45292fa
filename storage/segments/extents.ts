// Divides a segment file into runs of intact batches and the damaged ranges between them.

import type { OffsetRange } from '../base/log-types.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_LEADER_EPOCH_AT,
  BATCH_MARK,
  BATCH_MARK_AT,
  BATCH_METADATA_BYTES,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchLastOffsetAt,
  FRAME_TOTAL_LEN_AT,
  viewOf,
} from '../format/frame.ts';
import { SCAN_BYTES } from '../limits.ts';
import { openSegment } from '../zstd-files/either-form.ts';
import { BatchScan } from './batch-scan.ts';
import type { Segment, SegmentRange } from './segment.ts';

const PAGE_BYTES = 4096;

type Readable = Pick<OpenFile, 'read'>;

export interface Extent extends SegmentRange {
  /** Valid until the next extent is requested. Undefined if the range is damaged. */
  readonly batches: Buffer | undefined;
}

/** The leader epochs of a file's batches. */
export interface EpochRange {
  readonly leaderEpoch: number;
  /** Default: `leaderEpoch`. */
  readonly lastEpoch?: number | undefined;
}

/** A part of a file, and the offsets that it should hold. */
export interface FilePart extends OffsetRange, EpochRange {
  readonly position: number;
  readonly endPosition: number;
  /** Whether the last offsets may lie beyond `endPosition`, because they are not flushed yet. */
  readonly isPartial: boolean;
}

type PartEnd = Pick<FilePart, 'leaderEpoch' | 'lastEpoch' | 'endOffset' | 'endPosition'>;

export function flushedPartOf(segment: Segment): FilePart {
  const { leaderEpoch, lastEpoch, baseOffset, endOffset, flushedBytes, byteSize } = segment;
  const isPartial = flushedBytes < byteSize;
  return {
    leaderEpoch,
    lastEpoch,
    offset: baseOffset,
    endOffset,
    position: 0,
    endPosition: flushedBytes,
    isPartial,
  };
}

/** A file whose offsets and leader epochs are unknown. */
export function wholeFile(byteSize: number): FilePart {
  const unlimited = Number.MAX_SAFE_INTEGER;
  return {
    leaderEpoch: 0,
    lastEpoch: unlimited,
    offset: 0,
    endOffset: unlimited,
    position: 0,
    endPosition: byteSize,
    isPartial: true,
  };
}

/** Yields extents without gaps between their offsets. @throws StorageError format; file system errors except EIO */
export async function* readExtents(source: Readable, part: FilePart): AsyncGenerator<Extent, void> {
  const file = withUnreadableZeroed(source);
  const { endOffset, endPosition } = part;
  let { offset } = part;
  let scan = new BatchScan(part.position, endPosition);
  while (offset < endOffset) {
    const run = { offset, at: 0, end: 0, endPosition: 0 };
    let step = scan.step();
    for (
      run.at = scan.at;
      step === 'good' && isExpected(scan.view, scan.at, part, offset);
      step = scan.step()
    ) {
      offset = batchLastOffsetAt(scan.view, scan.at) + 1;
      run.end = scan.at + scan.byteLength;
      run.endPosition = scan.position + scan.byteLength;
    }
    if (run.end > 0) {
      const batches = scan.bytes.subarray(run.at, run.end);
      const position = run.endPosition - batches.length;
      yield { offset: run.offset, endOffset: offset, position, endPosition: run.endPosition, batches };
    }
    if (offset >= endOffset || (step === 'end' && part.isPartial)) return;
    if (step === 'more') {
      await scan.load(file);
      continue;
    }
    if (step === 'newer')
      throw new StorageError('format', `the batch at offset ${offset} is in a newer format`);
    // An interrupted compaction leaves batches that belong to the next segment.
    if (step === 'good' && batchBaseOffsetAt(scan.view, scan.at) >= endOffset) return;
    const position = step === 'end' ? endPosition : scan.position;
    const next = await findNextBatch(file, part, position, offset);
    yield {
      offset,
      endOffset: next?.offset ?? endOffset,
      position,
      endPosition: next?.position ?? endPosition,
      batches: undefined,
    };
    if (next === undefined) return;
    offset = next.offset;
    scan = new BatchScan(next.position, endPosition);
  }
}

/** Uses its own descriptor, which a log that closes meanwhile need not wait for. */
export async function* readFileExtents(
  store: { readonly fileSystem: FileSystem },
  path: string,
  part: FilePart,
): AsyncGenerator<Extent, void> {
  const { offset, endOffset, endPosition } = part;
  if (endPosition === 0) {
    if (!part.isPartial && offset < endOffset)
      yield { offset, endOffset, position: 0, endPosition, batches: undefined };
    return;
  }
  const file = await openSegment(store.fileSystem, path);
  try {
    yield* readExtents(file, part);
  } finally {
    await file.close();
  }
}

export function hasEpochIn(view: DataView, at: number, { leaderEpoch, lastEpoch }: EpochRange): boolean {
  const epoch = view.getUint32(at + BATCH_LEADER_EPOCH_AT);
  return epoch >= leaderEpoch && epoch <= (lastEpoch ?? leaderEpoch);
}

function isExpected(view: DataView, at: number, part: PartEnd, offset: number): boolean {
  const baseOffset = batchBaseOffsetAt(view, at);
  return hasEpochIn(view, at, part) && baseOffset >= offset && baseOffset < part.endOffset;
}

/** Finds the first intact batch after the one at `damagedPosition`. */
export async function findNextBatch(
  file: Readable,
  part: PartEnd,
  damagedPosition: number,
  offset: number,
): Promise<{ readonly position: number; readonly offset: number } | undefined> {
  for await (const position of candidatePositions(file, damagedPosition, part.endPosition)) {
    if (position === part.endPosition) return undefined;
    const scan = new BatchScan(position, part.endPosition, 1);
    let step = scan.step();
    for (; step === 'more'; step = scan.step()) await scan.load(file);
    if (step === 'good' && isExpected(scan.view, scan.at, part, offset))
      return { position, offset: batchBaseOffsetAt(scan.view, scan.at) };
  }
  return undefined;
}

/** The damaged batch's own length comes first, because a search can find a batch inside a record's value. */
async function* candidatePositions(file: Readable, start: number, end: number): AsyncGenerator<number, void> {
  const bytes = Buffer.allocUnsafeSlow(Math.min(SCAN_BYTES, end - start));
  const view = viewOf(bytes);
  for (let position = start; end - position >= BATCH_FRAME_BYTES;) {
    const length = await file.read(bytes, 0, Math.min(bytes.length, end - position), position);
    const statedEnd = position === start ? start + batchByteLengthAt(view, 0) : start;
    if (statedEnd > start && statedEnd <= end) yield statedEnd;
    const lastAt = length - BATCH_FRAME_BYTES;
    for (let at = 1; at <= lastAt; at++) {
      const isFrame =
        bytes[at + BATCH_MARK_AT] === BATCH_MARK &&
        view.getUint32(at + FRAME_TOTAL_LEN_AT) === BATCH_METADATA_BYTES;
      if (isFrame) yield position + at;
    }
    position += Math.max(lastAt, 1);
  }
}

/** Bad sectors and missing bytes read as zeros, so that they count as damage. */
export function withUnreadableZeroed(file: Readable): Readable {
  const read: OpenFile['read'] = async (into, at, length, position) => {
    try {
      into.fill(0, at + (await file.read(into, at, length, position)), at + length);
    } catch (error) {
      if (errorCodeOf(error) !== 'EIO') throw error;
      const boundary = Math.floor((position + length / 2) / PAGE_BYTES) * PAGE_BYTES;
      const head = (boundary > position ? boundary : boundary + PAGE_BYTES) - position;
      if (head >= length) into.fill(0, at, at + length);
      else {
        await read(into, at, head, position);
        await read(into, at + head, length - head, position + head);
      }
    }
    return length;
  };
  return { read };
}
