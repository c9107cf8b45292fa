// Nodes that keep running with a full or hung disk, or without some of their links.
import { deepEqual, equal, ok } from 'node:assert/strict';
import { rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest';
import { connectPacket } from '../helpers/mqtt-operations.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { type RawMqtt, rawMqtt } from '../helpers/raw-mqtt.ts';
import { until } from '../helpers/wait.ts';
import type { HubNode } from './harness/hub-node.ts';
import { ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

const PASSWORD = 'correct horse battery';
const DISK_FAULTS = pathToFileURL(join(import.meta.dirname, 'harness/disk-faults.mjs')).href;
const TOPIC = 'readings';
/** Keeps a slow follower in the ISR for longer than a test may run, so that only its report can remove it. */
const ENDLESS_LAG = { replica_lag_max: '1h' };

async function startCluster(settings: object): Promise<ProcessCluster> {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    isProxied: true,
    cluster: { suspect_after: '2500ms', lease_ttl: '4s', ...settings },
    nodeOptions: ['--import', DISK_FAULTS],
    listeners: {
      kafka: { auth: ['plain'], anonymous: true },
      mqtt: { auth: ['plain'] },
      http: { auth: ['plain'] },
    },
    toml: `
      [topics]
      state_partitions = 3
      [[user]]
      name = "root"
      password = "${PASSWORD}"
      role = "admin"
      [[access]]
      user = "*"
      allow = ["read"]
      topic = "${TOPIC}"`,
    login: `root:${PASSWORD}`,
  });
  await cluster.createTopic(TOPIC, 3);
  return cluster;
}

const cluster = await startCluster(ENDLESS_LAG);
const [one, two, three] = cluster.hubs as [HubNode, HubNode, HubNode];
let keepFiles = false;
beforeAll(() => settleLeaders(cluster));
afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return;
  keepFiles = true;
  await restore();
});
afterAll(() => cluster.stop({ keepFiles }));

function setDiskFault(hub: HubNode, fault: 'full' | 'hung'): () => void {
  const flag = join(dirname(hub.configFile), fault);
  writeFileSync(flag, '');
  return () => rmSync(flag);
}

const statusOf = async ({ nodeId }: HubNode, via: HubNode) => (await via.status()).nodes[nodeId - 1]!;

const readiness = async (hub: HubNode) => (await fetch(`http://${hub.address('http')}/health/ready`)).status;

const writeEverywhere = (hub: HubNode) =>
  Promise.all(
    [0, 1, 2].map((partition) =>
      hub.request('POST', `/api/v1/topics/${TOPIC}/records`, { partition, value: 'value' }),
    ),
  );

async function sendConnect(hub: HubNode, username = 'root'): Promise<RawMqtt> {
  const client = await rawMqtt(hub.port('mqtt'), 5);
  client.send(connectPacket(5, { username, password: Buffer.from(PASSWORD) }));
  return client;
}

async function connect(hub: HubNode, username = 'root'): Promise<RawMqtt> {
  const client = await sendConnect(hub, username);
  expect((await client.expect('connack')).reasonCode).toBe(0);
  return client;
}

/** Waits until the nodes report no fault, and gives every node its leaderships back. */
async function restore(): Promise<void> {
  cluster.links.heal();
  await until('no node reports a fault', async () => {
    const { nodes } = await one.status();
    deepEqual(
      nodes.flatMap(({ conditions, unreachableNodes }) => [...conditions, ...unreachableNodes]),
      [],
    );
  });
  await settleLeaders(cluster);
}

test('a node below its disk reserve gives up its leaderships and ISRs until it has space again', async () => {
  expect((await statusOf(one, two)).leaders).toBeGreaterThan(0);
  const free = setDiskFault(one, 'full');
  await until('node 1 has handed over', async () =>
    expect(await statusOf(one, two)).toMatchObject({
      conditions: ['disk-full'],
      leaders: 0,
      inSyncReplicas: 0,
    }),
  );
  await writeEverywhere(two);
  await two.request('POST', '/api/v1/cluster/partitions:elect', {});
  expect((await statusOf(one, two)).leaders).toBe(0);
  free();
  await restore();
  expect((await statusOf(one, two)).leaders).toBeGreaterThan(0);
});

