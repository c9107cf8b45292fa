// Gives up damaged records that no replica has and no retention will delete, after a period in which an operator can
// restore the file. They become a recorded gap, and their bytes are kept in a `.cut` file.
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { ageMs } from '../base/wall-time.ts';
import { DAMAGE_FILE } from '../files/file-names.ts';
import { asFields, readJsonFile, writeJsonFile } from '../files/metadata-file.ts';
import { DAMAGE_KEPT_MS } from '../limits.ts';
import type { LogConfig } from '../log-config.ts';
import type { PartitionLog } from '../partition/partition-log.ts';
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
        await this.#review(log, this.#found).catch((error: unknown) => {
          if (log.isOpen) logger.warn('log.not-maintained', { log: log.name, error });
        });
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
      if (ageMs(clock, atMs) < DAMAGE_KEPT_MS) times[segment.baseOffset] = atMs;
      else await this.#giveUp(log, segment);
    }
    if (isDeepStrictEqual(times, before)) return;
    if (Object.keys(times).length > 0) found.set(keyOf(log), times);
    else found.delete(keyOf(log));
    this.#isChanged = true;
  }

  async #giveUp(log: PartitionLog, segment: Segment): Promise<void> {
    const store = this.#store;
    await store.rewrites.run(log.directory, () =>
      repairSegment({
        store,
        log,
        segment,
        sources: [],
        throttle: this.#throttle,
        lostEndOf: async ({ endOffset }) => endOffset,
      }),
    );
  }
}

function keyOf({ topicId, partition }: PartitionLog): string {
  return `${topicId}/${partition}`;
}
