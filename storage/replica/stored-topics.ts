// Reads a stopped node's `topics/` directory, wherever it is, without opening a store.
import { join } from 'node:path';
import { mapConcurrently } from '../base/concurrently.ts';
import { errorCodeOf } from '../errors.ts';
import { TOPICS_DIRECTORY } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { readTopicId } from '../files/topic-directories.ts';
import { TopicLayout } from '../files/topic-layout.ts';
import { StoredPlacement } from '../log-dirs/stored-placement.ts';
import { highestLeaderEpoch, scanLogDirectory } from '../recovery/recovery.ts';

const CONCURRENT_FLUSHES_MAX = 4;

export class StoredTopics {
  readonly path: string;
  readonly #fileSystem: FileSystem;
  readonly #names: readonly string[];
  readonly #layout: TopicLayout;
  readonly #placement: StoredPlacement;
  /** The same view of each pool volume, by its root. */
  readonly #pool = new Map<string, StoredTopics>();

  private constructor(
    fileSystem: FileSystem,
    path: string,
    names: readonly string[],
    placement: StoredPlacement,
  ) {
    this.#placement = placement;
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
    const placement = await StoredPlacement.read(fileSystem, parent);
    const topics = new StoredTopics(
      fileSystem,
      path,
      exists ? await fileSystem.readdir(path) : [],
      placement,
    );
    for (const root of placement.roots.values())
      if (root !== parent) topics.#pool.set(root, await StoredTopics.open(fileSystem, root));
    return topics;
  }

  get hasPooledPartitions(): boolean {
    return !this.#placement.file.isUnused;
  }

  get isEmpty(): boolean {
    return this.#names.length === 0;
  }

  /** Lists the partition directories of every topic that has a valid ID. */
  async partitions(): Promise<{ topicId: string; partition: number }[]> {
    const { file } = this.#placement;
    const found = file.placements.map(({ topicId, partition }) => ({ topicId, partition }));
    for (const name of this.#names) {
      const directory = join(this.path, name);
      if (!(await this.#fileSystem.stat(directory)).isDirectory) continue;
      const topicId = await readTopicId(this.#fileSystem, directory);
      if (topicId === undefined) continue;
      for (const entry of await this.#fileSystem.readdir(directory))
        if (/^\d+$/.test(entry) && !file.placementOf({ topicId, partition: Number(entry) }))
          found.push({ topicId, partition: Number(entry) });
    }
    return found;
  }

  /** The highest leader epoch in a log's files. Undefined if the log is missing. @throws StorageError offline */
  async leaderEpochOf(topic: string, topicId: string, partition: number): Promise<number | undefined> {
    const fileSystem = this.#fileSystem;
    const pooled = this.#pool.get(this.#placement.requireRootOf({ topicId, partition }));
    if (pooled !== undefined) return pooled.leaderEpochOf(topic, topicId, partition);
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
