// The ordered key-value store behind the offset index. Writes are not synced: lost rows are rebuilt from the log.
import { errorCodeOf, StorageError } from '../errors.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { LevelHandle } from '../leveldb/handle.ts';
import { loadClassicLevel } from '../leveldb/library.ts';

export interface IndexRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface IndexDatabase {
  put(rows: readonly IndexRow[]): Promise<void>;
  get(key: Buffer): Promise<Buffer | undefined>;
  getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]>;
  /** The last row with `low` ≤ key ≤ `high`. */
  floor(low: Buffer, high: Buffer): Promise<IndexRow | undefined>;
  /** Removes the rows with `low` ≤ key ≤ `high`. */
  clear(low: Buffer, high: Buffer): Promise<void>;
  /** Makes earlier changes durable. */
  sync?(): Promise<void>;
  close(): Promise<void>;
}

const ENCODINGS = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const;

/**
 * Opens the index. A corrupt database is recreated; after an I/O error it is left unchanged. Requires the directory
 * lock.
 * @throws StorageError locked, disk-full, io
 */
export async function openLevelIndex(
  directory: string,
  onCorrupt: (error: unknown) => void,
): Promise<IndexDatabase> {
  try {
    return await open(directory);
  } catch (error) {
    if (error instanceof StorageError && error.code === 'io') {
      const remedy = 'it was left unchanged; if you remove it, it is rebuilt from the log';
      throw new StorageError('io', `cannot open the index: ${error.message} (${remedy})`, error);
    }
    if (errorCodeOf(error) !== 'corrupt') throw error;
    onCorrupt(error);
  }
  try {
    await (await loadClassicLevel()).destroy(directory);
    return await open(directory);
  } catch {
    // destroy() cannot remove foreign entries, such as a directory named like a LevelDB file.
  }
  try {
    await removePath(directory);
    return await open(directory);
  } catch (error) {
    throw new StorageError('io', `cannot open the index ${directory}`, error);
  }
}

/** For offline tools: never creates or resets the database. @throws StorageError locked, corrupt, disk-full, io */
export function openExistingLevelIndex(directory: string): Promise<IndexDatabase> {
  return open(directory, { createIfMissing: false });
}

async function removePath(path: string): Promise<void> {
  try {
    await nodeFileSystem.removeTree(path);
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOTDIR') throw error;
    await nodeFileSystem.unlink(path);
  }
}

async function open(directory: string, options: { createIfMissing?: boolean } = {}): Promise<IndexDatabase> {
  const handle = await LevelHandle.open<Buffer, Buffer>(directory, { ...ENCODINGS, ...options });
  return {
    put: (rows) =>
      handle.write((level) => level.batch(rows.map(({ key, value }) => ({ type: 'put', key, value })))),
    get: (key) => handle.read((level) => level.get(key)),
    getMany: (keys) => handle.read((level) => level.getMany([...keys])),
    floor: async (low, high) => {
      const [entry] = await handle.read((level) =>
        level.iterator({ gte: low, lte: high, reverse: true, limit: 1 }).all(),
      );
      return entry === undefined ? undefined : { key: entry[0], value: entry[1] };
    },
    clear: (low, high) => handle.write((level) => level.clear({ gte: low, lte: high })),
    // LevelDB syncs only as part of a write. No row has this key.
    sync: () => handle.write((level) => level.del(Buffer.of(0xff), { sync: true })),
    close: () => handle.close(),
  };
}
