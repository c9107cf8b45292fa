// The ordered map under the offset index: LevelDB, or another in tests. Keys are bytes and sort as bytes. Nothing
// here is ever flushed for its own sake: the index is rebuilt from the log where it is missing or behind.
import { ClassicLevel } from 'classic-level';
import { errorCodeOf, StorageError } from '../errors.ts';
import { nodeFileSystem } from '../files/file-system.ts';
import { LevelHandle } from '../leveldb/handle.ts';

export interface IndexRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

export interface IndexDatabase {
  put(rows: readonly IndexRow[]): Promise<void>;
  get(key: Buffer): Promise<Buffer | undefined>;
  /** The same of many, in their order, for little more than one costs. */
  getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]>;
  /** The last row with `low` ≤ key ≤ `high`. */
  floor(low: Buffer, high: Buffer): Promise<IndexRow | undefined>;
  /** Removes the rows with `low` ≤ key ≤ `high`. */
  clear(low: Buffer, high: Buffer): Promise<void>;
  close(): Promise<void>;
}

const ENCODINGS = { keyEncoding: 'buffer', valueEncoding: 'buffer' } as const;

/**
 * Opens LevelDB in `directory`. The caller holds the directory lock.
 * A damaged database is emptied: it holds nothing that the log does not. One that the disk does not let be opened is left
 * as it is.
 * @param onDamage called before it is emptied
 * @throws StorageError locked, disk-full, io
 */
export async function openLevelIndex(
  directory: string,
  onDamage: (error: unknown) => void,
): Promise<IndexDatabase> {
  try {
    return await open(directory);
  } catch (error) {
    if (error instanceof StorageError && error.code === 'io') {
      const remedy = 'it has been left as it is, and would be made anew where it is missing';
      throw new StorageError('io', `the index cannot be opened: ${error.message} (${remedy})`, error);
    }
    if (errorCodeOf(error) !== 'corrupt') throw error;
    onDamage(error);
  }
  try {
    await ClassicLevel.destroy(directory);
    return await open(directory);
  } catch {
    // LevelDB leaves alone what is none of its files and has come to lie under their names, a directory for example.
  }
  try {
    await removeWhatever(directory);
    return await open(directory);
  } catch (error) {
    throw new StorageError('io', `the index ${directory} cannot be opened`, error);
  }
}

/**
 * Opens LevelDB in `directory` for a tool: it must be there, and nothing is emptied.
 * @throws StorageError locked, corrupt, disk-full, io
 */
export function openExistingLevelIndex(directory: string): Promise<IndexDatabase> {
  return open(directory, { createIfMissing: false });
}

async function removeWhatever(path: string): Promise<void> {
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
    close: () => handle.close(),
  };
}
