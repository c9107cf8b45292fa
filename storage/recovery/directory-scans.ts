// Caches the directory scan made to find a log's leader epoch, so that opening the log need not repeat it. A scan is
// valid only for the next open with the same topic id; after that it would miss new segments.
import { errorCodeOf } from '../errors.ts';
import type { StoreContext } from '../store-context.ts';
import { type DirectoryScan, scanLogDirectory } from './recovery.ts';

interface CachedScan {
  readonly topicId: string;
  /** Undefined while in progress, or if the directory is missing. */
  scan: DirectoryScan | undefined;
}

export class DirectoryScans {
  readonly #store: StoreContext;
  /** By directory. Entries are added before scanning, so that a concurrent `take` discards a scan in progress. */
  readonly #entries = new Map<string, CachedScan>();

  constructor(store: StoreContext) {
    this.#store = store;
  }

  /** Returns undefined if the directory is missing. @throws StorageError format, or a file system error */
  async scan(directory: string): Promise<DirectoryScan | undefined> {
    try {
      return await scanLogDirectory(this.#store, directory);
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return undefined;
      throw error;
    }
  }

  /** Scans the directory and keeps the result for `take`. The log must not be open or opening. */
  async scanAndCache(directory: string, topicId: string): Promise<DirectoryScan | undefined> {
    const entry: CachedScan = { topicId, scan: undefined };
    this.#entries.set(directory, entry);
    entry.scan = await this.scan(directory);
    return entry.scan;
  }

  /** Removes the cached scan, and returns it if the topic id matches. */
  take(directory: string, topicId: string): DirectoryScan | undefined {
    const entry = this.#entries.get(directory);
    this.#entries.delete(directory);
    return entry?.topicId === topicId ? entry.scan : undefined;
  }

  /** Called when a topic is deleted. Other partitions rescan on open. */
  clear(): void {
    this.#entries.clear();
  }
}
