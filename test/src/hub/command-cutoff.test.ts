import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { contentVersion } from '../../../src/cluster/backup/single-node-metadata.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { StoredCommandCutoffs } from '../../../src/hub/command-cutoff.ts';
import { ArrivalClock } from '../../../storage/clock/arrival-clock.ts';
import { openMetaStore } from '../../../storage/index.ts';

async function openCutoff() {
  const directory = mkdtempSync(join(tmpdir(), 'polylog-command-cutoff-'));
  const metaStore = await openMetaStore(directory);
  onTestFinished(async () => {
    await metaStore.close();
    rmSync(directory, { recursive: true });
  });
  const sync = vi.fn(async () => true);
  const watch = metaStore.watch.bind(metaStore);
  vi.spyOn(metaStore, 'watch').mockImplementation((...args) => Object.assign(watch(...args), { sync }));
  const cutoff = new StoredCommandCutoffs();
  await cutoff.open(metaStore, {
    arrivals: new ArrivalClock(SYSTEM_CLOCK),
    clock: SYSTEM_CLOCK,
  });
  const raiseAll = () => Promise.all([1, 2, 5, 3, 4, 6].map((stamp) => cutoff.raise('all', stamp, 1000)));
  return { metaStore, sync, cutoff, raiseAll };
}

test('concurrent reports all raise the cutoff', async () => {
  const { cutoff, raiseAll } = await openCutoff();
  await raiseAll();
  expect(cutoff.current.all.stamp).toBe(6);
});

test('concurrent reports share one timeout while the metadata store is unreachable', async () => {
  const { sync, cutoff, raiseAll } = await openCutoff();
  sync.mockResolvedValue(false);
  await raiseAll();
  expect(cutoff.current.all).toBeUndefined();
  expect(sync).toHaveBeenCalledTimes(1);
  sync.mockResolvedValue(true);
  await raiseAll();
  expect(cutoff.current.all.stamp).toBe(6);
});

test("a new cutoff does not abandon a cluster's backup", async () => {
  const { metaStore, cutoff } = await openCutoff();
  const before = contentVersion(await metaStore.list(''));
  await cutoff.raise('all', 1, 1000);
  await cutoff.raise('kept', 2, 1000);
  expect(cutoff.current.kept.stamp).toBe(2);
  expect(contentVersion(await metaStore.list(''))).toBe(before);
});
