// Compresses the finished segments of an import, and predicts their size. No step needs to survive a crash, because no
// hub starts on an unfinished import.
import { assert } from '../base/assert.ts';
import { FlushPacer } from '../base/flush-pacer.ts';
import {
  BlockTable,
  blockCount,
  checksumOf,
  directoryBytes,
  encodeDirectories,
} from '../compressed/compressed-format.ts';
import { compress } from '../compressed/zstd.ts';
import { convertedFileName } from '../files/file-names.ts';
import { nodeFileSystem, type OpenFile } from '../files/file-system.ts';
import { emptyBatches } from '../format/empty-batch.ts';
import { COMPRESSION_SAVING_MIN } from '../limits.ts';
import { STORE_DEFAULTS } from '../store-options.ts';
import { IMPORT_LEADER_EPOCH, ImportEncoder, type ImportedRecords } from './batches.ts';

const { compressionBlockBytes: blockBytes, compressionSegmentBytesMin } = STORE_DEFAULTS;

const savesEnough = (fileBytes: number, byteSize: number): boolean =>
  fileBytes <= byteSize * (1 - COMPRESSION_SAVING_MIN);

/** Replaces the file with a flushed, compressed one, and returns its size. Undefined if that would save too little. */
export async function compressSegment(path: string, endOffset: number): Promise<number | undefined> {
  const { size: byteSize, mtimeMs } = await nodeFileSystem.stat(path);
  if (byteSize < compressionSegmentBytesMin) return undefined;
  const temporaryPath = convertedFileName(path);
  const table = new BlockTable({ blockBytes, byteSize });
  const fileBytes = await withFile(temporaryPath, 'create', async (target) => {
    const blocksEnd = await withFile(path, 'read', (source) => writeBlocks(source, target, table));
    const header = {
      ...table.sizes,
      fileBytes: blocksEnd + directoryBytes(table.sizes),
      endOffset,
      mtimeMs: Math.floor(mtimeMs),
      tableChecksum: checksumOf(table.bytes),
    };
    if (!savesEnough(header.fileBytes, byteSize)) return undefined;
    const [first, last] = encodeDirectories(header, table.bytes);
    await target.write(first, 0, first.length, 0);
    await target.write(last, 0, last.length, blocksEnd);
    await target.datasync();
    return header.fileBytes;
  });
  if (fileBytes === undefined) await nodeFileSystem.unlink(temporaryPath);
  else await nodeFileSystem.rename(temporaryPath, path);
  return fileBytes;
}

/** Returns the position after the last block. */
async function writeBlocks(source: OpenFile, target: OpenFile, table: BlockTable): Promise<number> {
  const content = Buffer.allocUnsafeSlow(blockBytes);
  const pacer = new FlushPacer();
  const count = blockCount(table.sizes);
  for (let block = 0; block < count; block++) {
    const length = await source.read(content, 0, table.contentBytes(block), block * blockBytes);
    assert(length === table.contentBytes(block), 'a finished segment keeps its size');
    const frame = await compress(content.subarray(0, length));
    table.add(block, frame);
    await pacer.write(target, frame, table.startOf(block));
  }
  return table.startOf(count);
}

async function withFile<Result>(
  path: string,
  mode: 'create' | 'read',
  use: (file: OpenFile) => Promise<Result>,
): Promise<Result> {
  const file = await nodeFileSystem.open(path, mode);
  return use(file).finally(() => file.close());
}

/** Consecutive batches in memory, encoded as an import would store them. */
export class SizeSample {
  byteSize = 0;
  readonly #encoder = new ImportEncoder();
  readonly #batches: Buffer[] = [];
  #endOffset: number | undefined;

  append(records: ImportedRecords): void {
    for (const { bytes, baseOffset, endOffset } of this.#encoder.records(records)) {
      const gap = { offset: this.#endOffset ?? baseOffset, endOffset: baseOffset };
      for (const batch of [...emptyBatches(gap, IMPORT_LEADER_EPOCH), bytes]) {
        this.#batches.push(batch);
        this.byteSize += batch.length;
      }
      this.#endOffset = endOffset;
    }
  }

  /** The size on disk in a log that is compressed. */
  async diskBytes(): Promise<number> {
    const { byteSize } = this;
    if (byteSize < compressionSegmentBytesMin) return byteSize;
    const content = Buffer.concat(this.#batches);
    let fileBytes = 2 * directoryBytes({ blockBytes, byteSize });
    for (let at = 0; at < byteSize; at += blockBytes)
      fileBytes += (await compress(content.subarray(at, at + blockBytes))).length;
    return savesEnough(fileBytes, byteSize) ? fileBytes : byteSize;
  }
}
