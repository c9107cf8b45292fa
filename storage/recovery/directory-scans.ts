// Caches the directory scan made to find a log's leader epoch, so that opening the log need not repeat it. A scan is
// valid only for the next open with the same topic id; after that it would miss new segments.
import { errorCodeOf } from '../errors.ts';
import type { StoreParts } from '../store-context.ts';
import { type LogSurvey, surveyLog } from './recovery.ts';

interface CachedScan {
  readonly topicId: string;
  /** Undefined while in progress, or if the directory is missing. */
  scan: LogSurvey | undefined;
}

export class LogSurveys {
  readonly #store: StoreParts;
  /** By directory. Entries are added before scanning, so that a concurrent `take` discards a scan in progress. */
  readonly #entries = new Map<string, CachedScan>();

  constructor(store: StoreParts) {
    this.#store = store;
  }

  /** Returns undefined if the directory is missing. @throws StorageError format, or a file system error */
  async make(directory: string): Promise<LogSurvey | undefined> {
    try {
      return await surveyLog(this.#store, directory);
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return undefined;
      throw error;
    }
  }

  /** The log must not be open or opening. */
  async makeAhead(directory: string, topicId: string): Promise<LogSurvey | undefined> {
    const entry: CachedScan = { topicId, scan: undefined };
    this.#entries.set(directory, entry);
    entry.scan = await this.make(directory);
    return entry.scan;
  }

  /** Removes the cached scan, and returns it if the topic id matches. */
  take(directory: string, topicId: string): LogSurvey | undefined {
    const entry = this.#entries.get(directory);
    this.#entries.delete(directory);
    return entry?.topicId === topicId ? entry.scan : undefined;
  }

  /** Called when a topic is deleted. Other partitions rescan on open. */
  clear(): void {
    this.#entries.clear();
  }
}
