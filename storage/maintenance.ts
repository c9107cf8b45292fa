// Periodic maintenance of open logs. Each cycle rolls segments and applies retention one log at a time, to limit its
// impact on appends and reads. Compaction, merging and compression follow, and the next cycle does not wait for them.
import type { Clock, Logger, Timer } from './base/environment.ts';
import { mayRun, nextSlice } from './base/scheduler.ts';
import { MAINTENANCE_PAUSE_MS } from './limits.ts';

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
  /** Interval between maintenance cycles. 0 disables the timer and `request`. */
  readonly checkIntervalMs: number;
  logs(): readonly T[];
  /** Called once per check interval. */
  onInterval?(): void;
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
  #isCyclePartial = false;
  #compaction: Promise<void> | undefined;
  /** The logs for the next requested cycle. */
  #requested: Set<T> | 'all' | undefined;
  #requestTimer: Timer | undefined;
  #requestedCycleAtMs = Number.NEGATIVE_INFINITY;
  /** The logs that a cycle has visited since their last compaction began. */
  readonly #rewriteQueue = new Set<T>();
  #stopped = false;

  constructor(options: MaintenanceOptions<T>) {
    this.#options = options;
  }

  start(): void {
    const { clock, checkIntervalMs } = this.#options;
    if (checkIntervalMs === 0 || this.#stopped) return;
    this.#timer = clock.setTimer(checkIntervalMs, () => {
      this.#options.onInterval?.();
      void this.run(); // never rejects
      void this.#cycle?.then(() => this.start());
    });
  }

  /** Maintains one log, or all, without waiting for the check interval. Requests within a short time share a cycle. */
  request(log?: T): void {
    const { clock, checkIntervalMs } = this.#options;
    if (checkIntervalMs === 0 || this.#stopped) return;
    this.#requested =
      log === undefined || this.#requested === 'all' ? 'all' : (this.#requested ?? new Set<T>()).add(log);
    this.#requestTimer ??= clock.setTimer(
      Math.max(0, this.#requestedCycleAtMs + MAINTENANCE_PAUSE_MS - clock.monotonic()),
      () => void this.#runRequested(),
    );
  }

  /** Runs a cycle and compaction, or joins those in progress. Never rejects. */
  async run(): Promise<void> {
    while (this.#isCyclePartial) await this.#cycle;
    await this.#run(undefined);
  }

  async #runRequested(): Promise<void> {
    // A cycle in progress may have passed the logs already.
    while (this.#cycle !== undefined) await this.#cycle;
    const requested = this.#requested;
    this.#requested = undefined;
    this.#requestTimer = undefined;
    this.#requestedCycleAtMs = this.#options.clock.monotonic();
    await this.#run(requested === 'all' ? undefined : requested);
  }

  /** @param only the logs of a partial cycle, which omits the store-wide work */
  async #run(only: ReadonlySet<T> | undefined): Promise<void> {
    if (this.#stopped) return;
    this.#isCyclePartial = only !== undefined;
    this.#cycle ??= this.#runCycle(only)
      // An internal error must not end the process or later cycles.
      .catch((error: unknown) => this.#options.log.error('maintenance.failed', { error }))
      .finally(() => {
        this.#cycle = undefined;
        this.#isCyclePartial = false;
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
    this.#requestTimer?.cancel();
    await this.#cycle;
    await this.#compaction;
  }

  async #runCycle(only: ReadonlySet<T> | undefined): Promise<void> {
    const { log } = this.#options;
    try {
      if (only === undefined) this.#options.maintainShared();
    } catch (error) {
      log.error('maintenance.failed', { error });
    }
    for (const partition of only ?? this.#options.logs()) {
      if (this.#stopped) return;
      try {
        if (partition.maintenanceDue()) await partition.maintain();
      } catch (error) {
        // Continue with the other logs, and retry in the next cycle.
        log.warn('log.not-maintained', { log: partition.name, error });
      }
      if (!mayRun('maintenance')) await nextSlice('maintenance');
    }
    if (only === undefined) await this.#options.limitSize?.(this.#options.logs(), () => this.#stopped);
    for (const partition of only ?? this.#options.logs()) this.#rewriteQueue.add(partition);
  }

  async #rewriteSegments(): Promise<void> {
    const { log, logs, merge, compress } = this.#options;
    try {
      for (let hasWork = false; (hasWork || this.#rewriteQueue.size > 0) && !this.#stopped;) {
        const queued: readonly T[] = hasWork ? logs() : [...this.#rewriteQueue];
        this.#rewriteQueue.clear();
        await this.#compactLogs(queued);
        const isMerging = await merge?.(queued, () => this.#stopped);
        hasWork = (await compress?.(queued, () => this.#stopped)) === true || isMerging === true;
      }
    } catch (error) {
      log.error('maintenance.failed', { error });
    }
  }

  async #compactLogs(logs: readonly T[]): Promise<void> {
    const { log } = this.#options;
    try {
      await this.#options.compact(logs, () => this.#stopped);
    } catch (error) {
      log.warn('log.not-compacted', { error });
    }
  }
}
