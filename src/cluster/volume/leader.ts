// Leads a partition on the shared volume. A write to the log includes the fence check, so every flushed record is committed.
import type { AppendRejected, Published, Timer } from '../../../protocols/port/index.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { type PartitionLog, StorageError } from '../../../storage/index.ts';
import type { EpochDirectory } from '../../../storage/volume/index.ts';
import type { AppendPause, Leadership } from '../../hub/leadership.ts';
import { COMMITTED, CommitWaiters } from '../replication/commit-waiters.ts';
import { COMMIT_TIMEOUT_MS, TICK_MS } from '../replication/limits.ts';
import type { VolumeContext } from './context.ts';

interface LeaderEvents {
  onAdvance(): void;
  /** The fence is revoked, or the volume has failed or hangs. */
  onFailed(error: unknown): void;
}

export class VolumeLeader implements Leadership {
  readonly epochStartOffset: number;
  pause: AppendPause | undefined = undefined;
  readonly #context: VolumeContext;
  readonly #log: PartitionLog;
  readonly #directory: EpochDirectory;
  readonly #events: LeaderEvents;
  readonly #waiters: CommitWaiters;
  #expiryTimer: Timer | undefined;
  #storedOffset = 0;
  #isStopped = false;

  constructor(context: VolumeContext, log: PartitionLog, directory: EpochDirectory, events: LeaderEvents) {
    this.epochStartOffset = log.logEndOffset;
    this.#context = context;
    this.#log = log;
    this.#directory = directory;
    this.#events = events;
    this.#waiters = new CommitWaiters(context.host.clock);
    log.onCommitted = (offset) => {
      this.#storedOffset = offset;
      this.#advance();
    };
    log.onStartMoved = events.onAdvance;
    // A corrupt log keeps its leader and serves reads, because a successor would find the same damage.
    log.onFailed = () =>
      log.failed?.code === 'corrupt' ? events.onAdvance() : events.onFailed(log.failed?.cause);
  }

  get isFenced(): boolean {
    return this.#isStopped || !this.#context.host.mayLead(this.#context.liveNodeIds);
  }

  setPause(pause: AppendPause | undefined): void {
    this.pause = pause;
    if (pause === undefined && !this.#isStopped && this.#storedOffset > this.#log.highWatermark)
      this.#advance();
  }

  checkAppend(): AppendRejected | undefined {
    return this.isFenced ? this.#notLeader() : undefined;
  }

  whenCommitted(write: object, endOffset: number, timeoutMs = 0): Promise<Published | AppendRejected> {
    if (endOffset <= this.#log.highWatermark) return Promise.resolve(COMMITTED);
    if (this.#isStopped) return Promise.resolve(this.#notLeader());
    this.#scheduleExpiry();
    return this.#waiters.add(write, endOffset, timeoutMs > 0 ? timeoutMs : COMMIT_TIMEOUT_MS);
  }

  /** Storing the log start offset included a fence check. */
  async whenStartReplicated(): Promise<boolean> {
    return true;
  }

  async confirm(): Promise<boolean> {
    const { clock, store } = this.#context.host;
    const { flushTimeoutMs } = store.context;
    try {
      if ((await withDeadline(clock, flushTimeoutMs, this.#directory.checkFence())) === 'deadline')
        throw new StorageError('io', `${this.#log.name}: fence check timed out after ${flushTimeoutMs} ms`);
      return !this.#isStopped;
    } catch (error) {
      this.#events.onFailed(error);
      return false;
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#expiryTimer?.cancel();
    this.#waiters.fail(this.#notLeader());
  }

  #advance(): void {
    const offset = Math.min(this.#storedOffset, this.pause?.endOffset ?? Number.POSITIVE_INFINITY);
    this.#log.setHighWatermark(offset);
    this.#waiters.commit(offset);
    this.#events.onAdvance();
  }

  #notLeader(): AppendRejected {
    return { refused: 'not-leader', message: `this node no longer leads ${this.#log.name}` };
  }

  #scheduleExpiry(): void {
    this.#expiryTimer ??= this.#context.host.clock.setTimer(TICK_MS, () => {
      this.#expiryTimer = undefined;
      this.#waiters.expire(this.#log.name);
      if (!this.#waiters.isEmpty) this.#scheduleExpiry();
    });
  }
}
