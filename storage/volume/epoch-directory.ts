// Presents one leader epoch's files as an ordinary partition directory. Renaming, truncating and unlinking change only
// the epoch's manifest, so a leader that was replaced without noticing cannot damage its successor's log.
import { join } from 'node:path';
import { assert } from '../base/assert.ts';
import { CoalescedWork } from '../base/coalesced-work.ts';
import type { Logger } from '../base/environment.ts';
import { StorageError } from '../errors.ts';
import type { FileStatus, FileSystem, OpenFile } from '../files/file-system.ts';
import { removeIfExists } from '../files/metadata-file.ts';
import type { DelegationGuard } from './delegations.ts';
import { MANIFEST_FILES_MAX, writeEpochManifest } from './epoch-manifest.ts';
import { createFence, isFenceValid } from './fence.ts';
import type { Inheritance } from './inheritance.ts';
import { isSegmentName, storedName, writerEpochOf } from './names.ts';
import { alreadyListed, notListed, type StoredFile, validReader, validStatus } from './stored-file.ts';

interface EpochOptions {
  readonly fileSystem: FileSystem;
  readonly guard: DelegationGuard;
  readonly log: Logger;
  readonly directory: string;
  readonly topic: string;
  readonly epoch: number;
}

export class EpochDirectory {
  /** The path under which the log sees this directory. It does not exist on the volume. */
  readonly path: string;
  readonly #options: EpochOptions;
  readonly #files: Map<string, StoredFile>;
  /** Dropped from `#files`, but the manifest that a successor reads may still list them. */
  readonly #obsoleteFiles: Set<string>;
  /** Further names of files, which exist only in memory. They postpone a file's deletion, as hard links do. */
  readonly #links = new Map<string, StoredFile>();
  readonly #fenceChecks = new CoalescedWork(() => this.#readFence());
  readonly #commits = new CoalescedWork(() => this.#writeManifest());
  readonly #cleanups = new CoalescedWork(() => this.#deleteObsoleteFiles());
  /** Segment writes and cleanups in flight. */
  readonly #pending = new Set<Promise<unknown>>();
  #state: 'recovering' | 'proposed' | 'active' | 'fenced' = 'recovering';
  #fileSequence = 0;
  #changeCount = 1;
  #committedChangeCount = 0;

  constructor(options: EpochOptions, { files, obsoleteFiles }: Inheritance) {
    this.path = `${options.directory}@${options.epoch}`;
    this.#options = options;
    this.#files = files;
    this.#obsoleteFiles = new Set(obsoleteFiles);
  }

  get isFenced(): boolean {
    return this.#state === 'fenced';
  }

  /** Creates the fence and the first manifest, once the log is recovered. */
  async propose(): Promise<void> {
    const { guard, directory, epoch } = this.#options;
    this.#throwIfFenced();
    await createFence(guard.files, directory, epoch);
    this.#throwIfFenced();
    this.#state = 'proposed';
    await this.#commits.run();
  }

  /** Call once the metadata names this epoch as active. Until then, a successor starts from the previous manifest. */
  activate(): void {
    this.#throwIfFenced();
    this.#state = 'active';
    this.#changeCount++;
    this.#startCleanup();
  }

  /** Refuses all further changes, as when the fence is found revoked. */
  markFenced(): void {
    this.#state = 'fenced';
  }

  /** Resolves if no successor had begun to take over at the time of the call. @throws StorageError closed */
  checkFence(): Promise<void> {
    return this.#fenceChecks.run();
  }

