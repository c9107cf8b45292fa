// Decompresses the segments of a stopped node, and then lowers its format version. Each segment is replaced atomically,
// and the version changes last, so the work can be interrupted and repeated.
import { join } from 'node:path';
import { toStorageError } from '../errors.ts';
import { readNodeIdentity, writeIdentity } from '../files/data-directory.ts';
import { isCleanedFileName, parseSegmentFileName } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { FormatFeature } from '../files/format-features.ts';
import type { CompressedHeader } from '../zstd-files/compressed-format.ts';
import { statSegment } from '../zstd-files/either-form.ts';
import { expandSegment } from '../zstd-files/expand.ts';

export interface CompressedSegment extends Pick<CompressedHeader, 'byteSize' | 'fileBytes' | 'mtimeMs'> {
  readonly path: string;
}

/** @throws StorageError format, io */
export async function findCompressedSegments(
  fileSystem: FileSystem,
  directory: string,
): Promise<CompressedSegment[]> {
  const segments: CompressedSegment[] = [];
  try {
    for (const name of (await fileSystem.readdir(directory)).filter(parseSegmentFileName).sort()) {
      const path = join(directory, name);
      const { compressed } = await statSegment(fileSystem, path);
      if (compressed !== undefined) segments.push({ ...compressed, path });
    }
  } catch (error) {
    throw toStorageError(error, `reading ${directory}`);
  }
  return segments;
}

/** Decompresses a partition's directory. Requires the lock. @throws StorageError corrupt, format, io, disk-full */
export async function decompressLog(
  fileSystem: FileSystem,
  directory: string,
  onDecompressed: (segment: CompressedSegment) => Promise<void> = async () => {},
): Promise<void> {
  try {
    // An interrupted conversion leaves temporary files.
    for (const name of (await fileSystem.readdir(directory)).filter(isCleanedFileName))
      await fileSystem.unlink(join(directory, name));
    // An interrupted run may have left a rename that is not durable yet.
    await fileSystem.syncDirectory(directory);
    for (const segment of await findCompressedSegments(fileSystem, directory)) {
      await expandSegment(fileSystem, segment.path, 'refuse');
      await onDecompressed(segment);
    }
  } catch (error) {
    throw toStorageError(error, `decompressing ${directory}`);
  }
}

/** Call once no file needs the feature, with the directory locked. @throws StorageError format, io */
export async function unlistFeature(
  fileSystem: FileSystem,
  dataDirectory: string,
  unused: FormatFeature,
): Promise<void> {
  const identity = await readNodeIdentity(fileSystem, dataDirectory);
  if (!identity?.features?.includes(unused)) return;
  const features = identity.features.filter((feature) => feature !== unused);
  try {
    await writeIdentity(fileSystem, dataDirectory, { ...identity, features }, identity.previousStopWasClean);
  } catch (error) {
    throw toStorageError(error, `updating the features of ${dataDirectory}`);
  }
}
