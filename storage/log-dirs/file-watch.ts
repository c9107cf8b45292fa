// Notices files that were removed or replaced under open logs. A write to a deleted file succeeds, so no flush would.
// An unchanged partition costs one stat of its directory, which the kernel answers from memory. One that stays idle
// on a local disk is not polled until the kernel reports a change.
import { readdir, stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { mapConcurrently } from '../base/concurrently.ts';
import { timers } from '../base/timers.ts';
import { ignoreMissing, StorageError } from '../errors.ts';
import { MANIFEST_FILE, parseSegmentFileName } from '../files/file-names.ts';
import { inodeAt, inodeOfOpen } from '../files/pinned-directory.ts';
import { FILE_WATCH_CHECKS_MAX, FILE_WATCH_IDLE_LOGS_MAX, FILE_WATCH_INTERVAL_MS } from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { IdleDirectories } from './idle-directories.ts';
import type { LogDir } from './log-dir.ts';

interface LastCheck {
  readonly logEndOffset: number;
  readonly device: number;
  readonly changedAtMs: number;
  /** Set once two checks have seen that time. File times are coarse, so a change can share it with the previous one. */
  readonly isSettled: boolean;
}

export class FileWatch {
  readonly #store: StoreContext;
  readonly #logs: () => readonly PartitionLog[];
  /** The directories with a check in flight. A volume that hangs must not delay the checks of the others. */
  readonly #busy = new Set<LogDir>();
  readonly #rounds = new WeakMap<LogDir, number>();
  readonly #lastChecks = new WeakMap<PartitionLog, LastCheck>();
  readonly #changed = new WeakSet<object>();
  readonly #idle = new IdleDirectories((log) => this.#changed.add(log));
  readonly #timer: NodeJS.Timeout;

  constructor(store: StoreContext, logs: () => readonly PartitionLog[]) {
    this.#store = store;
    this.#logs = logs;
    store.fence.onFenced = (error) => {
      for (const log of logs()) log.fail(error);
    };
    // Not the store's clock, because the files change in real time.
    this.#timer = timers.setTimeout(() => {
      this.#timer.refresh();
      void this.check();
    }, FILE_WATCH_INTERVAL_MS);
    this.#timer.unref();
  }

  /** Never rejects. */
  async check(): Promise<void> {
    const checks = this.#store.logDirs.list().map(async (dir) => {
      if (this.#busy.has(dir)) return;
      const round = this.#rounds.get(dir) ?? 0;
      this.#rounds.set(dir, round + 1);
      this.#busy.add(dir);
      await this.#checkDirectory(dir, round).finally(() => this.#busy.delete(dir));
    });
    await Promise.all(checks);
  }

  stop(): void {
    timers.clearTimeout(this.#timer);
    this.#idle.close();
  }

  async #checkDirectory(dir: LogDir, round: number): Promise<void> {
    const { fence, volume, logDirs } = this.#store;
    await fence.check();
    // On a shared volume, other nodes move the files, and each epoch has a fence of its own.
    if (fence.error !== undefined || volume !== undefined) return;
    // Sharing this timer spares an idle hub another wake-up. Pool volumes are measured by their own checks.
    if (dir === logDirs.main) await dir.disk.checkWhileIdle();
    await this.#idle.checkMounts();
    const allLogs = this.#logs();
    this.#idle.keepOnly(new Set(allLogs.filter((log) => log.isOpen && log.failed === undefined)));
    const logs = allLogs.filter((log) => logDirs.containing(log.directory) === dir);
    // A pool volume may be unmounted, which its own check handles.
    if (logs.length === 0 || !(await this.#isOnline(dir.config.name))) return;
    const watched = logs.filter((log) => this.#idle.has(log));
    if (watched.length > 0) await this.#verifyWatch(watched[round % watched.length]!);
    const rounds = Math.ceil(allLogs.length / FILE_WATCH_IDLE_LOGS_MAX);
    const due = logs.filter(
      (log, index) =>
        (index % rounds === round % rounds && !this.#idle.has(log)) ||
        this.#changed.has(log) ||
        this.#lastChecks.get(log)?.logEndOffset !== log.logEndOffset,
    );
    // Reads and writes report I/O errors. The next round checks the log again.
    await mapConcurrently(due, FILE_WATCH_CHECKS_MAX, (log) =>
      this.#checkLog(log).catch(() => this.#idle.delete(log)),
    );
  }

  /** A rename further up or a full event queue hides changes. If this log has such a change, all are polled again. */
  async #verifyWatch(log: PartitionLog): Promise<void> {
    const changedAtMs = (await stat(log.directory).catch(() => undefined))?.ctimeMs;
    if (this.#idle.has(log) && changedAtMs !== this.#lastChecks.get(log)?.changedAtMs) this.#idle.clear();
  }

  #isOnline(name: string): Promise<boolean> {
    return this.#store.logDirs.verified(name).then(
      () => true,
      () => false,
    );
  }

  async #checkLog(log: PartitionLog): Promise<void> {
    this.#changed.delete(log);
    if (!log.isOpen || log.failed !== undefined) return;
    const { directory, logEndOffset } = log;
    const last = this.#lastChecks.get(log);
    // The watch begins before the stat, so that no change falls between them.
    if (last?.isSettled && last.logEndOffset === logEndOffset) await this.#idle.add(log, last.device);
    const status = await stat(directory).catch(ignoreMissing);
    if (status === undefined) return this.#fail(log, `${directory} was removed`);
    const { ctimeMs: changedAtMs, dev: device } = status;
    const isSettled = last?.changedAtMs === changedAtMs;
    if (!isSettled) this.#idle.delete(log);
    if ((isSettled && last.isSettled) || (await this.#checkSegments(log)))
      this.#lastChecks.set(log, { logEndOffset, device, changedAtMs, isSettled });
  }

  /** Returns false if the check must be repeated. */
  async #checkSegments(log: PartitionLog): Promise<boolean> {
    const writtenOffset = log.replica?.storedOffset ?? log.highWatermark;
    // A new segment has no file before its first write, and a rewritten one has a temporary name.
    const segments = log.segments.filter(
      ({ flushedBytes, baseOffset, path }) =>
        (flushedBytes > 0 || baseOffset < writtenOffset) && parseSegmentFileName(basename(path)),
    );
    const names = new Set(await readdir(log.directory));
    let isComplete = true;
    for (const segment of segments) {
      const { path } = segment;
      if (names.has(basename(path))) {
        if (await this.#isReplaced(log, segment)) this.#fail(log, `${path} was replaced`);
      } else if ((await inodeAt(path)) === undefined && !segment.isRemoved && log.isOpen) {
        if (names.has(MANIFEST_FILE)) isComplete = (await this.#reportMissing(log, segment)) && isComplete;
        else this.#fail(log, `${path} was removed`);
      }
    }
    return isComplete;
  }

  /** The hub itself replaces only closed segments. */
  async #isReplaced(log: PartitionLog, segment: Segment): Promise<boolean> {
    const { files } = this.#store;
    const isActive = () => log.isOpen && !log.isClosed(segment);
    if (!isActive() || !files.has(segment.path)) return false;
    return files.with(segment.path, async (file) => {
      const opened = await inodeOfOpen(file);
      if (opened === undefined) return false;
      return opened !== ((await inodeAt(segment.path)) ?? opened) && isActive();
    });
  }

  /** Appends continue in a new segment. Returns whether the lost offsets are known. */
  async #reportMissing(log: PartitionLog, segment: Segment): Promise<boolean> {
    if (!log.isClosed(segment)) {
      await log.sealActiveSegment();
      await log.flushSegments();
      // The manifest's high watermark keeps a restart from using the offsets again.
      log.onLossesChanged();
    }
    return log.isClosed(segment) && log.reads.gaps.locateMissing(segment);
  }

  #fail(log: PartitionLog, cause: string): void {
    if (!log.isOpen) return;
    log.losses.noteExactEnd();
    log.fail(
      new StorageError(
        'offline',
        `${cause} while the hub ran; put the files back if you have them, and restart the hub`,
      ),
    );
  }
}
