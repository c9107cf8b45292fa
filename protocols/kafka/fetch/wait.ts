// Delays a Fetch until enough bytes arrive, it times out, a topic is deleted, access rules change or it is cancelled.
// The wait is driven by partition notifications and counts only new bytes.

import type { Hub, Partition, RecordCursor, Visibility } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { checkLeadership } from '../leadership.ts';
import { estimateEncodedSize } from './encoded-size.ts';
import { readableEndOffset } from './readable-end.ts';
import type { FetchedPartition, FetchSession } from './session.ts';

export interface WatchedPartition {
  readonly partition: Partition;
  readonly source: FetchedPartition;
  readonly fetchOffset: number;
  /** Records below this offset have already been counted towards `minBytes`. */
  countedUpTo: number;
}

export interface FetchWait {
  readonly watched: readonly WatchedPartition[];
  /** The fetch session, if any. It reports new records in its caught-up partitions, which are not in `watched`. */
  readonly session: FetchSession | undefined;
  /** Encoded bytes still needed; at least 1. */
  readonly missingBytes: number;
  readonly maxWaitMs: number;
  readonly upTo: Visibility;
  readonly cursor: RecordCursor;
  readonly histogram: { observe(seconds: number): void };
  onCancel(listener: (reason: 'disconnected' | 'stopping') => void): () => void;
}

/** Resolves to 'read' when the Fetch should read again and respond, or to 'disconnected' if the client left. */
export function waitForBytes(hub: Hub, wait: FetchWait): Promise<'read' | 'disconnected'> {
  const { clock } = hub;
  const startedAtMs = clock.monotonic();
  return new Promise((resolve) => {
    const watcher = new MinBytesWatcher(hub, wait, () => end('read'));
    const timer = clock.setTimer(wait.maxWaitMs, () => end('read'));
    const unsubscribe = wait.onCancel((reason) => end(reason === 'disconnected' ? 'disconnected' : 'read'));
    const stopWatchingRules = hub.access.onChange(() => end('read'));
    function end(outcome: 'read' | 'disconnected'): void {
      watcher.close();
      timer.cancel();
      unsubscribe();
      stopWatchingRules();
      wait.histogram.observe((clock.monotonic() - startedAtMs) / 1000);
      resolve(outcome);
    }
    watcher.start();
  });
}

/** Calls `onComplete` once, when the missing bytes have arrived or can no longer arrive. */
class MinBytesWatcher {
  readonly #hub: Hub;
  readonly #upTo: Visibility;
  readonly #cursor: RecordCursor;
  readonly #onComplete: () => void;
  readonly #session: FetchSession | undefined;
  readonly #watchedPartitions: Map<FetchedPartition, WatchedPartition>;
  readonly #unsubscribes: (() => void)[] = [];
  readonly #advancedPartitions = new Set<WatchedPartition>();
  #missingBytes: number;
  #isCounting = false;
  #isClosed = false;

  constructor(hub: Hub, wait: FetchWait, onComplete: () => void) {
    this.#hub = hub;
    this.#upTo = wait.upTo;
    this.#cursor = wait.cursor;
    this.#onComplete = onComplete;
    this.#missingBytes = wait.missingBytes;
    this.#session = wait.session;
    this.#watchedPartitions = new Map(wait.watched.map((entry) => [entry.source, entry]));
  }

  start(): void {
    const session = this.#session;
    if (session !== undefined) {
      const onAdvance = (source: FetchedPartition, partition: Partition): void =>
        this.#onAdvance(this.#getOrAddWatch(source, partition));
      this.#unsubscribes.push(session.listen({ onAdvance, onEnd: this.#onComplete }));
    }
    for (const watched of this.#watchedPartitions.values()) {
      if (this.#isClosed) return;
      if (session === undefined)
        this.#unsubscribes.push(watched.partition.onAdvance(() => this.#onAdvance(watched)));
      else session.watch(watched.source, watched.partition);
      // The partition may have advanced while others were being read.
      this.#onAdvance(watched);
    }
  }

  #getOrAddWatch(source: FetchedPartition, partition: Partition): WatchedPartition {
    const existingWatch = this.#watchedPartitions.get(source);
    if (existingWatch !== undefined) return existingWatch;
    const { fetchOffset } = source.request;
    const watched: WatchedPartition = { partition, source, fetchOffset, countedUpTo: fetchOffset };
    this.#watchedPartitions.set(source, watched);
    return watched;
  }

  close(): void {
    this.#isClosed = true;
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
  }

  #onAdvance(watched: WatchedPartition): void {
    if (this.#isClosed) return;
    const { partition, fetchOffset, countedUpTo } = watched;
    const leadership = checkLeadership(
      this.#hub.cluster,
      partition,
      watched.source.request.currentLeaderEpoch,
    );
    // Report a leader change, a deleted topic or an out-of-range offset immediately.
    if (leadership !== ERROR_CODES.NONE || partition.deleted || partition.logStartOffset > fetchOffset) {
      this.#onComplete();
      return;
    }
    if (readableEndOffset(partition, this.#upTo) <= countedUpTo) return;
    if (this.#missingBytes <= 1) {
      this.#onComplete();
      return;
    }
    this.#advancedPartitions.add(watched);
    if (this.#isCounting) return;
    // The fetch's own read reports the failure.
    this.#countNewBytes().catch(() => {
      if (!this.#isClosed) this.#onComplete();
    });
  }

  /** Measures the new data by reading it. The store still has it in memory. */
  async #countNewBytes(): Promise<void> {
    this.#isCounting = true;
    for (const watched of this.#advancedPartitions) {
      this.#advancedPartitions.delete(watched);
      const { partition, countedUpTo: offset } = watched;
      const range = await partition.read({ offset, maxBytes: this.#missingBytes, upTo: this.#upTo });
      if (range.refused === undefined) {
        const isMerged = offset > watched.fetchOffset;
        this.#missingBytes -= estimateEncodedSize(this.#cursor, range, offset, isMerged).bytes;
        range.release?.();
      }
      if (this.#isClosed) return;
      if (range.refused !== undefined) {
        this.#hub.log.debug('kafka-fetch-refused', { topic: partition.topic, reason: range.message });
        this.#onComplete();
        return;
      }
      watched.countedUpTo = range.nextOffset;
      if (this.#missingBytes <= 0) {
        this.#onComplete();
        return;
      }
      if (range.nextOffset < readableEndOffset(partition, this.#upTo)) this.#advancedPartitions.add(watched);
    }
    this.#isCounting = false;
  }
}
