// Implements the port's `LogDirs`, and closes and reopens partitions as their volumes go offline and return.

import type {
  Cluster,
  DiskSpace,
  LogDirMove,
  LogDirs,
  LogDirView,
  Logger,
  MoveRefusal,
  Partition,
} from '../../protocols/port/index.ts';
import { CoalescedWork } from '../../storage/base/coalesced-work.ts';
import { mapConcurrently } from '../../storage/base/concurrently.ts';
import {
  DEFAULT_LOG_DIR,
  type LogStore,
  type PartitionHost,
  type PartitionName,
} from '../../storage/index.ts';
import { PARTITION_OPEN_CONCURRENCY } from './limits.ts';
import type { HubPartition } from './partition.ts';
import type { HubTopics } from './topics/topics.ts';

/** Records where partitions are: in the data directory, or in etcd for a shared-volume cluster. */
export interface Placements {
  volumeOf(partition: PartitionName): string;
  moves(): readonly LogDirMove[];
  /** Resolves once the request is durable. */
  requestMove(partition: PartitionName, volume: string): Promise<void>;
  /** Closes the partition's log, and opens it again if its volume is online. */
  reopen(partition: PartitionName): Promise<void>;
}

/** Resumes the recorded moves. Call it once the logs are open. */
export function localPlacements({ placement, mover }: LogStore, host: PartitionHost): Placements {
  mover.start(host);
  return {
    volumeOf: (partition) => placement.file.volumeOf(partition),
    moves: () => mover.list(),
    requestMove: (partition, volume) => mover.request(partition, volume),
    reopen: (partition) => host.whileClosed(partition, async () => {}),
  };
}

