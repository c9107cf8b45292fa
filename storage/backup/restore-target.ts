// A data directory that is being restored. It is filled in place, because it may be a mount point. Until `commit`,
// `node.json` holds a marker instead of an identity, which every release refuses to start on.

import fs from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { FlushPacer } from '../base/flush-pacer.ts';
import type { OffsetRange } from '../base/log-types.ts';
import { parseClockRecord, writeClockRecord } from '../clock/clock-file.ts';
import { StorageError } from '../errors.ts';
import { type NodeIdentity, prepareDirectory, writeIdentity } from '../files/data-directory.ts';
import { refuseForeignDirectory } from '../files/directory-owner.ts';
import * as names from '../files/file-names.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { parseLosses, type RecordedGap, SKIPPED_AT_MS } from '../files/manifest.ts';
import { asFields, encodeJsonFile, isOffset, readJsonFile, removeIfExists } from '../files/metadata-file.ts';
import { removeTrialMark, writeTrialMark } from '../files/trial-mark.ts';
import { type DirectoryLock, LOCK_DIRECTORY, lockDirectory } from '../leveldb/directory-lock.ts';
import { RestoredPool } from './restored-pool.ts';
import type { SnapshotFile } from './snapshot.ts';

const LOG_PATH_PATTERN = /^topics\/(?!\.\.?\/)[\w.-]{1,249}(?:\+[1-9]\d{0,4})?\/(\d{1,10}\/)?([^/]+)$/;
/** Entries that hold no data: one from a new file system, and the directory lock. */
const IGNORED_ENTRIES = ['lost+found', LOCK_DIRECTORY];

/** Whether a snapshot can contain this path. No such path leaves the data directory. */
export function isLogFilePath(path: string): boolean {
  const [, partition, name = ''] = LOG_PATH_PATTERN.exec(path) ?? [];
  if (partition === undefined) return name === names.TOPIC_FILE;
  return names.PARTITION_METADATA_FILES.includes(name) || names.parseSegmentFileName(name) !== undefined;
}

export class RestoreTarget {
  readonly metaDirectory: string;
  readonly pool: RestoredPool;
  readonly #directory: string;
  readonly #topicsDirectory: string;
  readonly #lock: DirectoryLock | undefined;
  readonly #createdDirectories = new Set<string>();
  readonly #manifests: { readonly topic: string; readonly partition: number; readonly path: string }[] = [];
  /** By log directory. */
  readonly #gaps = new Map<string, RecordedGap[]>();

  private constructor(directory: string, lock: DirectoryLock | undefined, pool: RestoredPool) {
    this.pool = pool;
    this.metaDirectory = join(directory, 'meta');
    this.#directory = directory;
    this.#topicsDirectory = join(directory, names.TOPICS_DIRECTORY);
    this.#lock = lock;
  }

  static async isEmpty(directory: string): Promise<boolean> {
    const entries = (await fs.readdir(directory)).filter((name) => !IGNORED_ENTRIES.includes(name));
    if (entries.join() !== '.cache') return entries.length === 0;
    // An earlier command has left its compile cache in an otherwise empty home directory.
    return (await fs.readdir(join(directory, '.cache')).catch(() => [])).join() === 'polylog';
  }

  /**
   * Creates, locks and marks the directory.
   * @param volumes absolute paths of pool volumes, by name
   * @throws StorageError data-directory if one of them is not empty
   */
  static async open(
    directory: string,
    volumes: ReadonlyMap<string, string> = new Map(),
  ): Promise<RestoreTarget> {
    for (const path of [directory, ...volumes.values()]) await refuseForeignDirectory(path);
    const pool = await RestoredPool.open(volumes);
    await prepareDirectory(nodeFileSystem, directory);
    if (!(await RestoreTarget.isEmpty(directory)))
      throw new StorageError(
        'data-directory',
        `${directory} is not empty; restore into a new or empty directory`,
      );
    const target = new RestoreTarget(directory, await lockDirectory(directory, 'hub'), pool);
    try {
      const marker = encodeJsonFile({ restoring: true });
      await fs.writeFile(join(directory, names.NODE_FILE), marker, { flag: 'wx', flush: true });
      await nodeFileSystem.syncDirectory(directory);
      await target.#makeDirectory(target.#topicsDirectory);
      await target.#makeDirectory(target.metaDirectory);
      return target;
    } catch (error) {
      await target.close();
      throw error;
    }
  }

