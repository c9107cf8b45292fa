// Keeps the journal entries that replay cannot place in `set-aside/journal/`, one journal file per run. Every start tries
// them again, because their segment may have returned.
import { createHash } from 'node:crypto';
import { dirname, join } from 'node:path';
import { ignoreMissing } from '../errors.ts';
import {
  isJournalFileName,
  JOURNAL_DIRECTORY,
  journalFileName,
  QUARANTINE_DIRECTORY,
} from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { makeDirectory, readWholeFile, writeWholeFile } from '../files/metadata-file.ts';
import { JOURNAL_FILE_BYTES_MAX } from '../limits.ts';
import {
  blockOfPatch,
  checksumSeed,
  decodeJournalFile,
  type Extent,
  encodeTarget,
  type JournalTarget,
  type PartitionId,
  type SegmentPatch,
} from './journal-format.ts';
import { toRun } from './replay-plan.ts';

export interface SetAsidePatch extends SegmentPatch {
  readonly path: string;
  readonly endOffset: number;
}

/** Durable and idempotent. Returns the file's path. */
export async function setAside(
  fileSystem: FileSystem,
  dataDirectory: string,
  target: JournalTarget,
  run: Extent,
): Promise<string> {
  const directory = join(dataDirectory, QUARANTINE_DIRECTORY, JOURNAL_DIRECTORY);
  for (const path of [dirname(directory), directory]) {
    await makeDirectory(fileSystem, path);
    await fileSystem.syncDirectory(dirname(path));
  }
  const digest = createHash('sha256').update(encodeTarget(target)).update(run.bytes).digest('hex');
  const name = journalFileName(run.position, digest.slice(0, 32));
  const block = blockOfPatch({ target, extents: [run] }).finish(checksumSeed(name));
  await writeWholeFile(fileSystem, join(directory, name), block, 'durable');
  return join(directory, name);
}

/** Yields the runs in the order of their positions, with one in memory at a time. */
export async function* readSetAside(
  fileSystem: FileSystem,
  dataDirectory: string,
): AsyncGenerator<SetAsidePatch, void> {
  const directory = join(dataDirectory, QUARANTINE_DIRECTORY, JOURNAL_DIRECTORY);
  const names = (await fileSystem.readdir(directory).catch(ignoreMissing)) ?? [];
  for (const name of names.filter(isJournalFileName).sort()) {
    const path = join(directory, name);
    const patches = new Map<string, SegmentPatch>();
    const bytes = await readWholeFile(fileSystem, path, JOURNAL_FILE_BYTES_MAX);
    if (bytes !== undefined) decodeJournalFile(name, bytes, patches);
    // A file with several targets was put here by hand, and must not be removed when one of them is placed.
    if (patches.size !== 1) continue;
    for (const patch of patches.values()) {
      const endOffset = patch.extents.reduce((end, extent) => Math.max(end, toRun(extent).endOffset), 0);
      yield { ...patch, path, endOffset };
    }
  }
}

/** Renames a partition's runs that end above `offset` to `.cut`, because replaying them would undo a truncation. */
export async function cutSetAside(
  fileSystem: FileSystem,
  dataDirectory: string,
  { topicId, partition }: PartitionId,
  offset: number,
): Promise<void> {
  for await (const { target, path, endOffset } of readSetAside(fileSystem, dataDirectory)) {
    if (target.topicId !== topicId || target.partition !== partition || endOffset <= offset) continue;
    await fileSystem.rename(path, `${path}.cut`);
    await fileSystem.syncDirectory(dirname(path));
  }
}

/** Durable, because a run that returned after a power loss could undo a truncation. */
export async function removeSetAside(fileSystem: FileSystem, path: string): Promise<void> {
  await fileSystem.unlink(path).catch(ignoreMissing);
  await fileSystem.syncDirectory(dirname(path));
}
