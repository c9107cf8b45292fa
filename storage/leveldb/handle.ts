// A LevelDB database that is reopened after a write error, and compacted when it is mostly garbage.
//
// After a failed append LevelDB keeps writing after the partial record, and its next recovery drops those
// acknowledged writes. After a failed sync or compaction it rejects every write. Reopening fixes both.
//
// LevelDB creates and deletes files by path, so it would destroy another database that is mounted or moved there.

import { join } from 'node:path';
import type { ClassicLevel, DatabaseOptions } from 'classic-level';
import { StorageError } from '../errors.ts';
import { type FileSystem, nodeFileSystem } from '../files/file-system.ts';
import { removeIfExists, writeWholeFile } from '../files/metadata-file.ts';
import { PinnedDirectory } from '../files/pinned-directory.ts';
import { fromLevelError } from './errors.ts';
import { planCleanup } from './garbage.ts';
import { loadClassicLevel } from './library.ts';

/** Free space a reopen needs besides the rewritten logs and manifest. */
const REOPEN_MARGIN_BYTES = 64 * 1024;

/** Many reads can start a compaction, so reads verify the directory too, but at most this often. */
const READ_VERIFY_INTERVAL_MS = 1000;
const WRITES_PER_CLEANUP_CHECK = 32;
/** Every key sorts between these two. */
const ALL_KEYS = [Buffer.of(0), Buffer.of(0xff, 0xff)] as const;

type Operation<K, V, T> = (level: ClassicLevel<K, V>) => Promise<T>;

/** All methods reject with a StorageError. */
export class LevelHandle<K, V> {
  readonly #level: ClassicLevel<K, V>;
  readonly #fileSystem: FileSystem;
  readonly #reads = new Set<Promise<unknown>>();
  /** Writes run one at a time, so none is already queued inside LevelDB when another fails. */
  #queue: Promise<unknown> = Promise.resolve();
  /** `read-only`: a write failed. `unavailable`: a reopen is running or has failed. */
  #state: 'writable' | 'read-only' | 'unavailable' | 'closed' = 'writable';
  #writeCount = 0;
  #pin: PinnedDirectory | undefined;
  #verifiedAtMs = 0;

  private constructor(level: ClassicLevel<K, V>, fileSystem: FileSystem) {
    this.#level = level;
    this.#fileSystem = fileSystem;
  }

  static async open<K, V>(
    directory: string,
    options: DatabaseOptions<K, V>,
    fileSystem = nodeFileSystem,
  ): Promise<LevelHandle<K, V>> {
    const level = new (await loadClassicLevel())<K, V>(directory, options);
    const handle = new LevelHandle(level, fileSystem);
    await handle.#run(async () => {
      await level.open();
      handle.#pin = await PinnedDirectory.open(directory).catch(async (error: unknown) => {
        await level.close();
        throw error;
      });
    });
    return handle;
  }

  read<T>(operation: Operation<K, V, T>): Promise<T> {
    if (this.#state === 'unavailable') {
      return this.#enqueue(async (level) => {
        if (this.#state === 'unavailable') await this.#reopen();
        return operation(level);
      });
    }
    const isDue = performance.now() - this.#verifiedAtMs > READ_VERIFY_INTERVAL_MS;
    const verified: typeof operation = (level) => this.#verifyDirectory().then(() => operation(level));
    const read = this.#run(isDue ? verified : operation).finally(() => this.#reads.delete(read));
    this.#reads.add(read);
    return read;
  }

  /** A rejected write may still take effect when the database is next opened. */
  write(operation: Operation<K, V, void>): Promise<void> {
    const written = this.#enqueue(async (level) => {
      await this.#verifyDirectory();
      if (this.#state === 'read-only') await this.#checkDisk();
      if (this.#state !== 'writable') await this.#reopen();
      try {
        await operation(level);
      } catch (error) {
        this.#state = 'read-only';
        throw error;
      }
    });
    // The first write counts too, because a hub may be restarted before it has made many. After a failure, the next
    // operation reopens the database if necessary, and a later check tries again.
    if (this.#writeCount++ % WRITES_PER_CLEANUP_CHECK === 0)
      this.#enqueue(() => this.#cleanUp()).catch(() => undefined);
    return written;
  }

  async close(): Promise<void> {
    if (this.#state === 'closed') return;
    await this.#enqueue(async (level) => {
      this.#state = 'closed';
      await Promise.allSettled(this.#reads);
      await level.close().finally(() => this.#pin?.close());
    });
  }

  #enqueue<T>(operation: Operation<K, V, T>): Promise<T> {
    const result = this.#queue.then(() => this.#run(operation));
    this.#queue = result.catch(() => undefined);
    return result;
  }

  async #run<T>(operation: Operation<K, V, T>): Promise<T> {
    if (this.#state === 'closed') throw new StorageError('closed', `${this.#level.location} is closed`);
    try {
      return await operation(this.#level);
    } catch (error) {
      throw fromLevelError(error, this.#level.location);
    }
  }

  async #verifyDirectory(): Promise<void> {
    if ((await this.#pin?.change()) === 'replaced') {
      this.#verifiedAtMs = Number.NEGATIVE_INFINITY;
      throw new StorageError(
        'offline',
        `${this.#level.location} is no longer the directory that the hub opened; restart the hub`,
      );
    }
    this.#verifiedAtMs = performance.now();
  }

  async #cleanUp(): Promise<void> {
    if (this.#state !== 'writable') return;
    await this.#verifyDirectory();
    const level = this.#level;
    const cleanup = await planCleanup(
      this.#fileSystem,
      level.location,
      level.getProperty('leveldb.sstables'),
    );
    if (cleanup === undefined) return;
    await this.#checkDisk(cleanup.compactedBytes);
    if (cleanup.compactedBytes > 0) await level.compactRange(...ALL_KEYS, { keyEncoding: 'buffer' });
    await this.#reopen();
    // LevelDB does not sync its rename of CURRENT.
    await this.#fileSystem.syncDirectory(level.location);
  }

  /**
   * Throws if the disk would reject the files that a reopen writes, so that the database stays open and serves reads.
   */
  async #checkDisk(extraBytes = 0): Promise<void> {
    const fileSystem = this.#fileSystem;
    const directory = this.#level.location;
    let neededBytes = REOPEN_MARGIN_BYTES + extraBytes;
    for (const name of await fileSystem.readdir(directory)) {
      if (/\.log$|^MANIFEST-/.test(name)) neededBytes += (await fileSystem.stat(join(directory, name))).size;
    }
    if ((await fileSystem.freeBytes(directory)) < neededBytes) {
      throw new StorageError(
        'disk-full',
        `${directory} needs ${neededBytes} free bytes to accept writes again`,
      );
    }
    // Free space does not reveal an exhausted quota or a read-only mount.
    const probe = join(directory, 'write-probe');
    await writeWholeFile(fileSystem, probe, Buffer.alloc(REOPEN_MARGIN_BYTES), 'atomic');
    await removeIfExists(fileSystem, probe);
  }

  async #reopen(): Promise<void> {
    this.#state = 'unavailable';
    await Promise.allSettled(this.#reads);
    await this.#level.close();
    await this.#verifyDirectory();
    await this.#level.open({ createIfMissing: false });
    this.#state = 'writable';
  }
}
