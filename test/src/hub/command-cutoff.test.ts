import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { contentVersion } from '../../../src/cluster/backup/single-node-metadata.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { StoredCommandCutoff } from '../../../src/hub/command-cutoff.ts';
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
  const cutoff = new StoredCommandCutoff();
  await cutoff.open(metaStore, new ArrivalClock(SYSTEM_CLOCK), SYSTEM_CLOCK);
  const raiseAll = () => Promise.all([1, 2, 5, 3, 4, 6].map((stamp) => cutoff.raise(stamp, 1000)));
  return { metaStore, sync, cutoff, raiseAll };
}

test('concurrent reports all raise the cutoff', async () => {
  const { cutoff, raiseAll } = await openCutoff();
  expect(await raiseAll()).not.toContain(false);
  expect(cutoff.stamp).toBe(6);
});

test('concurrent reports share one timeout while the metadata store is unreachable', async () => {
  const { sync, raiseAll } = await openCutoff();
  sync.mockResolvedValue(false);
  expect(await raiseAll()).not.toContain(true);
  expect(sync).toHaveBeenCalledTimes(1);
  sync.mockResolvedValue(true);
  expect(await raiseAll()).not.toContain(false);
});

test("a new cutoff does not abandon a cluster's backup", async () => {
  const { metaStore, cutoff } = await openCutoff();
  const before = contentVersion(await metaStore.list(''));
  expect(await cutoff.raise(1, 1000)).toBe(true);
  expect(contentVersion(await metaStore.list(''))).toBe(before);
});
