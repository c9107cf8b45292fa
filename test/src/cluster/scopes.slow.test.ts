// Node 1 leads the commands and the redirecting topics, the device is on node 2, and node 3 leads an unrelated topic.
import { afterAll, afterEach, beforeAll, expect, it, vi } from 'vitest';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import { Scopes } from '../../../protocols/mapping/scopes.ts';
import { acknowledge, PATIENT } from '../../end-to-end/commands-fixture.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { connect, subscribe } from '../../helpers/mqtt-operations.ts';
import { listeners, produceTo } from '../../protocols/mapping/hub-fixture.ts';
import { leave, PERSISTENT } from '../../protocols/mqtt/sessions/persistence/sessions-fixture.ts';

vi.setConfig({ testTimeout: 60_000, hookTimeout: 120_000 });

let cluster: TestCluster;
const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;
const scope = () => mappingOf(hubOf(2)).scopes.of(['commands/pump']);
const redirect = (topic: string) =>
  produceTo(cluster.node(1).kafkaPort, { topic, headers: { 'mqtt.topic': 'commands/pump' } }, topic);

beforeAll(async () => {
  cluster = await startCluster({ toml: listeners('mqtt') });
  for (const [name, leader] of Object.entries({
    commands: 1,
    first: 1,
    second: 1,
    missed: 1,
    recovered: 1,
    gates: 1,
    orders: 3,
  }))
    await hubOf(1).topics.create({
      name,
      partitions: 1,
      replicationFactor: 1,
      assignments: [[leader]],
      config: {},
    });
  await cluster.settled();
});
afterEach(() => {
  vi.restoreAllMocks();
  for (const { etcd } of cluster.nodes) etcd.heal();
});
afterAll(() => cluster.stop());

it('subscribes without asking about a topic outside the scope', async () => {
  for (const topic of ['commands', 'orders'])
    await produceTo(cluster.leaderOf(topic).kafkaPort, { topic }, 'x');
  const { dataPlane } = hubOf(2).cluster.multiNode!;
  await dataPlane.refreshOffsets();
  const asked = vi.spyOn(dataPlane, 'askLeader');
  const refreshed = vi.spyOn(dataPlane, 'refreshScope');
  await subscribe(await connect(cluster.node(2).mqttPort), 'commands/valve');
  const topics = asked.mock.calls.map(([{ topic }]) => topic);
  expect(topics.filter((topic) => !topic.startsWith('__'))).toEqual(['commands']);
  expect(refreshed.mock.calls.map(([{ partitions }]) => partitions.map(({ topic }) => topic))).toEqual([
    ['commands'],
  ]);
});

it('widens the scopes of other nodes before it acknowledges a redirect, although their watch lags', async () => {
  const device = await connect(cluster.node(2).mqttPort, { clientId: 'pump', ...PERSISTENT });
  await subscribe(device, 'commands/pump');
  await leave(device);
  vi.spyOn(mappingOf(hubOf(2)).scopes, 'observe').mockReturnValue(true);
  Object.assign(cluster.node(2).etcd, { areWatchesStalled: true, areReadsLost: true });
  expect(scope().has({ topic: 'first' })).toBe(false);
  expect(await redirect('first')).toBe(0);
  expect(scope().partitions.map(({ topic }) => topic)).toEqual(['commands', 'first']);
  cluster.node(2).etcd.heal();
  expect(
    await acknowledge(await connect(cluster.node(2).mqttPort, { clientId: 'pump', ...PERSISTENT })),
  ).toBe('first');
});

it('counts a queue without asking about a topic outside the scope', async () => {
  const device = await connect(cluster.node(2).mqttPort, { clientId: 'gate', ...PERSISTENT });
  await subscribe(device, 'gates/1');
  await leave(device);
  await produceTo(cluster.node(1).kafkaPort, { topic: 'gates', key: 'gates/1' }, 'open');
  const planes = [1, 2, 3].map((id) => hubOf(id).cluster.multiNode!.dataPlane);
  const byName = planes.map((plane) => vi.spyOn(plane, 'refreshOffsets'));
  const byScope = planes.map((plane) => vi.spyOn(plane, 'refreshScope'));
  const read = async () => (await fetch(`${cluster.node(2).adminUrl}/api/v1/mqtt/sessions/gate`)).json();
  await expect.poll(read, PATIENT).toMatchObject({ queued: 1 });
  for (const path of [
    'mqtt/devices?sort=queued&search=gate',
    'mqtt/sessions',
    'mqtt/subscriptions',
    'consumers/mqtt/gate',
  ])
    expect(await (await fetch(`${cluster.node(2).adminUrl}/api/v1/${path}`)).text()).toMatch(/[iI]d":"gate"/);
  expect(byName.flatMap(({ mock }) => mock.calls).filter(([topic]) => topic === undefined)).toEqual([]);
  const asked = byScope.flatMap(({ mock }) => mock.calls).flatMap(([{ partitions }]) => partitions);
  expect(new Set(asked.map(({ topic }) => topic))).toEqual(new Set(['gates']));
});

it('delivers a redirect that no node has learned of', async () => {
  const options = { clientId: 'fan', ...PERSISTENT };
  const device = await connect(cluster.node(3).mqttPort, options);
  await subscribe(device, 'commands/pump');
  await leave(device);
  for (const id of [1, 2, 3]) vi.spyOn(mappingOf(hubOf(id)).redirects, 'add').mockReturnValue(undefined);
  expect(await redirect('missed')).toBe(0);
  await hubOf(3).cluster.multiNode!.dataPlane.refreshOffsets();
  expect(await acknowledge(await connect(cluster.node(3).mqttPort, options))).toBe('missed');
  expect(mappingOf(hubOf(3)).scopes.of(['commands/pump']).has({ topic: 'missed' })).toBe(false);
});

it('stores the redirect of a node that cannot write to etcd', async () => {
  cluster.node(1).etcd.faultOf = () => 'lost-request';
  expect(await redirect('second')).toBe(0);
  const key = `${hubOf(1).topics.get('second')!.topicId}/record:commands`;
  expect(String(await hubOf(1).cacheFiles.read('redirects'))).toContain(key);
  await expect.poll(() => [...cluster.etcd.entries.keys()].join(), PATIENT).toContain(key);
});

it('recovers a redirect that reached neither etcd nor another node before a crash', async () => {
  const { topicId } = hubOf(1).topics.get('recovered')!;
  for (const id of [2, 3]) {
    vi.spyOn(mappingOf(hubOf(id)).redirects, 'adopt').mockReturnValue();
  }
  vi.spyOn(Scopes.prototype, 'observe').mockReturnValue(true);
  cluster.node(1).etcd.faultOf = () => 'lost-request';
  expect(await redirect('recovered')).toBe(0);
  cluster.kill(1);
  cluster.evict(1);
  expect([...cluster.etcd.entries.keys()].join()).not.toContain(`${topicId}/record:`);
  await cluster.start(1);
  await expect.poll(() => mappingOf(hubOf(2)).redirects.hasAny(topicId), PATIENT).toBe(true);
  await cluster.settled();
});

it('has every topic in scope once its lease has run out', () => {
  expect(scope().isEverything).toBe(false);
  const { leaseTtlMs } = hubOf(2).cluster.multiNode!;
  const clock = vi.spyOn(cluster.clock, 'monotonic').mockReturnValue(cluster.clock.monotonic() + leaseTtlMs);
  const { isEverything } = scope();
  clock.mockRestore();
  expect(isEverything).toBe(true);
});
