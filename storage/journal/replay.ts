// Reads the journal and copies its entries into the segment files. Replay is idempotent and never creates a file.
import { join } from 'node:path';
import { errorCodeOf, StorageError } from '../errors.ts';
import {
  isJournalFileName,
  JOURNAL_DIRECTORY,
  segmentFileName,
  TOPICS_DIRECTORY,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { openIfExists } from '../files/metadata-file.ts';
import { readTopicId } from '../files/topic-directories.ts';
import { JOURNAL_FILE_BYTES_MAX } from '../limits.ts';
import { decodeJournalFile, type Extent, type JournalTarget, type SegmentPatch } from './journal-format.ts';

export interface JournalContents {
  readonly fileNames: readonly string[];
  readonly patches: readonly SegmentPatch[];
  readonly corruptBlocks: readonly { readonly path: string; readonly position: number }[];
}

/** Returns undefined if there is no journal directory. @throws StorageError format, or a file system error */
export async function readJournal(
  fileSystem: FileSystem,
  dataDirectory: string,
): Promise<JournalContents | undefined> {
  const directory = join(dataDirectory, JOURNAL_DIRECTORY);
  const fileNames = (await fileSystem.readdir(directory).catch(ignoreMissing))?.filter(isJournalFileName);
  if (fileNames === undefined) return undefined;
  const patches = new Map<string, SegmentPatch>();
  const corruptBlocks = [];
  for (const name of fileNames.sort()) {
    const path = join(directory, name);
    // `log dump` takes no lock, so a running hub may remove the file, or overwrite a recycled one during the read.
    const decode = async (): Promise<number | undefined> => {
      const bytes = await readFile(fileSystem, path).catch(ignoreMissing);
      return bytes && decodeJournalFile(name, bytes, patches);
    };
    const position = await decode();
    if (position !== undefined && position === (await decode())) corruptBlocks.push({ path, position });
  }
  return { fileNames, patches: [...patches.values()], corruptBlocks };
}

export function ignoreMissing(error: unknown): undefined {
  if (errorCodeOf(error) !== 'ENOENT') throw error;
  return undefined;
}

async function readFile(fileSystem: FileSystem, path: string): Promise<Buffer> {
  const { size } = await fileSystem.stat(path);
  if (size > JOURNAL_FILE_BYTES_MAX) {
    throw new StorageError(
      'format',
      `${path} has ${size} bytes; a journal file has at most ${JOURNAL_FILE_BYTES_MAX}`,
    );
  }
  const file = await fileSystem.open(path, 'read');
  try {
    const bytes = Buffer.allocUnsafeSlow(size);
    return bytes.subarray(0, await file.read(bytes, 0, size, 0));
  } finally {
    await file.close();
  }
}

/** Returns undefined if the topic's directory now belongs to another topic id. */
export async function segmentPathOf(
  fileSystem: FileSystem,
  root: string,
  target: JournalTarget,
): Promise<string | undefined> {
  const directory = join(root, TOPICS_DIRECTORY, target.topicDirectory);
  const topicId = await readTopicId(fileSystem, directory);
  if (topicId !== undefined && topicId !== target.topicId) return undefined;
  return join(directory, String(target.partition), segmentFileName(target.leaderEpoch, target.baseOffset));
}

/** Writes a patch to its segment and flushes it. @param root the log directory that holds the partition */
export async function applyPatch(
  fileSystem: FileSystem,
  root: string,
  { target, extents }: SegmentPatch,
): Promise<void> {
  const path = await segmentPathOf(fileSystem, root, target);
  // A segment file is durable before its first entry is journaled, so a missing one was deleted.
  const file = path === undefined ? undefined : await openIfExists(fileSystem, path, 'write');
  if (file === undefined) return;
  try {
    for (const { position, bytes } of mergeExtents(extents))
      await file.write(bytes, 0, bytes.length, position);
    await file.datasync();
  } finally {
    await file.close();
  }
}

/** Copies the extents into as few as possible, in file order. */
export function mergeExtents(extents: readonly Extent[]): Extent[] {
  const runs: { position: number; end: number; parts: Buffer[] }[] = [];
  for (const { position, bytes } of extents.toSorted((a, b) => a.position - b.position)) {
    const run = runs.at(-1);
    const end = position + bytes.length;
    if (run === undefined || position > run.end) runs.push({ position, end, parts: [bytes] });
    else if (end > run.end) {
      run.parts.push(position === run.end ? bytes : bytes.subarray(run.end - position));
      run.end = end;
    }
  }
  return runs.map(({ position, parts }) => ({ position, bytes: Buffer.concat(parts) }));
}
