// The directory that all nodes of a shared-volume cluster mount, and the file system through which their logs use it.
import { basename, dirname, join, sep } from 'node:path';
import { assert } from '../base/assert.ts';
import type { Logger } from '../base/environment.ts';
import { threadPoolSize } from '../base/thread-pool.ts';
import { errorCodeOf, StorageError } from '../errors.ts';
import { TOPIC_FILE, TOPICS_DIRECTORY } from '../files/file-names.ts';
import { type FileSystem, nodeFileSystem } from '../files/file-system.ts';
import { checkFormatVersion } from '../files/manifest.ts';
import {
  asFields,
  makeDirectory,
  readJsonFile,
  removeIfExists,
  writeJsonFile,
} from '../files/metadata-file.ts';
import { readTopicId } from '../files/topic-directories.ts';
import { DEFAULT_LOG_DIR } from '../log-dirs/log-dir.ts';
import { DelegationGuard } from './delegations.ts';
import { EpochDirectory, epochEnded } from './epoch-directory.ts';
import { VOLUME_FORMAT_VERSION } from './epoch-manifest.ts';
import { type CopyObserver, copyFiles, progressDirectoryOf } from './file-copy.ts';
import { inherit, inheritanceOf, namesBefore, type Succession } from './inheritance.ts';
import { LOGS_DIRECTORY, markerFileName } from './names.ts';

/** Attempts to remove a directory that other nodes are removing too. */
const REMOVAL_ATTEMPTS_MAX = 100;

interface PartitionDirectory {
  readonly topicId: string;
  readonly partition: number;
  /** Rises with each move between pool volumes. Default 0. */
  readonly generation?: number;
}

interface Takeover extends Succession, PartitionDirectory {
  readonly topic: string;
}

interface MoveTarget extends CopyObserver {
  readonly volume: SharedVolume;
  readonly generation: number;
}

export class SharedVolume {
  readonly directory: string;
  readonly #logsDirectory: string;
  readonly #log: Logger;
  readonly #fileSystem: FileSystem;
  readonly #guard: DelegationGuard;
  /** By {@link EpochDirectory.path}; at most one per partition. */
  readonly #epochs: Map<string, EpochDirectory>;
  /** The pool volumes that the cluster has marked, by name. Only the volume at `cluster.shared_dir` has any. */
  readonly #pool = new Map<string, SharedVolume>();

  /** @param main the volume at `cluster.shared_dir`, if this is a pool volume */
  constructor(directory: string, log: Logger, fileSystem = nodeFileSystem, main?: SharedVolume) {
    this.directory = directory;
    this.#logsDirectory = join(directory, LOGS_DIRECTORY);
    this.#log = log;
    this.#fileSystem = fileSystem;
    this.#guard = main ? main.#guard : new DelegationGuard(fileSystem, threadPoolSize());
    this.#epochs = main ? main.#epochs : new Map();
  }

  poolVolume(directory: string): SharedVolume {
    return new SharedVolume(directory, this.#log, this.#fileSystem, this);
  }

  addToPool(name: string, volume: SharedVolume): void {
    this.#pool.set(name, volume);
  }

  removeFromPool(name: string): void {
    this.#pool.delete(name);
  }

  get poolNames(): string[] {
    return [...this.#pool.keys()];
  }

  /** @throws StorageError offline */
  named(name: string): SharedVolume {
    const volume = name === DEFAULT_LOG_DIR ? this : this.#pool.get(name);
    if (volume === undefined) throw new StorageError('offline', `volume "${name}" is offline`);
    return volume;
  }

  /** Allows only what other nodes leave while they mark the volume. @throws StorageError offline */
  async requireUnused(): Promise<void> {
    const names = await this.#fileSystem.readdir(this.directory).catch((error: unknown) => {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
      throw new StorageError('offline', `${this.directory} does not exist; mount the volume and create it`);
    });
    if (names.some((name) => !/^(?:lost\+found|logs|volume-.+|\..+)$/.test(name)) || (await this.hasLogs()))
      throw new StorageError(
        'offline',
        `${this.directory} is not empty; a new volume needs an empty directory`,
      );
  }

  get fileSystem(): FileSystem {
    return this.#fileSystem;
  }

