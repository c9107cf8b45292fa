// Reads a partition's new receipts once for all waiting callers, and passes each receipt to those that wait for its key.
import type { Hub, Partition, RecordCursor, Timer } from '../../../protocols/port/index.ts';
import { LogScanner } from './log-scan.ts';

/** A partition is read at most this often, however busy it is. */
export const PAUSE_MS = 20;
/** A waiting caller notices a new or replaced topic, and added partitions, within this time. */
export const RECHECK_MS = 1000;
/** The memory for the reads belongs to no caller, so that one user's large reads delay no other's receipts. */
const OWNER = '$receipts';
const ANY_BYTES = Buffer.alloc(0);

export interface Follower {
  /** The command's ID. */
  readonly key: string;
  /** Where reading continues in each partition. The feeds advance these offsets. */
  readonly offsets: Map<Partition, number>;
  /** Gets each record with the key once, and returns whether the wait is over. */
  onRecord(cursor: RecordCursor): boolean;
}

interface Waiter extends Follower {
  /** Describe the receipts topic when the wait began. A re-created topic has other partitions. */
  readonly partitionCount: number;
  readonly firstPartition: Partition | undefined;
  /** Leaves all feeds at once. Safe to repeat. */
  end(): void;
}

const feeds = new WeakMap<Partition, ReceiptFeed>();

/**
 * Resolves when the follower's wait is over, after `timeoutMs`, or when the signal aborts. Also resolves when a partition
 * cannot be read or the topic has changed, which the follower then finds out by its own read.
 */
export function followReceipts(
  hub: Hub,
  follower: Follower,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  if (signal.aborted) return Promise.resolve();
  return new Promise((resolve) => {
    const end = (): void => {
      timer.cancel();
      signal.removeEventListener('abort', end);
      for (const feed of joined.splice(0)) feed.leave(waiter);
      resolve();
    };
    const partitions = receiptsPartitions(hub);
    const waiter = { ...follower, partitionCount: partitions.length, firstPartition: partitions[0], end };
    const timer = hub.clock.setTimer(timeoutMs, end);
    signal.addEventListener('abort', end);
    const joined = [...follower.offsets.keys()].map((each) => feeds.get(each) ?? new ReceiptFeed(hub, each));
    for (const feed of joined) feed.join(waiter);
  });
}

export function receiptsPartitions({ settings, topics }: Hub): readonly Partition[] {
  return settings.receiptsTopic === undefined ? [] : (topics.get(settings.receiptsTopic)?.partitions ?? []);
}

/** Runs from its first waiter's arrival until the last one leaves. */
class ReceiptFeed {
  readonly #hub: Hub;
  readonly #partition: Partition;
  readonly #scanner: LogScanner;
  readonly #waiters = new Set<Waiter>();
  readonly #unsubscribe: () => void;
  #recheck: Timer;
  #pause: Timer | undefined;
  /** True during a read and the pause after it. */
  #isBusy = false;

  constructor(hub: Hub, partition: Partition) {
    this.#hub = hub;
    this.#partition = partition;
    this.#scanner = new LogScanner(hub, OWNER);
    // The listener runs inside the commit, which a read must not delay.
    this.#unsubscribe = partition.onAdvance(() => queueMicrotask(() => this.#readIfDue()));
    this.#recheck = hub.clock.setTimer(RECHECK_MS, () => this.#checkTopic());
    feeds.set(partition, this);
  }

  join(waiter: Waiter): void {
    this.#waiters.add(waiter);
    this.#readIfDue();
  }

  leave(waiter: Waiter): void {
    this.#waiters.delete(waiter);
    if (this.#waiters.size > 0) return;
    feeds.delete(this.#partition);
    this.#unsubscribe();
    this.#recheck.cancel();
    this.#pause?.cancel();
    this.#scanner.cancel();
  }

  #checkTopic(): void {
    this.#recheck = this.#hub.clock.setTimer(RECHECK_MS, () => this.#checkTopic());
    const current = receiptsPartitions(this.#hub);
    for (const { partitionCount, firstPartition, end } of this.#waiters)
      if (partitionCount !== current.length || firstPartition !== current[0]) end();
    this.#readIfDue();
  }

  #readIfDue(): void {
    if (this.#isBusy) return;
    const end = this.#partition.highWatermark;
    let from = end;
    for (const waiter of this.#waiters) from = Math.min(from, this.#offsetOf(waiter));
    if (from === end) return;
    this.#isBusy = true;
    void this.#read(from, end).then(() => {
      if (this.#waiters.size === 0) return;
      this.#pause = this.#hub.clock.setTimer(PAUSE_MS, () => {
        this.#isBusy = false;
        this.#readIfDue();
      });
    });
  }

  /** Never rejects. Serves only the present waiters, because a later one may need records that the read has passed. */
  async #read(from: number, end: number): Promise<void> {
    const served = [...this.#waiters];
    const byKey = new Map<string, Waiter[]>();
    for (const waiter of served) {
      if (!byKey.has(waiter.key)) byKey.set(waiter.key, []);
      byKey.get(waiter.key)!.push(waiter);
    }
    const visit = (cursor: RecordCursor): boolean => {
      const { bytes, keyStart, keyEnd, offset } = cursor;
      if (keyStart < 0) return false;
      for (const waiter of byKey.get(bytes.toString('utf8', keyStart, keyEnd)) ?? [])
        if (this.#advance(waiter, offset + 1) && waiter.onRecord(cursor)) waiter.end();
      return false;
    };
    try {
      await this.#scanner.scan(this.#partition, from, end, { needle: ANY_BYTES, query: undefined, visit });
      for (const waiter of served) this.#advance(waiter, end);
    } catch {
      // Each caller's own read meets the fault again, and reports it.
      for (const waiter of served) waiter.end();
    }
  }

  /** Returns false if the waiter has left, or is already there. */
  #advance(waiter: Waiter, offset: number): boolean {
    if (!this.#waiters.has(waiter) || this.#offsetOf(waiter) >= offset) return false;
    waiter.offsets.set(this.#partition, offset);
    return true;
  }

  #offsetOf({ offsets }: Waiter): number {
    return offsets.get(this.#partition)!;
  }
}
