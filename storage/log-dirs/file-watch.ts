// Notices files that were removed or replaced under open logs. A write to a deleted file succeeds, so no flush would.
// An unchanged partition costs one stat of its directory, which the kernel answers from memory.
import { fstat } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { promisify } from 'node:util';
import { CoalescedWork } from '../base/coalesced-work.ts';
import { mapConcurrently } from '../base/concurrently.ts';
import { ignoreMissing, StorageError } from '../errors.ts';
import { MANIFEST_FILE, parseSegmentFileName } from '../files/file-names.ts';
import { inodeAt, inodeOf } from '../files/pinned-directory.ts';
import { FILE_WATCH_CHECKS_MAX, FILE_WATCH_IDLE_LOGS_MAX, FILE_WATCH_INTERVAL_MS } from '../limits.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';

interface LastCheck {
  readonly logEndOffset: number;
  readonly changedAtMs: number;
  /** Set once two checks have seen that time. File times are coarse, so a change can share it with the previous one. */
  readonly isSettled: boolean;
}

export class FileWatch {
  readonly #store: StoreContext;
  readonly #logs: () => readonly PartitionLog[];
  readonly #checks = new CoalescedWork(() => this.#checkAll());
  readonly #lastChecks = new WeakMap<PartitionLog, LastCheck>();
  readonly #timer: NodeJS.Timeout;
  #round = 0;

  constructor(store: StoreContext, logs: () => readonly PartitionLog[]) {
    this.#store = store;
    this.#logs = logs;
    store.fence.onFenced = (error) => {
      for (const log of logs()) log.fail(error);
    };
    // Not the store's clock, because the files change in real time.
    this.#timer = setInterval(() => void this.check(), FILE_WATCH_INTERVAL_MS).unref();
  }

  /** Never rejects. */
  check(): Promise<void> {
    return this.#checks.run();
  }

  stop(): void {
    clearInterval(this.#timer);
  }

  async #checkAll(): Promise<void> {
    const { fence, volume, logDirs } = this.#store;
    await fence.check();
    // On a shared volume, other nodes move the files, and each epoch has a fence of its own.
    if (fence.error !== undefined || volume !== undefined) return;
    const logs = this.#logs();
    const rounds = Math.ceil(logs.length / FILE_WATCH_IDLE_LOGS_MAX);
    const round = this.#round++ % rounds;
    const due = logs.filter(
      (log, index) =>
        index % rounds === round || this.#lastChecks.get(log)?.logEndOffset !== log.logEndOffset,
    );
    for (const dir of logDirs.list()) {
      const held = due.filter(({ directory }) => logDirs.containing(directory) === dir);
      // A pool volume may hang or be unmounted, which its own check handles.
      if (held.length === 0 || !(await this.#isOnline(dir.config.name))) continue;
      // Reads and writes report I/O errors. The next round checks the log again.
      await mapConcurrently(held, FILE_WATCH_CHECKS_MAX, (log) => this.#checkLog(log).catch(() => {}));
    }
  }

  #isOnline(name: string): Promise<boolean> {
    return this.#store.logDirs.verified(name).then(
      () => true,
      () => false,
    );
  }

  async #checkLog(log: PartitionLog): Promise<void> {
    if (!log.isOpen || log.failed !== undefined) return;
    const { directory, logEndOffset } = log;
    const changedAtMs = (await stat(directory).catch(ignoreMissing))?.ctimeMs;
    if (changedAtMs === undefined) return this.#fail(log, `${directory} was removed`);
    const last = this.#lastChecks.get(log);
    const isSettled = last?.changedAtMs === changedAtMs;
    if ((isSettled && last.isSettled) || (await this.#checkSegments(log)))
      this.#lastChecks.set(log, { logEndOffset, changedAtMs, isSettled });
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
    return files.with(segment.path, async ({ descriptor }) => {
      if (descriptor === undefined) return false;
      const opened = inodeOf(await promisify(fstat)(descriptor, { bigint: true }));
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
