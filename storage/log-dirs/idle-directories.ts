// Has the kernel report changes to the directories of idle logs, so that an idle hub need not poll each of them.
import { type FSWatcher, watch } from 'node:fs';
import { readFile, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import { FILE_WATCH_NOTIFIED_LOGS_MAX } from '../limits.ts';

/** The types from statfs(2) of ext4, XFS, Btrfs, F2FS, ZFS, overlayfs and tmpfs. inotify misses the changes of other machines. */
const LOCAL_FILE_SYSTEMS = new Set([
  0xef53, 0x58465342, 0x9123683e, 0xf2f52010, 0x2fc12fc1, 0x794c7630, 0x01021994,
]);

interface Log {
  readonly directory: string;
}

export class IdleDirectories {
  readonly #watchers = new Map<Log, FSWatcher[]>();
  readonly #onChange: (log: Log) => void;
  readonly #isLocalByDevice = new Map<number, boolean>();
  /** Undefined where the mounts cannot be read, as on other systems than Linux. Nothing is watched there. */
  #mounts: string | undefined;
  #isClosed = false;

  /** @param onChange called once the log is no longer watched. A write to one of its files also counts. */
  constructor(onChange: (log: Log) => void) {
    this.#onChange = onChange;
  }

  has(log: Log): boolean {
    return this.#watchers.has(log);
  }

  /** A mount causes no event, so any change to the mounts ends all watches. */
  async checkMounts(): Promise<void> {
    const mounts = await readFile('/proc/self/mountinfo', 'latin1').catch(() => undefined);
    if (mounts === this.#mounts) return;
    this.#mounts = mounts;
    this.#isLocalByDevice.clear();
    this.clear();
  }

  /** Does nothing on a network file system, or at the hub's or the kernel's limit. */
  async add(log: Log, device: number): Promise<void> {
    if (this.#mounts === undefined || !(await this.#isLocal(log.directory, device))) return;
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

  clear(): void {
    this.keepOnly(new Set());
  }

  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  delete(log: Log): void {
    for (const watcher of this.#watchers.get(log) ?? []) watcher.close();
    this.#watchers.delete(log);
  }

  async #isLocal(path: string, device: number): Promise<boolean> {
    if (!this.#isLocalByDevice.has(device)) {
      const type = (await statfs(path).catch(() => undefined))?.type;
      if (type !== undefined) this.#isLocalByDevice.set(device, LOCAL_FILE_SYSTEMS.has(type));
    }
    return this.#isLocalByDevice.get(device) === true;
  }
}
