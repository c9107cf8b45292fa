// Creates and deletes topic directories. `topic.json` holds the topic id, which distinguishes incarnations of the same
// name. Deletion is an atomic rename followed by background removal, so a crash never leaves a partial topic.
import { join } from 'node:path';
import { assert } from '../base/assert.ts';
import { CoalescedWork } from '../base/coalesced-work.ts';
import type { Logger } from '../base/environment.ts';
import { Semaphore } from '../base/semaphore.ts';
import { errorCodeOf, ignoreMissing } from '../errors.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { RENAMES_MAX } from '../limits.ts';
import {
  DELETED_DIRECTORY,
  QUARANTINE_DIRECTORY,
  TOPIC_FILE,
  TOPICS_DIRECTORY,
  topicOfDirectoryName,
} from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { checkFormatVersion } from './manifest.ts';
import { asFields, makeDirectory, readJsonFile, writeJsonFile } from './metadata-file.ts';
import { TopicLayout } from './topic-layout.ts';

export class TopicDirectories {
  readonly #fileSystem: FileSystem;
  readonly #dataDirectory: string;
  readonly #log: Logger;
  readonly #layout: TopicLayout;
  /** Directory creations by topic id, so that all partitions of a topic wait for the same one. */
  readonly #creations = new Map<string, Promise<void>>();
  /** Concurrent topic creations and deletions share directory syncs. */
  readonly #topicsSync: CoalescedWork;
  readonly #deletedSync: CoalescedWork;
  /** Keeps renames from saturating libuv's four threads. */
  readonly #renames = new Semaphore(RENAMES_MAX);
  /** Lookups in flight by topic id, shared by the topic's partitions. */
  readonly #lookups = new Map<string, Promise<boolean>>();
  #removalQueue: Promise<void> = Promise.resolve();
  #nameSuffix = 0;

