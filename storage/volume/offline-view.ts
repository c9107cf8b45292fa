// Reads a shared volume without a cluster: each partition appears as its newest active manifest describes it.
import { basename, dirname, join, relative, sep } from 'node:path';
import type { FileSystem } from '../files/file-system.ts';
import { type EpochManifest, findActiveEpoch, readEpochManifest } from './epoch-manifest.ts';
import { LOGS_DIRECTORY, manifestEpochs, NO_EPOCH } from './names.ts';
import { notListed, type StoredFile, validReader, validStatus } from './stored-file.ts';

export interface VolumeView {
  /** For reading only. */
  readonly fileSystem: FileSystem;
  /** Topic names by partition directory. A partition that no node has led yet has no name. */
  readonly partitions: ReadonlyMap<string, string | undefined>;
}

/** Returns the volume's root, if `path` is that or lies in its `logs/`. */
export async function findVolumeRoot(fileSystem: FileSystem, path: string): Promise<string | undefined> {
  for (let root = path; root !== dirname(root); root = dirname(root)) {
    if (root !== path && relative(root, path).split(sep)[0] !== LOGS_DIRECTORY) continue;
    const names = await fileSystem.readdir(root).catch(() => []);
    if (names.some((name) => /^volume-.+\.json$/.test(name))) return root;
  }
  return undefined;
}

/** Includes the partitions at or below `path`. @throws StorageError corrupt, format; or a file system error */
export async function viewVolume(fileSystem: FileSystem, root: string, path: string): Promise<VolumeView> {
  const logs = join(root, LOGS_DIRECTORY);
  const manifests = new Map<string, EpochManifest | undefined>();
  for (const topicId of await fileSystem.readdir(logs)) {
    for (const name of await fileSystem.readdir(join(logs, topicId))) {
      const directory = join(logs, topicId, name);
      if (/^\d+$/.test(name) && (directory + sep).startsWith(path + sep))
        manifests.set(directory, await currentManifest(fileSystem, directory));
    }
  }
  const partitions = new Map(Array.from(manifests, ([directory, manifest]) => [directory, manifest?.topic]));
  return { fileSystem: throughManifests(fileSystem, manifests), partitions };
}

async function currentManifest(
  fileSystem: FileSystem,
  directory: string,
): Promise<EpochManifest | undefined> {
  const names = await fileSystem.readdir(directory);
  const activeEpoch = await findActiveEpoch(fileSystem, directory, names);
  const epoch = activeEpoch === NO_EPOCH ? manifestEpochs(names)[0] : activeEpoch;
  return epoch === undefined ? undefined : readEpochManifest(fileSystem, directory, epoch);
}

function throughManifests(
  fileSystem: FileSystem,
  manifests: ReadonlyMap<string, EpochManifest | undefined>,
): FileSystem {
  const locate = (path: string): [path: string, stored: StoredFile] => {
    const files = manifests.get(dirname(path))?.files;
    const stored = files === undefined ? { file: basename(path) } : files.get(basename(path));
    if (stored === undefined) throw notListed(path);
    return [join(dirname(path), stored.file), stored];
  };
  const refuse = () => Promise.reject(new Error('the offline view of a shared volume is read-only'));
  return {
    ...fileSystem,
    readdir: async (path) => [...(manifests.get(path)?.files.keys() ?? (await fileSystem.readdir(path)))],
    stat: async (path) => {
      const [storedPath, stored] = locate(path);
      return validStatus(await fileSystem.stat(storedPath), stored);
    },
    open: async (path) => {
      const [storedPath, stored] = locate(path);
      const file = await fileSystem.open(storedPath, 'read');
      return {
        read: validReader(file, stored),
        write: refuse,
        datasync: refuse,
        truncate: refuse,
        close: () => file.close(),
      };
    },
    rename: refuse,
    unlink: refuse,
  };
}
