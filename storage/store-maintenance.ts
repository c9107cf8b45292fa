// Assembles a store's background work: retention, compaction, merging, compression and scrubbing.
import type { Shortage } from './backlog-guard.ts';
import { CoalescedWork } from './base/coalesced-work.ts';
import type { Timer } from './base/environment.ts';
import { Compaction, type CompactionFailure, type CompactionOptions } from './compaction/compaction.ts';
import { Eraser } from './compaction/erasure.ts';
import { type MergeFailure, Merging } from './compaction/merging.ts';
import { Compression } from './compression/compression.ts';
import {
  COMPACTION_LAG_CHECKS,
  MAINTENANCE_PAUSE_MS,
  SCARCE_SPACE_BYTES,
  SPARING_FREE_RATIO_MAX,
} from './limits.ts';
import type { LogDir } from './log-dirs/log-dir.ts';
import { Maintenance } from './maintenance.ts';
import type { PartitionLog } from './partition/partition-log.ts';
import { DamageExpiry } from './repair/damage-expiry.ts';
import { Scrubber, type ScrubOptions, type ScrubStatus } from './repair/scrubber.ts';
import { DescriptorSweep } from './segments/descriptor-sweep.ts';
import type { StoreContext } from './store-context.ts';
import { limitTotalSize } from './total-retention.ts';

export interface MaintenanceSettings extends CompactionOptions, ScrubOptions {
  readonly checkIntervalMs: number;
  readonly moveBytesPerSecond: number;
  readonly compressionBytesPerSecond: number;
}

export class StoreMaintenance {
  readonly compression: Compression;
  readonly eraser: Eraser;
  readonly #store: StoreContext;
  readonly #logs: () => PartitionLog[];
  readonly #maintenance: Maintenance<PartitionLog>;
  readonly #compaction: Compaction;
  readonly #merging: Merging;
  readonly #scrubber: Scrubber;
  readonly #checkIntervalMs: number;
  /** The logs whose `maxCompactionLagMs` needs more frequent checks than the interval. */
  readonly #lagTimers = new Map<PartitionLog, Timer>();
  readonly #freeingSpared = new CoalescedWork(() => this.#freeSpared());
  #isStopped = false;

