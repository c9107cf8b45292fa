import { beforeAll, expect, test } from 'vitest';
import { applyEdits, loadSimulation } from './bundle.ts';
import { RULES } from './rules.ts';
import { SCHEDULES } from './schedules/index.ts';
import { VOLUME_SCHEDULES } from './schedules/volume.ts';
import { WORKLOADS } from './workloads/index.ts';

let runHistory: Awaited<ReturnType<typeof loadSimulation>>;

beforeAll(async () => {
  runHistory = await loadSimulation();
});

test.each(Object.keys(WORKLOADS).map((workload, index) => [workload, index + 1] as const))(
  'the %s workload keeps the invariants, and seed %i reproduces its trace',
  async (workload, seed) => {
    const history = await runHistory(seed, { workload });
    expect(history.error).toBeUndefined();
    expect(history.trace.some((line) => line.includes('FAULT'))).toBe(true);
    expect(await runHistory(seed, { workload })).toEqual(history);
  },
);

test.each(Object.keys(SCHEDULES))('the %s schedule passes', async (schedule) => {
  expect((await runHistory(1, { schedule })).error).toBeUndefined();
});

test.each([
  { workload: 'transactions' },
  { workload: 'compaction' },
  ...Object.keys(VOLUME_SCHEDULES).map((schedule) => ({ schedule })),
])('a shared volume passes %o', async (options) => {
  expect((await runHistory(1, { ...options, sharedVolume: true })).error).toBeUndefined();
});

test('the substitution of every safety rule matches the source', () => {
  for (const { edits } of Object.values(RULES)) expect(applyEdits(edits).size).toBeGreaterThan(0);
});
