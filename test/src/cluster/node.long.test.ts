import { rm } from 'node:fs/promises';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { CatchUpRate } from '../../../src/cluster/replication/catch-up-rate.ts';
import { FollowerProgress } from '../../../src/cluster/replication/follower-progress.ts';
import { delay } from '../../../storage/base/timeout.ts';
import { PacedClock } from '../../helpers/clocks.ts';
import { type ClusterOptions, startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { api, Bytes, RawKafka } from '../../helpers/raw-kafka.ts';
import { createTopic, metricOf, publish } from './records.ts';

const POLL = { timeout: 15_000, interval: 10 };
const FAST = ['cluster.heartbeat_interval=50ms', 'cluster.suspect_after=500ms', 'cluster.lease_ttl=2s'];
const FIND_COORDINATOR = 10;
const LEADER_NOT_AVAILABLE = 5;
const COORDINATOR_NOT_AVAILABLE = 15;
let cluster: TestCluster;
let clock: PacedClock;

/** Starts a cluster with the topic `t`, which has one record and is led by node 1. */
async function start(options: ClusterOptions = {}): Promise<void> {
  clock = new PacedClock();
  cluster = await startCluster({
    clock,
    ...options,
    settings: ['topics.state_partitions=1', ...(options.settings ?? [])],
  });
  await createTopic(cluster.node(1), 't', { assignments: [cluster.nodes.map(({ nodeId }) => nodeId)] });
  await cluster.settled();
  expect(await publish(cluster.node(1), 't')).toBe(1);
}

const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;
const hasLogged = (nodeId: number, event: string) =>
  cluster.node(nodeId).logged.some((line) => line.includes(event));

afterEach(() => cluster.stop().finally(() => clock.stop()));

describe('a cluster', () => {
  it('replaces a killed leader, reports it, and copies the records to its new disk', async () => {
    await start();
    const { broker } = cluster.node(1);
    cluster.kill(1);
    await cluster.settled();
    expect(await publish(cluster.node(2), 't')).toBe(2);
    const { adminUrl } = cluster.node(3);
    expect(await (await fetch(`${adminUrl}/api/v1/cluster`)).json()).toMatchObject({
      underReplicatedPartitions: 3,
      underMinIsrPartitions: 0,
      offlinePartitions: 0,
      nodes: [{ state: 'down', leaders: 0 }, { state: 'live' }, { inSyncReplicas: 3 }],
    });
    expect(await (await fetch(`${adminUrl}/metrics`)).text()).toContain(
      'polylog_cluster_under_replicated_partitions 3',
    );
    await broker.stop();
    await rm(broker.config.dataDirectory, { recursive: true });
    await cluster.start(1);
    await cluster.settled();
    expect(hubOf(1).topics.partition('t', 0)?.logEndOffset).toBe(2);
  });

  it('reports the partitions below their minimum ISR when two nodes are down', async () => {
    await start();
    for (const nodeId of [2, 3]) {
      cluster.kill(nodeId);
      await cluster.settled();
    }
    expect(await (await fetch(`${cluster.node(1).adminUrl}/api/v1/cluster`)).json()).toMatchObject({
      underMinIsrPartitions: 3,
      offlinePartitions: 0,
    });
  });

  it('reports replicated bytes, lag, ISR changes and resets', async () => {
    await start();
    const metric = (nodeId: number, name: string, label?: string) =>
      metricOf(cluster.node(nodeId), name, label);
    const partition = hubOf(1).topics.partition('t', 0)!;
    const { byteSize } = partition;
    expect(metric(1, 'replication_bytes_total', 'sent')).toBe(2 * byteSize);
    expect(metric(2, 'replication_bytes_total', 'received')).toBe(byteSize);
    expect(metric(1, 'replica_lag_max')).toBe(0);
    await cluster.node(3).stop();
    await cluster.settled();
    await Promise.all([publish(cluster.node(1), 't'), publish(cluster.node(1), 't')]);
    expect(metric(1, 'replica_lag_max')).toBe(2);
    const led = metric(1, 'cluster_led_partitions');
    expect(metric(1, 'isr_changes_total', 'shrink')).toBeGreaterThanOrEqual(led);
    const expansions = metric(1, 'isr_changes_total', 'expand');
    await partition.deleteRecords(3);
    await cluster.start(3);
    await cluster.settled();
    await expect.poll(() => metric(1, 'isr_changes_total', 'expand'), POLL).toBe(expansions + led);
    expect(['reset', 'diverged'].map((kind) => metric(3, 'replica_truncations_total', kind))).toEqual([1, 0]);
  });

  it('evicts an isolated node, which evicts nobody and returns later', async () => {
    await start({ settings: FAST });
    for (const other of [2, 3]) {
      cluster.network.block(1, other);
      cluster.network.block(other, 1);
    }
    await expect.poll(() => hubOf(3).cluster.leaderOf('t', 0), POLL).toBe(2);
    expect([1, 2, 3].map((nodeId) => hasLogged(nodeId, 'node-evicted'))).toEqual([false, true, false]);
    cluster.network.heal();
    await cluster.settled();
    expect(await publish(cluster.leaderOf('t'), 't')).toBe(2);
  });

  it('serves without etcd, until the leader stops hearing a possible successor', async () => {
    await start({ settings: FAST });
    cluster.etcd.setDown(true);
    await expect
      .poll(() => metricOf(cluster.node(1), 'cluster_etcd_silence_seconds'), POLL)
      .toBeGreaterThan(2);
    expect(await publish(cluster.node(1), 't')).toBe(2);
    const producerIds = await Promise.all(
      [1, 2, 3].map((nodeId) => hubOf(nodeId).cluster.allocateProducerId()),
    );
    expect(new Set(producerIds).size).toBe(3);
    expect(cluster.node(1).broker.ready()).toEqual([]);
    cluster.network.block(3, 1);
    await expect.poll(() => hubOf(1).topics.partition('t', 0)?.isLeader, POLL).toBe(false);
    cluster.etcd.setDown(false);
  });

  it('disconnects Kafka clients instead of naming itself after an eviction that it cannot see', async () => {
    await start({ settings: FAST });
    const node = cluster.leaderOf('__consumer_offsets');
    const lookUp = async (apiKey: number, body: Bytes) => {
      const client = await RawKafka.connect(node.kafkaPort);
      onTestFinished(() => void client.close());
      await client.request(api.apiVersions, 0, Buffer.alloc(0));
      const request = body.done();
      return {
        first: await client.request(apiKey, 0, request),
        repeat: () => client.request(apiKey, 0, request),
      };
    };
    await createTopic(node, 'sole', { assignments: [[node.nodeId]] });
    await cluster.settled();
    node.etcd.close();
    await expect.poll(() => node.broker.hub.cluster.multiNode!.isIsolated(), POLL).toBe(true);
    // A close in place of the first response is fatal to franz-go.
    const metadata = await lookUp(api.metadata, new Bytes().i32(1).string('__consumer_offsets'));
    expect(metadata.first.includes(new Bytes().i16(LEADER_NOT_AVAILABLE).i32(0).i32(-1).done())).toBe(true);
    await expect(metadata.repeat()).rejects.toThrow('closed');
    const coordinator = await lookUp(FIND_COORDINATOR, new Bytes().string('group'));
    expect(coordinator.first.includes(new Bytes().i16(COORDINATOR_NOT_AVAILABLE).i32(-1).done())).toBe(true);
    await expect(coordinator.repeat()).rejects.toThrow('closed');
    const sole = await lookUp(api.metadata, new Bytes().i32(1).string('sole'));
    expect(`${await sole.repeat()}`).toContain('sole');
  });

  it('moves leadership before a stopping node deregisters', async () => {
    await start();
    const key = `/polylog/test/partition/${hubOf(1).topics.get('t')?.topicId}/0`;
    let leader: unknown;
    cluster.etcd.observers.add((events) => {
      if (events.some((event) => event.key.endsWith('live/1')))
        leader = JSON.parse(cluster.etcd.entries.get(key)!.value!).leader;
    });
    await cluster.node(1).stop();
    await expect.poll(() => leader, POLL).toBe(2);
  });

  it("applies one node's reload everywhere, and prefers it to a stale file", async () => {
    const toml = 'auth = ["plain"]\n[[user]]\nname = "local"\npassword = "plaintext-secret"\n';
    await start({ nodes: 2, toml });
    const added =
      '[[user]]\nname = "ann"\n[[access]]\nuser = "ann"\nallow = ["read"]\ntopic = "t"\n[[topic]]\nname = "new"\n';
    const settings = ['topics.state_partitions=1', 'topics.partitions=2'];
    await cluster.node(2).broker.reconfigure(cluster.configOf(2, { toml: toml + added, settings }));
    await cluster.start(3);
    expect(hasLogged(3, 'cluster-settings-differ')).toBe(true);
    for (const { topics, rules, users } of [1, 3].map(hubOf)) {
      await expect
        .poll(() => [topics.get('new')?.partitions.length, rules.list().length], POLL)
        .toEqual([2, 1]);
      expect(
        users
          .list()
          .map(({ name }) => name)
          .sort(),
      ).toEqual(['ann', 'local']);
    }
    await hubOf(3).rules.add({ name: 'test', listener: 'test', remoteAddress: '', inProcess: true }, [
      { user: 'bob', effect: 'allow', operations: ['read'], kind: 'topic', name: 't', prefixed: false },
    ]);
    await expect.poll(() => hubOf(1).rules.list().length, POLL).toBe(2);
    expect(JSON.stringify([...cluster.etcd.entries])).not.toContain('plaintext-secret');
  });

  it('applies reloaded replication settings', async () => {
    await start({ nodes: 2 });
    const lagCheck = vi.spyOn(FollowerProgress.prototype, 'tick');
    const rateTick = vi.spyOn(CatchUpRate.prototype, 'tick');
    onTestFinished(() => void [lagCheck, rateTick].map((spy) => spy.mockRestore()));
    const settings = [
      'topics.state_partitions=1',
      'topics.replication_factor=1',
      'topics.config."min.insync.replicas"=2',
      'cluster.replica_lag_max=42s',
      'cluster.catch_up_rate_max=1MiB',
    ];
    const toml = '[[topic]]\nname = "default"\n[[topic]]\nname = "own"\nreplication_factor = 2\n';
    await cluster.node(1).broker.reconfigure(cluster.configOf(1, { toml, settings }));
    const replicas = (topic: string) => hubOf(2).cluster.replicasOf(topic, 0).length;
    await expect.poll(() => ['default', 'own'].map(replicas), POLL).toEqual([1, 2]);
    await expect.poll(() => hubOf(2).cluster.multiNode!.minIsrOf('t', 0), POLL).toBe(2);
    await publish(cluster.node(1), 't');
    await expect.poll(() => lagCheck.mock.calls.map(([, lagMaxMs]) => lagMaxMs), POLL).toContain(42_000);
    const isLimited = (rate: unknown) => Number.isFinite((rate as CatchUpRate).availableBytes(false));
    await expect.poll(() => rateTick.mock.contexts.some(isLimited), POLL).toBe(true);
  });

  it('refuses a duplicate node ID without changing the metadata', async () => {
    await start({ nodes: 1, settings: FAST });
    // The running node's last write is its mark, which follows a change of the layout after a delay.
    await delay(clock, 1500);
    const { revision } = cluster.etcd;
    await expect(cluster.start(2, { ...cluster.configOf(2), nodeId: 1 })).rejects.toThrow(
      'node id 1 is in use',
    );
    expect(cluster.etcd.revision).toBe(revision);
  });

  it('stops serving after the revision of etcd has decreased', async () => {
    await start({ nodes: 1 });
    cluster.etcd.revision -= 1;
    await hubOf(1).cluster.sync();
    expect(cluster.node(1).broker.ready()[0]).toContain('restored');
    expect(await publish(cluster.node(1), 't')).toBe('not-leader');
  });
});
