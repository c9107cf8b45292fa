// Tests the disk before a failed log is closed for recovery. A failed log serves reads, but one whose recovery fails does not.

import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { errorCodeOf } from '../errors.ts';
import { WRITE_PROBE_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import type { Segment } from '../segments/segment.ts';

/** Several of the chunks in which a thin pool allocates space, because a partly used chunk accepts writes in a full pool. */
const NEW_BYTES = 256 * 1024;

/** Never rejects. */
export async function acceptsWrites(
  fileSystem: FileSystem,
  directory: string,
  segments: readonly Segment[],
): Promise<boolean> {
  return (await acceptsOverwrite(fileSystem, segments)) && acceptsNewBlocks(fileSystem, directory);
}

/** A thinly provisioned disk whose pool is full reports free space and accepts overwrites, but recovery writes new files. */
async function acceptsNewBlocks(fileSystem: FileSystem, directory: string): Promise<boolean> {
  const path = join(directory, WRITE_PROBE_FILE);
  try {
    const file = await fileSystem.open(path, 'create');
    try {
      // Zeros would take no space on a disk that compresses.
      await file.write(randomBytes(NEW_BYTES), 0, NEW_BYTES, 0);
      await file.datasync();
    } finally {
      await file.close();
    }
    return true;
  } catch (error) {
    // Recovery handles a missing directory.
    return errorCodeOf(error) === 'ENOENT';
  } finally {
    await removeIfExists(fileSystem, path).catch(() => {});
  }
}

/**
 * Rewrites and flushes the last flushed byte of a log, as recovery will. Success says nothing about the bytes of the
 * failed flush, which recovery truncates. Never rejects.
 */
async function acceptsOverwrite(fileSystem: FileSystem, segments: readonly Segment[]): Promise<boolean> {
  const segment = segments.findLast(({ flushedBytes }) => flushedBytes > 0);
  // Recovery does not write to a compressed segment.
  if (segment === undefined || segment.compressed !== undefined) return true;
  const { path, flushedBytes } = segment;
  try {
    const { mtimeMs } = await fileSystem.stat(path);
    const file = await fileSystem.open(path, 'write');
    try {
      const byte = Buffer.alloc(1);
      await file.write(byte, 0, await file.read(byte, 0, 1, flushedBytes - 1), flushedBytes - 1);
      await file.datasync();
    } finally {
      await file.close();
      // Retention falls back on this time. Only the file's owner may set it.
      await fileSystem.setModifiedAt?.(path, mtimeMs).catch(() => {});
    }
    return true;
  } catch (error) {
    // Recovery turns a missing segment into a gap.
    return errorCodeOf(error) === 'ENOENT';
  }
}
