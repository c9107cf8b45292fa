// Compresses a finished segment of an import. No step needs to survive a crash, because no hub starts on an unfinished import.

import { convertedFileName } from '../files/file-names.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { STORE_DEFAULTS } from '../store-options.ts';
import { CompressedWriter } from '../zstd-files/compressed-writer.ts';

const { compressionBlockBytes: blockBytes, compressionSegmentBytesMin } = STORE_DEFAULTS;

/** Replaces the file with a flushed, compressed one, and returns its size. Undefined if that would save too little. */
export async function compressSegment(path: string, endOffset: number): Promise<number | undefined> {
  const { size: byteSize, mtimeMs } = await nodeFileSystem.stat(path);
  if (byteSize < compressionSegmentBytesMin) return undefined;
  const temporaryPath = convertedFileName(path);
  const target = await nodeFileSystem.open(temporaryPath, 'create');
  const sizes = { blockBytes, byteSize };
  const writer = new CompressedWriter(sizes, {
    write: (bytes, position) => target.write(bytes, 0, bytes.length, position),
    flush: () => target.datasync(),
  });
  const header = await writer
    .writeBlocks(readBlocks(path, byteSize))
    .then((outcome) => (outcome === 'written' ? writer.finish(endOffset, mtimeMs) : undefined))
    .finally(() => target.close());
  if (header === undefined) await nodeFileSystem.unlink(temporaryPath);
  else await nodeFileSystem.rename(temporaryPath, path);
  return header?.fileBytes;
}

async function* readBlocks(path: string, byteSize: number): AsyncGenerator<Buffer, void> {
  const block = Buffer.allocUnsafeSlow(blockBytes);
  const file = await nodeFileSystem.open(path, 'read');
  try {
    for (let position = 0; position < byteSize; position += blockBytes)
      yield block.subarray(0, await file.read(block, 0, blockBytes, position));
  } finally {
    await file.close();
  }
}
