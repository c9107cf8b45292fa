import { expect, it, onTestFinished, vi } from 'vitest';
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { Routes } from '../../../protocols/mqtt/sessions/publish/routes.ts';
import { MatchCache } from '../../../protocols/mqtt/sessions/subscriptions/deliveries.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { startHub } from '../../helpers/hub.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

it('empties the caches by topic name every hour', async () => {
  const directory = temporaryDirectory();
  const hourly: (() => void)[] = [];
  const setTimer = (delayMs: number, callback: () => void) => {
    if (delayMs === 3_600_000) hourly.push(callback);
    return SYSTEM_CLOCK.setTimer(delayMs, callback);
  };
  const node = await startHub(directory.path, '[topics]\nstate_partitions = 1\n', {
    clock: { ...SYSTEM_CLOCK, setTimer },
  });
  onTestFinished(() => node.stop().then(directory.remove));
  const clears = [
    vi.spyOn(Routes.prototype, 'clear'),
    vi.spyOn(MatchCache.prototype, 'clear'),
    vi.spyOn(Mappings.prototype, 'clearCachedKeys'),
  ];
  onTestFinished(() => void vi.restoreAllMocks());
  for (const hours of [1, 2]) {
    for (const fire of hourly.splice(0)) fire();
    for (const { mock } of clears) expect(mock.calls.length / new Set(mock.contexts).size).toBe(hours);
  }
});
