// Makes the journal's records available to the offline tools.

import { join } from 'node:path';
import { errorCodeOf, ignoreMissing, toStorageError } from '../errors.ts';
import { JOURNAL_DIRECTORY, TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem, OpenFile } from '../files/file-system.ts';
import { type Extent, mergeExtents, type SegmentPatch } from '../journal/journal-format.ts';
import { applyPatch, type JournalContents, readJournal } from '../journal/replay.ts';
import { planReplay, type UnplacedRun } from '../journal/replay-plan.ts';
import { readSetAside, removeSetAside, setAside } from '../journal/set-aside.ts';
import { missingDirectory } from '../log-dirs/log-dir.ts';
import { StoredPlacement } from '../log-dirs/stored-placement.ts';
import { decompressedView } from '../zstd-files/either-form.ts';

export interface JournalView {
  /** Shows segment files as they will be after replay. For reading only. */
  readonly fileSystem: FileSystem;
  readonly corruptBlocks: JournalContents['corruptBlocks'];
  /** The entries that replay cannot place, each with its segment's path. `keptAs` is set if it is already set aside. */
  readonly unplaced: readonly (UnplacedRun & {
    readonly path: string;
    readonly keptAs: string | undefined;
  })[];
}

/** Loads the journal without changing any file. @throws StorageError format, io */
export async function viewWithJournal(
  fileSystem: FileSystem,
  dataDirectory: string | undefined,
): Promise<JournalView> {
  if (dataDirectory === undefined) return { fileSystem, corruptBlocks: [], unplaced: [] };
  try {
    const { patches = [], corruptBlocks = [] } = (await readJournal(fileSystem, dataDirectory)) ?? {};
    const extentsByPath = new Map<string, readonly Extent[]>();
    const placement = await StoredPlacement.read(fileSystem, dataDirectory);
    const unplaced: JournalView['unplaced'][number][] = [];
    const add = async (patch: SegmentPatch, keptAs?: string): Promise<void> => {
      const root = placement.rootOf(patch.target);
      if (root === undefined) return;
      const allowsHoles = corruptBlocks.length > 0 && keptAs === undefined;
      // A running hub may delete the segment meanwhile.
      const plan = await planReplay(fileSystem, root, patch, allowsHoles).catch(ignoreMissing);
      if (plan === undefined) return;
      const { path, writes } = plan;
      if (writes.length > 0)
        extentsByPath.set(path, mergeExtents([...(extentsByPath.get(path) ?? []), ...writes]));
      for (const run of plan.unplaced) unplaced.push({ ...run, path, keptAs });
    };
    for (const patch of patches) await add(patch);
    for await (const patch of readSetAside(fileSystem, dataDirectory)) await add(patch, patch.path);
    // A running hub may compress a segment after its entries were read.
    return {
      fileSystem: overlayFileSystem(
        extentsByPath.size > 0 ? decompressedView(fileSystem) : fileSystem,
        extentsByPath,
      ),
      corruptBlocks,
      unplaced,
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
    const placement = await StoredPlacement.read(fileSystem, dataDirectory);
    for (const patch of contents?.patches ?? []) {
      const { target } = patch;
      const root = placement.requireRootOf(target);
      // The hub keeps such a partition offline until its directory is restored.
      if (root !== dataDirectory) {
        const path = join(root, TOPICS_DIRECTORY, target.topicDirectory, String(target.partition));
        await fileSystem.stat(path).catch((error: unknown) => {
          throw errorCodeOf(error) === 'ENOENT' ? missingDirectory(path) : error;
        });
      }
      const { unplaced } = await applyPatch(fileSystem, root, patch, Boolean(contents?.corruptBlocks.length));
      for (const run of unplaced) await setAside(fileSystem, dataDirectory, target, run);
    }
    for await (const patch of readSetAside(fileSystem, dataDirectory)) {
      const root = placement.rootOf(patch.target);
      if (root !== undefined && (await applyPatch(fileSystem, root, patch)).unplaced.length === 0)
        await removeSetAside(fileSystem, patch.path);
    }
    if (contents === undefined) return;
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
