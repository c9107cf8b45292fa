// The entry points of the thread's scheduler, which runs all bulk work. Hubs in one thread share it, as they share the event loop.
import { performance } from 'node:perf_hooks';
import { nextTick } from 'node:process';
import type { WorkOwner } from './owner-lanes.ts';
import { timers } from './timers.ts';
import { type EventLoop, type WorkKind, WorkScheduler } from './work-scheduler.ts';

const RESOLVED = Promise.resolve();

export const NODE_LOOP: EventLoop = {
  now: performance.now.bind(performance),
  atTurnEnd: (callback) => void timers.setImmediate(callback),
  // A tick that a microtask queues runs after all microtasks. The second one follows the ticks that those have queued.
  afterTask: (callback) => void RESOLVED.then(() => nextTick(nextTick, callback)),
};

/** Only tests replace the scheduler. */
export const thread: { scheduler: WorkScheduler } = { scheduler: new WorkScheduler(NODE_LOOP) };

/**
 * Whether bulk work may start or continue. Call it before the work and then every few items. If it returns false, continue
 * through {@link defer} or {@link nextSlice}; the first call after that returns true.
 */
export function mayRun(kind: WorkKind, owner?: WorkOwner): boolean {
  return thread.scheduler.mayRun(kind, owner);
}

/** Calls `resume`, which must not throw, in a slice of its own. Calls with the same kind and owner resume in order. */
export function defer(kind: WorkKind, owner: WorkOwner, resume: () => void): void {
  thread.scheduler.defer(kind, owner, resume);
}

/** Resolves in a slice of its own, which can be in the same turn of the event loop. */
export function nextSlice(kind: WorkKind, owner?: WorkOwner): Promise<void> {
  return new Promise((resolve) => defer(kind, owner, resolve));
}

/** Returns undefined if the work may continue now, or else a promise that resolves when it may. */
export function yieldIfDue(kind: WorkKind, owner?: WorkOwner): Promise<void> | undefined {
  return mayRun(kind, owner) ? undefined : nextSlice(kind, owner);
}

/** Whether deferred work of this kind and owner has yet to resume. */
export function hasWaiting(kind: WorkKind, owner?: WorkOwner): boolean {
  return thread.scheduler.hasWaiting(kind, owner);
}

/** Runs a generator that yields wherever it can pause. The result is synchronous if it did not have to. */
export function runSliced<Result>(
  kind: WorkKind,
  owner: WorkOwner,
  work: Generator<void, Result>,
): Result | Promise<Result> {
  for (;;) {
    const step = work.next();
    if (step.done) return step.value;
    if (!mayRun(kind, owner)) return finishSliced(kind, owner, work);
  }
}

async function finishSliced<Result>(
  kind: WorkKind,
  owner: WorkOwner,
  work: Generator<void, Result>,
): Promise<Result> {
  for (;;) {
    await nextSlice(kind, owner);
    while (mayRun(kind, owner)) {
      const step = work.next();
      if (step.done) return step.value;
    }
  }
}

/** Yields `items` in parts of `length`, each when the scheduler allows it. */
export async function* inSlices<Item>(
  kind: WorkKind,
  items: readonly Item[],
  length: number,
): AsyncGenerator<readonly Item[]> {
  for (let start = 0; start < items.length; start += length) {
    await yieldIfDue(kind);
    yield items.slice(start, start + length);
  }
}
