// Reads the journal and copies its entries into the segment files. Replay is idempotent and never creates a file.
import { join } from 'node:path';
import { ignoreMissing, StorageError } from '../errors.ts';
import { isJournalFileName, JOURNAL_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { JOURNAL_FILE_BYTES_MAX } from '../limits.ts';
import { decodeJournalFile, type SegmentPatch } from './journal-format.ts';
import { planReplay, type ReplayPlan } from './replay-plan.ts';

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

/** Writes and flushes the runs that belong in the segment. The caller must keep the others. See {@link planReplay}. */
export async function applyPatch(
  fileSystem: FileSystem,
  root: string,
  patch: SegmentPatch,
  allowsHoles = false,
): Promise<ReplayPlan> {
  const plan = await planReplay(fileSystem, root, patch, allowsHoles);
  if (plan.writes.length === 0) return plan;
  const file = await fileSystem.open(plan.path, 'write');
  try {
    for (const { position, bytes } of plan.writes) await file.write(bytes, 0, bytes.length, position);
    await file.datasync();
  } finally {
    await file.close();
  }
  return plan;
}
