// The pool volumes of a restore. A partition returns to its volume if a path is given for that, and otherwise goes to the
// data directory.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import type { NodeIdentity } from '../files/data-directory.ts';
import {
  LOG_DIR_IDENTITY_FILE,
  TOPIC_FILE,
  TOPICS_DIRECTORY,
  topicOfDirectoryName,
} from '../files/file-names.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { removeIfExists, writeJsonFile } from '../files/metadata-file.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { writeLogDirIdentity } from '../log-dirs/identity-file.ts';
import { type Placement, PlacementFile } from '../log-dirs/placement-file.ts';

export class RestoredPool {
  /** Absolute paths by volume name. */
  readonly roots: ReadonlyMap<string, string>;
  /** By `topic:partition`. */
  #planned = new Map<string, Placement>();
  /** The partitions that have a file, with their topic's directory. */
  readonly #restored = new Map<Placement, string>();

  private constructor(roots: ReadonlyMap<string, string>) {
    this.roots = roots;
  }

  /** @throws StorageError data-directory, or a file system error */
  static async open(roots: ReadonlyMap<string, string>): Promise<RestoredPool> {
    for (const [name, root] of roots) {
      if ((await fs.readdir(root)).some((entry) => entry !== 'lost+found'))
        throw new StorageError(
          'data-directory',
          `${root} is not empty; volume "${name}" needs an empty directory`,
        );
    }
    return new RestoredPool(roots);
  }

  /** @throws StorageError data-directory */
  plan(placements: readonly Placement[]): void {
    const names = new Set(placements.map(({ volume }) => volume));
    const unknown = [...this.roots.keys()].find((name) => !names.has(name));
    if (unknown !== undefined)
      throw new StorageError(
        'data-directory',
        `the backup has no partition on volume "${unknown}"; its volumes are: ${[...names].join(', ') || 'none'}`,
      );
    this.#planned = new Map(
      placements.map((placement) => [`${placement.topic}:${placement.partition}`, placement]),
    );
  }

  /** The volume for a file of the archive, or undefined if it belongs in the data directory. */
  rootOf(path: string): string | undefined {
    const [, topicDirectory = '', partition] = path.split('/');
    const placement = this.#planned.get(`${topicOfDirectoryName(topicDirectory)}:${partition}`);
    const root = placement && this.roots.get(placement.volume);
    if (root !== undefined) this.#restored.set(placement!, join(root, TOPICS_DIRECTORY, topicDirectory));
    return root;
  }

  /** Writes the identities and `volumes.json`. Returns whether any partition is on a volume. */
  async commit(dataDirectory: string, { nodeId, diskId }: NodeIdentity): Promise<boolean> {
    const file = await PlacementFile.load(nodeFileSystem, dataDirectory);
    for (const [name, path] of this.roots) {
      const volumeId = randomUUID();
      await writeLogDirIdentity(nodeFileSystem, path, { name, volumeId, nodeId, diskId, dataDirectory });
      file.setVolume(name, { name, volumeId, path });
    }
    const topicIds = new Map(Array.from(this.#restored, ([{ topicId }, directory]) => [directory, topicId]));
    for (const [directory, topicId] of topicIds)
      await writeJsonFile(nodeFileSystem, join(directory, TOPIC_FILE), {
        formatVersion: FORMAT_VERSION,
        topicId,
      });
    for (const placement of this.#restored.keys()) file.place(placement, placement.volume);
    await file.save();
    return !file.isUnused;
  }

  async discard(): Promise<void> {
    for (const root of this.roots.values()) {
      await nodeFileSystem.removeTree(join(root, TOPICS_DIRECTORY));
      await removeIfExists(nodeFileSystem, join(root, LOG_DIR_IDENTITY_FILE));
    }
  }
}
