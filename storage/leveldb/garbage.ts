// Decides when a LevelDB database needs more than its own compactions. These start at 4 MiB of log and 10 MiB of tables,
// so a small database keeps overwritten and deleted rows for years. MANIFEST and LOG grow until the next open.
import { join } from 'node:path';
import type { FileSystem } from '../files/file-system.ts';

/** Less garbage than this is not worth the flushes of a compaction. */
const GARBAGE_BYTES_MIN = 32 * 1024;
/** Writes wait for the compaction, so a larger database is left to LevelDB. */
const COMPACTED_BYTES_MAX = 4 * 1024 * 1024;
const HISTORY_BYTES_MAX = 1024 * 1024;

export interface Cleanup {
  /** The size of the files to compact before the database is reopened; 0 to only reopen it. */
  readonly compactedBytes: number;
}

/**
 * Returns undefined if nothing is due. A compaction leaves only live rows, in the deepest level. The next one is due when
 * the other files have outgrown that level, so compactions rewrite a constant multiple of the bytes written.
 * @param tables the property `leveldb.sstables`
 */
export async function planCleanup(
  fileSystem: FileSystem,
  directory: string,
  tables: string,
): Promise<Cleanup | undefined> {
  const names = await fileSystem.readdir(directory);
  const bytesOf = async (pattern: RegExp): Promise<number> => {
    const files = names.filter((name) => pattern.test(name));
    return sum(
      await Promise.all(files.map(async (name) => (await fileSystem.stat(join(directory, name))).size)),
    );
  };
  // Each level has a heading, and then a line ` <number>:<size>[<key range>]` per table.
  const levelBytes = tables
    .split(/^--- level \d+ ---$/m)
    .map((level) => sum([...level.matchAll(/^ \d+:(\d+)\[/gm)].map(([, size]) => Number(size))));
  const deepestBytes = levelBytes.findLast((bytes) => bytes > 0) ?? 0;
  const totalBytes = sum(levelBytes) + (await bytesOf(/\.log$/));
  if (totalBytes > 2 * deepestBytes + GARBAGE_BYTES_MIN && totalBytes <= COMPACTED_BYTES_MAX)
    return { compactedBytes: totalBytes };
  return (await bytesOf(/^LOG$|^MANIFEST-/)) > HISTORY_BYTES_MAX ? { compactedBytes: 0 } : undefined;
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
