// Backups of a running cluster. test/cluster/backup-faults.cluster.ts adds processes, faults and a full load.
import fs from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { RetainedTable } from '../../../protocols/mqtt/delivery/retained/retained-table.ts';
import { SESSIONS_TOPIC } from '../../../protocols/mqtt/sessions/state-records/session-records.ts';
import { migrateToCluster } from '../../../src/cluster/offline/migration.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../src/hub/clock.ts';
import { connectMetadata } from '../../../src/lifecycle/cluster-member.ts';
import { nodeFileSystem } from '../../../storage/index.ts';
import { readTopic } from '../../cluster/backups/instant.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { TestCluster } from '../../helpers/cluster.ts';
import { recordingLogger } from '../../helpers/hub.ts';
import { connect, publish, publishPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { RawKafka, recordBatch } from '../../helpers/raw-kafka.ts';
import { avro, registryAt } from '../../helpers/schema-registry.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import {
  append,
  enableBackup,
  intercept,
  MODES,
  MQTT_LISTENER,
  open,
  peersOf,
  polylog,
  restore,
  targetOf,
  valuesOf,
} from './backup-fixture.ts';

async function storedSinkOffsets(node) {
  const lines = await callApi(node, 'GET /topics/__sink_cursors/records?from=earliest');
  const records = lines
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
    .filter(({ key }) => key?.startsWith('out/'));
  return [...new Map(records.map(({ key, value }) => [key, JSON.parse(value).offset])).values()];
}

