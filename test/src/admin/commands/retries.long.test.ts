// A retried command is stored once: on any node, through a failover, and after kill -9.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { CommandWriter } from '../../../../src/admin/commands/command-writer.ts';
import { startCluster, type TestCluster } from '../../../helpers/cluster.ts';
import { hubConfigText, startConfiguredHub, temporaryDirectory } from '../../../helpers/hub-process.ts';
import {
  addDevices,
  call,
  connectDevice,
  FLEET_SETTINGS,
  FLEET_TOML,
  send,
  storedIds,
  take,
} from './fleet-fixture.ts';

const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';

const idsOf = (count: number) => Array.from({ length: count }, (_, index) => `c-${index}`);

describe('in a cluster', () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await startCluster({ toml: MQTT_LISTENER + FLEET_TOML, settings: FLEET_SETTINGS });
  });
  afterAll(() => cluster.stop());

  it('any node sends, waits and looks up', async () => {
    await addDevices(cluster.node(1), 'pump');
    const pump = await connectDevice(cluster.node(2), 'pump');
    for (const node of cluster.nodes) {
      for (const to of ['pump', '@all']) {
        const sending = send(node, to, { waitMs: 20_000 });
        await take(pump);
        const { duplicate, ...sent } = await sending;
        expect([duplicate, sent.state]).toEqual([false, 'delivered']);
        for (const other of cluster.nodes)
          expect(await call(other, 'backend', `commands/${sent.id}`)).toEqual(sent);
      }
    }
  });

  it('any node stores a large payload', async () => {
    await addDevices(cluster.node(2), 'flasher');
    for (const node of cluster.nodes)
      expect(await send(node, 'flasher', { id: 'image', payload: 'x'.repeat(1_000_000) })).toMatchObject({
        status: 200,
        duplicate: node.nodeId > 1,
      });
  });

  it('concurrent requests on all nodes store one command', async () => {
    await addDevices(cluster.node(3), 'valve');
    const requests = idsOf(5).flatMap((id) => cluster.nodes.map((node) => send(node, 'valve', { id })));
    const results = await Promise.all(requests);
    expect(results.map(({ status }) => status)).toEqual(Array(15).fill(200));
    expect(results.filter(({ duplicate }) => !duplicate)).toHaveLength(5);
    expect((await storedIds(cluster.node(1), 'commands/valve')).sort()).toEqual(idsOf(5));
  });

  it('a leader that is deposed between its search and its append stores nothing', async () => {
    await addDevices(cluster.node(1), 'relay');
    const leader = cluster.leaderOf(
      'commands',
      (await send(cluster.node(1), 'relay', { id: 'first' })).partition,
    );
    const other = cluster.nodes.find((node) => node !== leader)!;
    const { publisher } = leader.broker.messaging!;
    const publish = publisher.publish;
    vi.spyOn(publisher, 'publish').mockImplementationOnce(async (...request) => {
      await call(other, 'admin', 'cluster/nodes:drain', { nodeId: leader.nodeId });
      const { partition } = request[1].asLeader;
      await expect.poll(() => partition.isLeader).toBe(false);
      await expect.poll(() => send(other, 'relay', { id: 'raced' })).toMatchObject({ status: 200 });
      return publish(...request);
    });
    expect(await send(leader, 'relay', { id: 'raced' })).toMatchObject({ error: { code: 'not_ready' } });
    expect(await send(leader, 'relay', { id: 'raced' })).toMatchObject({ duplicate: true });
    expect(await storedIds(other, 'commands/relay')).toEqual(['first', 'raced']);
    await call(other, 'admin', 'cluster/nodes:undrain', { nodeId: leader.nodeId });
    await cluster.settled();
  });

  it('retries through the loss of the leader store each command once', async () => {
    await addDevices(cluster.node(1), 'motor');
    const leader = cluster.leaderOf(
      'commands',
      (await send(cluster.node(1), 'motor', { id: 'first' })).partition,
    );
    const others = cluster.nodes.filter((node) => node !== leader);
    const attempts = idsOf(10).map((id, index) => send(others[index % 2]!, 'motor', { id }));
    await attempts[2];
    cluster.kill(leader.nodeId);
    cluster.evict(leader.nodeId);
    await Promise.all(attempts);
    for (const id of idsOf(10))
      await expect
        .poll(() => send(others[0]!, 'motor', { id }), { timeout: 20_000 })
        .toMatchObject({ status: 200 });
    expect((await storedIds(others[1]!, 'commands/motor')).sort()).toEqual([...idsOf(10), 'first']);
  });
});

it('fails with 503 while the leader lacks the request or a partition is offline, and stores nothing', async () => {
  const toml = FLEET_TOML.replace('[[topic]]\nname = "commands"\n', '');
  const cluster = await startCluster({ toml: MQTT_LISTENER + toml, settings: FLEET_SETTINGS });
  onTestFinished(() => cluster.stop());
  const topic = { topic: 'commands', partitions: 2, replicationFactor: 1 };
  expect(await call(cluster.node(1), 'admin', 'topics', topic)).not.toHaveProperty('error');
  await cluster.settled();
  await addDevices(cluster.node(1), 'pump');
  const { partition } = await send(cluster.node(1), 'pump', { id: 'first' });
  const [leader, other] = [
    cluster.leaderOf('commands', partition),
    cluster.leaderOf('commands', 1 - partition),
  ];
  expect(other).not.toBe(leader);
  const write = vi.spyOn(CommandWriter.prototype, 'write');
  onTestFinished(() => write.mockRestore());
  await send(leader, 'pump', { id: 'first' });
  // Like a node that is starting, the leader now has no handler for the request.
  write.mock.contexts[0].close();
  expect(await send(other, 'pump')).toMatchObject({
    status: 503,
    error: { message: expect.stringContaining('is starting') },
  });
  expect(await storedIds(leader, 'commands/pump')).toEqual(['first']);

  cluster.kill(other.nodeId);
  cluster.evict(other.nodeId);
  const { hub } = leader.broker;
  await expect.poll(() => hub.cluster.leaderOf('commands', 1 - partition), { timeout: 20_000 }).toBe(-1);
  expect(await send(leader, 'pump')).toMatchObject({ status: 503 });
  expect(await call(leader, 'backend', 'commands/unused')).toMatchObject({ status: 503 });
  expect(hub.topics.partition('commands', partition)!.logEndOffset).toBe(1);
});

it('retries after kill -9 store each command once', async () => {
  const directory = temporaryDirectory();
  const config = join(directory.path, 'polylog.toml');
  const text = hubConfigText(join(directory.path, 'data'), FLEET_TOML);
  writeFileSync(config, text.replaceAll(/^bind = .*$/gm, '$&\nauth = ["plain"]'));
  let node = await startConfiguredHub(directory.path, config);
  onTestFinished(() => node.kill().then(directory.remove));
  await addDevices(node, 'pump');
  const attempts = idsOf(30).map((id) => send(node, 'pump', { id }).catch(() => undefined));
  const first = await Promise.race(attempts);
  await node.kill();
  node = await startConfiguredHub(directory.path, config);
  expect(await send(node, 'pump', { id: first.id })).toEqual({ ...first, duplicate: true });
  await Promise.all(idsOf(30).map((id) => send(node, 'pump', { id })));
  expect((await storedIds(node, 'commands/pump')).sort()).toEqual(idsOf(30).sort());
});
