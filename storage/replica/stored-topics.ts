// Reads a stopped node's `topics/` directory, wherever it is, without opening a store.
import { join } from 'node:path';
import { mapConcurrently } from '../base/concurrently.ts';
import { errorCodeOf } from '../errors.ts';
import { TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { readTopicId } from '../files/topic-directories.ts';
import { TopicLayout } from '../files/topic-layout.ts';
import { highestLeaderEpoch, scanLogDirectory } from '../recovery/recovery.ts';

const CONCURRENT_FLUSHES_MAX = 4;

export class StoredTopics {
  readonly path: string;
  readonly #fileSystem: FileSystem;
  readonly #names: readonly string[];
  readonly #layout: TopicLayout;

  private constructor(fileSystem: FileSystem, path: string, names: readonly string[]) {
    this.path = path;
    this.#fileSystem = fileSystem;
    this.#names = names;
    this.#layout = new TopicLayout(path);
    this.#layout.load(names);
  }

  /** A missing `topics/` counts as empty. */
  static async open(fileSystem: FileSystem, parent: string): Promise<StoredTopics> {
    const path = join(parent, TOPICS_DIRECTORY);
    const exists = (await fileSystem.readdir(parent)).includes(TOPICS_DIRECTORY);
    return new StoredTopics(fileSystem, path, exists ? await fileSystem.readdir(path) : []);
  }

  get isEmpty(): boolean {
    return this.#names.length === 0;
  }

  /** Lists the partition directories of every topic that has a valid ID. */
  async partitions(): Promise<{ topicId: string; partition: number }[]> {
    const found = [];
    for (const name of this.#names) {
      const directory = join(this.path, name);
      if (!(await this.#fileSystem.stat(directory)).isDirectory) continue;
      const topicId = await readTopicId(this.#fileSystem, directory);
      if (topicId === undefined) continue;
      for (const entry of await this.#fileSystem.readdir(directory))
        if (/^\d+$/.test(entry)) found.push({ topicId, partition: Number(entry) });
    }
    return found;
  }

  /** The highest leader epoch in a log's files. Undefined if the log is missing. */
  async leaderEpochOf(topic: string, topicId: string, partition: number): Promise<number | undefined> {
    const fileSystem = this.#fileSystem;
    const directory = this.#layout.pathOf(topic);
    if ((await readTopicId(fileSystem, directory)) !== topicId) return undefined;
    try {
      return highestLeaderEpoch(await scanLogDirectory({ fileSystem }, join(directory, String(partition))));
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return undefined;
      throw error;
    }
  }

  /** Makes a copied directory durable. Neither `mv` nor `cp` flushes, and recovery trusts the copied checkpoints. */
  async flush(): Promise<void> {
    if (this.isEmpty) return;
    await mapConcurrently(this.#names, CONCURRENT_FLUSHES_MAX, (name) =>
      this.#flushTree(join(this.path, name)),
    );
    await this.#fileSystem.syncDirectory(this.path);
  }

  async #flushTree(path: string): Promise<void> {
    const fileSystem = this.#fileSystem;
    if ((await fileSystem.stat(path)).isDirectory) {
      for (const name of await fileSystem.readdir(path)) await this.#flushTree(join(path, name));
      return fileSystem.syncDirectory(path);
    }
    const file = await fileSystem.open(path, 'write');
    await file.datasync().finally(() => file.close());
  }
}