  constructor(
    store: StoreContext,
    directory: string,
    settings: MaintenanceSettings,
    logs: () => PartitionLog[],
  ) {
    this.#store = store;
    this.#logs = logs;
    this.#checkIntervalMs = settings.checkIntervalMs;
    const compression = new Compression(store, settings.compressionBytesPerSecond);
    this.compression = compression;
    store.logDirs.onSpaceScarce = () => {
      this.#maintenance.request();
      void this.#freeingSpared.run();
      void compression.freeSpace(logs);
    };
    store.logDirs.onLimitChanged = () => this.#maintenance.request();
    this.#compaction = new Compaction(store, settings, (...job) => compression.compressNow(...job));
    this.#merging = new Merging(store, settings.bytesPerSecond, (...job) => compression.compressNow(...job));
    this.eraser = new Eraser(store, settings.bytesPerSecond, (...job) => compression.compressNow(...job));
    const damageExpiry = new DamageExpiry(store, directory, settings.bytesPerSecond, logs);
    const descriptors = new DescriptorSweep(store.files, store.clock);
    this.#maintenance = new Maintenance({
      clock: store.clock,
      log: store.log,
      checkIntervalMs: settings.checkIntervalMs,
      logs,
      onInterval: () => {
        // An idle store would not otherwise notice that space is no longer scarce.
        if (store.logDirs.list().some(({ disk }) => disk.isScarce)) store.logDirs.keepMeasuring();
      },
      maintainShared: () => {
        store.producers.expire(store.clock.now());
        descriptors.runIfDue(logs());
      },
      limitSize: (logs, stopped) => this.#limitSizes(logs, stopped),
      compact: async (logs, stopped) => {
        await this.#compaction.run(logs, stopped);
        await damageExpiry.run(logs, stopped);
      },
      merge: (logs, stopped) => this.#merging.run(logs, stopped),
      compress: (logs, stopped) => compression.run(logs, stopped, settings.checkIntervalMs),
    });
    this.#maintenance.start();
    this.#scrubber = new Scrubber(store, directory, settings, logs);
  }

  get scrubStatus(): ScrubStatus {
    return this.#scrubber.status;
  }

  get compactionFailures(): readonly CompactionFailure[] {
    return this.#compaction.failures(this.#logs());
  }

  get mergeFailures(): readonly MergeFailure[] {
    return this.#merging.failures(this.#logs());
  }

  run(): Promise<void> {
    return this.#maintenance.run();
  }

  request(): void {
    this.#maintenance.request();
  }

  /** Call for each log that has opened. */
  watch(log: PartitionLog): void {
    log.onConfigChanged = this.#onConfigChanged;
    this.#scheduleLagCheck(log);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const timer of this.#lagTimers.values()) timer.cancel();
    await Promise.all([this.#maintenance.stop(), this.#scrubber.stop()]);
  }

  readonly #onConfigChanged = (log: PartitionLog): void => {
    this.#maintenance.request(log);
    this.#scheduleLagCheck(log);
  };

  #scheduleLagCheck(log: PartitionLog): void {
    this.#lagTimers.get(log)?.cancel();
    this.#lagTimers.delete(log);
    const { compacts, maxCompactionLagMs } = log.config;
    const delayMs = Math.max(MAINTENANCE_PAUSE_MS, maxCompactionLagMs / COMPACTION_LAG_CHECKS);
    if (!compacts || delayMs >= this.#checkIntervalMs || !log.isOpen || this.#isStopped) return;
    const check = (): void => {
      const cleanedOffset = Math.max(log.compacted.checkpoint?.cleanedOffset ?? 0, log.logStartOffset);
      if (log.isOpen && cleanedOffset < log.logEndOffset) this.#maintenance.request(log);
      this.#scheduleLagCheck(log);
    };
    this.#lagTimers.set(log, this.#store.clock.setTimer(delayMs, check));
  }

  #logsIn(dir: LogDir, logs: readonly PartitionLog[]): PartitionLog[] {
    return logs.filter(({ directory }) => this.#store.logDirs.containing(directory) === dir);
  }

  /** Deletes spared segments before the free space falls to the reserve. Never rejects. */
  async #freeSpared(): Promise<void> {
    const { logDirs, backlogs } = this.#store;
    for (const dir of backlogs.guard?.isInUse ? logDirs.list() : []) {
      // Callers share a measurement, and the one in progress may have begun before another node's deletion.
      const missingBytes = () => logDirs.space(dir.config.name).then(() => this.#missingBytes(dir));
      if ((await this.#missingBytes(dir)) > 0)
        await this.#giveUpSpared({ logs: this.#logsIn(dir, this.#logs()), limit: 'disk', missingBytes });
    }
  }

  async #missingBytes({ config, disk }: LogDir): Promise<number> {
    const space = await this.#store.logDirs.space(config.name);
    if (space === undefined || this.#isStopped) return 0;
    const marginBytes = Math.min(SCARCE_SPACE_BYTES, space.totalBytes * SPARING_FREE_RATIO_MAX);
    // Appends that have stopped resume only at a sixteenth above the reserve.
    const resumeBytes = disk.isLow ? disk.reserveBytes / 16 : 0;
    return disk.reserveBytes + Math.max(marginBytes, resumeBytes) - space.usableBytes;
  }

  async #giveUpSpared(shortage: Shortage): Promise<boolean> {
    const { guard } = this.#store.backlogs;
    if (!guard?.isInUse || !(await guard.giveUp(shortage))) return false;
    // The next cycle checks the result, when the followers have deleted their copies too.
    this.#maintenance.request();
    return true;
  }

  async #limitSizes(logs: readonly PartitionLog[], stopped: () => boolean): Promise<void> {
    await this.#freeingSpared.run();
    for (const dir of this.#store.logDirs.list()) {
      const { retentionBytes } = dir.config;
      if (retentionBytes === undefined) continue;
      const held = this.#logsIn(dir, logs);
      const excessBytes = await limitTotalSize(held, retentionBytes, this.#store.log, stopped, (bytes) =>
        this.#giveUpSpared({ logs: held, limit: 'logs', missingBytes: async () => bytes }),
      );
      if (stopped()) return;
      if (excessBytes > 0 && dir.excessBytes === 0)
        this.#store.log.warn('retention-size-exceeded', {
          volume: dir.config.name,
          retentionBytes,
          excessBytes,
        });
      dir.excessBytes = excessBytes;
    }
  }
}
