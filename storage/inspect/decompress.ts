// Decompresses the segments of a stopped node, and then lowers its format version. Each segment is replaced atomically,
// and the version changes last, so the work can be interrupted and repeated.
import { join } from 'node:path';
import type { CompressedHeader } from '../compressed/compressed-format.ts';
import { statSegment } from '../compressed/either-form.ts';
import { expandSegment } from '../compressed/expand.ts';
import { ignoreMissing, toStorageError } from '../errors.ts';
import { readNodeIdentity, writeIdentity } from '../files/data-directory.ts';
import {
  isCleanedFileName,
  isJournalFileName,
  JOURNAL_DIRECTORY,
  parseSegmentFileName,
  TOPICS_DIRECTORY,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { FormatFeature } from '../files/format-features.ts';
import { TopicLayout } from '../files/topic-layout.ts';
import { JOURNAL_FORMAT_VERSION } from '../journal/journal.ts';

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
    // Older releases do not know the temporary files of compression, and would never remove them.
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

/**
 * Call once no file needs the feature, with the directory locked. Returns the features that still need format version 5.
 * @throws StorageError format, io
 */
export async function unlistFeature(
  fileSystem: FileSystem,
  dataDirectory: string,
  unused: FormatFeature,
): Promise<readonly FormatFeature[]> {
  const identity = await readNodeIdentity(fileSystem, dataDirectory);
  const features = identity?.features?.filter((feature) => feature !== unused) ?? [];
  if (identity?.features === undefined) return features;
  const namesIn = async (name: string) =>
    (await fileSystem.readdir(join(dataDirectory, name)).catch(ignoreMissing)) ?? [];
  try {
    const layout = new TopicLayout(join(dataDirectory, TOPICS_DIRECTORY));
    layout.load(await namesIn(TOPICS_DIRECTORY));
    // The removal of the last journal file must be durable before the version says that there is none.
    await fileSystem.syncDirectory(join(dataDirectory, JOURNAL_DIRECTORY)).catch(ignoreMissing);
    const hasJournal = (await namesIn(JOURNAL_DIRECTORY)).some(isJournalFileName);
    const version = hasJournal ? JOURNAL_FORMAT_VERSION : layout.version;
    await writeIdentity(
      fileSystem,
      dataDirectory,
      { ...identity, features },
      identity.previousStopWasClean,
      version,
    );
  } catch (error) {
    throw toStorageError(error, `lowering the format version of ${dataDirectory}`);
  }
  return features;
}
