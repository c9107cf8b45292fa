// Silent devices and last messages while a cluster upgrades from release 0.12.0, and through kill -9.
import { expect, test } from 'vitest';
import type { DeviceList } from '../../src/admin/mqtt/device-schemas.ts';
import { until } from '../helpers/wait.ts';
import { releasedProgram } from '../release/released-program.ts';
import { editConfig, startFleet } from './harness/released-fleet.ts';

const RELEASE_0_12_0 = 'd9077a55';
const NAMES = Array.from({ length: 6 }, (_, index) => `truck-${index}`);

test('finds silent devices after the upgrade, and keeps them through kill -9', {
  timeout: 900_000,
}, async () => {
  const released = await releasedProgram(RELEASE_0_12_0);
  const { site, add, connect, polylog } = await startFleet(released, 3);
  const { hubs } = site;
  const list = (hub = hubs[0]!, query = '') => hub.request<DeviceList>('GET', `/api/v1/mqtt/devices${query}`);
  const problems = (hub = hubs[0]!) => hub.requestText('GET', '/api/v1/problems');
  async function report(deniedTopic: string): Promise<void> {
    for (const name of NAMES) {
      const { client } = await connect(name);
      for (const topic of [deniedTopic, 'readings'])
        await client.publishAsync(`${topic}/${name}`, '1', { qos: 1 });
      await client.endAsync();
    }
  }
  await add(NAMES, released);

  for (const hub of hubs) {
    await hub.stop('SIGTERM');
    editConfig(hub, (text) => text.replace('[mqtt]\n', '[mqtt]\nsilent_after = { "truck-*" = "5s" }\n'));
    hub.upgrade();
    await site.recover();
    for (const command of ['reload', 'partitions elect']) await polylog(command, undefined, hub);
    await report('reading');
    for (const other of hubs)
      await until('each node lists every device', async () => {
        expect((await list(other)).items).toMatchObject(NAMES.map((clientId) => ({ clientId })));
      });
    await until('the check says why it is suspended', async () =>
      expect(await problems(hubs.at(-1))).toContain('needs a higher feature level'),
    );
  }

  await polylog('cluster upgrade');
  // A coordinator of release 0.12.0 stores no denial, and a repeat is stored only after five minutes.
  await report('readigns');
  const expectSilent = (hub = hubs[0]!) =>
    until(
      'all devices are silent',
      async () => {
        const silent = { warnings: ['silent', 'denied'], lastMessageMs: expect.any(Number) };
        expect((await list(hub, '?sort=last-message')).items).toMatchObject(NAMES.map(() => silent));
        expect(await problems(hub)).toContain('mqtt.silent_after: 6');
      },
      120_000,
    );
  await expectSilent();
  await Promise.all(hubs.map((hub) => hub.stop('SIGKILL')));
  await site.recover();
  await expectSilent(hubs[1]);
});
