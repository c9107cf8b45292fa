// An in-memory file system with power-failure simulation, fault injection and an optional capacity.
//
// File data is durable after `datasync` and directory entries after `syncDirectory`. A rename becomes durable
// separately in each of its two directories. `crash` may keep any subset of the unsynced changes: any version of each
// sector, any past file size, and any combination of directory changes.
//
// As with a real page cache, data stays readable after a failed sync and a later sync succeeds, but the pages that were
// not written never become durable.
import type { FileStatus, FileSystem, OpenFile, OpenMode } from '../../storage/files/file-system.ts';

const SECTOR_BYTES = 512;
const NO_BYTES = Buffer.alloc(0);

/** Uniform in [0, 1). */
export type RandomSource = () => number;

/** A reproducible PRNG with a 32-bit seed (mulberry32). */
export function seededRandom(seed: number): RandomSource {
  let state = seed >>> 0;
  return () => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), state | 1);
    mixed ^= mixed + Math.imul(mixed ^ (mixed >>> 7), mixed | 61);
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4294967296;
  };
}

/** How much unsynced data survives a power failure. `anything` keeps a random subset. */
export type CrashMode = 'nothing' | 'everything' | 'anything';

export type Fault = FaultKind & {
  /** Paths the fault applies to. Default: segment files. */
  readonly files?: RegExp;
  /** Number of matching operations that succeed first. */
  readonly after?: number;
};

type FaultKind =
  | { readonly kind: 'write-fails'; readonly code: string; readonly afterBytes: number }
  | { readonly kind: 'write-hangs' }
  | { readonly kind: 'datasync-fails' }
  | { readonly kind: 'datasync-hangs' }
  | { readonly kind: 'truncate-fails' }
  | { readonly kind: 'read-fails' }
  | { readonly kind: 'open-fails'; readonly code: string }
  | { readonly kind: 'rename-fails' }
  | { readonly kind: 'unlink-fails' }
  | { readonly kind: 'directory-sync-fails' };

export type FileSystemImage = ReadonlyMap<string, Buffer | undefined>;

/** The simulated disk. Pass `process()` to a store as its file system. */
export class FaultyFileSystem {
  readonly #root = new Inode(true);
  /** Unsynced directory changes, in order. */
  #directoryChanges: DirectoryChange[] = [];
  /** Incremented on every kill or crash to invalidate earlier processes. */
  #generation = 0;
  /** Number of pending operations in the current process. */
  #inFlight = 0;
  #faults: { fault: Fault; after: number }[] = [];
  #hanging: (() => void)[] = [];
  bytesRead = 0;
  /** Latency of an operation in event-loop iterations; at least one. */
  latencyTicks: () => number = () => 1;
  /** Runs the next step of an operation. A simulation replaces it to use virtual time. */
  schedule: (step: () => void) => unknown = (step) => setImmediate(step);
  /** Whether synchronous writes (O_DSYNC) are supported. */
  hasSynchronousFiles = true;
  /** Enables segment preallocation. */
  overwritesInPlace = false;
  /** Names keep their case but are matched without it, as on a default macOS volume. */
  ignoresCase = false;
  /** Clock for modification times. */
  now: () => number = () => 0;
  /** Writes beyond this total size fail with ENOSPC. */
  capacityBytes = Number.POSITIVE_INFINITY;
  /** As on a thinly provisioned disk: space appears free and overwrites succeed, but a write that grows a file fails. */
  isPoolFull = false;
  /** Selects which data a failed sync still persists. If unset, it persists none. */
  random: RandomSource | undefined;

  /** @param directories initial directories, already durable */
  constructor(directories: readonly string[]) {
    for (const directory of directories) {
      let at = this.#root;
      for (const name of splitPath(directory)) {
        const inode = at.entries.get(name) ?? new Inode(true);
        at.entries.set(name, inode);
        at.durableEntries.set(name, inode);
        at = inode;
      }
    }
  }

