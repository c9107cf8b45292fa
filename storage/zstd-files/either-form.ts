// Opens segment files by path, whether or not they are compressed. Sizes and positions are those of the uncompressed form.
import { basename } from 'node:path';
import type { FileStatus, FileSystem, OpenFile } from '../files/file-system.ts';
import { SCAN_BLOCK_CACHE_BYTES_MAX } from '../limits.ts';
import { BlockCache } from './block-cache.ts';
import { CompressedFile, readCompressedHeader } from './compressed-file.ts';
import type { CompressedHeader } from './compressed-format.ts';

export interface SegmentStatus extends FileStatus {
  readonly compressed?: CompressedHeader;
}

/** Opens a segment or a `.cut` file for reading. @throws StorageError format; file system errors */
export async function openSegment(fileSystem: FileSystem, path: string): Promise<OpenFile> {
  const file = await fileSystem.open(path, 'read');
  try {
    const header = await readCompressedHeader(file, path, async () => (await fileSystem.stat(path)).size);
    return header === undefined
      ? file
      : new CompressedFile(file, header, new BlockCache(SCAN_BLOCK_CACHE_BYTES_MAX));
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * @param byteSize the uncompressed size, if known. A compressed file is smaller, so a file of this size is not opened.
 * @throws as {@link openSegment}
 */
export async function statSegment(
  fileSystem: FileSystem,
  path: string,
  byteSize?: number,
): Promise<SegmentStatus> {
  // The status comes first, because a header replaces it if the file is compressed in between.
  const status = await fileSystem.stat(path);
  if (status.isDirectory || status.size === 0 || status.size === byteSize) return status;
  const file = await fileSystem.open(path, 'read');
  try {
    const compressed = await readCompressedHeader(file, path, () => status.size);
    return compressed === undefined
      ? status
      : { ...status, size: compressed.byteSize, mtimeMs: compressed.mtimeMs, compressed };
  } finally {
    await file.close();
  }
}

/** Shows every segment as if it were not compressed. For the offline tools. */
export function decompressedView(fileSystem: FileSystem): FileSystem {
  const holdsBatches = (path: string): boolean => /\.(log|cut)$/.test(basename(path));
  return {
    ...fileSystem,
    stat: (path) => (holdsBatches(path) ? statSegment(fileSystem, path) : fileSystem.stat(path)),
    open: (path, mode, ...flags) =>
      mode === 'read' && holdsBatches(path)
        ? openSegment(fileSystem, path)
        : fileSystem.open(path, mode, ...flags),
  };
}
