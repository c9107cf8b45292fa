// Observes how bulk work is spread over turns of the event loop.
import { onTestFinished } from 'vitest';
import { NODE_LOOP, thread } from '../../storage/base/scheduler.ts';
import { WorkScheduler } from '../../storage/base/work-scheduler.ts';

/** Makes the scheduler take its time from `now` until the test ends. */
export function useWorkClock(now: () => number): WorkScheduler {
  const { scheduler } = thread;
  onTestFinished(() => {
    thread.scheduler = scheduler;
  });
  thread.scheduler = new WorkScheduler({ ...NODE_LOOP, now });
  return thread.scheduler;
}

/** The largest rise of `count` in one turn of the event loop, until `work` has settled. */
export async function mostPerTurn(count: () => number, work: () => Promise<unknown>): Promise<number> {
  let most = 0;
  let previous = count();
  let isDone = false;
  const sample = (): void => {
    most = Math.max(most, count() - previous);
    previous = count();
    if (!isDone) setImmediate(sample);
  };
  sample();
  await work().finally(() => {
    isDone = true;
  });
  sample();
  return most;
}
