// A disconnection's reason survives a change of its coordinator, however soon that follows.
import { expect, it, onTestFinished, vi } from 'vitest';
import { ClientEvents } from '../../../protocols/mqtt/fleet/devices/client-events.ts';
import { DeviceStore } from '../../../protocols/mqtt/fleet/devices/device-store.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import type { TestCluster } from '../../helpers/cluster.ts';
import { connect } from '../../helpers/mqtt-operations.ts';
import { open } from './backup-fixture.ts';

/** Enough that several nodes coordinate some. */
const CLIENT_IDS = Array.from({ length: 12 }, (_, index) => `device-${index + 10}`);
const LOST = CLIENT_IDS.map(() => 'connection-lost');

async function readRecords(cluster: TestCluster, topic: string) {
  const url = `${cluster.node(1).adminUrl}/api/v1/topics/${topic}/records?from=earliest`;
  const lines = (await (await fetch(url)).text()).trim().split('\n').slice(0, -1);
  return lines
    .map((line) => JSON.parse(line))
    .map(({ value, valueEncoding }) => Buffer.from(value ?? '', valueEncoding).toString());
}

async function listedReasons(cluster: TestCluster) {
  const { items, transient } = JSON.parse(
    await callApi(cluster.node(1), 'GET /mqtt/devices?state=transient'),
  );
  expect(transient).toBe(items.length);
  return items.map(({ disconnectReason }) => disconnectReason);
}

async function eventReasons(cluster: TestCluster) {
  const events = (await readRecords(cluster, 'presence')).map((value) => JSON.parse(value));
  return CLIENT_IDS.map((id) => events.findLast(({ clientId }) => clientId === id)?.reason);
}

const connectAll = (cluster: TestCluster, suffix = '') =>
  Promise.all(CLIENT_IDS.map((id) => connect(cluster.node(1).mqttPort, { clientId: id + suffix }, 4)));

const CHANGES = {
  stop: (cluster: TestCluster, nodeId: number) => cluster.node(nodeId).stop(),
  crash: async (cluster: TestCluster, nodeId: number) => cluster.kill(nodeId),
};

it.for([
  ['stop', 'last_values = true', listedReasons],
  ['crash', 'last_values = true', listedReasons],
  ['stop', 'last_values = false\nclient_events_topic = "presence"', eventReasons],
] as const)('a %s before the background writes keeps the reason, with %s', async ([change, key, reasons]) => {
  const cluster = await open([], `[mqtt]\n${key}\n`);
  const clients = await connectAll(cluster);
  await cluster.electPreferred();
  if (reasons === eventReasons)
    await expect.poll(async () => (await readRecords(cluster, 'presence')).length).toBe(CLIENT_IDS.length);
  const coordinatorOf = (id: string) => cluster.node(1).broker.hub.cluster.coordinatorOf('session', id);
  const leaving = CLIENT_IDS.map(coordinatorOf).find((nodeId) => nodeId !== 1)!;
  // Holds back that node's background writes, as if its leadership ended before their turn.
  const spies = (
    [
      [DeviceStore.prototype, 'noteChanged'],
      [ClientEvents.prototype, 'add'],
    ] as const
  ).map(([prototype, name]) => {
    const original = prototype[name];
    return vi.spyOn(prototype, name).mockImplementation(function (this: unknown, id: string, ...rest) {
      if (coordinatorOf(id) !== leaving) original.call(this, id, ...rest);
    });
  });
  const restore = () => spies.map((spy) => spy.mockRestore());
  onTestFinished(restore);
  for (const client of clients) client.socket.destroy();
  await expect.poll(() => listedReasons(cluster)).toEqual(LOST);
  restore();

  await CHANGES[change](cluster, leaving);
  await cluster.settled();
  await expect.poll(() => reasons(cluster)).toEqual(LOST);
});

it('stores each disconnection once', async () => {
  const cluster = await open([], '[mqtt]\nlast_values = true\n');
  for (const client of await connectAll(cluster)) client.socket.destroy();
  await expect.poll(() => listedReasons(cluster)).toEqual(LOST);
  const settled = vi.spyOn(DeviceStore.prototype, 'noteChanged');
  onTestFinished(() => settled.mockRestore());
  // Further connections reveal each partition's store.
  await connectAll(cluster, 'b');
  await Promise.all(settled.mock.contexts.map((store) => (store as DeviceStore).settled()));
  const stored = await readRecords(cluster, '__mqtt_sessions');
  expect(stored.filter((value) => value.includes('connection-lost'))).toHaveLength(CLIENT_IDS.length);
});
