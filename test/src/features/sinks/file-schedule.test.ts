// The pauses of a sink that writes files.
import { expect, it, onTestFinished, vi } from 'vitest';
import { FileSchedule } from '../../../../src/features/sinks/file-schedule.ts';
import { thread } from '../../../../storage/base/scheduler.ts';

const BATCH = 250;

/** Returns the number of pauses and of batches until a backlog is written. Each takes a unit of time. */
function catchUp(hasRecentRequest: boolean, arrivalsPerUnit: number) {
  const spy = vi.spyOn(thread.scheduler, 'hasRecentRequest', 'get').mockReturnValue(hasRecentRequest);
  onTestFinished(() => spy.mockRestore());
  const partition = { lastStableOffset: 1000 * BATCH };
  const schedule = new FileSchedule({}, partition, 0);
  let [pauses, batches] = [0, 0];
  for (let offset = 0; partition.lastStableOffset - offset > BATCH && batches < 100_000; offset += BATCH) {
    const pause = Number(schedule.pauseMs(offset) > 0);
    partition.lastStableOffset += (1 + pause) * arrivalsPerUnit;
    pauses += pause;
    batches++;
  }
  return { pauses, batches };
}

it('does not pause on an idle hub', () => {
  expect(catchUp(false, 0).pauses).toBe(0);
});

it('pauses between batches while clients are active', () => {
  const { pauses, batches } = catchUp(true, BATCH / 10);
  expect(pauses).toBeGreaterThan(0.99 * batches);
});

it.each([0.4, 0.6, 0.9])('catches up while records arrive at %d of its full speed', (share) => {
  expect(catchUp(true, share * BATCH).batches).toBeLessThan(11_000);
});
