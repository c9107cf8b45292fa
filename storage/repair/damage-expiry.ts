// Gives up damaged records that no replica has and no retention will delete, after a period in which an operator can
// restore the file. They become a recorded gap, and the original file is kept, because no operator chose this.
import { basename, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { ageMs } from '../base/wall-time.ts';
import { ignoreMissing, StorageError } from '../errors.ts';
import { NoSpaceForCopy } from '../files/disk-space.ts';
import { DAMAGE_FILE, damagedFileName, parseSegmentFileName } from '../files/file-names.ts';
import { asFields, readJsonFile, writeJsonFile } from '../files/metadata-file.ts';
import { DAMAGE_KEPT_MS } from '../limits.ts';
import type { LogConfig } from '../log-config.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
import { backUpRange } from '../recovery/tail-recovery.ts';
import { withUnreadableZeroed } from '../segments/extents.ts';
import type { Segment } from '../segments/segment.ts';
import type { StoreContext } from '../store-context.ts';
import { Throttle } from '../throttle.ts';
import { repairSegment } from './segment-repair.ts';

/** When the damage was first found, by the base offset of its segment. */
type FoundTimes = Readonly<Record<string, unknown>>;

/** Whether damage stays in the log until it is given up. */
export function outlastsRetention({ deletes, retentionMs }: LogConfig): boolean {
  return !deletes || !Number.isFinite(retentionMs);
}

export class DamageExpiry {
  readonly #store: StoreContext;
  readonly #path: string;
  readonly #throttle: Throttle;
  readonly #allLogs: () => readonly PartitionLog[];
  /** By `<topic id>/<partition>`. */
  #found: Map<string, FoundTimes> | undefined;
  #isChanged = false;

  constructor(
    store: StoreContext,
    directory: string,
    bytesPerSecond: number,
    allLogs: () => readonly PartitionLog[],
  ) {
    this.#store = store;
    this.#path = join(directory, DAMAGE_FILE);
    this.#throttle = new Throttle(store.clock, bytesPerSecond);
    this.#allLogs = allLogs;
  }

  /** Must not overlap a compaction or a merge. Never rejects; the next run retries. */
  async run(logs: readonly PartitionLog[], stopped: () => boolean): Promise<void> {
    const { fileSystem, log: logger } = this.#store;
    try {
      for (const log of logs) {
        if (stopped()) break;
        if (!log.isSoleCopy || !log.isRepairable || !outlastsRetention(log.config)) continue;
        this.#found ??= await this.#load();
        if (!log.losses.mayHaveDamage && !this.#found.has(keyOf(log))) continue;
        await this.#review(log, this.#found).catch((error: unknown) => this.#warn(log, error));
      }
      if (!this.#isChanged) return;
      const open = new Set(this.#allLogs().map(keyOf));
      this.#found = new Map([...(this.#found ?? [])].filter(([key]) => open.has(key)));
      await writeJsonFile(fileSystem, this.#path, { logs: Object.fromEntries(this.#found) });
      this.#isChanged = false;
    } catch (error) {
      logger.warn('scrub.failed', { error });
    }
  }

  async #load(): Promise<Map<string, FoundTimes>> {
    const logs = asFields(asFields(await readJsonFile(this.#store.fileSystem, this.#path))?.['logs']);
    return new Map(Object.entries(logs ?? {}).map(([key, times]) => [key, asFields(times) ?? {}]));
  }

  async #review(log: PartitionLog, found: Map<string, FoundTimes>): Promise<void> {
    const { clock } = this.#store;
    const before = found.get(keyOf(log)) ?? {};
    const times: Record<string, number> = {};
    for (const segment of log.segments) {
      const storedMs = before[segment.baseOffset];
      // A restart forgets the damage, and the file may have been restored.
      if (storedMs !== undefined && segment.damage === undefined)
        await log.reads.gaps.locateReported(segment);
      if (segment.damage === undefined) continue;
      const atMs =
        typeof storedMs === 'number' && storedMs < clock.now() + DAMAGE_KEPT_MS
          ? storedMs
          : Math.floor(clock.now());
      if (ageMs(clock, atMs) >= DAMAGE_KEPT_MS)
        await this.#giveUp(log, segment, atMs).catch((error: unknown) => this.#warn(log, error));
      if (!segment.isRemoved) times[segment.baseOffset] = atMs;
    }
    if (isDeepStrictEqual(times, before)) return;
    if (Object.keys(times).length > 0) found.set(keyOf(log), times);
    else found.delete(keyOf(log));
    this.#isChanged = true;
  }

  #warn(log: PartitionLog, error: unknown): void {
    if (log.isOpen) this.#store.log.warn('log.not-maintained', { log: log.name, error });
  }

  async #giveUp(log: PartitionLog, segment: Segment, foundAtMs: number): Promise<void> {
    const store = this.#store;
    if (await this.#hasReturnedFiles(log, segment))
      throw new StorageError(
        'busy',
        `files were put back into ${log.directory}; restart the hub to read them`,
      );
    const bytes = segment.byteSize + segment.diskBytes;
    if (!(await log.compacted.disk.hasSpaceFor(bytes)))
      throw new NoSpaceForCopy(
        `giving up the damage in ${segment.path}`,
        bytes,
        log.compacted.disk.reserveBytes,
      );
    await store.rewrites.run(log.directory, () =>
      repairSegment({
        store,
        log,
        segment,
        sources: [],
        throttle: this.#throttle,
        lostEndOf: async ({ endOffset }) => endOffset,
        keepOriginal: () => this.#keepOriginal(log, segment, foundAtMs),
      }),
    );
  }

  /** Whether the directory has more bytes for the segment's offsets than when the log was opened. */
  async #hasReturnedFiles(log: PartitionLog, segment: Segment): Promise<boolean> {
    const { fileSystem } = this.#store;
    const status = await fileSystem.stat(segment.path).catch(ignoreMissing);
    if (log.isClosed(segment) && (status?.size ?? 0) > segment.diskBytes) return true;
    return (await fileSystem.readdir(log.directory)).some((name) => {
      const offset = parseSegmentFileName(name)?.baseOffset ?? -1;
      return offset >= segment.baseOffset && offset < segment.endOffset && name !== basename(segment.path);
    });
  }

  /** Copies the stored form, because a damaged block of a compressed segment reads as filler. */
  async #keepOriginal({ directory }: PartitionLog, { path }: Segment, foundAtMs: number): Promise<void> {
    const { fileSystem, files } = this.#store;
    const { size } = await fileSystem.stat(path);
    if (size === 0) return;
    const keptAs = join(directory, damagedFileName(basename(path), foundAtMs));
    // A cached descriptor may belong to a file that has been replaced.
    files.drop(path);
    await files.read(path, (file) => backUpRange(this.#store, keptAs, withUnreadableZeroed(file), 0, size));
    await fileSystem.syncDirectory(directory);
  }
}

function keyOf({ topicId, partition }: PartitionLog): string {
  return `${topicId}/${partition}`;
}