describe.for(MODES)('a %s cluster', ([, settings]) => {
  it.for(['an archive', 'a point'])(
    'restores %s into one node, which becomes a cluster again',
    async (kind) => {
      const endpoint = await SinkEndpoint.start();
      onTestFinished(() => endpoint.close());
      const toml = `[[sink]]\nname = "out"\ntopics = ["orders"]\nurl = "${endpoint.url}"\n`;
      const cluster = await open(settings, toml);
      const node = cluster.node(2);
      for (const topic of ['Orders', 'gone']) await callApi(node, 'POST /topics', { topic, partitions: 3 });
      await callApi(node, 'DELETE /topics/gone');
      for (const value of [0, 1, 2]) {
        await append(node, value, value);
        await append(node, value, value + 3, 'Orders');
      }
      const schema = await registryAt(node.adminUrl)('POST /subjects/a/versions', avro('A', 'x'));
      expect(schema.status).toBe(200);
      // A connected session, with a QoS 2 publish that only the log knows.
      const session = { clientId: 'pump', clean: false };
      const client = await connect(node.mqttPort, session, 4);
      await publish(client, 'plant/level', { payload: '1', retain: true });
      const unreleased = publishPacket('plant/flow', { payload: '2', qos: 2, messageId: 7 });
      client.send(unreleased);
      await client.expect('pubrec');
      // The sink's lag reaches 0 before its cursors are stored, and a restore resumes at the stored ones.
      await expect.poll(() => storedSinkOffsets(node)).toEqual([1, 1, 1]);
      const saved = await polylog(cluster, `backup hub.tar --admin ${node.adminUrl}`);
      expect(saved).toMatch(/^Saved the 3-node cluster as of /);
      const { generation } = await enableBackup(cluster, node);
      const original = await readTopic(node, 'orders');
      await Promise.all(cluster.nodes.map((running) => running.stop()));

      const hub = await restore(
        cluster,
        toml,
        `restore ${kind === 'a point' ? targetOf(cluster) : 'hub.tar'} data`,
      );
      expect(await readTopic(hub, 'orders')).toEqual(original);
      expect(await valuesOf(hub, 'Orders')).toEqual([3, 4, 5]);
      expect(hub.broker.hub.topics.get('gone')).toBeUndefined();
      expect((await registryAt(hub.adminUrl)('GET /subjects')).body).toEqual(['a']);
      const resumed = await connect(hub.mqttPort, session, 4);
      expect(resumed.connack.sessionPresent).toBe(true);
      resumed.send({ ...unreleased, dup: true });
      await resumed.expect('pubrec');
      expect(await valuesOf(hub, 'plant')).toEqual([1, 2]);
      await subscribe(resumed, { topic: 'plant/level', qos: 0 });
      expect(await resumed.expect('publish')).toMatchObject({ retain: true, payload: Buffer.from('1') });
      await append(hub, 0, 9);
      await expect.poll(() => endpoint.values.toSorted()).toEqual(['0', '1', '2', '9']);
      expect(hub.logged.filter((line) => line.startsWith('error'))).toEqual([]);
      await hub.stop();

      const next = new TestCluster(fs.mkdtempSync(join(cluster.directory, 'next-')), { toml: MQTT_LISTENER });
      onTestFinished(() => next.stop());
      const config = next.configOf(1);
      fs.renameSync(join(cluster.directory, 'data'), config.dataDirectory);
      const environment = { clock: SYSTEM_CLOCK, random: SYSTEM_RANDOM, log: recordingLogger([]) };
      const metadata = await connectMetadata(config.cluster, environment, next.etcd.connect());
      await migrateToCluster({ ...environment, config, metadata, fileSystem: nodeFileSystem });
      await metadata.close();
      await Promise.all([1, 2, 3].map((nodeId) => next.start(nodeId)));
      await next.settled();
      expect(await valuesOf(next.node(3))).toEqual([0, 1, 2, 9]);
      expect(next.node(1).broker.hub.topics.get(SESSIONS_TOPIC)).toBeDefined();
      expect((await connect(next.node(3).mqttPort, session, 4)).connack.sessionPresent).toBe(true);
      const resumedBackup = await enableBackup(cluster, next.node(2));
      expect([resumedBackup.state, resumedBackup.generation === generation]).toEqual(['ok', false]);
      await polylog(cluster, `backups verify ${targetOf(cluster)}`);
    },
  );

  it.for([1, -1])('acknowledges nothing with acks=%d between the first and the last note', async (acks) => {
    const cluster = await open(settings);
    const [early, late] = [0, 1].map((partition) => cluster.leaderOf('orders', partition));
    const [producer, handle] = [
      await RawKafka.connect(early.kafkaPort),
      early.broker.hub.topics.partition('orders', 0),
    ];
    onTestFinished(() => producer.close());
    await append(early, 0, 0);
    let chain: Promise<unknown> | undefined;
    const observed = vi.fn();
    intercept(cluster.node(1), 'pause', late.nodeId, async () => {
      await expect.poll(() => handle.leadership.pause, { interval: 1 }).toBeDefined();
      const { ended } = handle.leadership.pause;
      const hasEnded = vi.fn();
      void ended.then(hasEnded);
      chain = producer
        .produce('orders', 0, recordBatch([{ key: null, value: Buffer.from('1'), headers: [] }]), acks)
        .then(() => {
          observed(hasEnded.mock.calls.length);
          return append(late, 1, 2);
        });
      await expect.poll(() => handle.log.flushedOffset, { interval: 1 }).toBe(2);
      await handle.confirmLeadership();
    });
    await polylog(cluster, `backup hub.tar --admin ${cluster.node(1).adminUrl}`);
    await chain;
    expect(observed.mock.calls).toEqual([[1]]);
    // On a very slow machine the pause expires, and the second attempt has a longer prefix.
    const values = await valuesOf(await restore(cluster));
    expect(values).toEqual([0, 1, 2].slice(0, Math.max(1, values.length)));
  });

  it('ends the pause by itself when the coordinator goes silent', async () => {
    const cluster = await open(settings);
    const leader = cluster.leaderOf('orders', 0);
    const ask = (step) =>
      peersOf(leader).request(leader.nodeId, `backup/${step}`, { id: 'x', kind: 'point' }, 10_000);
    await ask('prepare');
    await ask('pause');
    await append(leader, 0, 1);
    expect((await ask('resume')).reply.refusal).toMatch(/ended before all nodes had paused/);
    expect(await (await fetch(`${leader.adminUrl}/metrics`)).text()).toMatch(
      /^polylog_cluster_backup_pause_seconds_count 1$/m,
    );
  });

  it.for([
    ['a failover', (cluster, nodeId) => cluster.evict(nodeId), 'orders'],
    ['a new topic', (cluster) => callApi(cluster.node(1), 'POST /topics', { topic: 'late' }), 'late'],
  ])('takes another instant after %s during the first', async ([, interrupt, topic]) => {
    const cluster = await open(settings);
    await append(cluster.node(1), 0, 0);
    let interrupted: Promise<unknown> | undefined;
    const run = async () => {
      await interrupt(cluster, 3);
      await cluster.settled();
      await append(cluster.node(1), 0, 1, topic);
    };
    intercept(cluster.node(1), 'pause', 3, () => {
      interrupted = run();
      return interrupted;
    });
    await polylog(cluster, `backup hub.tar --admin ${cluster.node(1).adminUrl}`);
    await interrupted;
    const values = await valuesOf(await restore(cluster), topic);
    // An eviction ends the first attempt at once, so the second may precede the append.
    expect(values).toEqual(topic === 'orders' ? [0, 1].slice(0, Math.max(1, values.length)) : [1]);
    const metrics = await (await fetch(`${cluster.node(1).adminUrl}/metrics`)).text();
    expect(Number(/backup_pause_seconds_count (\d+)/.exec(metrics)![1])).toBeGreaterThan(1);
  });

  it('keeps segments that are deleted while they wait to be read, and then frees them', async () => {
    const cluster = await open(settings);
    const leader = cluster.leaderOf('orders', 0);
    await append(leader, 0, 1);
    intercept(cluster.node(1), 'read', leader.nodeId, async () => {
      expect(await leader.broker.hub.topics.partition('orders', 0).deleteRecords(1)).toEqual({
        logStartOffset: 1,
      });
    });
    await polylog(cluster, `backup hub.tar --admin ${cluster.node(1).adminUrl}`);
    const { topicId } = leader.broker.hub.topics.get('orders');
    const leftover = new RegExp(`backup-|${topicId}/0/.*\\.log$`);
    await expect
      .poll(() =>
        fs.readdirSync(cluster.directory, { recursive: true }).filter((path) => leftover.test(path)),
      )
      .toEqual([]);
    expect(await valuesOf(await restore(cluster))).toEqual([1]);
  });
});

it('refuses while a partition has no leader, and names it', async () => {
  const cluster = await open([]);
  await callApi(cluster.node(1), 'POST /topics', { topic: 'single', partitions: 3, replicationFactor: 1 });
  await cluster.node(3).stop();
  await expect(callApi(cluster.node(1), 'POST /backup')).rejects.toThrow(
    /409 .*partition single-\d has no leader/,
  );
});

it('restores the first retained message of a partition, which only the log had at the instant', async () => {
  const cluster = await open([]);
  const write = vi.spyOn(RetainedTable.prototype, 'write').mockReturnValue(new Promise(() => {}));
  onTestFinished(() => write.mockRestore());
  const client = await connect(cluster.node(1).mqttPort);
  client.send(publishPacket('plant/level', { payload: '1', retain: true }));
  await expect.poll(() => write.mock.calls.length).toBeGreaterThan(0);
  await polylog(cluster, `backup hub.tar --admin ${cluster.node(1).adminUrl}`);
  write.mockRestore();
  const hub = await restore(cluster);
  expect(await valuesOf(hub, 'plant')).toEqual([1]);
  expect(JSON.parse(await callApi(hub, 'GET /mqtt/retained')).items).toMatchObject([
    { topic: 'plant/level' },
  ]);
});
