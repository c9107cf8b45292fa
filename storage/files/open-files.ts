// A bounded LRU cache of file descriptors, each leased for one operation. When all are in use, further opens wait.
import { processDescriptors } from '../base/descriptors.ts';
import { timers } from '../base/timers.ts';
import { errorCodeOf, isOutOfDescriptors } from '../errors.ts';
import type { FileSystem, OpenFile, OpenMode } from './file-system.ts';

/**
 * Concurrent writers need separate descriptors, because the kernel reports a writeback error only once per open file.
 */
type DescriptorRole = 'shared' | 'concurrent' | 'preallocation' | 'readOnly';

/** Cache key suffixes. Paths cannot contain NUL. */
const KEY_SUFFIXES = {
  shared: '',
  concurrent: '\0c',
  preallocation: '\0p',
  readOnly: '\0r',
} as const satisfies Record<DescriptorRole, string>;

const OPEN_RETRY_MS = 100;

export class OpenFiles {
  /** Called when a descriptor has no users left and is about to be closed. */
  onClosing: ((file: OpenFile) => void) | undefined = undefined;
  readonly #fileSystem: FileSystem;
  readonly #descriptorsMax: number;
  /** Least recently used first. */
  readonly #entries = new Map<string, Entry>();
  /** Needs no move to the end of `#entries`, which would make the map rebuild its table every few uses. */
  #newestEntry: Entry | undefined;
  readonly #pendingCloses = new Set<Promise<void>>();
  /** Number of descriptors held, including those of files being opened or closed. */
  #descriptorCount = 0;
  readonly #waiters: (() => void)[] = [];
  #isClosed = false;

  constructor(fileSystem: FileSystem, max: number) {
    this.#fileSystem = fileSystem;
    this.#descriptorsMax = max;
  }

  /**
   * Runs `use` with an existing file, opened read-write. `use` must not retain the file.
   * @param synchronous the preferred mode (see {@link FileSystem.open}); ignored while the descriptor is in use
   */
  async with<Result>(
    path: string,
    use: (file: OpenFile) => Promise<Result>,
    synchronous?: boolean,
    role: DescriptorRole = 'shared',
  ): Promise<Result> {
    const lease = this.lease(path, synchronous, role);
    try {
      return await use(await lease.file);
    } finally {
      this.release(lease);
    }
  }

  /** Whether {@link with} would use a cached descriptor. */
  has(path: string): boolean {
    return this.#entries.has(path);
  }

  /** Like {@link with}, for a caller that only reads. It also works after the kernel has remounted a local disk read-only. */
  async read<Result>(path: string, use: (file: OpenFile) => Promise<Result>): Promise<Result> {
    const lease = this.lease(path, undefined, 'shared');
    try {
      return await use(await lease.file);
    } catch (error) {
      if (lease.openFile !== undefined || errorCodeOf(error) !== 'EROFS') throw error;
    } finally {
      this.release(lease);
    }
    return this.with(path, use, undefined, 'readOnly');
  }

  /** Like {@link with}, for the write path, which saves its promises. Call `release` once, even if the open fails. */
  lease(path: string, synchronous: boolean | undefined, role: DescriptorRole): FileLease {
    const entry = this.#getOrOpen(path, role, synchronous);
    entry.leaseCount++;
    return entry;
  }

