// A cluster node's attempts, with a scripted election.
import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, it, onTestFinished, vi } from 'vitest';
import { BackupError } from '../../../src/backup/format.ts';
import { PointTaker, type TakerEnvironment } from '../../../src/backup/point-taker.ts';
import type { BackupConfig } from '../../../src/config/backup.ts';
import { TestClock } from '../../helpers/clocks.ts';

const CONFIG = { url: 'file:///backups', intervalMs: 60_000, keepMs: 3_600_000 } as BackupConfig;
const NO_COUNTS = {
  points: 0,
  failures: 0,
  uploadedBytes: 0,
  missedOffsets: 0,
  checkedBytes: 0,
  repairedObjects: 0,
};

it('repeats a failed election within seconds, and then returns to the interval', async () => {
  const clock = new TestClock();
  const campaign = vi
    .fn()
    .mockRejectedValueOnce(new BackupError('busy', 'node 1, which takes the points, does not answer'))
    .mockResolvedValue({ coordinator: 1, status: { state: 'ok', url: CONFIG.url } });
  const environment = {
    clock,
    log: { warn() {}, error() {} },
    metaStore: {},
    source: { election: { campaign, resign() {} }, loadCursor: async () => undefined },
  } as unknown as TakerEnvironment;
  const taker = new PointTaker(environment, CONFIG, undefined, { ...NO_COUNTS });
  onTestFinished(() => taker.close());
  const stateAfter = async (elapsedMs: number) => {
    clock.advance(elapsedMs);
    await nextTurn();
    return taker.status().state;
  };

  expect(await stateAfter(0)).toBe('failing');
  expect(await stateAfter(5000)).toBe('standby');
  await stateAfter(59_000);
  expect(campaign).toHaveBeenCalledTimes(2);
  await stateAfter(1000);
  expect(campaign).toHaveBeenCalledTimes(3);
});
