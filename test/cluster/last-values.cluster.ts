// Last values and the states of devices, from every node and through the loss of one.
import { expect, type TestContext, test } from 'vitest';
import type { DeviceList } from '../../src/admin/mqtt/device-schemas.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import type { HubNode, HubSettings } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

/** Enough that every node leads and coordinates some. */
const NAMES = Array.from({ length: 18 }, (_, index) => `d${index + 10}`);

const ON = '[mqtt]\nlast_values = true\n';

async function startCluster(context: TestContext, settings: HubSettings): Promise<ProcessCluster> {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: { mqtt: {} },
    ...settings,
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  return cluster;
}

async function valuesOn(hub: HubNode) {
  const page = await hub.request<{ items: { value: string }[]; isPartial: boolean }>(
    'GET',
    '/api/v1/mqtt/last-values',
  );
  return page.isPartial ? 'partial' : page.items.map(({ value }) => value);
}

async function storedStates(hub: HubNode): Promise<string[]> {
  const lines = await hub.requestText('GET', '/api/v1/topics/__mqtt_sessions/records?limit=1000');
  return lines.split('\n').flatMap((line) => {
    const { value, valueEncoding } = JSON.parse(line || '{}');
    return value ? [Buffer.from(value, valueEncoding === 'base64' ? 'base64' : 'utf8').toString()] : [];
  });
}

test('last values and devices survive a failover', async (context) => {
  const cluster = await startCluster(context, { toml: ON });
  const [first, second, third] = cluster.hubs as [HubNode, HubNode, HubNode];
  await cluster.createTopic('plant', 3);
  await settleLeaders(cluster);
  const devices = async () => (await first.request<DeviceList>('GET', '/api/v1/mqtt/devices?search=d')).items;

  for (const clientId of NAMES) {
    const device = await connect(third.port('mqtt'), { clientId });
    await publish(device, `plant/${clientId}`, { payload: clientId });
    device.socket.destroy();
  }
  for (const hub of cluster.hubs) expect(await valuesOn(hub)).toEqual(NAMES);
  const lost = NAMES.map((clientId) => ({ clientId, disconnectReason: 'connection-lost' }));
  await until('the devices are offline', async () => expect(await devices()).toMatchObject(lost));
  // The count of the last minute falls with time, and is not stored.
  const before = (await devices()).map((device) => ({ ...device, recentMessages: expect.any(Number) }));
  await until('the states are stored', async () => {
    const states = (await storedStates(first)).filter((state) => state.includes('connection-lost'));
    expect(states.length).toBeGreaterThanOrEqual(NAMES.length);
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

test('a node without a replica has the values, also of a partition that had no leader at the SUBSCRIBE', async (context) => {
  const cluster = await startCluster(context, { toml: ON });
  const [first, , third] = cluster.hubs as [HubNode, HubNode, HubNode];
  await first.request('POST', '/api/v1/topics', { topic: 'plant', partitions: 3, replicationFactor: 1 });
  const writer = await connect(first.port('mqtt'), { clientId: 'writer' });
  for (const name of NAMES) await publish(writer, `plant/${name}`, { payload: name });
  for (const hub of cluster.hubs) expect(await valuesOn(hub)).toEqual(NAMES);

  await third.stop();
  await until('a partition is offline', async () => expect((await first.status()).offlinePartitions).toBe(1));
  await first.stop('SIGTERM');
  await first.start();
  expect(await valuesOn(first)).toBe('partial');
  const panel = await until('the client connects', () => connect(first.port('mqtt'), { clientId: 'panel' }));
  await subscribe(panel, '$last/plant/+');
  await third.start();
  const received = [];
  for (const _ of NAMES) received.push(String((await panel.expect('publish')).payload));
  expect(received.sort()).toEqual(NAMES);
  await publish(await connect(first.port('mqtt'), { clientId: 'writer' }), 'plant/d10', { payload: 'live' });
  expect(String((await panel.expect('publish')).payload)).toBe('live');
});
