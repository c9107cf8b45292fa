// Decides when written data is flushed: after `flushMessages` records or `flushMs`. Unflushed chunks cannot be evicted,
// so a flush is also due when many bytes are pending or the cache is over its limit.

import type { Clock, Timer } from '../base/environment.ts';
import type { DirtyRange } from '../cache/tail-cache.ts';
import type { StorageError } from '../errors.ts';
import { DEFERRED_FLUSH_MS, UNFLUSHED_BYTES_HIGH, UNFLUSHED_LOG_BYTES_MAX } from '../limits.ts';
import { LazyOutcome, WriteGroup } from './write-group.ts';

export interface FlushPolicy {
  readonly flushMessages: number;
  readonly flushMs: number;
}

interface FlushTriggerOptions {
  readonly policy: FlushPolicy;
  readonly clock: Clock;
  /** Returns the unflushed bytes of all logs in the store. */
  unflushedBytes(): number;
  isCacheOverfull(): boolean;
  /** Called when a flush becomes due without a write to trigger it. */
  onDue(): void;
}

/** The data covered by one flush. */
interface FlushTotals {
  readonly endOffset: number;
  readonly batches: number;
  readonly bytes: number;
}

export class FlushTrigger {
  /** Under a strict policy, the longest time that a batch which defers its flush stays unflushed. */
  deferredFlushMs = DEFERRED_FLUSH_MS;
  readonly #options: FlushTriggerOptions;
  #policy: FlushPolicy;
  /** Result of the next flush. Created late, or it would outlive the young generation in a log that is seldom written. */
  #outcome: LazyOutcome | undefined;
  /** Written but not yet flushed. */
  #ranges: DirtyRange[] = [];
  #endOffset = 0;
  #batches = 0;
  #records = 0;
  #bytes = 0;
  /** Time of the oldest unflushed write. */
  #oldestWriteAtMs = 0;
  #isRequested = false;
  #timer: Timer | undefined;

  constructor(options: FlushTriggerOptions) {
    this.#options = options;
    this.#policy = options.policy;
  }

  /** Whether the policy flushes every batch that does not defer its flush. */
  get isStrict(): boolean {
    return this.#policy.flushMessages <= 1;
  }

  newGroup(defersFlush: boolean): WriteGroup {
    return new WriteGroup(this.isStrict && !defersFlush, this.#nextOutcome());
  }

  /** A stricter policy triggers an immediate flush. */
  setPolicy(policy: FlushPolicy): void {
    const { flushMessages, flushMs } = this.#policy;
    this.#policy = policy;
    if (policy.flushMessages >= flushMessages && policy.flushMs >= flushMs) return;
    this.#isRequested = true;
    this.#options.onDue();
  }

  get isEmpty(): boolean {
    return this.#batches === 0;
  }

  /** The records that are written but not flushed. */
  get recordCount(): number {
    return this.#records;
  }

  /** Whether a caller or the timer has forced a flush. */
  get isRequested(): boolean {
    return this.#isRequested;
  }

  request(): Promise<StorageError | undefined> {
    this.#isRequested = true;
    return this.#nextOutcome().promise;
  }

  /** Whether this write must be followed by a flush. */
  isDue(group: WriteGroup | undefined, ranges: readonly DirtyRange[]): boolean {
    if (group?.durable || this.#isRequested) return true;
    const { flushMessages, flushMs } = this.#policy;
    if (!this.isStrict && (this.#records + (group?.recordCount ?? 0) >= flushMessages || flushMs === 0))
      return true;
    let bytes = this.#bytes;
    for (const { start, end } of ranges) bytes += end - start;
    return (
      bytes >= UNFLUSHED_LOG_BYTES_MAX ||
      this.#options.unflushedBytes() >= UNFLUSHED_BYTES_HIGH ||
      this.#options.isCacheOverfull()
    );
  }

  /** Starts a flush and returns its outcome. Later groups wait for the next one. */
  begin(): LazyOutcome {
    const outcome = this.#nextOutcome();
    this.#outcome = undefined;
    this.#isRequested = false;
    this.#timer?.cancel();
    this.#timer = undefined;
    return outcome;
  }

  onRangeWritten(range: DirtyRange): void {
    this.#bytes += range.end - range.start;
    if (this.#ranges.at(-1)?.chunk === range.chunk) this.#ranges.pop();
    // `push` on an empty array would reserve 17 elements for what is usually one range.
    if (this.#ranges.length === 0) this.#ranges = [range];
    else this.#ranges.push(range);
  }

  onGroupWritten(group: WriteGroup, startedAtMs: number): void {
    if (this.isEmpty) this.#oldestWriteAtMs = startedAtMs;
    this.#endOffset = group.endOffset;
    this.#batches += group.batchCount;
    this.#records += group.recordCount;
  }

  /** Called once the ranges are on disk, after a flush or a segment roll. */
  takeRanges(): readonly DirtyRange[] {
    const ranges = this.#ranges;
    this.#ranges = [];
    return ranges;
  }

  /** Returns and resets the totals after a flush. */
  takeTotals(): FlushTotals {
    const totals = { endOffset: this.#endOffset, batches: this.#batches, bytes: this.#bytes };
    this.#batches = 0;
    this.#records = 0;
    this.#bytes = 0;
    return totals;
  }

  /** Arms the `flushMs` timer, unless it is already running. */
  startTimer(): void {
    const { clock } = this.#options;
    const flushMs = this.isStrict ? this.deferredFlushMs : this.#policy.flushMs;
    if (this.#timer !== undefined || flushMs === Number.POSITIVE_INFINITY) return;
    this.#timer = clock.setTimer(Math.max(0, this.#oldestWriteAtMs + flushMs - clock.monotonic()), () => {
      this.#timer = undefined;
      if (this.isEmpty) return;
      this.#isRequested = true;
      this.#options.onDue();
    });
  }

  /** Stops the timer and returns the outcome of the flush that will now never run. */
  close(): LazyOutcome {
    this.#timer?.cancel();
    this.#timer = undefined;
    return this.#nextOutcome();
  }

  #nextOutcome(): LazyOutcome {
    this.#outcome ??= new LazyOutcome();
    return this.#outcome;
  }
}