  /** Writes a file whose path satisfies {@link isLogFilePath}, and returns where. Never overwrites. */
  async write({ path, chunks, mtimeMs }: SnapshotFile): Promise<string> {
    const destination = join(this.pool.rootOf(path) ?? this.#directory, path);
    await this.#makeDirectory(dirname(destination));
    const file = await fs.open(destination, 'wx');
    try {
      const pacer = new FlushPacer();
      for await (const chunk of chunks) await pacer.append(file, chunk);
      // Retention takes a segment's age from its modification time until it is indexed.
      if (mtimeMs !== undefined) await file.utimes(new Date(mtimeMs), new Date(mtimeMs));
      await file.sync();
    } finally {
      await file.close();
    }
    const [, topicDirectory = '', partition, name] = path.split('/');
    if (name === names.MANIFEST_FILE)
      this.#manifests.push({
        topic: names.topicOfDirectoryName(topicDirectory),
        partition: Number(partition),
        path: destination,
      });
    return destination;
  }

  /** Keeps a range without records out of the log's lag and record counts. Call it before {@link endLogs}. */
  addGap(logDirectory: string, range: OffsetRange): void {
    this.#gaps.getOrInsert(logDirectory, []).push({ ...range, atMs: SKIPPED_AT_MS });
  }

  /**
   * Notes in each log that the records after its end are lost, because an archive can lack that note.
   * Returns the offsets from each log's end to its next record, by topic and partition.
   * @param skippedOffsets returns the number of offsets that the log's next record leaves out
   */
  async endLogs(
    skippedOffsets: (topic: string, logDirectory: string, partition: number) => number,
  ): Promise<Map<string, OffsetRange[]>> {
    const ends = new Map<string, OffsetRange[]>();
    for (const { topic, partition, path } of this.#manifests) {
      const manifest = asFields(await readJsonFile(nodeFileSystem, path)) ?? {};
      const { highWatermark: endOffset, usedEndOffset = endOffset } = manifest;
      if (!isOffset(endOffset) || !isOffset(usedEndOffset)) continue;
      const skipped = skippedOffsets(topic, dirname(path), partition);
      const gaps = this.#gaps.get(dirname(path));
      const ended = {
        ...manifest,
        ...(gaps && { gaps: [...(parseLosses(manifest).gaps ?? []), ...gaps] }),
        lossOffset: endOffset,
        ...(skipped > 0 && { usedEndOffset: usedEndOffset + skipped }),
      };
      await fs.writeFile(path, encodeJsonFile(ended), { flush: true });
      if (!ends.has(topic)) ends.set(topic, []);
      ends.get(topic)![partition] = { offset: endOffset, endOffset: usedEndOffset + skipped };
    }
    return ends;
  }

  markAsTrial(): Promise<void> {
    return writeTrialMark(nodeFileSystem, this.#directory);
  }

  /** @param stored the backup's clock record, if it has one */
  writeClock(stored: unknown, createdAtMs: number): Promise<void> {
    const record = parseClockRecord(stored) ?? { timeMs: createdAtMs, corrections: [] };
    return writeClockRecord(nodeFileSystem, this.#directory, record);
  }

  /** Makes the contents durable, and then the directory usable. */
  async commit(identity: NodeIdentity): Promise<void> {
    for (const directory of [...this.#createdDirectories, this.#directory])
      await nodeFileSystem.syncDirectory(directory);
    const hasPool = await this.pool.commit(this.#directory, identity);
    await writeIdentity(
      nodeFileSystem,
      this.#directory,
      hasPool ? { ...identity, features: [...(identity.features ?? []), 'volumes'] } : identity,
      identity.previousStopWasClean,
    );
  }

  /** Removes the restored files, then the marker and the lock's directory. */
  async discard(): Promise<void> {
    await this.pool.discard();
    await removeTrialMark(nodeFileSystem, this.#directory);
    await removeIfExists(nodeFileSystem, join(this.#directory, names.PLACEMENT_FILE));
    await removeIfExists(nodeFileSystem, join(this.#directory, names.CLOCK_FILE));
    await nodeFileSystem.removeTree(this.metaDirectory);
    await nodeFileSystem.removeTree(this.#topicsDirectory);
    await nodeFileSystem.syncDirectory(this.#directory);
    await fs.unlink(join(this.#directory, names.NODE_FILE));
    // The lock is still held, so its directory cannot belong to another process. A leftover is harmless.
    await fs.rm(join(this.#directory, LOCK_DIRECTORY), { recursive: true }).catch(() => undefined);
  }

  async close(): Promise<void> {
    await this.#lock?.close();
  }

  /** Fails on an existing directory, so that a case-insensitive file system cannot merge two topics. */
  async #makeDirectory(path: string): Promise<void> {
    const isRoot = path === this.#directory || [...this.pool.roots.values()].includes(path);
    if (isRoot || this.#createdDirectories.has(path)) return;
    await this.#makeDirectory(dirname(path));
    await fs.mkdir(path, 0o700);
    this.#createdDirectories.add(path);
  }
}
