// Places the partitions of a single node or of a node's replicas in log directories, and deletes their former copies.
//
// A partition's directory on a pool volume is durable before `volumes.json` names it, and is deleted only after the file
// has stopped naming it. A named directory that is missing is therefore an error, and is not created empty.
import { dirname } from 'node:path';
import { KeyedMutex } from '../base/keyed-mutex.ts';
import { errorCodeOf } from '../errors.ts';
import type { FormatFeatures } from '../files/format-features.ts';
import { makeDirectory } from '../files/metadata-file.ts';
import type { TopicDirectories } from '../files/topic-directories.ts';
import { LocalRoots, type LocalRootsOptions } from './local-roots.ts';
import { DEFAULT_LOG_DIR, missingDirectory } from './log-dir.ts';
import type { LogDirs } from './log-dirs.ts';
import type { Leftover, PartitionKey, PartitionName, PlacementFile } from './placement-file.ts';

interface LocalPlacementOptions extends LocalRootsOptions {
  readonly dirs: LogDirs;
  readonly features: FormatFeatures;
}

interface OpeningPartition extends PartitionName {
  readonly logId: number;
  readonly config: { readonly volumes?: readonly string[] };
  readonly internal?: boolean;
  readonly replica?: object;
}

export class LocalPlacement {
  readonly file: PlacementFile;
  readonly #options: LocalPlacementOptions;
  readonly #roots: LocalRoots;
  /** By volume. */
  readonly #sweeps = new KeyedMutex();
  readonly #backgroundSweeps = new Set<Promise<void>>();
  #replicaCount = 0;
  #isClosed = false;

  constructor(options: LocalPlacementOptions) {
    this.file = options.file;
    this.#options = options;
    this.#roots = new LocalRoots(options);
  }

