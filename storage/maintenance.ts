// Periodic maintenance of open logs. Each cycle rolls segments and applies retention one log at a time, to limit its
// impact on appends and reads. Compaction, merging and compression follow, and the next cycle does not wait for them.
import type { Clock, Logger, Timer } from './base/environment.ts';
import { nextTurn } from './base/event-loop.ts';
import { MAINTENANCE_SLICE_MS } from './limits.ts';

export interface MaintainableLog {
  readonly name: string;
  /** Whether `maintain` may have work to do. Must be cheap: it is called for every log in every cycle. */
  maintenanceDue(): boolean;
  /** Rolls by age and applies retention. Does nothing on a closed log. */
  maintain(): Promise<void>;
}

interface MaintenanceOptions<T extends MaintainableLog> {
  readonly clock: Clock;
  readonly log: Logger;
  /** Interval between maintenance cycles. 0 disables the timer. */
  readonly checkIntervalMs: number;
  logs(): readonly T[];
  /** Does quick store-wide work at the start of each cycle, before any log is maintained. */
  maintainShared(): void;
  /** Enforces a limit on the total size, after each log's own retention. */
  limitSize?(logs: readonly T[], stopped: () => boolean): Promise<void>;
  /** Compacts eligible logs, dirtiest first, until `stopped` returns true. */
  compact(logs: readonly T[], stopped: () => boolean): Promise<void>;
  /** Merges small segments for a limited time, and returns whether more are waiting. Never overlaps `compact`. */
  merge?(logs: readonly T[], stopped: () => boolean): Promise<boolean>;
  /** Compresses closed segments for a limited time, and returns whether more are waiting. Never overlaps `compact`. */
  compress?(logs: readonly T[], stopped: () => boolean): Promise<boolean>;
}

export class Maintenance<T extends MaintainableLog> {
  readonly #options: MaintenanceOptions<T>;
  #timer: Timer | undefined;
  #cycle: Promise<void> | undefined;
  #compaction: Promise<void> | undefined;
  #stopped = false;

  constructor(options: MaintenanceOptions<T>) {
    this.#options = options;
  }

  start(): void {
    const { clock, checkIntervalMs } = this.#options;
    if (checkIntervalMs === 0 || this.#stopped) return;
    this.#timer = clock.setTimer(checkIntervalMs, () => {
      void this.run(); // never rejects
      void this.#cycle?.then(() => this.start());
    });
  }

  /** Runs a cycle and compaction, or joins those in progress. Never rejects. */
  async run(): Promise<void> {
    if (this.#stopped) return;
    this.#cycle ??= this.#runCycle()
      // An internal error must not end the process or later cycles.
      .catch((error: unknown) => this.#options.log.error('maintenance.failed', { error }))
      .finally(() => {
        this.#cycle = undefined;
      });
    await this.#cycle;
    if (this.#stopped) return;
    this.#compaction ??= this.#rewriteSegments().finally(() => {
      this.#compaction = undefined;
    });
    await this.#compaction;
  }

  /** Whether no roll and retention cycle is running. Compaction may still be in progress. */
  get isBetweenCycles(): boolean {
    return this.#cycle === undefined;
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    await this.#cycle;
    await this.#compaction;
  }

  async #runCycle(): Promise<void> {
    const { clock, log } = this.#options;
    try {
      this.#options.maintainShared();
    } catch (error) {
      log.error('maintenance.failed', { error });
    }
    let sliceStartMs = clock.monotonic();
    for (const partition of this.#options.logs()) {
      if (this.#stopped) return;
      try {
        if (partition.maintenanceDue()) await partition.maintain();
      } catch (error) {
        // Continue with the other logs, and retry in the next cycle.
        log.warn('log.not-maintained', { log: partition.name, error });
      }
      if (clock.monotonic() - sliceStartMs < MAINTENANCE_SLICE_MS) continue;
      await nextTurn();
      sliceStartMs = clock.monotonic();
    }
    await this.#options.limitSize?.(this.#options.logs(), () => this.#stopped);
  }

  async #rewriteSegments(): Promise<void> {
    const { log, logs, merge, compress } = this.#options;
    try {
      for (let hasWork = true; hasWork; ) {
        await this.#compactLogs();
        const isMerging = await merge?.(logs(), () => this.#stopped);
        hasWork = (await compress?.(logs(), () => this.#stopped)) === true || isMerging === true;
      }
    } catch (error) {
      log.error('maintenance.failed', { error });
    }
  }

  async #compactLogs(): Promise<void> {
    const { log } = this.#options;
    try {
      await this.#options.compact(this.#options.logs(), () => this.#stopped);
    } catch (error) {
      log.warn('log.not-compacted', { error });
    }
  }
}
