// Tests the disk before a failed log is closed for recovery. A failed log serves reads, but one whose recovery fails does not.

import { errorCodeOf } from '../errors.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { Segment } from '../segments/segment.ts';

/**
 * Rewrites and flushes the last flushed byte of a log, as recovery will. Success says nothing about the bytes of the
 * failed flush, which recovery truncates. Never rejects.
 */
export async function acceptsWrites(fileSystem: FileSystem, segments: readonly Segment[]): Promise<boolean> {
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
