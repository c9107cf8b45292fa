// Repairs this node's damaged segments from the other replicas, one at a time, and serves their repairs. A damaged replica
// keeps its role and its place in the ISR, because it may hold the last good copy of other records.
import type { Timer } from '../../../protocols/port/index.ts';
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import { Semaphore } from '../../../storage/base/semaphore.ts';
import { type PartitionLog, StorageError } from '../../../storage/index.ts';
import { repairSegment, type Segment, Throttle, verifySegment } from '../../../storage/replica/index.ts';
import type { PartitionRecord } from '../metadata/records.ts';
import { REPAIR_BACK_OFF, REPAIR_BYTES_PER_SECOND } from './limits.ts';
import type { Open } from './messages.ts';
import { keyOf, RepairSources, serveRepairs } from './repair-sources.ts';
import type { ReplicaHost } from './replica-host.ts';

export interface RepairsOwner {
  /** This node's open log of the partition. */
  logOf(key: string): PartitionLog | undefined;
  answerFollowers(key: string): void;
  continueAfterRepair(key: string): void;
  discardUncommitted(log: PartitionLog, offset: number): void;
}

export class Repairs {
  readonly #host: ReplicaHost;
  readonly #owner: RepairsOwner;
  readonly #throttle: Throttle;
  readonly #repairing = new Semaphore(1);
  readonly #verifying = new Semaphore(1);
  /** Logs whose repair is queued, running or waiting to be retried. */
  readonly #scheduled = new Set<PartitionLog>();
  /** The requests that wait for the verification of each log. */
  readonly #unverified = new Map<PartitionLog, Map<number, Open>>();
  readonly #verified = new WeakSet<Open>();
  readonly #timers = new Set<Timer>();
  readonly #stopServing: () => void;
  #isClosed = false;

  constructor(host: ReplicaHost, owner: RepairsOwner) {
    this.#host = host;
    this.#owner = owner;
    this.#throttle = new Throttle(host.clock, REPAIR_BYTES_PER_SECOND);
    this.#stopServing = serveRepairs(host, (key) => owner.logOf(key));
  }

  /** Retries until the log is repaired, closed or failed, or has no other replica. */
  schedule(log: PartitionLog): void {
    if (this.#scheduled.has(log)) return;
    this.#scheduled.add(log);
    void this.#attempt(log); // never rejects
  }

  /**
   * Whether a follower may discard its log, because the leader has since verified its own copy of those records. If not,
   * the followers are answered again after the verification and after any repair.
   */
  mayReset(log: PartitionLog, nodeId: number, open: Open): boolean {
    if (!open.isCorrupt && open.logEndOffset <= log.logStartOffset) return true;
    if (this.#verified.has(open)) return log.damagedSegments.length === 0;
    const isRunning = this.#unverified.has(log);
    this.#unverified.set(log, (this.#unverified.get(log) ?? new Map()).set(nodeId, open));
    if (!isRunning) void this.#verify(log); // never rejects
    return false;
  }

  close(): void {
    this.#isClosed = true;
    this.#stopServing();
    for (const timer of this.#timers) timer.cancel();
  }

  async #verify(log: PartitionLog): Promise<void> {
    const { context } = this.#host.store;
    const isStopped = () => this.#isClosed || !log.replica!.isLeader;
    try {
      // A segment that compaction replaces meanwhile has been verified by it.
      await this.#verifying.run(async () => {
        for (const segment of log.segments)
          await verifySegment(context, log, segment, this.#throttle, isStopped);
      });
      if (!isStopped()) for (const open of this.#unverified.get(log)!.values()) this.#verified.add(open);
    } catch (error) {
      this.#host.log.warn('replica-repair-failed', { partition: log.name, error });
      this.#later(REPAIR_BACK_OFF.maxMs, () => void this.#verify(log));
      return;
    }
    this.#unverified.delete(log);
    if (!this.#isClosed) this.#owner.answerFollowers(keyOf(log));
  }

  async #attempt(log: PartitionLog, retries = 0): Promise<void> {
    await this.#repairing.run(async () => {
      for (const segment of log.damagedSegments) if (this.#canRepair(log)) await this.#repair(log, segment);
    });
    if (this.#canRepair(log) && log.damagedSegments.length > 0 && !log.isSoleCopy) {
      this.#later(backOffMs(REPAIR_BACK_OFF, retries), () => void this.#attempt(log, retries + 1));
      return;
    }
    this.#scheduled.delete(log);
    if (!this.#isClosed) this.#owner.continueAfterRepair(keyOf(log));
  }

  #canRepair(log: PartitionLog): boolean {
    return !this.#isClosed && log.isRepairable;
  }

  async #repair(log: PartitionLog, segment: Segment): Promise<void> {
    const host = this.#host;
    const record = host.metadata.cached(keyOf(log))?.value as PartitionRecord | undefined;
    if (record === undefined) return;
    const sources = new RepairSources(host, log, record);
    try {
      const store = host.store.context;
      const ranges = await repairSegment({
        store,
        log,
        segment,
        sources: sources.all,
        lostEndOf: (wanted) => sources.lostEndOf(wanted),
        throttle: this.#throttle,
      });
      if (ranges.length === 0) return;
      store.counters.repairedSegments++;
      const offsets = { offset: ranges[0]!.offset, endOffset: ranges.at(-1)!.endOffset };
      host.log.info('replica-repaired', { partition: log.name, ranges: ranges.length, ...offsets });
    } catch (error) {
      const failure = error instanceof StorageError ? error : undefined;
      if (!this.#canRepair(log) || segment.isRemoved || failure?.code === 'busy') return;
      host.log.warn('replica-repair-failed', { partition: log.name, error });
      if (failure?.code !== 'corrupt') return;
      const { uncommittedOffset, needsFullCopy } = sources;
      if (uncommittedOffset !== undefined) this.#owner.discardUncommitted(log, uncommittedOffset);
      else if (needsFullCopy) log.failAsCorrupt(segment, failure);
    }
  }

  #later(delayMs: number, work: () => void): void {
    if (this.#isClosed) return;
    const timer = this.#host.clock.setTimer(delayMs, () => {
      this.#timers.delete(timer);
      work();
    });
    this.#timers.add(timer);
  }
}
