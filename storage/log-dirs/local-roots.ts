// Attaches the pool directories on a node's own disks. Each has the `topics/` and `deleted/` of a data directory.
import { join } from 'node:path';
import type { Logger, Random } from '../base/environment.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import type { NodeIdentity } from '../files/data-directory.ts';
import { LOG_DIR_IDENTITY_FILE, TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { repairCommand } from '../files/metadata-file.ts';
import { TopicDirectories } from '../files/topic-directories.ts';
import type { DirectoryLock } from '../leveldb/directory-lock.ts';
import {
  foreignVolume,
  type LogDirIdentity,
  readIntactIdentity,
  readLogDirIdentity,
  requireVolume,
  writeLogDirIdentity,
} from './identity-file.ts';
import { DEFAULT_LOG_DIR, type LogDirConfig, type LogDirIdentities } from './log-dir.ts';
import type { KnownVolume, PlacementFile } from './placement-file.ts';
import { holdsPlacedPartitions } from './placement-rebuild.ts';

/** Left by a new file system, and by an interrupted first write. */
const IGNORED_ENTRIES = ['lost+found', `${LOG_DIR_IDENTITY_FILE}.new`];

export interface LocalRootsOptions {
  readonly fileSystem: FileSystem;
  readonly dataDirectory: string;
  readonly mainTopics: TopicDirectories;
  readonly identity: NodeIdentity;
  readonly file: PlacementFile;
  readonly random: Random;
  readonly log: Logger;
  /** Keeps out a hub that runs on a copy of the data directory. */
  readonly lock: ((directory: string) => Promise<DirectoryLock>) | undefined;
}

interface Root {
  readonly topics: TopicDirectories;
  readonly lock: DirectoryLock | undefined;
}

export class LocalRoots implements LogDirIdentities {
  readonly #options: LocalRootsOptions;
  readonly #roots = new Map<string, Root>();

  constructor(options: LocalRootsOptions) {
    this.#options = options;
  }

  /** The directory must be online. */
  topicsOf(name: string): TopicDirectories {
    return name === DEFAULT_LOG_DIR ? this.#options.mainTopics : this.#roots.get(name)!.topics;
  }

  async attach(config: LogDirConfig): Promise<void> {
    const { fileSystem, file, log, dataDirectory, identity: node } = this.#options;
    const { name, path } = config;
    const known = file.volume(name);
    const identity = await (known ? this.#identify({ ...known, path }) : this.#claim(config));
    await this.#release(name);
    const topics = new TopicDirectories(fileSystem, path, log);
    this.#roots.set(name, { topics, lock: await this.#options.lock?.(path) });
    // The disk ID changes when a lost `node.json` is replaced.
    if (identity.dataDirectory !== dataDirectory || identity.diskId !== node.diskId)
      await writeLogDirIdentity(fileSystem, path, { ...identity, dataDirectory, diskId: node.diskId });
    // This also makes an identity file durable that a killed process wrote.
    await topics.open();
    if (known?.path !== path) file.setVolume(name, { name, volumeId: identity.volumeId, path });
    await file.save();
  }

  async verify({ name, path }: LogDirConfig): Promise<void> {
    await requireVolume(this.#options.fileSystem, { ...this.#options.file.volume(name)!, path });
  }

  async forget(name: string): Promise<void> {
    await this.#release(name);
    this.#options.file.setVolume(name, undefined);
    await this.#options.file.save();
  }

  holdsPartitions(name: string): boolean {
    return this.#options.file.placements.some(({ volume, target }) => volume === name || target === name);
  }

  async close(): Promise<void> {
    for (const name of [...this.#roots.keys()]) await this.#release(name);
  }

  async #release(name: string): Promise<void> {
    const root = this.#roots.get(name);
    this.#roots.delete(name);
    await root?.topics.settled();
    await root?.lock?.close();
  }

  /** Writes a lost identity file again if the directory's partitions prove which volume it is. */
  async #identify(volume: KnownVolume): Promise<LogDirIdentity> {
    const { fileSystem, file, log, dataDirectory, identity: node } = this.#options;
    const { name, volumeId, path } = volume;
    if ((await readIntactIdentity(fileSystem, path)) === undefined) {
      if (await holdsPlacedPartitions(fileSystem, dataDirectory, file, volume)) {
        const { nodeId, diskId } = node;
        await writeLogDirIdentity(fileSystem, path, { name, volumeId, nodeId, diskId, dataDirectory });
        log.warn('volume.file-rebuilt', { path: join(path, LOG_DIR_IDENTITY_FILE) });
      } else if ((await fileSystem.readdir(path).catch(() => [] as string[])).includes(TOPICS_DIRECTORY)) {
        const command = repairCommand(dataDirectory, ` --volume ${name}=${path}`);
        throw new StorageError(
          'offline',
          `${join(path, LOG_DIR_IDENTITY_FILE)} is missing or corrupt; if this is the right disk, stop the hub and run ${command}`,
        );
      }
    }
    return requireVolume(fileSystem, volume);
  }

  /** The directory is never created, because its parent may be an empty mount point. */
  async #claim({ name, path }: LogDirConfig): Promise<LogDirIdentity> {
    const { fileSystem, identity: node, dataDirectory, random } = this.#options;
    const entries = await fileSystem.readdir(path).catch((error: unknown) => {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
      throw new StorageError('offline', `${path} does not exist; mount the disk and create the directory`);
    });
    const found = await readLogDirIdentity(fileSystem, path);
    if (found?.diskId === node.diskId) {
      if (found.name === name) return found;
      throw new StorageError(
        'offline',
        `${path} is this node's volume "${found.name}", and a volume cannot be renamed; use that name`,
      );
    }
    if (found?.dataDirectory === dataDirectory)
      throw new StorageError(
        'offline',
        `${path} belongs to the earlier contents of ${dataDirectory}, as after a restore; move its files aside`,
      );
    if (found !== undefined) throw foreignVolume(path, found);
    if (entries.some((entry) => !IGNORED_ENTRIES.includes(entry)))
      throw new StorageError('offline', `${path} is not empty; a new volume needs an empty directory`);
    const identity = {
      name,
      volumeId: random.uuid(),
      nodeId: node.nodeId,
      diskId: node.diskId,
      dataDirectory,
    };
    await writeLogDirIdentity(fileSystem, path, identity);
    return identity;
  }
}
