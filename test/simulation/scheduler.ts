// Virtual time. Events run one at a time, ordered by time and then by creation, and every microtask of an event runs
// before the next event. The real event loop does not turn during a run, so nothing outside can change the order.

import type { Clock, Timer } from '../../protocols/port/index.ts';
import { thread } from '../../storage/base/scheduler.ts';
import { delay } from '../../storage/base/timeout.ts';
import { timers } from '../../storage/base/timers.ts';
import { WorkScheduler } from '../../storage/base/work-scheduler.ts';
import { countingClock } from '../helpers/work-clock.ts';

const START_TIME_MS = 1_764_000_000_000;
const IMMEDIATE_DELAY_MS = 0.01;
const EVENTS_MAX = 1_000_000;

class ScheduledEvent implements Timer {
  readonly atMs: number;
  readonly order: number;
  readonly owner: Actor;
  callback: (() => void) | undefined;

  constructor(atMs: number, order: number, owner: Actor, callback: () => void) {
    this.atMs = atMs;
    this.order = order;
    this.owner = owner;
    this.callback = callback;
  }

  cancel(): void {
    this.callback = undefined;
  }

  precedes(other: ScheduledEvent): boolean {
    return this.atMs < other.atMs || (this.atMs === other.atMs && this.order < other.order);
  }
}

/** The clock and event loop of one simulated process. */
export class Actor implements Clock {
  readonly #scheduler: Scheduler;
  isKilled = false;
  readonly killListeners = new Set<() => void>();
  /** Events that became due during a pause. Undefined while the process runs. */
  backlog: ScheduledEvent[] | undefined;
  /** Offset of the wall clock. */
  skewMs = 0;
  readonly work = new WorkScheduler({
    now: countingClock(),
    atTurnEnd: (callback) => void this.setTimer(IMMEDIATE_DELAY_MS, callback),
    afterTask: (callback) => void this.setTimer(0, callback),
  });

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  now(): number {
    return START_TIME_MS + Math.floor(this.#scheduler.nowMs) + this.skewMs;
  }

  monotonic(): number {
    return this.#scheduler.nowMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    return this.#scheduler.schedule(this, delayMs, callback);
  }

  sleep(delayMs: number): Promise<void> {
    return delay(this, delayMs);
  }

  kill(): void {
    this.isKilled = true;
    for (const listener of this.killListeners) listener();
  }

  pause(): void {
    this.backlog ??= [];
  }

  resume(): void {
    for (const event of this.backlog ?? []) this.#scheduler.enqueue(event);
    this.backlog = undefined;
  }
}

export class Scheduler {
  nowMs = 0;
  eventCount = 0;
  /** Runs the clients, the network and etcd. It is never paused or killed. */
  readonly environment: Actor = new Actor(this);
  /** The owner of the running event. */
  current: Actor = this.environment;
  readonly #heap: ScheduledEvent[] = [];
  #nextOrder = 0;
  #outcome: { readonly error?: unknown } | undefined;

  schedule(owner: Actor, delayMs: number, callback: () => void): Timer {
    const event = new ScheduledEvent(this.nowMs + Math.max(0, delayMs), this.#nextOrder++, owner, callback);
    this.enqueue(event);
    return event;
  }

  enqueue(event: ScheduledEvent): void {
    const heap = this.#heap;
    let index = heap.length;
    for (; index > 0 && event.precedes(heap[(index - 1) >> 1]!); index = (index - 1) >> 1)
      heap[index] = heap[(index - 1) >> 1]!;
    heap[index] = event;
  }

  /** Ends the run after the current event. */
  readonly fail = (error: unknown): void => {
    this.#outcome ??= { error };
  };

  /** Runs events until `main` settles. Rejects with the first error of any event, or any unhandled rejection. */
  async run(main: () => Promise<void>): Promise<void> {
    const realSetImmediate = globalThis.setImmediate;
    const unhandled: unknown[] = [];
    const onUnhandled = (error: unknown): number => unhandled.push(error);
    process.on('unhandledRejection', onUnhandled);
    const setImmediate = (callback: () => void): Timer => this.current.setTimer(IMMEDIATE_DELAY_MS, callback);
    Object.assign(globalThis, { setImmediate });
    timers.setImmediate = setImmediate;
    const realScheduler = Object.getOwnPropertyDescriptor(thread, 'scheduler')!;
    Object.defineProperty(thread, 'scheduler', { get: () => this.current.work });
    main().then(() => {
      this.#outcome ??= {};
    }, this.fail);
    await new Promise<void>((resolve) => {
      // A tick that is requested from a microtask runs once the microtask queue is empty.
      const resolved = Promise.resolve();
      const requestStep = (): void => process.nextTick(step);
      const step = (): void => {
        if (this.#outcome !== undefined) resolve();
        else {
          this.#runNext();
          void resolved.then(requestStep);
        }
      };
      void resolved.then(requestStep);
    });
    globalThis.setImmediate = realSetImmediate;
    timers.setImmediate = realSetImmediate;
    Object.defineProperty(thread, 'scheduler', realScheduler);
    await new Promise((resolve) => realSetImmediate(resolve));
    process.off('unhandledRejection', onUnhandled);
    const error = unhandled[0] ?? this.#outcome?.error;
    if (error !== undefined) throw error;
  }

  #runNext(): void {
    try {
      const event = this.#takeRunnable();
      if (++this.eventCount > EVENTS_MAX) throw new Error(`livelock: more than ${EVENTS_MAX} events`);
      this.nowMs = Math.max(this.nowMs, event.atMs);
      this.current = event.owner;
      event.callback?.();
    } catch (error) {
      this.fail(error);
    }
  }

  #takeRunnable(): ScheduledEvent {
    for (;;) {
      const event = this.#pop();
      if (event.callback === undefined || event.owner.isKilled) continue;
      if (event.owner.backlog === undefined) return event;
      event.owner.backlog.push(event);
    }
  }

  #pop(): ScheduledEvent {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (first === undefined || last === undefined) throw new Error('deadlock: no event is pending');
    if (first === last) return first;
    let index = 0;
    for (let child = 1; child < heap.length; child = 2 * index + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.precedes(heap[child]!)) child++;
      if (last.precedes(heap[child]!)) break;
      heap[index] = heap[child]!;
      index = child;
    }
    heap[index] = last;
    return first;
  }
}