  /** The data directory's entries must be durable. */
  async open(): Promise<void> {
    const { dirs, features } = this.#options;
    if (!this.file.isUnused) await features.require('volumes');
    for (const { name } of this.file.volumes) {
      if (dirs.get(name) === undefined && !this.#roots.holdsPartitions(name)) await this.#roots.forget(name);
    }
    await dirs.start(this.#roots);
    this.sweepInBackground();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#backgroundSweeps);
    await this.#roots.close();
  }

  /** The topic directories of a volume. @throws StorageError offline */
  topicsOn(volume: string): TopicDirectories {
    this.#options.dirs.online(volume);
    return this.#roots.topicsOf(volume);
  }

  /** @throws StorageError offline */
  directoryOf(name: PartitionName, volume = this.file.volumeOf(name)): string {
    return this.topicsOn(volume).partitionDirectory(name.topic, name.partition);
  }

  /** The path of the log directory that holds a partition. @throws StorageError offline, also if its files are missing */
  async rootOf(partition: PartitionKey): Promise<string> {
    const volume = this.file.volumeOf(partition);
    if (volume === DEFAULT_LOG_DIR) return this.#options.dataDirectory;
    await this.#requireDirectory(this.file.placementOf(partition)!);
    return this.#options.dirs.online(volume).config.path;
  }

  /** @throws StorageError offline, or a file system error */
  async exists(name: PartitionName): Promise<boolean> {
    const { dirs, fileSystem } = this.#options;
    const volume = this.file.volumeOf(name);
    if (volume !== DEFAULT_LOG_DIR) await dirs.verified(volume);
    if (!(await this.topicsOn(volume).has(name.topic, name.topicId))) return false;
    try {
      return (await fileSystem.stat(this.directoryOf(name))).isDirectory;
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return false;
      throw error;
    }
  }

  /** Whether {@link prepare} must precede the opening of a log. Always false on a node that has never had a pool. */
  concerns({ config }: OpeningPartition): boolean {
    return !this.file.isUnused || Boolean(config.volumes?.length) || this.#options.dirs.list().length > 1;
  }

  /** Checks the directory of an existing partition, or chooses one for a new partition. */
  async prepare(partition: OpeningPartition): Promise<void> {
    const { dirs, features, mainTopics } = this.#options;
    const { topic, topicId, internal, config, replica, logId } = partition;
    const isPlaced = this.file.placementOf(partition) !== undefined;
    if (!isPlaced) await this.sweep(DEFAULT_LOG_DIR, partition);
    if (await this.exists(partition)) return this.file.save();
    if (isPlaced) {
      // A replica reports the loss to the cluster, and copies the records from its leader.
      if (replica !== undefined) return this.file.save();
      throw missingDirectory(this.directoryOf(partition));
    }
    if (internal) return this.file.save();
    const candidates = dirs.candidates(config.volumes ?? []);
    // A node holds only some of a cluster's partitions, whose log IDs may all leave the same remainder.
    const position = replica === undefined ? logId : this.#replicaCount++;
    const volume = candidates[position % candidates.length]!.config.name;
    if (volume === DEFAULT_LOG_DIR) return this.file.save();
    await features.require('volumes');
    // The data directory lists every topic, so that the loss of the metadata is noticed.
    await mainTopics.ensure(topic, topicId);
    await this.sweep(volume, partition);
    await this.createDirectory(partition, volume);
    this.file.place(partition, volume);
    await this.file.save();
  }

  /** Durably creates a partition's directory on a volume, unless it exists, and returns its path. */
  async createDirectory(name: PartitionName, volume: string): Promise<string> {
    const { dirs, fileSystem } = this.#options;
    await dirs.verified(volume);
    await this.topicsOn(volume).ensure(name.topic, name.topicId);
    const directory = this.directoryOf(name, volume);
    await makeDirectory(fileSystem, directory);
    await fileSystem.syncDirectory(dirname(directory));
    return directory;
  }

  /** Gives up all copies of a closed replica that has a placement. An offline volume loses its copy when it returns. */
  async deletePartition(name: PartitionName): Promise<void> {
    const { volume, target } = this.file.placementOf(name)!;
    this.file.place(name, DEFAULT_LOG_DIR);
    this.file.addLeftover(volume, name);
    if (target !== undefined) this.file.addLeftover(target, name);
    await this.file.save();
    this.sweepInBackground();
  }

  /** Deletes a topic from the pool directories. An offline one loses its files when it returns. */
  async deleteTopic(topic: string, topicId: string): Promise<void> {
    const { dirs } = this.#options;
    const placements = this.file.placements.filter((placement) => placement.topicId === topicId);
    const leftovers = this.file.leftovers.filter((leftover) => leftover.topicId === topicId);
    const involved = new Set([
      ...placements.flatMap(({ volume, target }) => [volume, target]),
      ...leftovers.map(({ volume }) => volume),
    ]);
    const deferred: string[] = [];
    for (const { name } of this.file.volumes) {
      const deletion = async () => {
        await dirs.verified(name);
        await this.topicsOn(name).delete(topic, topicId);
      };
      await deletion().catch(() => involved.has(name) && deferred.push(name));
    }
    for (const placement of placements) this.file.place(placement, DEFAULT_LOG_DIR);
    for (const leftover of leftovers) this.file.removeLeftover(leftover);
    for (const volume of deferred) this.file.addLeftover(volume, { topic, topicId });
    await this.file.save();
  }

  /** Deletes the leftovers on a volume that would be mistaken for the partition's files. */
  async sweep(volume: string, { topic, partition }: PartitionName): Promise<void> {
    for (const leftover of this.file.leftovers) {
      if (
        leftover.volume === volume &&
        leftover.topic === topic &&
        (leftover.partition ?? partition) === partition
      )
        await this.#remove(leftover);
    }
  }

  /** Deletes the leftovers on all online volumes. Failures are retried with the next call. */
  sweepInBackground(): void {
    const { dirs, log } = this.#options;
    const sweeping = (async () => {
      for (const leftover of this.file.leftovers) {
        const dir = dirs.get(leftover.volume);
        if (this.#isClosed || dir === undefined || dir.problem !== undefined) continue;
        await this.#remove(leftover).catch((error: unknown) =>
          log.warn('volume.copy-not-removed', { ...leftover, error }),
        );
      }
    })().finally(() => this.#backgroundSweeps.delete(sweeping));
    this.#backgroundSweeps.add(sweeping);
  }

  async #requireDirectory(name: PartitionName): Promise<void> {
    if (!(await this.exists(name))) throw missingDirectory(this.directoryOf(name));
  }

  #remove(leftover: Leftover): Promise<void> {
    const { dirs, fileSystem } = this.#options;
    const { volume, topic, topicId, partition } = leftover;
    return this.#sweeps.run(volume, async () => {
      if (this.file.hasLeftover(leftover)) {
        await this.file.save();
        // While the current copy cannot be reached, this may be the only one.
        const current = partition === undefined ? undefined : this.file.placementOf({ topicId, partition });
        if (current !== undefined) await this.#requireDirectory(current);
        await dirs.verified(volume);
        const topics = this.topicsOn(volume);
        if (partition === undefined) await topics.delete(topic, topicId);
        else if (await topics.has(topic, topicId)) {
          const directory = topics.partitionDirectory(topic, partition);
          await fileSystem.removeTree(directory);
          await fileSystem.syncDirectory(dirname(directory));
        }
        this.file.removeLeftover(leftover);
      }
      // A leftover that returned after a crash would delete the directory's next contents.
      await this.file.save();
    });
  }
}
