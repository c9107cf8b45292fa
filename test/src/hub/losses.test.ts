import { expect, it, onTestFinished, vi } from 'vitest';
import { StoredLosses } from '../../../src/hub/backlogs/losses.ts';
import { openMetaStore, StorageError } from '../../../storage/index.ts';
import { SkippingClock } from '../../helpers/clocks.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';

const BRIDGE = { kind: 'bridge', name: 'up' } as const;

it('keeps listing a loss that cannot be stored, and stores it once later', async () => {
  const { path, remove } = temporaryDirectory();
  const metaStore = await openMetaStore(path);
  const losses = new StoredLosses();
  await losses.open(metaStore, new SkippingClock());
  onTestFinished(async () => {
    losses.close();
    await metaStore.close().finally(remove);
  });
  const cause = new StorageError('io', 'no space left');
  const failing = vi.spyOn(metaStore, 'transact').mockResolvedValue({ outcome: 'unknown', cause });
  losses.add(BRIDGE, { space: 1920 });
  await expect(losses.store()).rejects.toThrow('no space left');
  expect(losses.of(BRIDGE)).toEqual({ space: 1920 });

  failing.mockRestore();
  losses.add(BRIDGE, { space: 80 });
  await losses.store();
  expect(await metaStore.list('losses/')).toMatchObject([{ value: { space: 2000 } }]);
  losses.dismiss(BRIDGE, losses.of(BRIDGE));
  await losses.store();
  expect(await metaStore.list('losses/')).toEqual([]);
});