  /** A marker distinguishes the cluster's volume from any other directory, such as an empty mount point. */
  async writeMarker(volumeId: string, clusterId: string): Promise<void> {
    await makeDirectory(this.#fileSystem, this.#logsDirectory, 0o700);
    await this.#fileSystem.syncDirectory(this.directory);
    await writeJsonFile(this.#fileSystem, this.#markerPath(volumeId), {
      formatVersion: VOLUME_FORMAT_VERSION,
      clusterId,
    });
  }

  removeMarker(volumeId: string): Promise<void> {
    return removeIfExists(this.#fileSystem, this.#markerPath(volumeId));
  }

  /** Also detects the type of the file system. @throws StorageError data-directory, format */
  async checkMarker(volumeId: string, setting = 'cluster.shared_dir'): Promise<void> {
    const path = this.#markerPath(volumeId);
    const fields = asFields(await readJsonFile(this.#fileSystem, path));
    if (fields === undefined)
      throw new StorageError(
        'data-directory',
        `${path} is missing or corrupt; mount the volume that the cluster's other nodes use at ${setting}`,
      );
    checkFormatVersion(fields['formatVersion'], path, VOLUME_FORMAT_VERSION);
    this.#guard.isNfs ||= (await this.#fileSystem.isNfs?.(this.directory)) ?? false;
  }

  /** Whether a cluster has stored logs on the volume. */
  async hasLogs(): Promise<boolean> {
    if (!(await this.#fileSystem.readdir(this.directory)).includes(LOGS_DIRECTORY)) return false;
    return (await this.#fileSystem.readdir(this.#logsDirectory)).length > 0;
  }

  /** Adopts a single node's `topics/` that was moved onto the volume. Several nodes may do so at once. */
  async adoptTopics(): Promise<void> {
    const fileSystem = this.#fileSystem;
    if (!(await fileSystem.readdir(this.directory)).includes(TOPICS_DIRECTORY)) return;
    const root = join(this.directory, TOPICS_DIRECTORY);
    for (const name of await fileSystem.readdir(root)) {
      const source = join(root, name);
      try {
        const topicId = await readTopicId(fileSystem, source);
        if (topicId !== undefined) await fileSystem.rename(source, this.#topicDirectory(topicId));
        else if ((await fileSystem.readdir(source)).length > 0)
          throw new StorageError(
            'data-directory',
            `${source} has no valid ${TOPIC_FILE}; restore that file, or move the directory away`,
          );
      } catch (error) {
        // Another node was first, or the entry is a stray file.
        if (!['ENOENT', 'ENOTDIR'].includes(errorCodeOf(error) ?? '')) throw error;
      }
    }
    await fileSystem.syncDirectory(this.#logsDirectory);
    await fileSystem.syncDirectory(root);
  }

  /**
   * Fences the partition's previous leader. Pass the result to {@link release} in the end.
   * @param move copies the inherited files there, and continues the log in that directory
   */
  async takeOver(takeover: Takeover, move?: MoveTarget): Promise<EpochDirectory> {
    const { topic, leaderEpoch: epoch } = takeover;
    const [fileSystem, guard] = [this.#fileSystem, this.#guard];
    const source = this.#partitionDirectory(takeover);
    const directory = move
      ? move.volume.#partitionDirectory({ ...takeover, generation: move.generation })
      : source;
    let inheritance = await inherit(fileSystem, guard.takeovers, source, takeover);
    if (move !== undefined) {
      const files = Array.from(inheritance.files.values(), ({ file, bytes }) => ({ file, bytes: bytes! })); // all measured
      const { onProgress } = move;
      await copyFiles({
        fileSystem,
        opener: guard.takeovers,
        source,
        target: directory,
        files,
        isLive: false,
        onProgress,
      });
      inheritance = inheritanceOf(inheritance.files, await namesBefore(fileSystem, directory, epoch));
      await this.#removeTree(progressDirectoryOf(directory));
    }
    const opened = new EpochDirectory(
      { fileSystem, guard, log: this.#log, directory, topic, epoch },
      inheritance,
    );
    this.#epochs.set(opened.path, opened);
    return opened;
  }

  release(directory: EpochDirectory): Promise<void> {
    return directory.close().finally(() => this.#epochs.delete(directory.path));
  }

  /** See {@link EpochDirectory.link}. Both paths are in the directory of an open log. */
  link(from: string, to: string): void {
    this.#epochAt(dirname(from)).link(basename(from), basename(to));
  }

  /** See {@link EpochDirectory.cleanedUp}. @param directory the directory of a log, which may have closed */
  async cleanedUp(directory: string): Promise<void> {
    await this.#epochs.get(directory)?.cleanedUp();
  }

  /** Every node calls this after closing the topic's logs, which also removes whatever a delayed leader created. */
  async deleteTopic(topicId: string): Promise<void> {
    await this.#removeTree(this.#topicDirectory(topicId));
    for (const name of await this.#fileSystem.readdir(this.#logsDirectory)) {
      if (name.startsWith(`${topicId}.`)) await this.#removeTree(join(this.#logsDirectory, name));
    }
    await this.#fileSystem.syncDirectory(this.#logsDirectory);
  }

  /** Copies the start of some files of an open log to this volume. @param lengths by the names that the log uses */
  copyFrom(
    open: EpochDirectory,
    to: PartitionDirectory,
    lengths: ReadonlyMap<string, number>,
    { onProgress }: CopyObserver,
  ): Promise<void> {
    const [fileSystem, opener, target] = [
      this.#fileSystem,
      this.#guard.takeovers,
      this.#partitionDirectory(to),
    ];
    return copyFiles({
      fileSystem,
      opener,
      ...open.storedPrefixes(lengths),
      target,
      isLive: true,
      onProgress,
    });
  }

  /** Deletes a directory that a partition has left, or that a cancelled move was filling. */
  async deletePartition(name: PartitionDirectory): Promise<void> {
    const directory = this.#partitionDirectory(name);
    for (const path of [progressDirectoryOf(directory), directory]) await this.#removeTree(path);
    await this.#fileSystem.syncDirectory(dirname(directory)).catch((error: unknown) => {
      if (errorCodeOf(error) !== 'ENOENT') throw error;
    });
  }

  async #removeTree(path: string): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#fileSystem.removeTree(path);
      } catch (error) {
        const isConcurrent = ['ENOENT', 'ENOTEMPTY', 'ESTALE'].includes(errorCodeOf(error) ?? '');
        if (!isConcurrent || attempt === REMOVAL_ATTEMPTS_MAX) throw error;
      }
    }
  }

  /** Adds the epoch directories to a node's file system. Free space is the volume's, and nothing is preallocated. */
  mountIn(local: FileSystem): FileSystem {
    const isShared = (path: string) =>
      [this, ...this.#pool.values()].some((volume) => path.startsWith(volume.#logsDirectory + sep));
    const parentOf = (path: string) => this.#epochAt(dirname(path));
    return {
      open: async (path, mode, synchronous) => {
        if (!isShared(path)) return local.open(path, mode, synchronous);
        return mode === 'create'
          ? parentOf(path).create(basename(path))
          : parentOf(path).open(basename(path));
      },
      readdir: async (path) => (isShared(path) ? this.#epochAt(path).names() : local.readdir(path)),
      stat: async (path) => (isShared(path) ? parentOf(path).stat(basename(path)) : local.stat(path)),
      rename: async (from, to) =>
        isShared(from) ? parentOf(from).rename(basename(from), basename(to)) : local.rename(from, to),
      unlink: async (path) => (isShared(path) ? parentOf(path).unlink(basename(path)) : local.unlink(path)),
      syncDirectory: async (path) =>
        isShared(path) ? this.#epochAt(path).sync() : local.syncDirectory(path),
      mkdir: (path, mode) => local.mkdir(path, mode),
      removeTree: (path) => local.removeTree(path),
      checkWritable: (path) => local.checkWritable(path),
      freeBytes: () => this.#fileSystem.freeBytes(this.directory),
      totalBytes: () => this.#fileSystem.totalBytes(this.directory),
      overwritesInPlace: async () => false,
    };
  }

  #epochAt(path: string): EpochDirectory {
    const directory = this.#epochs.get(path);
    if (directory === undefined) throw epochEnded(path);
    return directory;
  }

  #topicDirectory(topicId: string): string {
    assert(/^[\w-]+$/.test(topicId), `"${topicId}" is a valid topic id`);
    return join(this.#logsDirectory, topicId);
  }

  #partitionDirectory({ topicId, partition, generation = 0 }: PartitionDirectory): string {
    return join(
      this.#topicDirectory(topicId) + (generation === 0 ? '' : `.${generation}`),
      String(partition),
    );
  }

  #markerPath(volumeId: string): string {
    return join(this.directory, markerFileName(volumeId));
  }
}
