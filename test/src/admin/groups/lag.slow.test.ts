import { expect, it, onTestFinished } from 'vitest';
import { openAdmin } from '../admin-fixture.ts';

it('counts neither deleted nor lost offsets as lag', async () => {
  const admin = await openAdmin({ toml: '[[topic]]\nname = "orders"\npartitions = 1\n' });
  onTestFinished(() => admin.close());
  const append = (length) =>
    admin.append(
      'orders',
      0,
      Array.from({ length }, () => ({ value: 'x' })),
    );
  const expectLag = async (lag) => {
    const get = async (path) => (await fetch(admin.url + path)).text();
    for (const path of ['groups', 'groups/billing/offsets'])
      expect(new Set((await get(`/api/v1/${path}`)).match(/"lag":\d+/g))).toEqual(new Set([`"lag":${lag}`]));
    expect(await get('/metrics')).toContain(`group_lag_max{group="billing"} ${lag}\n`);
  };
  const partition = admin.hub.topics.partition('orders', 0);
  await append(100);
  await admin.commit('billing', 'orders', 0, 2);
  await expectLag(98);
  await partition.deleteRecords(100);
  await expectLag(0);
  await append(2);
  partition.log.losses.loseTail(1_000_000_000);
  await expectLag(2);
  await append(3);
  expect(partition.highWatermark).toBe(1_000_000_003);
  await expectLag(5);
  await admin.commit('billing', 'orders', 0, 5000);
  await expectLag(3);
});
