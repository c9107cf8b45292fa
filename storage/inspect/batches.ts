// Scans a segment file for the offline tools. After corruption it searches byte by byte for the next valid batch.

import type { FileSystem, OpenFile } from '../files/file-system.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_MARK,
  BATCH_MARK_AT,
  BATCH_METADATA_BYTES,
  batchByteLengthAt,
  FRAME_METADATA_LEN_AT,
  FRAME_TOTAL_LEN_AT,
  looksLikeBatch,
  viewOf,
} from '../format/frame.ts';
import { SCAN_BYTES } from '../limits.ts';
import { BatchScan, UnexpectedEofError } from '../segments/batch-scan.ts';
import { endOfNonZeroBytes } from '../segments/zero-tail.ts';

/** A batch with a valid checksum. `bytes` is reused when the iteration advances. */
export interface InspectedBatch {
  readonly kind: 'batch';
  /** Byte position in the file. */
  readonly position: number;
  readonly byteLength: number;
  readonly bytes: Buffer;
  readonly view: DataView;
  /** Byte position in `bytes`. */
  readonly at: number;
}

/** A byte range that is not a readable batch. */
export interface InvalidRange {
  readonly kind: 'invalid';
  readonly position: number;
  readonly byteLength: number;
  /** `newer`: an intact batch in a newer format. `preallocated`: zeros up to the end of the file. */
  readonly status: 'bad' | 'short' | 'newer' | 'preallocated';
  /** True if no valid batch follows. */
  readonly endsFile: boolean;
}

/**
 * Yields consecutive ranges that cover the first `size` bytes of a file. If a running hub fills or truncates the
 * preallocated space during the scan, the scan ends at the last complete batch.
 */
export async function* inspectBatches(
  fileSystem: FileSystem,
  path: string,
  size: number,
): AsyncGenerator<InspectedBatch | InvalidRange, void, undefined> {
  const file = await fileSystem.open(path, 'read');
  try {
    let end = size;
    for (let position = 0; position < end;) {
      const scan = new BatchScan(position, end);
      let status = await nextStatus(scan, file);
      while (status === 'good') {
        const { bytes, view, at, byteLength } = scan;
        yield { kind: 'batch', position: scan.position, byteLength, bytes, view, at };
        status = await nextStatus(scan, file);
      }
      if (status === 'end') return;
      if (status === 'shrunk') {
        end = await sizeAfterTruncation(fileSystem, path, end);
        position = scan.position + scan.byteLength;
        continue;
      }
      const invalidAt = scan.position;
      if ((await endOfNonZeroBytes(file, invalidAt, end)) === invalidAt) {
        const byteLength = end - invalidAt;
        yield { kind: 'invalid', position: invalidAt, byteLength, status: 'preallocated', endsFile: true };
        return;
      }
      const retryStatus = await nextStatus(new BatchScan(invalidAt, end), file);
      if (retryStatus === 'good' || retryStatus === 'shrunk') {
        position = invalidAt;
        continue;
      }
      // The batch is being appended and extends past the original end of the file.
      if (retryStatus === 'short' && (await fileSystem.stat(path)).size > end) return;
      position = await nextBatchPosition(file, invalidAt + 1, end);
      const byteLength = position - invalidAt;
      yield { kind: 'invalid', position: invalidAt, byteLength, status, endsFile: position === end };
    }
  } finally {
    await file.close();
  }
}

/** Returns the file size without trailing preallocated space. */
export async function sizeWithoutPreallocation(
  fileSystem: FileSystem,
  path: string,
  size: number,
): Promise<number> {
  const file = await fileSystem.open(path, 'read');
  try {
    // Trailing zeros may belong to a batch, so they require a scan.
    if ((await endOfNonZeroBytes(file, 0, size)) === size) return size;
  } finally {
    await file.close();
  }
  for await (const part of inspectBatches(fileSystem, path, size)) {
    if (part.kind === 'invalid' && part.status === 'preallocated') return part.position;
  }
  return size;
}

async function nextStatus(
  scan: BatchScan,
  file: OpenFile,
): Promise<'end' | 'good' | 'bad' | 'short' | 'newer' | 'shrunk'> {
  for (;;) {
    const step = scan.step();
    if (step !== 'more') return step;
    try {
      await scan.load(file);
    } catch (error) {
      if (error instanceof UnexpectedEofError) return 'shrunk';
      throw error;
    }
  }
}

async function sizeAfterTruncation(fileSystem: FileSystem, path: string, end: number): Promise<number> {
  const { size } = await fileSystem.stat(path);
  if (size < end) return size;
  throw new Error(`the file ended before byte ${end} and was replaced during the scan`);
}

/** Returns the position of the next batch with a valid checksum, in any format version, or `end`. */
async function nextBatchPosition(file: OpenFile, from: number, end: number): Promise<number> {
  const window = Buffer.allocUnsafeSlow(Math.min(SCAN_BYTES, end - from));
  const view = viewOf(window);
  for (let position = from; position + BATCH_FRAME_BYTES <= end;) {
    const bytesRead = await file.read(window, 0, Math.min(window.length, end - position), position);
    const lastCandidateAt = bytesRead - BATCH_FRAME_BYTES;
    if (lastCandidateAt < 0) return end;
    for (let at = 0; at <= lastCandidateAt; at++) {
      if (window[at + BATCH_MARK_AT] !== BATCH_MARK || !isBatchFrame(view, at, end - position - at)) continue;
      if (await hasValidChecksum(file, position + at, end)) return position + at;
    }
    position += lastCandidateAt + 1;
  }
  return end;
}

/** Stricter than `looksLikeBatch`, so that a chance match does not cause gigabytes to be checksummed. */
function isBatchFrame(view: DataView, at: number, remaining: number): boolean {
  const metadataLength = view.getUint32(at + FRAME_METADATA_LEN_AT);
  return (
    looksLikeBatch(view, at) &&
    batchByteLengthAt(view, at) <= remaining &&
    metadataLength >= BATCH_METADATA_BYTES &&
    metadataLength === view.getUint32(at + FRAME_TOTAL_LEN_AT)
  );
}

async function hasValidChecksum(file: OpenFile, position: number, end: number): Promise<boolean> {
  const status = await nextStatus(new BatchScan(position, end, BATCH_FRAME_BYTES), file);
  return status === 'good' || status === 'newer';
}
