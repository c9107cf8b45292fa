// Last values and the states of devices, from every node and through the loss of one.
import { expect, test } from 'vitest';
import type { DeviceList } from '../../src/admin/mqtt/device-schemas.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';
import { until } from './harness/until.ts';

/** Enough that every node leads and coordinates some. */
const NAMES = Array.from({ length: 18 }, (_, index) => `d${index + 10}`);

test('last values and devices survive a failover', async (context) => {
  const toml = '[mqtt]\nlast_values = true\n';
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: { mqtt: {} },
    toml,
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const [first, second, third] = cluster.hubs as [HubNode, HubNode, HubNode];
  await cluster.createTopic('plant', 3);
  await settleLeaders(cluster);
  const valuesOn = async (hub: HubNode) => {
    const page = await hub.request<{ items: { value: string }[]; isPartial: boolean }>(
      'GET',
      '/api/v1/mqtt/last-values',
    );
    return page.isPartial ? 'partial' : page.items.map(({ value }) => value);
  };
  const devices = async () => (await first.request<DeviceList>('GET', '/api/v1/mqtt/devices?search=d')).items;

  for (const clientId of NAMES) {
    const device = await connect(third.port('mqtt'), { clientId });
    await publish(device, `plant/${clientId}`, { payload: clientId });
    device.socket.destroy();
  }
  for (const hub of cluster.hubs) expect(await valuesOn(hub)).toEqual(NAMES);
  const lost = NAMES.map((clientId) => ({ clientId, disconnectReason: 'connection-lost' }));
  await until('the devices are offline', async () => expect(await devices()).toMatchObject(lost));
  const before = await devices();
  await until('the states are stored', async () => {
    const lines = await (
      await fetch(`http://${first.address('http')}/api/v1/topics/__mqtt_sessions/records?limit=1000`)
    ).text();
    const states = lines.split('\n').flatMap((line) => {
      const { value, valueEncoding } = JSON.parse(line || '{}');
      return value ? [Buffer.from(value, valueEncoding === 'base64' ? 'base64' : 'utf8').toString()] : [];
    });
    expect(states.filter((state) => state.includes('connection-lost')).length).toBeGreaterThanOrEqual(
      NAMES.length,
    );
  });

  await third.stop();
  await until('the values are complete', async () => expect(await valuesOn(second)).toEqual(NAMES));
  await until('the devices are back', async () => expect(await devices()).toEqual(before));
  const panel = await connect(second.port('mqtt'), { clientId: 'panel' });
  await subscribe(panel, '$last/plant/+');
  await publish(await connect(first.port('mqtt'), { clientId: 'writer' }), 'plant/d10', { payload: 'live' });
  const received = [];
  for (const _ of NAMES) received.push(String((await panel.expect('publish')).payload));
  expect(received.sort()).toEqual(NAMES);
  expect(String((await panel.expect('publish')).payload)).toBe('live');

  await third.start();
  await until('the node has the values', async () =>
    expect(await valuesOn(third)).toEqual(['live', ...NAMES.slice(1)]),
  );
});
