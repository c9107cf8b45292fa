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
  /** Where reading continues in each partition. The feeds have advanced these offsets when the wait ends. */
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

/** Runs from its first waiter's arrival until the last one leaves. A read does no work for a waiter without a receipt. */
class ReceiptFeed {
  readonly #hub: Hub;
  readonly #partition: Partition;
  readonly #scanner: LogScanner;
  readonly #waiters = new Set<Waiter>();
  /** The waiters that the next read takes on. A read in progress may have passed records that they need. */
  readonly #joining = new Set<Waiter>();
  /** The waiters whose first read is in progress. */
  readonly #catchingUp = new Set<Waiter>();
  /** All waiters but the joining ones. */
  readonly #byKey = new Map<string, Set<Waiter>>();
  /** The end of the last read. Every waiter that it served has had its records before this offset. */
  #offset = 0;
  #nextReadAtMs = Number.NEGATIVE_INFINITY;
  readonly #unsubscribe: () => void;
  #recheck: Timer;
  #pause: Timer | undefined;
  /** True during a read, and while the next one waits for the pause to end. */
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
    this.#joining.add(waiter);
    this.#readIfDue();
  }

  leave(waiter: Waiter): void {
    waiter.offsets.set(this.#partition, this.#offsetOf(waiter));
    const sameKey = this.#byKey.get(waiter.key);
    for (const set of [this.#waiters, this.#joining, this.#catchingUp, sameKey]) set?.delete(waiter);
    if (sameKey?.size === 0) this.#byKey.delete(waiter.key);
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
    let from = this.#byKey.size > 0 ? this.#offset : end;
    for (const waiter of this.#joining) from = Math.min(from, this.#offsetOf(waiter));
    if (from >= end) return;
    const { clock } = this.#hub;
    const resume = (): void => {
      this.#isBusy = false;
      this.#readIfDue();
    };
    this.#isBusy = true;
    const pauseMs = this.#nextReadAtMs - clock.monotonic();
    if (pauseMs > 0) this.#pause = clock.setTimer(pauseMs, resume);
    else void this.#read(from, end).then(resume);
  }

  /** Never rejects. */
  async #read(from: number, end: number): Promise<void> {
    this.#nextReadAtMs = this.#hub.clock.monotonic() + PAUSE_MS;
    for (const waiter of this.#joining) {
      this.#byKey.set(waiter.key, (this.#byKey.get(waiter.key) ?? new Set<Waiter>()).add(waiter));
      this.#catchingUp.add(waiter);
    }
    this.#joining.clear();
    const search = {
      needle: ANY_BYTES,
      query: undefined,
      visit: (cursor: RecordCursor) => this.#pass(cursor),
    };
    try {
      await this.#scanner.scan(this.#partition, from, end, search);
      this.#offset = end;
      this.#catchingUp.clear();
    } catch {
      // Each caller's own read meets the fault again, and reports it.
      for (const waiter of this.#waiters) waiter.end();
    }
  }

  #pass(cursor: RecordCursor): false {
    const { bytes, keyStart, keyEnd, offset } = cursor;
    if (keyStart < 0) return false;
    for (const waiter of this.#byKey.get(bytes.toString('utf8', keyStart, keyEnd)) ?? []) {
      if (offset < this.#offsetOf(waiter)) continue;
      waiter.offsets.set(this.#partition, offset + 1);
      if (waiter.onRecord(cursor)) waiter.end();
    }
    return false;
  }

  #offsetOf(waiter: Waiter): number {
    const own = waiter.offsets.get(this.#partition)!;
    return this.#joining.has(waiter) || this.#catchingUp.has(waiter) ? own : Math.max(own, this.#offset);
  }
}
