// The checksummed key-value database under the MetaStore. All rows are verified and loaded when it is opened, and
// reads are served from memory, so corruption that occurs later is never returned.
//
// Every batch also writes `s/checksum`, which covers all other rows. LevelDB's own checksums are not enough: a
// compaction copies a corrupt block without verifying it and gives the copy a valid checksum.
import { createHash } from 'node:crypto';
import { dirname } from 'node:path';
import { nodeFileSystem, type OpenFile } from '../files/file-system.ts';
import { asFields } from '../files/metadata-file.ts';
import { corruptError, fromLevelError } from '../leveldb/errors.ts';
import { LevelHandle } from '../leveldb/handle.ts';
import { levelDatabaseExists, verifyLevelFiles } from '../leveldb/verify.ts';

export const REVISION_KEY = 's/revision';
const CHECKSUM_KEY = 's/checksum';

/** Sorted string keys with JSON values. Reads reflect exactly the writes that succeeded. */
export interface MetaDatabase {
  get(key: string): unknown;
  /** Rows with `gte` <= key < `lt`, in key order. */
  entries(gte: string, lt: string): [string, unknown][];
  /**
   * Atomic, and durable when it resolves. Calls must not overlap. A failed write is rolled back at once. If the rollback
   * fails too, the write can reappear after a restart, unless a later write succeeded.
   */
  write(operations: readonly MetaOperation[]): Promise<void>;
  close(): Promise<void>;
}

export type MetaOperation =
  | { readonly type: 'put'; readonly key: string; readonly value: unknown }
  | { readonly type: 'del'; readonly key: string };

/** Opens or creates the database. Corrupt files are left untouched. @throws StorageError locked, corrupt, disk-full, io */
export async function openMetaDatabase(
  directory: string,
  fileSystem = nodeFileSystem,
): Promise<MetaDatabase> {
  const exists = await levelDatabaseExists(fileSystem, directory);
  if (exists) await verifyLevelFiles(fileSystem, directory);
  const handle = await LevelHandle.open<string, string>(directory, { createIfMissing: !exists }, fileSystem);
  try {
    // LevelDB syncs neither its rename of CURRENT nor the creation of its directory.
    await Promise.all([directory, dirname(directory)].map((path) => fileSystem.syncDirectory(path)));
    const rows = new Map(await handle.read((level) => level.iterator().all()));
    const digest = verifyRows(rows, directory);
    return new ChecksummedDatabase(handle, await fileSystem.open(directory, 'read'), rows, digest);
  } catch (error) {
    await handle.close();
    throw fromLevelError(error, directory);
  }
}

class ChecksummedDatabase implements MetaDatabase {
  readonly #handle: LevelHandle<string, string>;
  /** Kept open so that reaching the descriptor limit cannot fail a write that is already durable. */
  readonly #directory: OpenFile;
  /** JSON text by key. */
  readonly #rows: Map<string, string>;
  /** Keys of failed writes that may have reached the disk. The next batch restores them from memory. */
  #uncertainKeys: readonly string[] = [];
  #digest: bigint;
  #hasWritten = false;
  #isClosed = false;

  constructor(
    handle: LevelHandle<string, string>,
    directory: OpenFile,
    rows: Map<string, string>,
    digest: bigint,
  ) {
    this.#handle = handle;
    this.#directory = directory;
    this.#rows = rows;
    this.#digest = digest;
  }

  get(key: string): unknown {
    const text = this.#rows.get(key);
    return text === undefined ? undefined : JSON.parse(text);
  }

  entries(gte: string, lt: string): [string, unknown][] {
    const keys = [...this.#rows.keys()].filter((key) => key >= gte && key < lt);
    return keys.sort().map((key) => [key, this.get(key)]);
  }

  async write(operations: readonly MetaOperation[]): Promise<void> {
    try {
      await this.#writeBatch(operations);
    } catch (error) {
      if (this.#uncertainKeys.length > 0) await this.#writeBatch([]).catch(() => undefined);
      throw error;
    }
  }

  async #writeBatch(operations: readonly MetaOperation[]): Promise<void> {
    const rows = this.#rows;
    const changes = new Map(this.#uncertainKeys.map((key) => [key, rows.get(key)]));
    for (const operation of operations) {
      changes.set(operation.key, operation.type === 'put' ? JSON.stringify(operation.value) : undefined);
    }
    let digest = this.#digest;
    for (const [key, text] of changes) digest ^= hashRow(key, rows.get(key)) ^ hashRow(key, text);
    const revision = Number(changes.get(REVISION_KEY) ?? rows.get(REVISION_KEY) ?? 0);
    changes.set(CHECKSUM_KEY, JSON.stringify({ revision, digest: digest.toString(16) }));

    await this.#handle.write(async (level) => {
      this.#uncertainKeys = [...changes.keys()];
      this.#hasWritten = true;
      await level.batch(
        [...changes].map(([key, value]) =>
          value === undefined ? { type: 'del', key } : { type: 'put', key, value },
        ),
        { sync: true },
      );
      // On macOS LevelDB's fsync leaves the data in the drive's cache; Node's uses F_FULLFSYNC, which flushes the whole
      // cache. On every system this also persists the name of a log file that LevelDB has just started.
      await this.#directory.datasync();
    });

    this.#uncertainKeys = [];
    this.#digest = digest;
    for (const [key, text] of changes) {
      if (text === undefined) rows.delete(key);
      else rows.set(key, text);
    }
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    try {
      if (this.#uncertainKeys.length > 0) await this.#writeBatch([]);
      if (this.#hasWritten) await this.#moveLogToTable();
    } catch {
      // Every acknowledged write is already durable, so a full disk must not prevent closing.
    }
    await this.#handle.close().finally(() => this.#directory.close());
  }

  /**
   * Moves LevelDB's write-ahead log into a table file. Truncation of a table is detected at the next open, whereas a
   * truncated log is indistinguishable from a crash.
   */
  async #moveLogToTable(): Promise<void> {
    // Compacting a range without keys only flushes the memtable.
    await this.#handle.write((level) => level.compactRange('\0', '\0'));
    await this.#directory.datasync();
  }
}

/** Returns the digest of the rows: the XOR of their hashes. @throws StorageError corrupt */
function verifyRows(rows: ReadonlyMap<string, string>, directory: string): bigint {
  let digest = 0n;
  let checksum: ReturnType<typeof asFields>;
  for (const [key, text] of rows) {
    digest ^= hashRow(key, text);
    try {
      const value: unknown = JSON.parse(text);
      if (key === CHECKSUM_KEY) checksum = asFields(value) ?? {};
    } catch (error) {
      throw corruptError(directory, `entry ${JSON.stringify(key)} is not valid JSON`, error);
    }
  }
  // A stored checksum can be older than the revision. The next write brings it up to date.
  if (checksum === undefined || Number(checksum['revision']) < Number(rows.get(REVISION_KEY))) return digest;
  if (checksum['digest'] !== digest.toString(16)) {
    throw corruptError(directory, 'checksum mismatch: an entry was changed, added or lost');
  }
  return digest;
}

function hashRow(key: string, text: string | undefined): bigint {
  if (text === undefined || key === CHECKSUM_KEY) return 0n;
  return createHash('sha256').update(`${key}\0${text}`).digest().readBigUInt64BE();
}