/** Returns an error message if a topic may not name these volumes, or if none of them can take its new partitions. */
export function checkVolumes(
  store: LogStore,
  names: readonly string[],
  isPlacing: boolean,
): string | undefined {
  const { logDirs } = store;
  if (names.length === 0) return undefined;
  const unknown = names.find((name) => logDirs.get(name) === undefined);
  if (unknown !== undefined) return unknownVolume(store, unknown);
  try {
    if (isPlacing) logDirs.candidates(names);
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}

function unknownVolume({ logDirs }: LogStore, name: string): string {
  const known = logDirs.list().map(({ config }) => config.name);
  return `volume "${name}" is not configured; the volumes are: ${known.join(', ')}`;
}

interface HubLogDirsOptions {
  readonly store: LogStore;
  readonly topics: HubTopics;
  readonly cluster: Cluster;
  readonly log: Logger;
}

export class HubLogDirs implements LogDirs {
  readonly #options: HubLogDirsOptions;
  /** By volume, so that a hung one does not delay the others. */
  readonly #updates = new Map<string, CoalescedWork>();
  #placements: Placements | undefined;
  #isClosed = false;

  constructor(options: HubLogDirsOptions) {
    this.#options = options;
  }

  /** Call once the logs are open. */
  start(placements: Placements): void {
    const { store } = this.#options;
    this.#placements = placements;
    store.logDirs.onStateChanged = (name) => this.#update(name);
    // A volume may have changed its state during recovery.
    for (const { config } of store.logDirs.list().slice(1)) this.#update(config.name);
  }

  close(): void {
    this.#isClosed = true;
  }

  list(): readonly LogDirView[] {
    const { logDirs } = this.#options.store;
    const hasDefault = logDirs.list().some(({ config }) => config.isDefault);
    const usage = new Map(logDirs.list().map(({ config }) => [config.name, { partitions: 0, logBytes: 0 }]));
    for (const [partition, name] of this.#heldPartitions()) {
      const used = usage.get(name) ?? { partitions: 0, logBytes: 0 };
      usage.set(name, { partitions: used.partitions + 1, logBytes: used.logBytes + partition.diskBytes });
    }
    return Array.from(usage, ([name, used]) => {
      const dir = logDirs.get(name);
      const { path = '', isDefault = false, isCordoned = false, reserveBytes = 0 } = dir?.config ?? {};
      const retentionBytes = dir?.config.retentionBytes;
      const aboveLimitBytes = Math.max(0, used.logBytes - (retentionBytes ?? used.logBytes));
      return {
        name,
        path,
        isDefault: name === DEFAULT_LOG_DIR ? !hasDefault : isDefault,
        isCordoned,
        problem: dir === undefined ? 'it is not in the configuration of this node' : dir.problem,
        reserveBytes,
        isBelowReserve: dir?.disk.isLow === true,
        forecast: dir?.disk.trend.forecast(reserveBytes),
        retentionBytes,
        excessBytes: Math.min(dir?.excessBytes ?? 0, aboveLimitBytes),
        ...used,
      };
    });
  }

  space(name: string): Promise<DiskSpace | undefined> {
    return this.#options.store.logDirs.space(name);
  }

  nameOf(partition: Partition): string | undefined {
    const { cluster } = this.#options;
    if (!cluster.replicasOf(partition.topic, partition.partition).includes(cluster.nodeId)) return undefined;
    return this.#placements?.volumeOf(partition) ?? DEFAULT_LOG_DIR;
  }

  moves(): readonly LogDirMove[] {
    return this.#placements?.moves() ?? [];
  }

  async move(partition: Partition, name: string): Promise<MoveRefusal | undefined> {
    const refusal = this.#checkMove(partition, name);
    if (refusal !== undefined) return refusal;
    try {
      await this.#placements!.requestMove(partition, name); // set before any front end starts
      return undefined;
    } catch (error) {
      return { refused: 'storage', message: error instanceof Error ? error.message : String(error) };
    }
  }

  /** The pool volumes whose partitions reject appends. */
  faults(): string[] {
    const pool = this.#options.store.logDirs.list().slice(1);
    if (pool.every(({ problem, disk }) => problem === undefined && !disk.isLow)) return [];
    return this.list()
      .filter(({ name, partitions }) => name !== DEFAULT_LOG_DIR && partitions > 0)
      .flatMap(({ name, problem, isBelowReserve }) => {
        if (problem !== undefined) return `volume "${name}" is offline: ${problem}`;
        return isBelowReserve ? `volume "${name}" rejects appends: its free space is below the reserve` : [];
      });
  }

  #checkMove(partition: Partition, name: string): MoveRefusal | undefined {
    const { store, topics, cluster } = this.#options;
    const { topic } = partition;
    const dir = store.logDirs.get(name);
    const current = partition.deleted ? undefined : this.nameOf(partition);
    if (dir === undefined) return { refused: 'unknown-volume', message: unknownVolume(store, name) };
    if (current === undefined) {
      const message = `node ${cluster.nodeId} has no replica of ${topic}-${partition.partition}`;
      return { refused: 'no-replica', message };
    }
    if (name === current) return undefined;
    if (topics.get(topic)?.internal)
      return { refused: 'internal-topic', message: `internal topic "${topic}" stays on the default volume` };
    if (dir.config.isCordoned) return { refused: 'cordoned', message: `volume "${name}" is cordoned` };
    try {
      for (const volume of [current, name]) store.logDirs.online(volume);
      return undefined;
    } catch (error) {
      return { refused: 'storage', message: (error as Error).message };
    }
  }

  *#heldPartitions(): Generator<[HubPartition, string]> {
    for (const { partitions } of this.#options.topics.list()) {
      for (const partition of partitions) {
        const name = this.nameOf(partition);
        if (name !== undefined) yield [partition, name];
      }
    }
  }

  #update(name: string): void {
    const work = this.#updates.getOrInsertComputed(
      name,
      () => new CoalescedWork(() => this.#reopenPartitions(name)),
    );
    void work.run(); // never rejects
  }

  async #reopenPartitions(name: string): Promise<void> {
    const { store, log } = this.#options;
    const isOnline = store.logDirs.get(name)?.problem === undefined;
    if (isOnline) store.placement.sweepInBackground();
    // A new partition that no volume could take still counts as being in the default directory.
    const affected = [...this.#heldPartitions()].filter(([partition, volume]) =>
      isOnline
        ? partition.isVolumeOffline && (volume === name || volume === DEFAULT_LOG_DIR)
        : volume === name && partition.log?.isOpen,
    );
    await mapConcurrently(affected, PARTITION_OPEN_CONCURRENCY, async ([partition]) => {
      if (this.#isClosed) return;
      await this.#placements!.reopen(partition).catch((error: unknown) =>
        log.error('partitions-not-reopened', { partitions: [partition.name], error }),
      );
    });
  }
}
