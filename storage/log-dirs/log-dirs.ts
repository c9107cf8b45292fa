// The log directories of a node: which of them are online, and which one takes a new partition.
import { sep } from 'node:path';
import type { Clock, Logger, Timer } from '../base/environment.ts';
import { type Deadline, withDeadline } from '../base/timeout.ts';
import { StorageError } from '../errors.ts';
import { DiskSpace } from '../files/disk-space.ts';
import type { FileSystem } from '../files/file-system.ts';
import { LOG_DIR_CHECK_INTERVAL_MS } from '../limits.ts';
import { DEFAULT_LOG_DIR, type LogDir, type LogDirConfig, type LogDirIdentities } from './log-dir.ts';

interface LogDirsOptions {
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly log: Logger;
  /** A directory whose check takes longer goes offline. */
  readonly timeoutMs: number;
  unwrittenBytes(): number;
}

interface Space {
  readonly totalBytes: number;
  readonly usableBytes: number;
}

const BRIEF_WAIT_MS = 1000;
const MEASUREMENT_WAIT_MS = 3000;
const NOT_CHECKED = 'it has not been checked yet';

export class LogDirs {
  /** Never offline. */
  readonly main: LogDir;
  /** Called after a directory has gone offline or come online. */
  onStateChanged: ((name: string) => void) | undefined;
  /** Called about once a second while a directory that is in use has little free space. */
  onSpaceScarce: (() => void) | undefined;
  /** Called after a reload has changed a size limit. */
  onLimitChanged: (() => void) | undefined;
  readonly #options: LogDirsOptions;
  /** In the order of the configuration, without `main`. */
  #pool = new Map<string, LogDir>();
  /** At most one check per directory is in flight, because a hung mount holds a thread for each. */
  readonly #checks = new Map<LogDir, Promise<void>>();
  readonly #measurements = new Map<LogDir, Promise<Space | Deadline | undefined>>();
  #identities: LogDirIdentities | undefined;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(
    options: LogDirsOptions,
    main: Pick<LogDirConfig, 'path' | 'reserveBytes' | 'retentionBytes'>,
    pool: readonly LogDirConfig[],
  ) {
    this.#options = options;
    const mainConfig = { ...main, name: DEFAULT_LOG_DIR, isDefault: false, isCordoned: false };
    this.main = { ...this.#create(mainConfig), problem: undefined };
    for (const config of pool) this.#pool.set(config.name, this.#create(config));
  }

  /** Brings the usable directories online, and keeps checking all of them. */
  async start(identities: LogDirIdentities): Promise<void> {
    this.#identities = identities;
    await this.checkAll();
  }

  /** Applies a reloaded configuration. @throws StorageError data-directory, before any change */
  async configure(configs: readonly LogDirConfig[]): Promise<void> {
    const removed = [...this.#pool].filter(([name]) => !configs.some((config) => config.name === name));
    for (const [name] of removed) {
      if (this.holdsPartitions(name))
        throw new StorageError(
          'data-directory',
          `cannot remove volume "${name}", which holds partitions; move them or delete their topics first`,
        );
    }
    this.#pool = new Map(
      configs.map((config) => {
        const dir = this.#pool.get(config.name) ?? this.#create(config);
        if (dir.config.retentionBytes !== config.retentionBytes) this.onLimitChanged?.();
        dir.config = config;
        return [config.name, dir];
      }),
    );
    for (const [name, { disk }] of removed) {
      disk.close();
      await this.#identities?.forget(name);
    }
    await this.checkAll();
  }

  /** The default directory comes first. */
  list(): LogDir[] {
    return [this.main, ...this.#pool.values()];
  }

  get(name: string): LogDir | undefined {
    return name === DEFAULT_LOG_DIR ? this.main : this.#pool.get(name);
  }

  /** The directory that contains a path of a log. */
  containing(path: string): LogDir {
    for (const dir of this.#pool.values()) if (path.startsWith(dir.config.path + sep)) return dir;
    return this.main;
  }

  holdsPartitions(name: string): boolean {
    return this.#identities?.holdsPartitions(name) === true;
  }

  /** @throws StorageError offline */
  online(name: string): LogDir {
    const dir = this.get(name);
    if (dir === undefined)
      throw new StorageError('offline', `volume "${name}" is not in the configuration of this node`);
    if (dir.problem !== undefined) throw offlineError(dir);
    return dir;
  }

  /** Like {@link online}, after checking the directory's identity again. */
  async verified(name: string): Promise<LogDir> {
    const dir = this.online(name);
    if (dir !== this.main) await this.#checkInTime(dir);
    return this.online(name);
  }

  /** The directories that may take a topic's new partitions. @param names from its config @throws StorageError offline */
  candidates(names: readonly string[]): LogDir[] {
    const isUsable = ({ config, problem }: LogDir) => problem === undefined && !config.isCordoned;
    if (names.length === 0) {
      const defaults = [...this.#pool.values()].filter((dir) => dir.config.isDefault && isUsable(dir));
      return defaults.length > 0 ? defaults : [this.main];
    }
    const usable = names.flatMap((name) => this.get(name) ?? []).filter(isUsable);
    if (usable.length > 0) return usable;
    const reasons = names.map((name) => {
      const dir = this.get(name);
      return `"${name}" is ${dir === undefined ? 'not configured' : dir.config.isCordoned ? 'cordoned' : 'offline'}`;
    });
    throw new StorageError('offline', `no volume can take a new partition: ${reasons.join(', ')}`);
  }

  /** Returns a file system that refuses the paths of offline directories, which may now lead to another disk. */
  guard(inner: FileSystem): FileSystem {
    const refusal = (path: string): Promise<never> | undefined => {
      const dir = this.containing(path);
      return dir.problem === undefined ? undefined : Promise.reject(offlineError(dir));
    };
    return {
      open: (path, ...rest) => refusal(path) ?? inner.open(path, ...rest),
      readdir: (path) => refusal(path) ?? inner.readdir(path),
      stat: (path) => refusal(path) ?? inner.stat(path),
      mkdir: (path, mode) => refusal(path) ?? inner.mkdir(path, mode),
      rename: (from, to) => refusal(from) ?? inner.rename(from, to),
      unlink: (path) => refusal(path) ?? inner.unlink(path),
      removeTree: (path) => refusal(path) ?? inner.removeTree(path),
      syncDirectory: (path) => refusal(path) ?? inner.syncDirectory(path),
      checkWritable: (path) => inner.checkWritable(path),
      freeBytes: (path) => inner.freeBytes(path),
      totalBytes: (path) => inner.totalBytes(path),
      overwritesInPlace: (path) => inner.overwritesInPlace(path),
      setModifiedAt: async (path, atMs) => refusal(path) ?? inner.setModifiedAt?.(path, atMs),
    };
  }

  /** Measures a directory's file system. Resolves to undefined if it is offline, or if the query fails or hangs. */
  async space(name: string): Promise<Space | undefined> {
    const { fileSystem, clock } = this.#options;
    const dir = this.get(name);
    if (dir === undefined || dir.problem !== undefined) return undefined;
    const { path } = dir.config;
    const measure = () =>
      Promise.all([fileSystem.totalBytes(path), fileSystem.freeBytes(path)]).then(
        ([totalBytes, usableBytes]) => {
          dir.disk.trend.add(clock.monotonic(), usableBytes);
          return { totalBytes, usableBytes };
        },
        () => undefined,
      );
    // A mount that has begun to hang must neither stall every scrape nor take a thread for each.
    const measuring =
      this.#measurements.get(dir) ??
      withDeadline(
        clock.realTime ?? clock,
        MEASUREMENT_WAIT_MS,
        measure().finally(() => this.#measurements.delete(dir)),
      );
    this.#measurements.set(dir, measuring);
    const space = await measuring;
    return space === 'deadline' ? undefined : space;
  }

  /** Whether a directory is above its reserve and has `bytes` free. Space that cannot be measured counts as free. */
  async hasFreeSpace({ config, disk }: LogDir, bytes: number): Promise<boolean> {
    if (disk.isLow) return false;
    const space = await this.space(config.name);
    return space === undefined || space.usableBytes >= bytes;
  }

  /** Checks every pool directory, as a timer does periodically. Never rejects. */
  async checkAll(): Promise<void> {
    if (this.#pool.size === 0 || this.#isClosed) return;
    this.#timer?.cancel();
    this.#timer = this.#options.clock.setTimer(LOG_DIR_CHECK_INTERVAL_MS, () => void this.checkAll());
    // The journal fills the data directory even if all appends go to other directories.
    this.keepMeasuring();
    await Promise.all(Array.from(this.#pool.values(), (dir) => this.#checkInTime(dir)));
  }

  /** See {@link DiskSpace.keepMeasuring}. */
  keepMeasuring(): void {
    for (const { disk, problem } of this.list()) if (problem === undefined) disk.keepMeasuring();
  }

  /** Waits briefly for the checks in flight, which may attach a directory. */
  async close(): Promise<void> {
    const { clock } = this.#options;
    this.#isClosed = true;
    this.#timer?.cancel();
    await withDeadline(clock, BRIEF_WAIT_MS, Promise.all(this.#checks.values()));
    for (const { disk } of this.list()) disk.close();
  }

  #create(config: LogDirConfig): LogDir {
    const disk = new DiskSpace({
      ...this.#options,
      directory: config.path,
      reserveBytes: config.reserveBytes,
      onScarce: () => this.onSpaceScarce?.(),
    });
    return { config, disk, problem: NOT_CHECKED, overwritesInPlace: false, excessBytes: 0 };
  }

  async #checkInTime(dir: LogDir): Promise<void> {
    const { clock, timeoutMs } = this.#options;
    if (this.#isClosed) return;
    const check = this.#checks.getOrInsertComputed(dir, () =>
      this.#check(dir).finally(() => this.#checks.delete(dir)),
    );
    if ((await withDeadline(clock.realTime ?? clock, timeoutMs, check)) === 'deadline')
      this.#setProblem(dir, `${dir.config.path} has not responded for ${timeoutMs} ms`);
  }

  async #check(dir: LogDir): Promise<void> {
    const identities = this.#identities;
    if (identities === undefined) return;
    const { config, disk } = dir;
    try {
      if (dir.problem === undefined) return await identities.verify(config);
      await identities.attach(config);
      dir.overwritesInPlace = await this.#options.fileSystem.overwritesInPlace(config.path);
      await disk.open();
      this.#setProblem(dir, undefined);
    } catch (error) {
      // Running out of descriptors says nothing about the directory.
      const isTransient = /\bE[MN]FILE\b/.test(String(error)) && dir.problem === undefined;
      if (!isTransient) this.#setProblem(dir, error instanceof Error ? error.message : String(error));
    }
  }

  #setProblem(dir: LogDir, problem: string | undefined): void {
    const previous = dir.problem;
    if (problem === previous || this.#isClosed) return;
    dir.problem = problem;
    const { log } = this.#options;
    const { name: volume, path } = dir.config;
    if (problem === undefined) log.info('volume.online', { volume, path });
    else log.error('volume.offline', { volume, path, reason: problem });
    if (problem === undefined || previous === undefined) this.onStateChanged?.(volume);
  }
}

function offlineError({ config, problem }: LogDir): StorageError {
  return new StorageError('offline', `volume "${config.name}" is offline: ${problem}`);
}
