// Makes the journal's records available to the offline tools.

import { join } from 'node:path';
import { decompressedView } from '../compressed/either-form.ts';
import { errorCodeOf, toStorageError } from '../errors.ts';
import { JOURNAL_DIRECTORY, TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import type { Extent } from '../journal/journal-format.ts';
import {
  applyPatch,
  type JournalContents,
  mergeExtents,
  readJournal,
  segmentPathOf,
} from '../journal/replay.ts';
import { missingDirectory } from '../log-dirs/log-dir.ts';
import { StoredPlacement } from '../log-dirs/stored-placement.ts';

export interface JournalView {
  /** Shows segment files as they will be after replay. For reading only. */
  readonly fileSystem: FileSystem;
  readonly corruptBlocks: JournalContents['corruptBlocks'];
}

/** Loads the journal without changing any file. @throws StorageError format, io */
export async function viewWithJournal(
  fileSystem: FileSystem,
  dataDirectory: string | undefined,
): Promise<JournalView> {
  if (dataDirectory === undefined) return { fileSystem, corruptBlocks: [] };
  try {
    const { patches = [], corruptBlocks = [] } = (await readJournal(fileSystem, dataDirectory)) ?? {};
    const extentsByPath = new Map<string, readonly Extent[]>();
    const placement = await StoredPlacement.read(fileSystem, dataDirectory);
    for (const { target, extents } of patches) {
      const root = placement.rootOf(target);
      const path = root && (await segmentPathOf(fileSystem, root, target));
      if (path !== undefined) extentsByPath.set(path, mergeExtents(extents));
    }
    // A running hub may compress a segment after its entries were read.
    return {
      fileSystem: overlayFileSystem(
        extentsByPath.size > 0 ? decompressedView(fileSystem) : fileSystem,
        extentsByPath,
      ),
      corruptBlocks,
    };
  } catch (error) {
    throw toStorageError(error, `reading the journal of ${dataDirectory}`);
  }
}

/** Replays and removes the journal, so that segments can be changed. Requires the lock. @throws StorageError format, io, offline */
export async function emptyJournal(fileSystem: FileSystem, dataDirectory: string): Promise<void> {
  const directory = join(dataDirectory, JOURNAL_DIRECTORY);
  try {
    const contents = await readJournal(fileSystem, dataDirectory);
    if (contents === undefined) return;
    const placement = await StoredPlacement.read(fileSystem, dataDirectory);
    for (const patch of contents.patches) {
      const { target } = patch;
      const root = placement.requireRootOf(target);
      // Replay takes a missing segment for a deleted one, but this directory may yet be restored.
      if (root !== dataDirectory) {
        const path = join(root, TOPICS_DIRECTORY, target.topicDirectory, String(target.partition));
        await fileSystem.stat(path).catch((error: unknown) => {
          throw errorCodeOf(error) === 'ENOENT' ? missingDirectory(path) : error;
        });
      }
      await applyPatch(fileSystem, root, patch);
    }
    for (const name of contents.fileNames) await fileSystem.unlink(join(directory, name));
    await fileSystem.syncDirectory(directory);
  } catch (error) {
    throw toStorageError(error, `replaying ${directory}`);
  }
}

function overlayFileSystem(
  fileSystem: FileSystem,
  extentsByPath: ReadonlyMap<string, readonly Extent[]>,
): FileSystem {
  return {
    ...fileSystem,
    stat: async (path) => {
      const status = await fileSystem.stat(path);
      return { ...status, size: Math.max(status.size, endOf(extentsByPath.get(path) ?? [])) };
    },
    open: async (path, mode) => {
      const file = await fileSystem.open(path, mode);
      const extents = extentsByPath.get(path);
      return extents === undefined ? file : overlayFile(file, extents);
    },
  };
}

function overlayFile(file: OpenFile, extents: readonly Extent[]): OpenFile {
  const refuse = (): Promise<never> => Promise.reject(new Error('a journal view is read-only'));
  return {
    read: async (into, at, length, position) => {
      const fileBytes = await file.read(into, at, length, position);
      const count = Math.max(fileBytes, Math.min(length, endOf(extents) - position));
      into.fill(0, at + fileBytes, at + count);
      for (const extent of extents) {
        const start = Math.max(position, extent.position);
        const end = Math.min(position + count, extent.position + extent.bytes.length);
        if (start < end)
          extent.bytes.copy(into, at + start - position, start - extent.position, end - extent.position);
      }
      return count;
    },
    write: refuse,
    datasync: refuse,
    truncate: refuse,
    close: () => file.close(),
  };
}

function endOf(extents: readonly Extent[]): number {
  const last = extents.at(-1);
  return last === undefined ? 0 : last.position + last.bytes.length;
}
