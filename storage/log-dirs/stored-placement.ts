// Finds the partitions of a data directory for the offline tools, which have no configuration. Read-only.
import { StorageError } from '../errors.ts';
import type { FileSystem } from '../files/file-system.ts';
import { requireVolume } from './identity-file.ts';
import { DEFAULT_LOG_DIR } from './log-dir.ts';
import { type PartitionKey, PlacementFile } from './placement-file.ts';

export class StoredPlacement {
  readonly file: PlacementFile;
  /** The paths of the volumes that are present, including the data directory, by name. */
  readonly roots = new Map<string, string>();
  /** The reason why each other volume cannot be read, by name. */
  readonly problems = new Map<string, string>();

  /** By `topic:partition`. */
  readonly #volumes: Map<string, string>;

  private constructor(file: PlacementFile) {
    this.file = file;
    this.#volumes = new Map(
      file.placements.map(({ topic, partition, volume }) => [`${topic}:${partition}`, volume]),
    );
  }

  /** @throws StorageError format, or a file system error */
  static async read(fileSystem: FileSystem, dataDirectory: string): Promise<StoredPlacement> {
    const stored = new StoredPlacement(await PlacementFile.load(fileSystem, dataDirectory));
    stored.roots.set(DEFAULT_LOG_DIR, dataDirectory);
    for (const volume of stored.file.volumes) {
      await requireVolume(fileSystem, volume).then(
        () => stored.roots.set(volume.name, volume.path),
        (error: Error) =>
          stored.problems.set(volume.name, `volume "${volume.name}" is offline: ${error.message}`),
      );
    }
    return stored;
  }

  /** Whether a directory of this partition on the volume is its log, and not the other copy of a move. */
  holds(volume: string, topic: string, partition: number): boolean {
    return volume === (this.#volumes.get(`${topic}:${partition}`) ?? DEFAULT_LOG_DIR);
  }

  /** Undefined if the partition's volume is offline. */
  rootOf(partition: PartitionKey): string | undefined {
    return this.roots.get(this.file.volumeOf(partition));
  }

  /** @throws StorageError offline */
  requireRootOf(partition: PartitionKey): string {
    const root = this.rootOf(partition);
    if (root !== undefined) return root;
    throw new StorageError('offline', this.problems.get(this.file.volumeOf(partition))!);
  }
}