test('a node that reaches only etcd stays unready, however often it registers', async () => {
  const registrations = () => three.process.log.split('"node-registered"').length;
  cluster.links.separate(3, [1, 2]);
  await until('node 3 is unready', async () => equal(await readiness(three), 503));
  // Node 3 may have shrunk its ISRs to itself. Its successor then refuses writes until the other node has joined it.
  for (const hub of [one, two])
    await until(`node ${hub.nodeId} knows that nodes 1 and 2 form every ISR`, async () => {
      const { nodes, partitions } = await hub.status();
      deepEqual(
        nodes.map(({ inSyncReplicas }) => inSyncReplicas),
        [partitions, partitions, 0],
      );
    });
  for (const end = registrations() + 2; registrations() < end;) {
    expect(await Promise.all(cluster.hubs.map(readiness))).toEqual([200, 200, 503]);
    await writeEverywhere(one);
  }
  await restore();
});

test('a node that is evicted without etcd serves no user from its cache', async () => {
  await one.request('POST', '/api/v1/users', { name: 'leaver', password: PASSWORD, role: 'admin' });
  const request = (path: string) =>
    fetch(`http://${three.address('http')}/api/v1/topics/${TOPIC}/${path}`, {
      headers: { authorization: `Basic ${btoa(`leaver:${PASSWORD}`)}` },
    });
  await three.status();
  const tail = await request('tail');
  expect(tail.status).toBe(200);
  const mqtt = await connect(three, 'leaver');
  const kafka = await RawKafka.connect(three.port('kafka'));
  await kafka.fetch(TOPIC, 0, 0);

  cluster.links.separate(3, ['etcd']);
  await until('node 3 is evicted', async () => equal((await statusOf(three, one)).state, 'down'));
  await one.request('DELETE', '/api/v1/users/leaver');
  await until('node 3 is unready', async () => equal(await readiness(three), 503));

  const refusal = await request('records');
  expect([refusal.status, await refusal.text()]).toEqual([
    503,
    expect.stringContaining('cannot check access'),
  ]);
  await expect(kafka.fetch(TOPIC, 0, 0)).rejects.toThrow('closed');
  expect(await tail.text()).toContain('event: end');
  expect(await mqtt.end()).toEqual([]);
  expect(await (await sendConnect(three, 'leaver')).end()).toEqual([]);

  await restore();
  expect((await request('records')).status).toBe(401);
});

test('secured nodes stay ready and keep serving while etcd is down for all of them', async () => {
  const mqtt = await connect(three);
  for (const { nodeId } of cluster.hubs) cluster.links.separate(nodeId, ['etcd']);
  await until('every lease has run out', async () => {
    const metrics = await three.requestText('GET', '/metrics');
    ok(Number(/^polylog_cluster_etcd_silence_seconds (\S+)/m.exec(metrics)![1]) > 6);
  });
  expect(await Promise.all(cluster.hubs.map(readiness))).toEqual([200, 200, 200]);
  await Promise.all(cluster.hubs.map((hub) => writeEverywhere(hub)));
  expect(mqtt.ended).toBe(false);
  await restore();
});

test('with one link cut, the third node leads, and MQTT works on both ends', async () => {
  cluster.links.separate(1, [2]);
  await until('node 3 leads every partition', async () => {
    const { nodes, underReplicatedPartitions } = await three.status();
    expect([underReplicatedPartitions, nodes]).toMatchObject([
      0,
      [
        { leaders: 0, unreachableNodes: [2] },
        { leaders: 0, unreachableNodes: [1] },
        { unreachableNodes: [] },
      ],
    ]);
  });
  const [publisher, subscriber] = [await connect(one), await connect(two)];
  subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: `${TOPIC}/#`, qos: 0 }] });
  await subscriber.expect('suback');
  for (let messageId = 1; messageId <= 12; messageId++) {
    const topic = `${TOPIC}/${messageId}`;
    publisher.send({ cmd: 'publish', topic, payload: 'value', qos: 1, messageId, dup: false, retain: false });
    expect((await publisher.expect('puback')).reasonCode).toBe(0);
    expect((await subscriber.expect('publish')).topic).toBe(topic);
  }
  expect(await Promise.all(cluster.hubs.map(readiness))).toEqual([200, 200, 200]);
  await restore();
  expect((await statusOf(one, two)).leaders).toBeGreaterThan(0);
});

test('a leader with a hung disk hands over, and the waiting writes succeed', async (context) => {
  const hanging = await startCluster({ replica_lag_max: '4s' });
  context.onTestFinished(({ task }) => hanging.stop({ keepFiles: task.result?.state === 'fail' }));
  await settleLeaders(hanging);
  const [leader, other] = hanging.hubs as [HubNode, HubNode];
  expect((await statusOf(leader, other)).leaders).toBeGreaterThan(0);
  setDiskFault(leader, 'hung');
  await writeEverywhere(other);
  expect(await statusOf(leader, other)).toMatchObject({ state: 'live', conditions: ['disk-stalled'] });
  expect(await readiness(leader)).toBe(503);
});