  /** Commits the last changes unless fenced, and waits for I/O in flight, indefinitely if the volume hangs. */
  async close(): Promise<void> {
    try {
      if (this.#state === 'active') await this.sync();
    } finally {
      await Promise.allSettled(this.#pending);
      this.markFenced();
    }
  }

  names(): string[] {
    return [...this.#files.keys()];
  }

  /** The real directory, and the files behind some of the log's names, cut to the given lengths. */
  storedPrefixes(lengths: ReadonlyMap<string, number>): { source: string; files: Required<StoredFile>[] } {
    const files = [...lengths].flatMap(([name, length]) => {
      const stored = this.#files.get(name);
      return stored === undefined
        ? []
        : { file: stored.file, bytes: Math.min(stored.bytes ?? length, length) };
    });
    return { source: this.#options.directory, files };
  }

  async stat(name: string): Promise<FileStatus> {
    const stored = this.#find(name);
    return validStatus(await this.#access(stored, (path) => this.#options.fileSystem.stat(path)), stored);
  }

  async create(name: string): Promise<OpenFile> {
    if (this.#files.has(name)) throw alreadyListed(join(this.path, name));
    if (isSegmentName(name) && this.#files.size >= MANIFEST_FILES_MAX)
      throw new StorageError(
        'io',
        `${this.path} has ${MANIFEST_FILES_MAX} files; raise segment.bytes or lower the retention`,
      );
    await this.checkFence();
    const stored = { file: storedName(name, this.#options.epoch, ++this.#fileSequence) };
    const file = await this.#openStored(stored, 'create');
    this.#files.set(name, stored);
    this.#changeCount++;
    return file;
  }

  async open(name: string): Promise<OpenFile> {
    return this.#openStored(this.#find(name), 'write');
  }

  rename(from: string, to: string): void {
    this.#throwIfFenced();
    const stored = this.#find(from);
    if (this.#files.has(to)) this.unlink(to);
    this.#files.delete(from);
    this.#files.set(to, stored);
    this.#changeCount++;
  }

  /** Keeps a file readable as `to` until that name is unlinked or the epoch ends. */
  link(from: string, to: string): void {
    this.#throwIfFenced();
    this.#links.set(to, this.#find(from));
  }

  unlink(name: string): void {
    this.#throwIfFenced();
    if (this.#links.delete(name)) {
      this.#startCleanup();
      return;
    }
    this.#obsoleteFiles.add(this.#find(name).file);
    this.#files.delete(name);
    this.#changeCount++;
    this.#startCleanup();
  }

  /** Makes all earlier changes durable, and visible to any successor. */
  async sync(): Promise<void> {
    if (this.#state !== 'recovering') await this.#commits.run();
  }

  /** Waits until the unlinked files are deleted, except those that a link keeps. Never rejects. */
  async cleanedUp(): Promise<void> {
    if (this.#state === 'active') await this.#track(this.#cleanups.run());
  }

  async #openStored(stored: StoredFile, mode: 'create' | 'write'): Promise<OpenFile> {
    const { guard, epoch } = this.#options;
    const isOwn = writerEpochOf(stored.file) === epoch;
    const isAppendable = isOwn && isSegmentName(stored.file);
    // An inherited file is never written, and opening it to read does not conflict with a read delegation.
    const opener = isOwn || this.#state !== 'recovering' ? guard.files : guard.takeovers;
    const file = await this.#access(stored, (path) => opener.open(path, isOwn ? mode : 'read', isAppendable));
    return {
      isSynchronous: isAppendable,
      read: validReader(file, stored),
      write: async (...range) => {
        assert(isOwn, `${stored.file} was created in epoch ${epoch}`);
        this.#throwIfFenced();
        await (isAppendable ? this.#track(this.#append(stored, file, ...range)) : file.write(...range));
      },
      datasync: () => file.datasync(),
      truncate: async (size) => this.#limit(stored, size),
      close: () => file.close(),
    };
  }

  /** Records are committed when this resolves: a successor revokes the fence before it measures the file. */
  async #append(
    stored: StoredFile,
    file: OpenFile,
    bytes: Buffer,
    at: number,
    length: number,
    position: number,
  ): Promise<void> {
    try {
      await file.write(bytes, at, length, position);
      if (!file.isSynchronous) await file.datasync();
    } catch (error) {
      // After a failed flush the bytes may be readable and yet never reach the disk, so try to exclude them.
      this.#limit(stored, position);
      await this.sync().catch(() => {});
      throw error;
    }
    await this.checkFence(); // after the flush
  }

  #limit(stored: StoredFile, size: number): void {
    stored.bytes = Math.min(stored.bytes ?? size, size);
    this.#changeCount++;
  }

  async #writeManifest(): Promise<void> {
    const { fileSystem, directory, epoch, topic } = this.#options;
    // Also lets a caller finish a change of several steps before the snapshot.
    await this.checkFence();
    const changeCount = this.#changeCount;
    if (changeCount === this.#committedChangeCount) return;
    const manifest = { topic, isActive: this.#state === 'active', files: new Map(this.#files) };
    // A file's directory entry must be durable before the manifest that lists it.
    await fileSystem.syncDirectory(directory);
    this.#throwIfFenced();
    // Check after a failure too: a successor may have deleted the temporary file.
    await writeEpochManifest(fileSystem, directory, epoch, manifest).finally(() => this.checkFence());
    this.#committedChangeCount = changeCount;
  }

  #startCleanup(): void {
    if (this.#state === 'active' && this.#obsoleteFiles.size > 0) void this.#track(this.#cleanups.run());
  }

  /** Never rejects. The next cleanup or takeover retries a failure. */
  async #deleteObsoleteFiles(): Promise<void> {
    const { fileSystem, guard, directory, log } = this.#options;
    const linked = new Set(Array.from(this.#links.values(), ({ file }) => file));
    const names = [...this.#obsoleteFiles].filter((name) => !linked.has(name));
    if (names.length === 0) return;
    try {
      await this.sync(); // before any deletion
      for (const name of names) {
        await guard.deletions.run(async () => {
          await this.checkFence(); // before each deletion
          await removeIfExists(fileSystem, join(directory, name));
        });
        this.#obsoleteFiles.delete(name);
      }
    } catch (error) {
      if (!this.isFenced) log.warn('log.segment-not-removed', { path: directory, error });
    }
  }

  async #readFence(): Promise<void> {
    const { guard, directory, epoch } = this.#options;
    const hasFence = this.#state === 'proposed' || this.#state === 'active';
    if (hasFence && !(await isFenceValid(guard.files, directory, epoch))) this.markFenced();
    this.#throwIfFenced();
  }

  #throwIfFenced(): void {
    if (this.isFenced) throw epochEnded(this.path);
  }

  /** Reports a file that a successor has deleted as the end of the epoch. */
  async #access<Result>(stored: StoredFile, use: (path: string) => Promise<Result>): Promise<Result> {
    try {
      return await use(join(this.#options.directory, stored.file));
    } catch (error) {
      await this.checkFence();
      throw error;
    }
  }

  #find(name: string): StoredFile {
    const stored = this.#files.get(name) ?? this.#links.get(name);
    if (stored === undefined) throw notListed(join(this.path, name));
    return stored;
  }

  #track(work: Promise<void>): Promise<void> {
    this.#pending.add(work);
    return work.finally(() => this.#pending.delete(work));
  }
}

export function epochEnded(path: string): StorageError {
  return new StorageError('closed', `the leader epoch of ${path} has ended`);
}
