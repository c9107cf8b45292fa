// Checksums each index row's key and value, because LevelDB does not verify reads. Readers detect a wrong position but
// must trust timestamps. A corrupt row reads as empty, and its segment's rows are dropped for rebuilding.
import { crc32c } from '../base/crc32c.ts';
import type { Logger } from '../base/environment.ts';
import { StorageError } from '../errors.ts';
import { viewOf } from '../format/frame.ts';
import { type IndexDatabase, type IndexRow, openLevelIndex } from './database.ts';
import { indexKey, KEY_SPACES } from './offset-index.ts';

const CHECKSUM_BYTES = 4;
const EMPTY = Buffer.alloc(0);
/** Position of the log id and base offset in a key. See `indexKey`. */
const SEGMENT_AT = 1;
const SEGMENT_END = SEGMENT_AT + 4 + 8;

/** Opens the index of a data directory. @throws StorageError locked, io */
export async function openCheckedIndex(directory: string, log: Logger): Promise<IndexDatabase> {
  const onCorrupt = (error: unknown): void => log.warn('index.damaged', { directory, error });
  const database = await openLevelIndex(directory, onCorrupt);
  return withChecksums(database, (key) => {
    onCorrupt(new StorageError('corrupt', `index row ${key.toString('hex')} does not match its checksum`));
    dropSegmentRows(database, key).catch(onCorrupt);
  });
}

/** @param onCorrupt called on every read of a corrupt row */
export function withChecksums(database: IndexDatabase, onCorrupt: (key: Buffer) => void): IndexDatabase {
  const verifyRow = (key: Buffer, stored: Buffer): Buffer => {
    const value = stored.subarray(0, Math.max(0, stored.length - CHECKSUM_BYTES));
    const isValid =
      stored.length >= CHECKSUM_BYTES && stored.readUInt32BE(value.length) === rowChecksum(key, value);
    if (isValid) return value;
    onCorrupt(key);
    return EMPTY;
  };
  return {
    put: (rows) => database.put(rows.map(withChecksum)),
    get: async (key) => {
      const stored = await database.get(key);
      return stored === undefined ? undefined : verifyRow(key, stored);
    },
    getMany: async (keys) => {
      const stored = await database.getMany(keys);
      return stored.map((value, index) => (value === undefined ? undefined : verifyRow(keys[index]!, value)));
    },
    floor: async (low, high) => {
      const row = await database.floor(low, high);
      return row === undefined ? undefined : { key: row.key, value: verifyRow(row.key, row.value) };
    },
    clear: (low, high) => database.clear(low, high),
    sync: async () => database.sync?.(),
    close: () => database.close(),
  };
}

function withChecksum({ key, value }: IndexRow): IndexRow {
  const stored = Buffer.allocUnsafe(value.length + CHECKSUM_BYTES);
  value.copy(stored);
  stored.writeUInt32BE(rowChecksum(key, value), value.length);
  return { key, value: stored };
}

function rowChecksum(key: Buffer, value: Buffer): number {
  return crc32c(value, viewOf(value), 0, value.length, crc32c(key, viewOf(key), 0, key.length, 0));
}

/** Removes all rows of the segment that `key` belongs to. */
async function dropSegmentRows(database: IndexDatabase, key: Buffer): Promise<void> {
  for (const space of KEY_SPACES) {
    const low = indexKey(space, 0, 0, 0, 0);
    const high = indexKey(space, 0, 0, 0xffffffff, 0xffffffff);
    if (key.length !== low.length) return;
    key.copy(low, SEGMENT_AT, SEGMENT_AT, SEGMENT_END);
    key.copy(high, SEGMENT_AT, SEGMENT_AT, SEGMENT_END);
    await database.clear(low, high);
  }
}
