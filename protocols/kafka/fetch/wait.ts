// Delays a Fetch until enough bytes arrive, it times out, a topic is deleted, access rules change or it is cancelled.
// The wait is driven by partition notifications and counts only new bytes.

import type { Hub, Partition, Visibility } from '../../port/index.ts';
import { readableUpTo } from './readable-end.ts';
import type { FetchedPartition, FetchSession } from './session.ts';

export interface Watched {
  readonly partition: Partition;
  readonly source: FetchedPartition;
  readonly fetchOffset: number;
  countedUpTo: number;
}

export interface FetchWait {
  readonly watched: readonly Watched[];
  /** Also reports advances of its idle partitions, which are not in `watched`. */
  readonly session: FetchSession | undefined;
  /** Stored bytes still needed; at least 1. */
  readonly missingBytes: number;
  readonly maxWaitMs: number;
  readonly upTo: Visibility;
  readonly histogram: { observe(seconds: number): void };
  onCancel(listener: (reason: 'gone' | 'stopping') => void): () => void;
}

/** Resolves to 'read' when the Fetch should read again and respond, or 'gone' if the client disconnected. */
export function waitForBytes(hub: Hub, wait: FetchWait): Promise<'read' | 'gone'> {
  const { clock } = hub;
  const sinceMs = clock.monotonic();
  return new Promise((resolve) => {
    const watch = new ByteWatch(hub, wait, () => end('read'));
    const timer = clock.setTimer(wait.maxWaitMs, () => end('read'));
    const unsubscribe = wait.onCancel((reason) => end(reason === 'gone' ? 'gone' : 'read'));
    const stopWatchingRules = hub.access.onChange(() => end('read'));
    function end(outcome: 'read' | 'gone'): void {
      watch.close();
      timer.cancel();
      unsubscribe();
      stopWatchingRules();
      wait.histogram.observe((clock.monotonic() - sinceMs) / 1000);
      resolve(outcome);
    }
    watch.start();
  });
}

/** Calls `onEnough` once, when the missing bytes have arrived or can no longer arrive. */
class ByteWatch {
  readonly #hub: Hub;
  readonly #upTo: Visibility;
  readonly #onEnough: () => void;
  readonly #session: FetchSession | undefined;
  readonly #watched: Map<FetchedPartition, Watched>;
  readonly #unsubscribes: (() => void)[] = [];
  readonly #advanced = new Set<Watched>();
  #missingBytes: number;
  #isCounting = false;
  #isClosed = false;

  constructor(hub: Hub, wait: FetchWait, onEnough: () => void) {
    this.#hub = hub;
    this.#upTo = wait.upTo;
    this.#onEnough = onEnough;
    this.#missingBytes = wait.missingBytes;
    this.#session = wait.session;
    this.#watched = new Map(wait.watched.map((entry) => [entry.source, entry]));
  }

  start(): void {
    const session = this.#session;
    if (session !== undefined) {
      const onAdvance = (source: FetchedPartition, partition: Partition): void =>
        this.#onAdvance(this.#watchedOf(source, partition));
      this.#unsubscribes.push(session.listen({ onAdvance, onEnd: this.#onEnough }));
    }
    for (const watched of this.#watched.values()) {
      if (this.#isClosed) return;
      if (session === undefined)
        this.#unsubscribes.push(watched.partition.onAdvance(() => this.#onAdvance(watched)));
      else session.watch(watched.source, watched.partition);
      // The partition may have advanced while others were being read.
      this.#onAdvance(watched);
    }
  }

  #watchedOf(source: FetchedPartition, partition: Partition): Watched {
    const known = this.#watched.get(source);
    if (known !== undefined) return known;
    const { fetchOffset } = source.request;
    const watched: Watched = { partition, source, fetchOffset, countedUpTo: fetchOffset };
    this.#watched.set(source, watched);
    return watched;
  }

  close(): void {
    this.#isClosed = true;
    for (const remove of this.#unsubscribes) remove();
  }

  #onAdvance(watched: Watched): void {
    if (this.#isClosed) return;
    const { partition, fetchOffset, countedUpTo } = watched;
    // Report a deleted topic or an out-of-range offset immediately.
    if (partition.deleted || partition.logStartOffset > fetchOffset) {
      this.#onEnough();
      return;
    }
    if (readableUpTo(partition, this.#upTo) <= countedUpTo) return;
    if (this.#missingBytes <= 1) {
      this.#onEnough();
      return;
    }
    this.#advanced.add(watched);
    if (!this.#isCounting) void this.#count();
  }

  /** Measures the new data by reading it. The store still has it in memory. */
  async #count(): Promise<void> {
    this.#isCounting = true;
    for (const watched of this.#advanced) {
      this.#advanced.delete(watched);
      const { partition, countedUpTo: offset } = watched;
      const range = await partition.read({ offset, maxBytes: this.#missingBytes, upTo: this.#upTo });
      if (range.refused === undefined) range.release?.();
      if (this.#isClosed) return;
      if (range.refused !== undefined) {
        this.#hub.log.debug('kafka-fetch-refused', { topic: partition.topic, reason: range.message });
        this.#onEnough();
        return;
      }
      this.#missingBytes -= range.end - range.start;
      watched.countedUpTo = range.nextOffset;
      if (this.#missingBytes <= 0) {
        this.#onEnough();
        return;
      }
      if (range.nextOffset < readableUpTo(partition, this.#upTo)) this.#advanced.add(watched);
    }
    this.#isCounting = false;
  }
}
