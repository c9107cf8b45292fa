// Delays a Fetch until enough bytes arrive, it times out, a topic is deleted, access rules change or it is cancelled.
// The wait is driven by partition notifications and counts only new bytes.

import type { Hub, Partition, RecordCursor, Timer, Visibility } from '../../port/index.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { checkLeadership } from '../leadership.ts';
import { estimateEncodedSize } from './encoded-size.ts';
import { readableEndOffset } from './readable-end.ts';
import type { FetchedPartition, FetchSession, SessionListener } from './session.ts';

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
export function waitForBytes(hub: Hub, wait: FetchWait): Promise<Outcome> {
  return new Promise((resolve) => new MinBytesWatcher(hub, wait, resolve).start());
}

type Outcome = 'read' | 'disconnected';

/** A consumer that keeps up waits in every fetch, so the usual wait allocates no map or set. */
class MinBytesWatcher implements SessionListener {
  readonly #hub: Hub;
  readonly #wait: FetchWait;
  readonly #resolve: (outcome: Outcome) => void;
  readonly #startedAtMs: number;
  readonly #timer: Timer;
  readonly #stopCancelling: () => void;
  readonly #stopWatchingRules: () => void;
  /** Stops listening to the session, or without one to each partition. */
  #unsubscribes: (() => void)[] = [];
  /** Built when the session reports a partition other than the first watched one. */
  #watchedPartitions: Map<FetchedPartition, WatchedPartition> | undefined;
  /** Defined while their new bytes are being counted. */
  #advancedPartitions: Set<WatchedPartition> | undefined;
  #missingBytes: number;
  #isClosed = false;

  constructor(hub: Hub, wait: FetchWait, resolve: (outcome: Outcome) => void) {
    this.#hub = hub;
    this.#wait = wait;
    this.#resolve = resolve;
    this.#missingBytes = wait.missingBytes;
    this.#startedAtMs = hub.clock.monotonic();
    const onEnd = (): void => this.onEnd();
    this.#timer = hub.clock.setTimer(wait.maxWaitMs, onEnd);
    this.#stopCancelling = wait.onCancel((reason) => this.#end(reason === 'disconnected' ? reason : 'read'));
    this.#stopWatchingRules = hub.access.onChange(onEnd);
  }

  start(): void {
    const { session, watched: partitions } = this.#wait;
    if (session !== undefined) this.#unsubscribes = [session.listen(this)];
    for (const watched of partitions) {
      if (this.#isClosed) return;
      if (session === undefined) this.#listenTo(watched);
      else session.watch(watched.source, watched.partition);
      // The partition may have advanced while others were being read.
      this.#onAdvance(watched);
    }
  }

  onAdvance(source: FetchedPartition, partition: Partition): void {
    this.#onAdvance(this.#getOrAddWatch(source, partition));
  }

  onEnd(): void {
    this.#end('read');
  }

  #listenTo(watched: WatchedPartition): void {
    this.#unsubscribes.push(watched.partition.onAdvance(() => this.#onAdvance(watched)));
  }

  #getOrAddWatch(source: FetchedPartition, partition: Partition): WatchedPartition {
    const { watched: initial } = this.#wait;
    if (initial[0]?.source === source) return initial[0];
    this.#watchedPartitions ??= new Map(initial.map((entry) => [entry.source, entry]));
    const existingWatch = this.#watchedPartitions.get(source);
    if (existingWatch !== undefined) return existingWatch;
    const { fetchOffset } = source.request;
    const watched: WatchedPartition = { partition, source, fetchOffset, countedUpTo: fetchOffset };
    this.#watchedPartitions.set(source, watched);
    return watched;
  }

  #end(outcome: Outcome): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
    this.#timer.cancel();
    this.#stopCancelling();
    this.#stopWatchingRules();
    this.#wait.histogram.observe((this.#hub.clock.monotonic() - this.#startedAtMs) / 1000);
    this.#resolve(outcome);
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
      this.onEnd();
      return;
    }
    if (readableEndOffset(partition, this.#wait.upTo) <= countedUpTo) return;
    if (this.#missingBytes <= 1) {
      this.onEnd();
      return;
    }
    if (this.#advancedPartitions !== undefined) {
      this.#advancedPartitions.add(watched);
      return;
    }
    this.#advancedPartitions = new Set([watched]);
    // The fetch's own read reports the failure.
    this.#countNewBytes(this.#advancedPartitions).catch(() => this.onEnd());
  }

  /** Measures the new data by reading it. The store still has it in memory. */
  async #countNewBytes(advanced: Set<WatchedPartition>): Promise<void> {
    const { upTo, cursor } = this.#wait;
    for (const watched of advanced) {
      advanced.delete(watched);
      const { partition, countedUpTo: offset } = watched;
      const range = await partition.read({ offset, maxBytes: this.#missingBytes, upTo });
      if (range.refused === undefined) {
        const isMerged = offset > watched.fetchOffset;
        this.#missingBytes -= estimateEncodedSize(cursor, range, offset, isMerged).bytes;
        range.release?.();
      }
      if (this.#isClosed) return;
      if (range.refused !== undefined) {
        this.#hub.log.debug('kafka-fetch-refused', { topic: partition.topic, reason: range.message });
        this.onEnd();
        return;
      }
      watched.countedUpTo = range.nextOffset;
      if (this.#missingBytes <= 0) {
        this.onEnd();
        return;
      }
      if (range.nextOffset < readableEndOffset(partition, upTo)) advanced.add(watched);
    }
    this.#advancedPartitions = undefined;
  }
}
