// Checks a guarded clock periodically, logs its state and stores it: at the start and the stop, after a jump, and while
// records are appended. An idle hub writes nothing.
import type { ClockState, Logger, Timer } from '../base/environment.ts';
import type { FileSystem } from '../files/file-system.ts';
import type { ArrivalClock } from './arrival-clock.ts';
import { writeClockRecord } from './clock-file.ts';
import { SAVE_INTERVAL_MS } from './corrections.ts';
import type { ClockRecord, GuardedClock } from './guarded-clock.ts';

const CHECK_INTERVAL_MS = 10_000;

interface KeeperContext {
  readonly fileSystem: FileSystem;
  readonly log: Logger;
  readonly arrivals: ArrivalClock;
  readonly counters: { readonly appendedBytes: number };
}

export class ClockKeeper {
  readonly #clock: GuardedClock;
  readonly #context: KeeperContext;
  readonly #directory: string;
  #timer: Timer | undefined;
  #stopListening: (() => void) | undefined;
  #loggedState: ClockState = 'trusted';
  #appendedBytes = 0;
  #savedAtMonotonicMs = 0;
  #savedLeadsVersion = 0;
  #hasFailed = false;
  /** Tail of the queue of writes, of which at most one is waiting. Never rejects. */
  #writing: Promise<void> = Promise.resolve();
  #isWriteWaiting = false;

  constructor(clock: GuardedClock, context: KeeperContext, directory: string) {
    this.#clock = clock;
    this.#context = context;
    this.#directory = directory;
    context.arrivals.resumeLeads(clock.storedStampLeads);
    context.arrivals.observe(clock.storedArrivalStamp);
    context.arrivals.lagging = clock.storedLaggingStamps;
  }

  get record(): ClockRecord {
    return this.#clock.record;
  }

  /** Resolves when the record is durable, so that no provisional stamp can be stored without it. Never rejects. */
  start(): Promise<void> {
    this.#stopListening = this.#clock.onChange(() => {
      this.#logState();
      void this.#save();
    });
    this.#logState();
    this.#scheduleCheck();
    return this.#save();
  }

  /** Never rejects. */
  stop(): Promise<void> {
    this.#timer?.cancel();
    this.#stopListening?.();
    return this.#save();
  }

  #scheduleCheck(): void {
    this.#timer = this.#clock.setTimer(CHECK_INTERVAL_MS, () => {
      this.#scheduleCheck();
      this.#clock.check();
      this.#logState();
      const { appendedBytes } = this.#context.counters;
      const isDue = this.#clock.monotonic() - this.#savedAtMonotonicMs >= SAVE_INTERVAL_MS;
      const hasNewLead = this.#context.arrivals.leads.version !== this.#savedLeadsVersion;
      if (this.#hasFailed || hasNewLead || (isDue && appendedBytes !== this.#appendedBytes))
        void this.#save();
      this.#appendedBytes = appendedBytes;
    });
  }

  #logState(): void {
    const status = this.#clock.status();
    if (status.state === this.#loggedState) return;
    this.#loggedState = status.state;
    if (status.state === 'trusted') this.#context.log.info('clock.trusted', status);
    else this.#context.log.warn('clock.not-trusted', status);
  }

  #save(): Promise<void> {
    if (!this.#isWriteWaiting) this.#writing = this.#writing.then(() => this.#write());
    this.#isWriteWaiting = true;
    return this.#writing;
  }

  async #write(): Promise<void> {
    const { fileSystem, log } = this.#context;
    this.#isWriteWaiting = false;
    this.#savedAtMonotonicMs = this.#clock.monotonic();
    try {
      const { latest, lagging, leads } = this.#context.arrivals;
      this.#savedLeadsVersion = leads.version;
      await writeClockRecord(fileSystem, this.#directory, {
        ...this.#clock.record,
        arrivalStamp: latest || undefined,
        laggingStamps: lagging,
        stampLeads: leads.points,
      });
      this.#hasFailed = false;
    } catch (error) {
      if (!this.#hasFailed) log.warn('clock.not-saved', { error });
      this.#hasFailed = true;
    }
  }
}
