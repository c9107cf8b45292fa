// Ends all access to the data directory once its path leads elsewhere, as after a late mount. Writes through an open
// descriptor cannot reach another disk, so only the calls that take a path are checked.
import fs from 'node:fs/promises';
import { dirname, join, sep } from 'node:path';
import type { Logger } from '../base/environment.ts';
import { ignoreMissing, StorageError } from '../errors.ts';
import { NODE_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import { inodeAt, PinnedDirectory } from '../files/pinned-directory.ts';

export class DirectoryFence {
  /** Final, because the hub's memory describes the directory that it opened. */
  error: StorageError | undefined;
  onFenced: ((error: StorageError) => void) | undefined;
  #resolveRestartable!: (error: StorageError) => void;
  /** Resolves once {@link error} is set and a hub's data is at the path. A restart without it would create an empty hub. */
  readonly restartable = new Promise<StorageError>((resolve) => {
    this.#resolveRestartable = resolve;
  });
  readonly #directory: string;
  readonly #log: Logger;
  /** The data directory comes first. */
  #pins: PinnedDirectory[] = [];
  /** For each pinned path, the devices that an unmount of its disk can uncover. */
  readonly #coveredDevices = new Map<string, ReadonlySet<bigint>>();

  constructor(directory: string, log: Logger) {
    this.#directory = directory;
    this.#log = log;
  }

  /** False on a simulated file system. */
  get isActive(): boolean {
    return this.#pins.length > 0;
  }

  /** Watches a directory, if it exists. @param name relative to the data directory */
  async pin(name: string): Promise<void> {
    const pin = await PinnedDirectory.open(join(this.#directory, name)).catch(ignoreMissing);
    if (pin === undefined) return;
    this.#pins.push(pin);
    this.#coveredDevices.set(pin.path, await coveredDevices(pin.path).catch(() => new Set<bigint>()));
  }

  /** Never rejects, because an I/O error says nothing about a directory's identity. */
  async check(): Promise<void> {
    for (const pin of this.#pins) await this.#verify(pin).catch(() => {});
    if (this.error !== undefined && (await this.#hasData().catch(() => false)))
      this.#resolveRestartable(this.error);
  }

  /** An unmounted disk leaves its mount point at the path. That is empty, or has the data of a start without the disk. */
  async #hasData(): Promise<boolean> {
    for (const [path, devices] of this.#coveredDevices) if (devices.has(await deviceOf(path))) return false;
    const paths = [join(this.#directory, NODE_FILE), ...this.#pins.map(({ path }) => path)];
    return !(await Promise.all(paths.map(inodeAt))).includes(undefined);
  }

  guard(inner: FileSystem): FileSystem {
    const pinOf = (path: string) => this.#pins.findLast((pin) => (path + sep).startsWith(pin.path + sep));
    const reading = <Result>(path: string, call: () => Promise<Result>): Promise<Result> =>
      this.error !== undefined && pinOf(path) !== undefined ? Promise.reject(this.error) : call();
    const writing = <Result>(path: string, call: () => Promise<Result>): Promise<Result> => {
      const pin = pinOf(path);
      return pin === undefined ? call() : this.#verify(pin).then(call);
    };
    return {
      open: (path, mode, ...flags) =>
        (mode === 'read' ? reading : writing)(path, () => inner.open(path, mode, ...flags)),
      readdir: (path) => reading(path, () => inner.readdir(path)),
      stat: (path) => reading(path, () => inner.stat(path)),
      syncDirectory: (path) => reading(path, () => inner.syncDirectory(path)),
      mkdir: (path, mode) => writing(path, () => inner.mkdir(path, mode)),
      rename: (from, to) => writing(from, () => inner.rename(from, to)),
      unlink: (path) => writing(path, () => inner.unlink(path)),
      removeTree: (path) => writing(path, () => inner.removeTree(path)),
      setModifiedAt: (path, atMs) => writing(path, async () => inner.setModifiedAt?.(path, atMs)),
      checkWritable: (path) => inner.checkWritable(path),
      freeBytes: (path) => inner.freeBytes(path),
      totalBytes: (path) => inner.totalBytes(path),
      overwritesInPlace: (path) => inner.overwritesInPlace(path),
    };
  }

  async close(): Promise<void> {
    this.onFenced = undefined;
    for (const pin of this.#pins) await pin.close();
  }

  async #verify(pin: PinnedDirectory): Promise<void> {
    const change = this.error === undefined ? await pin.change() : undefined;
    if (change !== undefined && this.error === undefined) {
      const { path } = pin;
      const cause =
        change === 'removed'
          ? 'was removed, moved or unmounted'
          : 'is no longer the directory that the hub opened';
      this.error = new StorageError(
        'offline',
        `${path} ${cause}, so the hub has stopped writing; put the right directory there, and restart the hub`,
      );
      this.#log.error('data-directory.changed', { path, change });
      this.onFenced?.(this.error);
    }
    if (this.error !== undefined) throw this.error;
  }
}

/** The devices of a directory's ancestors, other than its own. */
async function coveredDevices(directory: string): Promise<Set<bigint>> {
  const devices = new Set<bigint>();
  for (let path = await fs.realpath(directory); path !== dirname(path); path = dirname(path))
    devices.add(await deviceOf(dirname(path)));
  devices.delete(await deviceOf(directory));
  return devices;
}

async function deviceOf(path: string): Promise<bigint> {
  return (await fs.stat(path, { bigint: true })).dev;
}
