import { expect, it, onTestFinished, vi } from 'vitest';
import { openAdmin } from './admin-fixture.ts';

it('changes and deletes a quota without listing the others', async () => {
  const admin = await openAdmin();
  onTestFinished(() => admin.close());
  const list = vi.spyOn(admin.hub.quotas, 'list');
  const call = (method: string, body?: object) =>
    admin.call({ method, path: '/api/v1/quotas?clientId=pump', body });
  await call('PATCH', { producerByteRate: 1024 });
  expect((await call('PATCH', { consumerByteRate: 2048 })).body).toMatchObject({
    clientId: 'pump',
    producerByteRate: 1024,
    consumerByteRate: 2048,
    source: 'runtime',
  });
  expect([(await call('DELETE')).status, (await call('DELETE')).status]).toEqual([204, 404]);
  expect(list).not.toHaveBeenCalled();
});
