// Tails a partition and passes its committed records to a callback, one read at a time. An idle tailer waits for a
// notification instead of polling, and a slow callback keeps only one read in memory. New records normally come straight
// from the tail cache. Anything else, such as a backlog, a read from another node or an error, takes an asynchronous loop.

import type {
  Clock,
  Hub,
  Logger,
  ReadRejection,
  ReadResult,
  RecordRange,
  TailerHandle,
} from '../../protocols/port/index.ts';
import { markCommittedOnly } from '../../protocols/records/committed.ts';
import { RetryTimer } from '../../storage/base/retry-timer.ts';
import { mayRun, nextSlice } from '../../storage/base/scheduler.ts';
import { TAILER_BACK_OFF, TAILER_READ_BYTES } from './limits.ts';
import type { HubPartition } from './partition.ts';
import type { ReadyTailers } from './ready-tailers.ts';

export type TailerOptions = Parameters<Hub['follow']>[1];

export class Tailer implements TailerHandle {
  readonly #partition: HubPartition;
  readonly #options: TailerOptions;
  readonly #visibility: 'lastStable' | 'highWatermark';
  readonly #maxBytes: number;
  readonly #ready: ReadyTailers;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #onClosed: (tailer: Tailer) => void;
  readonly #stopListening: () => void;
  #offset: number;
  #isRunning = false;
  /** The end offset when the tailer joined {@link ReadyTailers}; −1 after any later advance. */
  #readyEnd = -1;
  #isClosed = false;
  #retryTimer: RetryTimer | undefined;
  #isWaitingForLeader = false;

  constructor(
    partition: HubPartition,
    options: TailerOptions,
    context: {
      readonly ready: ReadyTailers;
      readonly clock: Clock;
      readonly log: Logger;
      readonly onClosed: (tailer: Tailer) => void;
    },
  ) {
    this.#partition = partition;
    this.#options = options;
    this.#maxBytes = options.maxBytes ?? TAILER_READ_BYTES;
    this.#ready = context.ready;
    this.#clock = context.clock;
    this.#log = context.log;
    this.#onClosed = context.onClosed;
    this.#visibility = options.visibility ?? 'lastStable';
    this.#offset = options.fromOffset ?? this.#endOffset();
    this.#stopListening = partition.onAdvance(() => this.#onAdvance());
    this.#wake();
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#stopListening();
    this.#retryTimer?.cancel();
    this.#onClosed(this);
  }