  release(lease: FileLease): void {
    const entry = lease as Entry; // created by `lease`
    entry.leaseCount--;
    if (entry.leaseCount > 0) return;
    if (entry.closing) this.#closeFile(entry);
    else if (this.#waiters.length > 0 || this.#entries.size > this.#limit()) this.#drop(entry.key, entry);
  }

  /** Creates a file, which must not exist, and caches its descriptor. */
  async create(path: string, synchronous = false): Promise<void> {
    const file = await this.#open(path, 'create', synchronous);
    this.#add(path, Promise.resolve(file), synchronous);
    // The new descriptor is idle, and existing waiters will not search for an idle one again.
    if (this.#waiters.length > 0) this.#dropIdle();
  }

  /** Closes the file's descriptors once they are idle. A later use reopens it. */
  drop(path: string): void {
    for (const suffix of Object.values(KEY_SUFFIXES)) {
      const key = path + suffix;
      const entry = this.#entries.get(key);
      if (entry !== undefined) this.#drop(key, entry);
    }
  }

  /** Closes the descriptors that readers use, unless they are leased. A lease may be keeping a path valid during a rename. */
  dropIfIdle(path: string): void {
    for (const key of [path, path + KEY_SUFFIXES.readOnly]) {
      const entry = this.#entries.get(key);
      if (entry?.leaseCount === 0) this.#drop(key, entry);
    }
  }

  /** Resolves when idle files are closed. The others close when their last lease ends. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const [key, entry] of [...this.#entries]) this.#drop(key, entry);
    await Promise.all(this.#pendingCloses);
  }

  #getOrOpen(path: string, role: DescriptorRole, synchronous?: boolean): Entry {
    const key = path + KEY_SUFFIXES[role];
    const cached = this.#entries.get(key);
    if (
      cached !== undefined &&
      cached.synchronous !== (synchronous ?? cached.synchronous) &&
      cached.leaseCount === 0
    ) {
      this.#drop(key, cached);
      return this.#getOrOpen(path, role, synchronous);
    }
    if (cached === undefined) {
      const isSynchronous = synchronous === true;
      const mode = role === 'readOnly' ? 'read' : 'write';
      return this.#add(key, this.#open(path, mode, isSynchronous), isSynchronous);
    }
    if (cached !== this.#newestEntry) {
      this.#entries.delete(key);
      this.#entries.set(key, cached);
      this.#newestEntry = cached;
    }
    return cached;
  }

  #add(key: string, file: Promise<OpenFile>, synchronous: boolean): Entry {
    const entry: Entry = { key, file, openFile: undefined, synchronous, leaseCount: 0, closing: false };
    this.#entries.set(key, entry);
    this.#newestEntry = entry;
    file.then(
      (openFile) => {
        entry.openFile = openFile;
      },
      () => {
        // Current users receive the error, and the next lease retries.
        if (this.#entries.get(key) === entry) this.#entries.delete(key);
      },
    );
    return entry;
  }

  async #open(path: string, mode: OpenMode, synchronous: boolean): Promise<OpenFile> {
    while (this.#descriptorCount >= this.#limit()) {
      this.#dropIdle();
      await new Promise<void>((resolve) => this.#waiters.push(resolve));
    }
    if (this.#descriptorCount++ === 0) processDescriptors().caches.add(this.#shrink);
    try {
      return await this.#openWhenPossible(path, mode, synchronous);
    } catch (error) {
      this.#onDescriptorReleased();
      throw error;
    }
  }

  /**
   * Waits while the process has no free descriptor, which the log treats like a slow disk. A failure would prevent the flush
   * of acknowledged records, and the reopened log would have to truncate them.
   */
  async #openWhenPossible(path: string, mode: OpenMode, synchronous: boolean): Promise<OpenFile> {
    for (let attempt = 0; ; attempt++) {
      try {
        return await this.#fileSystem.open(path, mode, synchronous);
      } catch (error) {
        if (this.#isClosed || !isOutOfDescriptors(error)) throw error;
      }
      if (attempt === 0) continue;
      this.#dropIdle();
      await new Promise((resolve) => timers.setTimeout(resolve, OPEN_RETRY_MS));
    }
  }

  #limit(): number {
    return Math.min(this.#descriptorsMax, processDescriptors().cachedFilesMax);
  }

  readonly #shrink = (): void => {
    if (this.#entries.size > this.#limit()) this.#dropIdle();
  };

  #drop(key: string, entry: Entry): void {
    if (this.#entries.get(key) === entry) this.#entries.delete(key);
    entry.closing = true;
    if (entry.leaseCount === 0) this.#closeFile(entry);
  }

  #dropIdle(): void {
    for (const [key, entry] of this.#entries) {
      if (entry.leaseCount > 0) continue;
      this.#drop(key, entry);
      return;
    }
  }

  /** Close errors lose no data, because writers flush first. */
  #closeFile(entry: Entry): void {
    if (entry.openFile !== undefined) this.onClosing?.(entry.openFile);
    const closing = entry.file
      .then((file) =>
        file
          .close()
          .catch(() => {})
          .finally(() => this.#onDescriptorReleased()),
      )
      // The open failed, and its users have received the error.
      .catch(() => {})
      .finally(() => this.#pendingCloses.delete(closing));
    this.#pendingCloses.add(closing);
  }

  #onDescriptorReleased(): void {
    if (--this.#descriptorCount === 0) processDescriptors().caches.delete(this.#shrink);
    this.#waiters.shift()?.();
  }
}

export interface FileLease {
  readonly file: Promise<OpenFile>;
  /** The result of `file`, once it has resolved. */
  readonly openFile: OpenFile | undefined;
}

interface Entry extends FileLease {
  readonly key: string;
  openFile: OpenFile | undefined;
  readonly synchronous: boolean;
  leaseCount: number;
  closing: boolean;
}
