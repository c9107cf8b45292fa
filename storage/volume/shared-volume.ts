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
import { DelegationGuard } from './delegations.ts';
import { EpochDirectory, epochEnded } from './epoch-directory.ts';
import { VOLUME_FORMAT_VERSION } from './epoch-manifest.ts';
import { inherit, type Succession } from './inheritance.ts';
import { LOGS_DIRECTORY, markerFileName } from './names.ts';

/** Attempts to remove a directory that other nodes are removing too. */
const REMOVAL_ATTEMPTS_MAX = 100;

interface Takeover extends Succession {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
}

export class SharedVolume {
  readonly directory: string;
  readonly #logsDirectory: string;
  readonly #log: Logger;
  readonly #fileSystem: FileSystem;
  readonly #guard: DelegationGuard;
  /** By {@link EpochDirectory.path}; at most one per partition. */
  readonly #epochs = new Map<string, EpochDirectory>();

  constructor(directory: string, log: Logger, fileSystem = nodeFileSystem) {
    this.directory = directory;
    this.#logsDirectory = join(directory, LOGS_DIRECTORY);
    this.#log = log;
    this.#fileSystem = fileSystem;
    this.#guard = new DelegationGuard(fileSystem, threadPoolSize());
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
  async checkMarker(volumeId: string): Promise<void> {
    const path = this.#markerPath(volumeId);
    const fields = asFields(await readJsonFile(this.#fileSystem, path));
    if (fields === undefined)
      throw new StorageError(
        'data-directory',
        `${path} is missing or corrupt; mount the volume that the cluster's other nodes use at cluster.shared_dir`,
      );
    checkFormatVersion(fields['formatVersion'], path, VOLUME_FORMAT_VERSION);
    this.#guard.isNfs = (await this.#fileSystem.isNfs?.(this.directory)) ?? false;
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

  /** Fences the partition's previous leader. Pass the result to {@link release} in the end. */
  async takeOver(takeover: Takeover): Promise<EpochDirectory> {
    const { topic, topicId, partition, leaderEpoch: epoch } = takeover;
    const [fileSystem, guard] = [this.#fileSystem, this.#guard];
    const directory = join(this.#topicDirectory(topicId), String(partition));
    const inheritance = await inherit(fileSystem, guard.takeovers, directory, takeover);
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

  /** Every node calls this after closing the topic's logs, which also removes whatever a delayed leader created. */
  async deleteTopic(topicId: string): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#fileSystem.removeTree(this.#topicDirectory(topicId));
        break;
      } catch (error) {
        const isConcurrent = ['ENOENT', 'ENOTEMPTY', 'ESTALE'].includes(errorCodeOf(error) ?? '');
        if (!isConcurrent || attempt === REMOVAL_ATTEMPTS_MAX) throw error;
      }
    }
    await this.#fileSystem.syncDirectory(this.#logsDirectory);
  }

  /** Adds the epoch directories to a node's file system. Free space is the volume's, and nothing is preallocated. */
  mountIn(local: FileSystem): FileSystem {
    const prefix = this.#logsDirectory + sep;
    const isShared = (path: string) => path.startsWith(prefix);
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

  #markerPath(volumeId: string): string {
    return join(this.directory, markerFileName(volumeId));
  }
}