  /** Replaces the armed faults. Each fires once, on the next matching operation. */
  arm(...faults: Fault[]): void {
    this.#faults = faults.map((fault) => ({ fault, after: fault.after ?? 0 }));
  }

  /** Whether any fault has yet to fire. */
  get isArmed(): boolean {
    return this.#faults.length > 0;
  }

  get isHanging(): boolean {
    return this.#hanging.length > 0;
  }

  /** Lets hung operations continue. */
  releaseHanging(): void {
    for (const release of this.#hanging.splice(0)) release();
  }

  /** Simulates a power failure. */
  crash(keep: CrashMode, random: RandomSource): void {
    this.kill();
    // A journaling file system keeps a prefix of the directory changes; others may keep any subset.
    const ordered = random() < 0.5;
    let keeping = true;
    for (const change of this.#directoryChanges) {
      if (keep === 'nothing') break;
      if (keep === 'anything' && random() < (ordered ? 0.2 : 0.5)) keeping = false;
      if (keeping) for (const update of change) applyDurably(update);
      if (!ordered) keeping = true;
    }
    this.#directoryChanges = [];
    const seen = new Set<Inode>();
    const restart = (inode: Inode): void => {
      if (seen.has(inode)) return;
      seen.add(inode);
      inode.restart(keep, random);
      for (const child of inode.entries.values()) restart(child);
    };
    restart(this.#root);
  }

  /** Simulates SIGKILL. Unsynced writes stay in the page cache. */
  kill(): void {
    this.#generation++;
    this.#inFlight = 0;
    this.#faults = [];
    this.#hanging = [];
  }

  has(path: string): boolean {
    return this.#find(path) !== undefined;
  }

  /** A copy of a file's bytes. */
  bytesOf(path: string): Buffer {
    return Buffer.from(this.#get(path).content.bytes);
  }

  /** Durably creates or replaces a file. */
  overwrite(path: string, bytes: Buffer): void {
    const { directory, name } = this.#parentOf(path);
    const inode = directory.entries.get(name) ?? new Inode(false);
    directory.entries.set(name, inode);
    directory.durableEntries.set(name, inode);
    inode.content = new Content(Buffer.from(bytes));
    inode.durable = new Content(Buffer.from(bytes));
    inode.changes = [];
  }

  /** Durably deletes a file. */
  remove(path: string): void {
    const { directory, name } = this.#parentOf(path);
    directory.entries.delete(name);
    directory.durableEntries.delete(name);
  }

  /** Returns a snapshot for `FaultyFileSystem.of`. Directories map to undefined. */
  image(): FileSystemImage {
    const image = new Map<string, Buffer | undefined>();
    for (const path of this.paths()) {
      const inode = this.#get(path);
      image.set(path, inode.isDirectory ? undefined : Buffer.from(inode.content.bytes));
    }
    return image;
  }

  /** Like {@link image}, with only what a power failure is certain to leave. The running process is unaffected. */
  durableImage(): FileSystemImage {
    const image = new Map<string, Buffer | undefined>();
    const walk = (inode: Inode, path: string): void => {
      for (const [name, child] of inode.durableEntries) {
        image.set(`${path}/${name}`, child.isDirectory ? undefined : Buffer.from(child.durable.bytes));
        walk(child, `${path}/${name}`);
      }
    };
    walk(this.#root, '');
    return image;
  }

  static of(image: FileSystemImage, mtimeMs = 0): FaultyFileSystem {
    const directories = [...image].filter(([, bytes]) => bytes === undefined).map(([path]) => path);
    const files = new FaultyFileSystem(directories);
    for (const [path, bytes] of image) if (bytes !== undefined) files.overwrite(path, bytes);
    for (const path of image.keys()) files.#get(path).mtimeMs = mtimeMs;
    return files;
  }

  /** All paths, sorted. */
  paths(): string[] {
    const found: string[] = [];
    const walk = (inode: Inode, path: string): void => {
      for (const [name, child] of inode.entries) {
        found.push(`${path}/${name}`);
        walk(child, `${path}/${name}`);
      }
    };
    walk(this.#root, '');
    return found.sort();
  }

  /** Whether no operations are pending, apart from hung ones. */
  get isIdle(): boolean {
    return this.#inFlight === 0;
  }

  /** Total size of all files. */
  get usedBytes(): number {
    let bytes = 0;
    const walk = (inode: Inode): void => {
      bytes += inode.content.length;
      for (const child of inode.entries.values()) walk(child);
    };
    walk(this.#root);
    return bytes;
  }

  /** Returns one process's view. After a kill or crash, its operations have no effect and never settle. */
  process(schedule = (step: () => void) => this.schedule(step)): FileSystem {
    const generation = this.#generation;
    // Every operation yields to the event loop, so a test can crash between any two.
    const alive = (): Promise<void> =>
      new Promise((resolve) => {
        let ticks = Math.max(1, this.latencyTicks());
        if (generation !== this.#generation) return;
        this.#inFlight++;
        const tick = (): void => {
          if (generation !== this.#generation) return;
          if (--ticks > 0) schedule(tick);
          else {
            this.#inFlight--;
            resolve();
          }
        };
        schedule(tick);
      });
    const view = {
      open: (path: string, mode: OpenMode, synchronous = false) =>
        alive().then(() => this.#open(path, mode, synchronous, alive)),
      readdir: (path: string) => alive().then(() => [...this.#getDirectory(path).entries.keys()]),
      stat: (path: string) => alive().then(() => this.#stat(path)),
      mkdir: (path: string) => alive().then(() => this.#mkdir(path)),
      rename: (from: string, to: string) => alive().then(() => this.#rename(from, to)),
      unlink: (path: string) => alive().then(() => this.#unlink(path)),
      removeTree: (path: string) => alive().then(() => this.#removeTree(path, alive)),
      syncDirectory: (path: string) => alive().then(() => this.#syncDirectory(path)),
      checkWritable: (path: string) => alive().then(() => void this.#get(path)),
      freeBytes: (path: string) =>
        alive().then(() => {
          this.#get(path);
          return Math.max(0, this.capacityBytes - this.usedBytes);
        }),
      totalBytes: (path: string) =>
        alive().then(() => {
          this.#get(path);
          return this.capacityBytes;
        }),
      overwritesInPlace: () => Promise.resolve(this.overwritesInPlace),
    };
    return view;
  }

  #open(path: string, mode: OpenMode, synchronous: boolean, alive: () => Promise<void>): OpenFile {
    const fault = this.#takeFault(path, 'open-fails');
    if (fault !== undefined) throw systemError(fault.code, path);
    if (mode === 'create') {
      const { directory, name } = this.#parentOf(path);
      if (directory.entries.has(name)) throw systemError('EEXIST', path);
      const inode = new Inode(false);
      inode.mtimeMs = this.now();
      this.#change([{ directory, name, inode }]);
    }
    const inode = this.#get(path);
    if (inode.isDirectory) throw systemError('EISDIR', path);
    return this.#file(path, inode, synchronous && this.hasSynchronousFiles, alive);
  }

  #stat(path: string): FileStatus {
    const { content, isDirectory, mtimeMs } = this.#get(path);
    const status = { size: content.length, isDirectory, mtimeMs };
    return status;
  }

  #mkdir(path: string): void {
    const { directory, name } = this.#parentOf(path);
    if (directory.entries.has(name)) throw systemError('EEXIST', path);
    this.#change([{ directory, name, inode: new Inode(true) }]);
  }

  #rename(from: string, to: string): void {
    if (this.#takeFault(to, 'rename-fails')) throw systemError('EIO', to);
    const source = this.#parentOf(from);
    const target = this.#parentOf(to);
    const inode = this.#get(from);
    const replaced = target.directory.entries.get(target.name);
    if (replaced !== undefined && replaced.isDirectory !== inode.isDirectory) throw systemError('EISDIR', to);
    if (replaced !== undefined && replaced.entries.size > 0) throw systemError('ENOTEMPTY', to);
    this.#change([
      { directory: source.directory, name: source.name, inode: undefined },
      { directory: target.directory, name: target.name, inode },
    ]);
  }

  #unlink(path: string): void {
    if (this.#takeFault(path, 'unlink-fails')) throw systemError('EIO', path);
    if (this.#get(path).isDirectory) throw systemError('EISDIR', path);
    this.#change([{ ...this.#parentOf(path), inode: undefined }]);
  }

  async #removeTree(path: string, alive: () => Promise<void>): Promise<void> {
    const inode = this.#find(path);
    if (inode === undefined) return;
    for (const name of [...inode.entries.keys()]) {
      await alive();
      await this.#removeTree(`${path}/${name}`, alive);
    }
    if (this.#takeFault(path, 'unlink-fails')) throw systemError('EIO', path);
    if (inode.entries.size > 0) throw systemError('ENOTEMPTY', path);
    this.#change([{ ...this.#parentOf(path), inode: undefined }]);
  }

  #syncDirectory(path: string): void {
    const directory = this.#getDirectory(path);
    if (this.#takeFault(path, 'directory-sync-fails')) throw systemError('EIO', path);
    const remaining: DirectoryChange[] = [];
    for (const change of this.#directoryChanges) {
      const others: EntryUpdate[] = [];
      for (const update of change) {
        if (update.directory === directory) applyDurably(update);
        else others.push(update);
      }
      if (others.length > 0) remaining.push(others);
    }
    this.#directoryChanges = remaining;
  }

  #change(change: DirectoryChange): void {
    for (const { directory, name, inode } of change) {
      if (inode === undefined) directory.entries.delete(name);
      else directory.entries.set(name, inode);
    }
    this.#directoryChanges.push(change);
  }

  #find(path: string): Inode | undefined {
    let inode: Inode | undefined = this.#root;
    for (const name of splitPath(path)) inode = inode?.entries.get(this.#storedName(inode, name));
    return inode;
  }

  #storedName(directory: Inode, name: string): string {
    if (!this.ignoresCase) return name;
    return [...directory.entries.keys()].find((entry) => entry.toLowerCase() === name.toLowerCase()) ?? name;
  }

  #get(path: string): Inode {
    const inode = this.#find(path);
    if (inode === undefined) throw systemError('ENOENT', path);
    return inode;
  }

  #getDirectory(path: string): Inode {
    const inode = this.#get(path);
    if (!inode.isDirectory) throw systemError('ENOTDIR', path);
    return inode;
  }

  #parentOf(path: string): { readonly directory: Inode; readonly name: string } {
    const slash = path.lastIndexOf('/');
    const directory = this.#getDirectory(path.slice(0, slash));
    return { directory, name: this.#storedName(directory, path.slice(slash + 1)) };
  }

  #takeFault<Kind extends Fault['kind']>(
    path: string,
    kind: Kind,
  ): Extract<Fault, { kind: Kind }> | undefined {
    for (const [index, armed] of this.#faults.entries()) {
      if (armed.fault.kind !== kind || !(armed.fault.files ?? /\.log$/).test(path)) continue;
      if (armed.after-- > 0) continue;
      this.#faults.splice(index, 1);
      return armed.fault as Extract<Fault, { kind: Kind }>;
    }
    return undefined;
  }

  async #hang(alive: () => Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => this.#hanging.push(resolve));
    await alive();
  }

  #file(path: string, inode: Inode, isSynchronous: boolean, alive: () => Promise<void>): OpenFile {
    const flush = async (changes: readonly Change[]): Promise<void> => {
      if (this.#takeFault(path, 'datasync-hangs')) await this.#hang(alive);
      inode.changes = inode.changes.filter((change) => !changes.includes(change));
      if (this.#takeFault(path, 'datasync-fails')) {
        if (this.random !== undefined) inode.durable = applyTorn(inode.durable, changes, this.random);
        throw systemError('EIO', path);
      }
      for (const change of changes) inode.durable.apply(change);
    };
    return {
      isSynchronous,
      read: async (into, at, length, position) => {
        await alive();
        if (this.#takeFault(path, 'read-fails')) throw systemError('EIO', path);
        const bytes = inode.content.bytes.subarray(position, position + length);
        bytes.copy(into, at);
        this.bytesRead += bytes.length;
        return bytes.length;
      },
      write: async (bytes, at, length, position) => {
        await alive();
        if (this.#takeFault(path, 'write-hangs')) await this.#hang(alive);
        const fault = this.#takeFault(path, 'write-fails');
        let count = fault === undefined ? length : Math.min(fault.afterBytes, length);
        const growth = Math.max(0, position + count - inode.content.length);
        const freeBytes =
          this.capacityBytes === Number.POSITIVE_INFINITY ? growth : this.capacityBytes - this.usedBytes;
        if (this.isPoolFull && growth > 0) throw systemError('EIO', path);
        const isFull = growth > freeBytes;
        if (isFull) count = Math.max(0, count - (growth - Math.max(0, freeBytes)));
        const copy = Buffer.from(bytes.subarray(at, at + count));
        inode.content.write(position, copy);
        inode.mtimeMs = this.now();
        const change = { position, bytes: copy };
        inode.changes.push(change);
        if (fault !== undefined) throw systemError(fault.code, path);
        if (isFull) throw systemError('ENOSPC', path);
        if (!isSynchronous) return;
        const earlierChanges = inode.changes.slice(0, -1);
        await flush([change]);
        inode.changes = inode.changes.flatMap((pending) =>
          earlierChanges.includes(pending) ? excludeRange(pending, position, position + count) : [pending],
        );
      },
      datasync: async () => {
        await alive();
        await flush([...inode.changes]);
      },
      truncate: async (size) => {
        await alive();
        if (this.#takeFault(path, 'truncate-fails')) throw systemError('EIO', path);
        inode.content.resize(size);
        inode.changes.push(size);
      },
      close: async () => {},
    };
  }
}

/** A write, or the new file size after a truncate. */
type Change = { readonly position: number; readonly bytes: Buffer } | number;

/**
 * Returns the parts of an unsynced change that remain after a later synchronous write from `start` to `end`. The page
 * cache holds one version of each byte, so neither a sync nor a crash can put the older change over that write.
 */
function excludeRange(change: Change, start: number, end: number): Change[] {
  if (start === end) return [change];
  if (typeof change === 'number') {
    if (change >= start) return [Math.max(change, end)];
    return [{ position: change, bytes: Buffer.alloc(start - change) }, end];
  }
  const { position, bytes } = change;
  if (position >= end || position + bytes.length <= start) return [change];
  return [
    { position, bytes: bytes.subarray(0, Math.max(0, start - position)) },
    { position: end, bytes: bytes.subarray(end - position) },
  ].filter((part) => part.bytes.length > 0);
}

/** An update to one directory entry. An undefined `inode` removes the entry. */
interface EntryUpdate {
  readonly directory: Inode;
  readonly name: string;
  readonly inode: Inode | undefined;
}

type DirectoryChange = readonly EntryUpdate[];

class Inode {
  readonly isDirectory: boolean;
  entries = new Map<string, Inode>();
  readonly durableEntries = new Map<string, Inode>();
  content = new Content();
  durable = new Content();
  /** Unsynced changes, in order. */
  changes: Change[] = [];
  mtimeMs = 0;

  constructor(isDirectory: boolean) {
    this.isDirectory = isDirectory;
  }

  /** Resets the inode to its state after a power failure. */
  restart(keep: CrashMode, random: RandomSource): void {
    if (this.isDirectory) {
      this.entries = new Map(this.durableEntries);
      return;
    }
    if (this.changes.length > 0) {
      if (keep === 'everything') for (const change of this.changes) this.durable.apply(change);
      if (keep === 'anything') this.durable = applyTorn(this.durable, this.changes, random);
      this.changes = [];
    }
    this.content = new Content(Buffer.from(this.durable.bytes));
  }
}

/** A growable buffer of file data. */
class Content {
  #buffer: Buffer;
  length: number;

  constructor(buffer: Buffer = NO_BYTES) {
    this.#buffer = buffer;
    this.length = buffer.length;
  }

  get bytes(): Buffer {
    return this.#buffer.subarray(0, this.length);
  }

  write(position: number, bytes: Buffer): void {
    this.resize(Math.max(this.length, position + bytes.length));
    bytes.copy(this.#buffer, position);
  }

  resize(length: number): void {
    if (length > this.#buffer.length) {
      const larger = Buffer.alloc(Math.max(length, 2 * this.#buffer.length));
      this.#buffer.copy(larger, 0, 0, this.length);
      this.#buffer = larger;
    } else if (length < this.length) {
      this.#buffer.fill(0, length, this.length);
    }
    this.length = length;
  }

  apply(change: Change): void {
    if (typeof change === 'number') this.resize(change);
    else this.write(change.position, change.bytes);
  }
}

/**
 * Simulates torn writes. Applies either a prefix of the changes that may end in a partial write, or an independent
 * prefix for each sector together with any past file size.
 */
function applyTorn(durable: Content, changes: readonly Change[], random: RandomSource): Content {
  const choice = random();
  const result = new Content(Buffer.from(durable.bytes));
  if (choice < 0.15) return result;
  if (choice < 0.45) {
    const count = choice < 0.25 ? changes.length : Math.floor(random() * changes.length);
    for (const change of changes.slice(0, count)) result.apply(change);
    const next = changes[count];
    if (typeof next === 'object') {
      result.apply({ ...next, bytes: next.bytes.subarray(0, Math.floor(random() * next.bytes.length)) });
    }
    return result;
  }
  const sizes = [durable.length];
  const reached = new Map<number, number>();
  for (const [index, change] of changes.entries()) {
    const size = sizes.at(-1)!;
    if (typeof change === 'number') {
      sizes.push(change);
      for (const [start, end] of sectors(change, Math.max(...sizes))) {
        if (persistedChangeCount(reached, start, changes.length, random) > index && end <= result.length) {
          result.write(start, Buffer.alloc(end - start));
        }
      }
    } else {
      const { position, bytes } = change;
      sizes.push(Math.max(size, position + bytes.length));
      for (const [start, end] of sectors(position, position + bytes.length)) {
        if (persistedChangeCount(reached, start, changes.length, random) <= index) continue;
        result.write(start, bytes.subarray(start - position, end - position));
      }
    }
  }
  result.resize(sizes[Math.floor(random() * sizes.length)]!);
  return result;
}

/** Picks, once per sector, how many of the changes reached the disk. */
function persistedChangeCount(
  reached: Map<number, number>,
  at: number,
  changes: number,
  random: RandomSource,
): number {
  const sector = Math.floor(at / SECTOR_BYTES);
  const known = reached.get(sector);
  if (known !== undefined) return known;
  const count = random() < 0.5 ? changes : Math.floor(random() * (changes + 1));
  reached.set(sector, count);
  return count;
}

function* sectors(from: number, to: number): Generator<readonly [start: number, end: number]> {
  for (let start = from; start < to;) {
    const end = Math.min(to, start + SECTOR_BYTES - (start % SECTOR_BYTES));
    yield [start, end];
    start = end;
  }
}

function applyDurably({ directory, name, inode }: EntryUpdate): void {
  if (inode === undefined) directory.durableEntries.delete(name);
  else directory.durableEntries.set(name, inode);
}

/** Cache of split paths; the crash tests look up the same few paths repeatedly. */
const splitPathCache = new Map<string, readonly string[]>();

function splitPath(path: string): readonly string[] {
  let names = splitPathCache.get(path);
  if (names === undefined) {
    if (splitPathCache.size > 10_000) splitPathCache.clear();
    names = path.split('/').filter((name) => name !== '');
    splitPathCache.set(path, names);
  }
  return names;
}

/** Creates an error without a stack trace, which would dominate the run time. */
function systemError(code: string, path: string): Error {
  const error = Object.create(Error.prototype) as Error;
  return Object.assign(error, { code, message: `${code}: ${path}` });
}
