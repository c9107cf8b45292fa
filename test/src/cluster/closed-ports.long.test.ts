// A node that cannot serve devices refuses their TCP connections, so that they try the next address.
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { connectAsync as connectMqtt } from 'mqtt';
import { afterEach, describe, expect, it } from 'vitest';
import { runCommandLine } from '../../../src/cli/program.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';

const POLL = { timeout: 20_000 };
const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"';
let cluster: TestCluster;

afterEach(() => cluster.stop());

async function dial(nodeId: number): Promise<string | undefined> {
  const socket = connect(cluster.node(nodeId).mqttPort, '127.0.0.1');
  return once(socket, 'connect')
    .then(
      () => 'accepted',
      ({ code }: NodeJS.ErrnoException) => code,
    )
    .finally(() => socket.destroy());
}

async function expectService(nodeId: number): Promise<void> {
  await expect.poll(() => dial(nodeId), POLL).toBe('accepted');
  await cluster.settled();
  const client = await connectMqtt(`mqtt://127.0.0.1:${cluster.node(nodeId).mqttPort}`);
  await client.endAsync();
}

const operations = () => cluster.node(1).broker.hub.cluster.multiNode!.operations;
const events = (nodeId: number, name: string) =>
  cluster.node(nodeId).logged.filter((line) => line.includes(name));

const portProblems = async () =>
  JSON.parse(await callApi(cluster.node(1), 'GET /problems')).items.filter(
    ({ kind }) => kind === 'port-unavailable',
  );

async function status(): Promise<{ exitCode: number; output: string }> {
  let output = '';
  const out = (text: string) => {
    output += text;
  };
  const args = ['status', '--admin', `127.0.0.1:${cluster.node(1).adminPort}`];
  const exitCode = await runCommandLine(args, { out, err: out, environment: {}, workingDirectory: '/' });
  return { exitCode, output };
}

describe('the MQTT port', { timeout: 60_000 }, () => {
  it.each([0, 2])('is closed while its node is drained, with %i I/O threads', async (threads) => {
    cluster = await startCluster({ toml: MQTT_LISTENER, settings: [`server.io_threads=${threads}`] });
    expect(await operations().drain(3)).toBeUndefined();
    await expect.poll(() => dial(3), POLL).toBe('ECONNREFUSED');

    expect(await portProblems()).toEqual([]);

    const intruder = createServer().listen(cluster.node(3).mqttPort, '127.0.0.1');
    await once(intruder, 'listening');
    await operations().undrain(3);
    await expect.poll(() => events(3, 'mqtt-listener-failed'), POLL).not.toEqual([]);
    expect(await portProblems()).toMatchObject([
      { severity: 'error', nodeId: 3, message: expect.stringMatching(/listener "mqtt".*EADDRINUSE/) },
    ]);
    expect(await status()).toEqual({ exitCode: 1, output: expect.stringContaining('EADDRINUSE') });
    await new Promise((resolve) => intruder.close(resolve));
    await expectService(3);
    expect(await portProblems()).toEqual([]);
    await expect.poll(status, POLL).toMatchObject({ exitCode: 0 });
  });

  it.each(['its peers', 'its peers and etcd'])(
    'is closed on a node that has lost %s, and on no other',
    async (lost) => {
      cluster = await startCluster({ toml: MQTT_LISTENER, settings: ['cluster.lease_ttl=2s'] });
      const device = await connectMqtt(`mqtt://127.0.0.1:${cluster.node(3).mqttPort}`, {
        reconnectPeriod: 0,
      });
      for (const other of [1, 2]) {
        cluster.network.block(3, other);
        cluster.network.block(other, 3);
      }
      if (lost.includes('etcd')) cluster.node(3).etcd.link = 'lost-request';
      await expect.poll(() => dial(3), POLL).toBe('ECONNREFUSED');
      await expect.poll(() => device.connected, POLL).toBe(false);
      cluster.network.heal();
      cluster.node(3).etcd.heal();
      await expectService(3);
      expect([1, 2, 3].map((nodeId) => events(nodeId, 'mqtt-ports-closed').length)).toEqual([0, 0, 1]);
    },
  );

  it('stays open on every node while etcd is down', async () => {
    cluster = await startCluster({ toml: MQTT_LISTENER, settings: ['cluster.lease_ttl=2s'] });
    for (const { etcd } of cluster.nodes) etcd.link = 'refused';
    await new Promise<void>((resolve) => cluster.clock.setTimer(5000, resolve));
    expect(await Promise.all([1, 2, 3].map(dial))).toEqual(['accepted', 'accepted', 'accepted']);
    for (const { etcd } of cluster.nodes) etcd.heal();
  });
});