  constructor(fileSystem: FileSystem, dataDirectory: string, log: Logger) {
    this.#fileSystem = fileSystem;
    this.#dataDirectory = dataDirectory;
    this.#log = log;
    this.#layout = new TopicLayout(join(dataDirectory, TOPICS_DIRECTORY));
    this.#topicsSync = new CoalescedWork(() =>
      fileSystem.syncDirectory(join(dataDirectory, TOPICS_DIRECTORY)),
    );
    this.#deletedSync = new CoalescedWork(() =>
      fileSystem.syncDirectory(join(dataDirectory, DELETED_DIRECTORY)),
    );
  }

  /** Creates the top-level directories and resumes interrupted deletions. */
  async open(): Promise<void> {
    for (const name of [TOPICS_DIRECTORY, DELETED_DIRECTORY]) {
      await makeDirectory(this.#fileSystem, join(this.#dataDirectory, name));
    }
    const deletedDirectory = join(this.#dataDirectory, DELETED_DIRECTORY);
    // A killed process may have left directory entries unsynced. Make them durable before relying on them.
    const directories = [this.#dataDirectory, join(this.#dataDirectory, TOPICS_DIRECTORY), deletedDirectory];
    await Promise.all(directories.map((directory) => this.#fileSystem.syncDirectory(directory)));
    this.#layout.load(await this.#fileSystem.readdir(join(this.#dataDirectory, TOPICS_DIRECTORY)));
    for (const name of await this.#fileSystem.readdir(deletedDirectory))
      this.#removeInBackground(join(deletedDirectory, name));
  }

  names(): Promise<readonly string[]> {
    return listTopicDirectories(this.#fileSystem, this.#dataDirectory);
  }

  /** The partition's directory. For a new topic the path is only reserved once {@link ensure} is called. */
  partitionDirectory(topic: string, partition: number): string {
    return join(this.#layout.pathOf(topic), String(partition));
  }

  /** Creates the topic's directory if necessary. A directory with another topic id is quarantined. */
  async ensure(topic: string, topicId: string): Promise<void> {
    assertName(topic);
    let creation = this.#creations.get(topicId);
    if (creation === undefined) {
      creation = this.#create(topic, topicId);
      this.#creations.set(topicId, creation);
      creation.catch(() => this.#creations.delete(topicId));
    }
    await creation;
  }

  /** Whether the directory exists and does not belong to another topic id. */
  async has(topic: string, topicId: string): Promise<boolean> {
    assertName(topic);
    return this.#lookups.getOrInsertComputed(topicId, () =>
      this.#lookUp(topic, topicId).finally(() => this.#lookups.delete(topicId)),
    );
  }

  async #lookUp(topic: string, topicId: string): Promise<boolean> {
    if (!this.#layout.has(topic)) return false;
    const directory = this.#layout.pathOf(topic);
    const id = await readTopicId(this.#fileSystem, directory);
    return id === undefined ? await this.#exists(directory) : id === topicId;
  }

  /** Deletes the topic's directory, unless it belongs to another topic id. Resolves once the deletion is durable. */
  async delete(topic: string, topicId: string): Promise<void> {
    this.#creations.delete(topicId);
    const deletedPath = await this.#renames.run(async () =>
      (await this.has(topic, topicId)) ? this.#moveToDeleted(topic, topicId) : undefined,
    );
    // Sync even if nothing was moved: an earlier attempt may have failed at this point.
    await this.#topicsSync.run();
    await this.#deletedSync.run();
    if (deletedPath !== undefined) this.#removeInBackground(deletedPath);
    if (!(await this.#exists(this.#layout.pathOf(topic)))) this.#layout.release(topic, topicId);
  }

  /** Returns the new path. The default name may be taken if a crash persisted only half of a rename. */
  async #moveToDeleted(topic: string, topicId: string): Promise<string> {
    for (let name = topicId; ; name = `${topicId}-${++this.#nameSuffix}`) {
      const deletedPath = join(this.#dataDirectory, DELETED_DIRECTORY, name);
      try {
        await this.#fileSystem.rename(this.#layout.pathOf(topic), deletedPath);
        return deletedPath;
      } catch (error) {
        const code = errorCodeOf(error);
        if (code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error;
      }
    }
  }

  /** Waits for background removals. */
  settled(): Promise<void> {
    return this.#removalQueue;
  }

  async #create(topic: string, topicId: string): Promise<void> {
    this.#layout.reserve(topic, topicId);
    const directory = this.#layout.pathOf(topic);
    if (!(await makeDirectory(this.#fileSystem, directory))) {
      const id = await readTopicId(this.#fileSystem, directory);
      if (id === topicId) return;
      if (id !== undefined) {
        await this.#quarantine(topic, id, directory);
        await this.#fileSystem.mkdir(directory);
      } else {
        await this.#adopt(topic, topicId, directory);
      }
    }
    // Sync first, so that the presence of topic.json implies a durable directory.
    await this.#topicsSync.run();
    await writeJsonFile(this.#fileSystem, join(directory, TOPIC_FILE), {
      formatVersion: FORMAT_VERSION,
      topicId,
    });
  }

  /**
   * Accepts a directory without a topic id. If it is empty, its creation was interrupted. Otherwise the id was lost to
   * corruption, since it is durable before the first partition and deletion renames the whole directory.
   */
  async #adopt(topic: string, topicId: string, directory: string): Promise<void> {
    const partitions = await this.#countPartitions(directory);
    if (partitions > 0) this.#log.warn('topic.id-made-anew', { topic, topicId, partitions, path: directory });
  }

  async #exists(directory: string): Promise<boolean> {
    try {
      return (await this.#fileSystem.stat(directory)).isDirectory;
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return false;
      throw error;
    }
  }

  async #countPartitions(directory: string): Promise<number> {
    return (await this.#fileSystem.readdir(directory)).filter((name) => /^[0-9]+$/.test(name)).length;
  }

  async #quarantine(topic: string, topicId: string, directory: string): Promise<void> {
    const quarantine = join(this.#dataDirectory, QUARANTINE_DIRECTORY);
    await makeDirectory(this.#fileSystem, quarantine);
    const existingNames = new Set(await this.#fileSystem.readdir(quarantine));
    let name = topicId;
    while (existingNames.has(name)) name = `${topicId}-${++this.#nameSuffix}`;
    await this.#fileSystem.rename(directory, join(quarantine, name));
    await this.#fileSystem.syncDirectory(join(this.#dataDirectory, TOPICS_DIRECTORY));
    await this.#fileSystem.syncDirectory(quarantine);
    await this.#fileSystem.syncDirectory(this.#dataDirectory);
    this.#log.warn('topic.set-aside', { topic, topicId, path: join(quarantine, name) });
  }

  /** Removals are sequential, so that mass deletion does not starve other I/O. */
  #removeInBackground(path: string): void {
    this.#removalQueue = this.#removalQueue
      .then(() => this.#fileSystem.removeTree(path))
      .catch((error: unknown) => {
        // Retried at the next start.
        this.#log.warn('topic.not-removed', { path, error, code: errorCodeOf(error) });
      });
  }
}

/** The names of the topics that have a directory. */
export async function listTopicDirectories(fileSystem: FileSystem, dataDirectory: string): Promise<string[]> {
  const names = await fileSystem.readdir(join(dataDirectory, TOPICS_DIRECTORY)).catch(ignoreMissing);
  return (names ?? []).map(topicOfDirectoryName);
}

/** Returns undefined if the directory's `topic.json` is missing or corrupt. @throws StorageError format */
export async function readTopicId(fileSystem: FileSystem, directory: string): Promise<string | undefined> {
  const path = join(directory, TOPIC_FILE);
  const fields = asFields(await readJsonFile(fileSystem, path));
  checkFormatVersion(fields?.['formatVersion'], path);
  const topicId = fields?.['topicId'];
  return typeof topicId === 'string' ? topicId : undefined;
}

/** Guards against path traversal. The hub has already validated the name. */
function assertName(topic: string): void {
  assert(
    /^[A-Za-z0-9._-]{1,249}$/.test(topic) && topic !== '.' && topic !== '..',
    `"${topic}" is a valid topic name`,
  );
}
