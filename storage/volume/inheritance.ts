// The first step of a takeover: fences the previous leader and fixes the length of each of its files.
import { dirname, join } from 'node:path';
import { mapConcurrently } from '../base/concurrently.ts';
import { StorageError } from '../errors.ts';
import type { FileOpener, FileSystem } from '../files/file-system.ts';
import { makeDirectory } from '../files/metadata-file.ts';
import { findActiveEpoch, readEpochManifest } from './epoch-manifest.ts';
import { revokeFence } from './fence.ts';
import { isPlainName, NO_EPOCH, writerEpochOf } from './names.ts';
import type { StoredFile } from './stored-file.ts';

const MEASUREMENTS_MAX = 4;

export interface Succession {
  readonly leaderEpoch: number;
  /** The last epoch whose takeover was completed, according to the metadata. */
  readonly activeEpoch: number | undefined;
}

export interface Inheritance {
  readonly files: Map<string, StoredFile>;
  /** Files of earlier epochs that are not part of the log. */
  readonly obsoleteFiles: readonly string[];
}

/** The successor has been overtaken, or the metadata was restored from a backup. */
export class StaleEpochError extends StorageError {
  readonly storedEpoch: number;

  constructor(directory: string, storedEpoch: number) {
    super('fenced-epoch', `${directory} already has files of leader epoch ${storedEpoch}`);
    this.storedEpoch = storedEpoch;
  }
}

/** @throws StaleEpochError; StorageError corrupt, format; or a file system error */
export async function inherit(
  fileSystem: FileSystem,
  opener: FileOpener,
  directory: string,
  { leaderEpoch, activeEpoch }: Succession,
): Promise<Inheritance> {
  if (activeEpoch === undefined) {
    for (const path of [dirname(directory), directory]) {
      await makeDirectory(fileSystem, path);
      await fileSystem.syncDirectory(dirname(path));
    }
  }
  const names = await namesBefore(fileSystem, directory, leaderEpoch);
  // Differs from `activeEpoch` only if the metadata was restored from a backup.
  const previousEpoch = await findActiveEpoch(opener, directory, names, activeEpoch);
  let files: Map<string, StoredFile>;
  if (previousEpoch === NO_EPOCH) {
    files = new Map(names.filter(isPlainName).map((file) => [file, { file }]));
  } else {
    // Revoke first: everything that the previous leader acknowledges is then in the manifest and within the lengths.
    await revokeFence(opener, directory, previousEpoch);
    ({ files } = await readEpochManifest(opener, directory, previousEpoch));
  }
  const unmeasured = [...files.values()].filter(
    ({ file, bytes }) => bytes === undefined || writerEpochOf(file) === previousEpoch,
  );
  await mapConcurrently(unmeasured, MEASUREMENTS_MAX, async (stored) => {
    const size = await currentSize(fileSystem, opener, join(directory, stored.file));
    stored.bytes = Math.min(stored.bytes ?? size, size);
  });
  return inheritanceOf(files, names);
}

/** The files of the log in a directory, all of which must be of earlier epochs. @throws StaleEpochError */
export async function namesBefore(
  fileSystem: FileSystem,
  directory: string,
  leaderEpoch: number,
): Promise<string[]> {
  const names = (await fileSystem.readdir(directory)).filter((name) => writerEpochOf(name) !== undefined);
  const storedEpoch = names.reduce((highest, name) => Math.max(highest, writerEpochOf(name)!), NO_EPOCH);
  if (storedEpoch >= leaderEpoch) throw new StaleEpochError(directory, storedEpoch);
  return names;
}

export function inheritanceOf(files: Map<string, StoredFile>, names: readonly string[]): Inheritance {
  const kept = new Set(Array.from(files.values(), ({ file }) => file));
  return { files, obsoleteFiles: names.filter((name) => !kept.has(name)) };
}

/** Opening the file makes a network file system refresh its cached size. */
async function currentSize(fileSystem: FileSystem, opener: FileOpener, path: string): Promise<number> {
  await (await opener.open(path, 'read')).close();
  return (await fileSystem.stat(path)).size;
}
