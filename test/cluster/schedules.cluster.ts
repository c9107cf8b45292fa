// The targeted schedules of the simulation. They need no other program, but are too slow for `npm test`.
import { beforeAll, expect, test } from 'vitest';
import { loadSimulation } from '../simulation/bundle.ts';
import { SCHEDULES } from '../simulation/schedules/index.ts';
import { VOLUME_SCHEDULES } from '../simulation/schedules/volume.ts';

let runHistory: Awaited<ReturnType<typeof loadSimulation>>;

beforeAll(async () => {
  runHistory = await loadSimulation();
});

test.each([
  ...Object.keys(SCHEDULES).map((schedule) => ({ schedule, sharedVolume: false })),
  ...Object.keys(VOLUME_SCHEDULES).map((schedule) => ({ schedule, sharedVolume: true })),
])('the simulation passes %o', async (options) => {
  expect((await runHistory(1, options)).error).toBeUndefined();
});
