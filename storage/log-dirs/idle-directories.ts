// Has the kernel report changes to the directories of idle logs, so that an idle hub need not poll each of them.
import { type FSWatcher, watch } from 'node:fs';
import { dirname } from 'node:path';
import { FILE_WATCH_NOTIFIED_LOGS_MAX } from '../limits.ts';

interface Log {
  readonly directory: string;
}

export class IdleDirectories {
  readonly #watchers = new Map<Log, FSWatcher[]>();
  readonly #onChange: (log: Log) => void;
  #isClosed = false;

  /** @param onChange called once the log is no longer watched. A write to one of its files also counts. */
  constructor(onChange: (log: Log) => void) {
    this.#onChange = onChange;
  }

  has(log: Log): boolean {
    return this.#watchers.has(log);
  }

  /** Does nothing at the hub's or the kernel's limit. Looks up the path synchronously, so it must be on a local disk. */
  add(log: Log): void {
    if (this.#isClosed || this.has(log) || this.#watchers.size >= FILE_WATCH_NOTIFIED_LOGS_MAX) return;
    const watchers: FSWatcher[] = [];
    this.#watchers.set(log, watchers);
    const onEvent = () => {
      this.delete(log);
      this.#onChange(log);
    };
    try {
      // A directory gets no event when its parent is renamed.
      for (const path of [log.directory, dirname(log.directory)])
        watchers.push(watch(path, { persistent: false }, onEvent).on('error', onEvent));
    } catch {
      this.delete(log);
    }
  }

  keepOnly(logs: ReadonlySet<Log>): void {
    for (const log of this.#watchers.keys()) if (!logs.has(log)) this.delete(log);
  }

  close(): void {
    this.#isClosed = true;
    this.keepOnly(new Set());
  }

  delete(log: Log): void {
    for (const watcher of this.#watchers.get(log) ?? []) watcher.close();
    this.#watchers.delete(log);
  }
}
