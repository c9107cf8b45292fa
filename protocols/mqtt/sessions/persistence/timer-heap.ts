// Many deadlines on one timer.

import { Heap, type HeapItem } from '../../../../storage/base/heap.ts';
import type { Clock, Timer } from '../../../port/index.ts';

interface Entry<Key> extends HeapItem {
  readonly key: Key;
  deadlineMs: number;
}

export class TimerHeap<Key> {
  readonly #clock: Clock;
  readonly #onDue: (key: Key) => void;
  readonly #entries = new Map<Key, Entry<Key>>();
  readonly #heap = new Heap<Entry<Key>>((left, right) => left.deadlineMs < right.deadlineMs);
  #timer: Timer | undefined;
  #timerDeadlineMs = Number.POSITIVE_INFINITY;
  #isPaused = false;
  #closed = false;

  /** @param onDue called once per expired key, after the key has been removed. */
  constructor(clock: Clock, onDue: (key: Key) => void) {
    this.#clock = clock;
    this.#onDue = onDue;
  }

  /** @param deadlineMs milliseconds since the epoch; Infinity is the same as {@link delete}. */
  set(key: Key, deadlineMs: number): void {
    if (deadlineMs === Number.POSITIVE_INFINITY || this.#closed) {
      this.delete(key);
      return;
    }
    const entry = this.#entries.get(key) ?? { key, deadlineMs, heapIndex: -1 };
    entry.deadlineMs = deadlineMs;
    this.#entries.set(key, entry);
    this.#heap.set(entry);
    this.#arm();
  }

  delete(key: Key): void {
    const entry = this.#entries.get(key);
    if (entry === undefined) return;
    this.#entries.delete(key);
    this.#heap.delete(entry);
  }

  /** Replaces every deadline, after the clock has jumped. */
  reset(deadlineOf: (key: Key) => number): void {
    const keys = [...this.#entries.keys()];
    this.#timer?.cancel();
    this.#timerDeadlineMs = Number.POSITIVE_INFINITY;
    this.#entries.clear();
    this.#heap.clear();
    for (const key of keys) this.set(key, deadlineOf(key));
  }

  /** Keeps expired keys in the heap until {@link resume}. */
  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#fireDueEntries();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
    this.#entries.clear();
    this.#heap.clear();
  }

  #arm(): void {
    const first = this.#heap.first;
    if (first === undefined || this.#isPaused || this.#timerDeadlineMs <= first.deadlineMs) return;
    this.#timer?.cancel();
    this.#timerDeadlineMs = first.deadlineMs;
    this.#timer = this.#clock.setTimer(Math.max(0, first.deadlineMs - this.#clock.now()), () =>
      this.#fireDueEntries(),
    );
  }

  #fireDueEntries(): void {
    this.#timer?.cancel();
    this.#timerDeadlineMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#clock.now();
    for (
      let first = this.#heap.first;
      first !== undefined && first.deadlineMs <= nowMs;
      first = this.#heap.first
    ) {
      if (this.#isPaused) return;
      this.delete(first.key);
      this.#onDue(first.key);
    }
    this.#arm();
  }
}