  #onAdvance(): void {
    if (this.#isWaitingForLeader) {
      this.#isWaitingForLeader = false;
      this.#retryTimer?.cancel();
    }
    this.#wake();
  }

  #wake(): void {
    this.#readyEnd = -1;
    this.#clampToLogEnd();
    if (this.#isRunning || this.#isClosed || this.#retryTimer?.isPending || !this.#hasMore()) return;
    this.#isRunning = true;
    // The flush has just touched the log's objects. After a thousand other partitions, each would be a CPU cache miss.
    if (!this.#partition.deleted) this.#readyEnd = this.#endOffset();
    this.#ready.add(this);
  }

  /** Delivers the new records. Called by {@link ReadyTailers}. */
  run(): void {
    if (this.#isClosed) return;
    const end = this.#readyEnd;
    let delivery: Promise<void> | undefined;
    if (end <= this.#offset || !this.#offerReadable(end)) {
      const range = this.#readCached();
      delivery = range && this.#deliver(range);
    }
    if (delivery === undefined && (this.#offset === this.#readyEnd || !this.#hasMore()))
      this.#isRunning = false;
    else void this.#catchUp(delivery); // never rejects
  }

  /** Returns whether the records up to `end` need no read. */
  #offerReadable(end: number): boolean {
    const fromOffset = this.#offset;
    try {
      if (this.#options.onReadable?.(end) !== true) return false;
      this.#offset = end;
    } catch (error) {
      this.#offset = end;
      this.#reportSkipped(fromOffset, error);
    }
    return true;
  }

  #readCached(): RecordRange | undefined {
    try {
      const range = this.#partition.readCached(this.#offset, this.#maxBytes, this.#visibility);
      if (
        this.#options.read === undefined ||
        range === undefined ||
        range.end - range.start <= this.#maxBytes
      )
        return range;
      range.release?.();
      return undefined;
    } catch {
      // `#read` repeats the read and reports its error.
      return undefined;
    }
  }

  /** A reopened log may have lost its unflushed tail. The position must not stay beyond its end. */
  #clampToLogEnd(): void {
    const { logEndOffset } = this.#partition;
    if (this.#offset <= logEndOffset || this.#isClosed || this.#partition.deleted) return;
    // A replica that is behind will receive the same records again, and a log that is not open has no known end.
    if (this.#partition.isReplicated || this.#partition.openError !== undefined) return;
    // Only a caller with `onRewind` can abandon the range in progress.
    if (this.#isRunning && this.#options.onRewind === undefined) return;
    this.#log.warn('follower-beyond-end', {
      partition: this.#partition.name,
      offset: this.#offset,
      logEndOffset,
    });
    this.#offset = logEndOffset;
    this.#options.onRewind?.(logEndOffset);
  }

  #hasMore(): boolean {
    return this.#partition.deleted || this.#offset < this.#endOffset();
  }

  #endOffset(): number {
    return this.#visibility === 'lastStable'
      ? this.#partition.lastStableOffset
      : this.#partition.highWatermark;
  }

  async #catchUp(delivery: Promise<void> | undefined): Promise<void> {
    if (delivery !== undefined) await delivery;
    while (!this.#isClosed && this.#hasMore()) {
      const result = await this.#read();
      if (this.#isClosed) {
        if (result.refused === undefined) result.release?.();
        break;
      }
      if (result.refused === undefined) await this.#deliver(result);
      else if (!this.#skipToLogStart(result.refused)) {
        this.#retryLater(result.refused, result.message);
        break;
      }
      if (this.#hasMore() && !mayRun('fan-out')) await nextSlice('fan-out');
    }
    this.#isRunning = false;
  }

  /** Converts unexpected errors to results, so that they cannot end the process. */
  async #read(): Promise<ReadResult> {
    try {
      const { read } = this.#options;
      const options = { offset: this.#offset, maxBytes: this.#maxBytes, upTo: this.#visibility };
      return await (read === undefined ? this.#partition.read(options) : read(options));
    } catch (error) {
      this.#log.error('follower-read-failed', {
        partition: this.#partition.name,
        offset: this.#offset,
        error,
      });
      return { refused: 'storage', message: `${this.#partition.name} could not be read` };
    }
  }

  /** Returns a promise, which never rejects, if the callback has not finished. */
  #deliver(range: RecordRange): Promise<void> | undefined {
    this.#retryTimer?.reset();
    const fromOffset = this.#offset;
    this.#offset = range.nextOffset;
    markCommittedOnly(range);
    try {
      const handlerResult = this.#options.onRange(range);
      if (handlerResult !== undefined) return this.#awaitHandler(handlerResult, fromOffset);
    } catch (error) {
      this.#reportSkipped(fromOffset, error);
    }
    return undefined;
  }

  async #awaitHandler(handlerResult: Promise<void>, fromOffset: number): Promise<void> {
    try {
      await handlerResult;
    } catch (error) {
      this.#reportSkipped(fromOffset, error);
    }
  }

  /** A range whose callback failed is skipped: a retry would fail again, and stopping would block all later records. */
  #reportSkipped(fromOffset: number, error: unknown): void {
    const { name } = this.#partition;
    this.#log.error('follower-failed', { partition: name, fromOffset, toOffset: this.#offset, error });
  }

  /** Moves a position below the log start offset up to it. Returns whether it moved. */
  #skipToLogStart(rejection: ReadRejection): boolean {
    const { logStartOffset } = this.#partition;
    if (rejection !== 'offset-out-of-range' || this.#offset >= logStartOffset) return false;
    const fromOffset = this.#offset;
    this.#offset = logStartOffset;
    this.#options.onSkip?.(fromOffset, logStartOffset);
    return true;
  }

  /** Reports a failed read and schedules a retry, unless the topic was deleted. */
  #retryLater(rejection: ReadRejection, message: string): void {
    if (rejection === 'unknown-topic') this.close();
    this.#options.onError?.(rejection, message);
    if (this.#isClosed) return;
    this.#isWaitingForLeader = rejection === 'not-leader' && this.#partition.isReplicated;
    this.#retryTimer ??= new RetryTimer(this.#clock, TAILER_BACK_OFF);
    this.#retryTimer.schedule(() => this.#wake());
  }
}
