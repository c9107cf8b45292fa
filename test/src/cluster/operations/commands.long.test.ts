// The commands that change a running cluster, through the CLI and the admin API.

import { once } from 'node:events';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { FEATURE_LEVEL } from '../../../../protocols/cluster/feature-level.ts';
import type { HubPartition } from '../../../../src/hub/partition.ts';
import { packageVersion } from '../../../../src/package-files.ts';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestCluster } from '../../../helpers/cluster.ts';
import { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { Queue } from '../../../helpers/mqtt-clients.ts';
import { api } from '../../../protocols/kafka/kafka-requests.ts';
import { connectMqtt } from '../../../release/application.ts';
import { runCommand } from '../../cli/run-command.ts';
import { createTopic, publish } from '../records.ts';
import { MQTT_LISTENER } from './fixture.ts';

let cluster: TestCluster;

const hub = () => cluster.node(1).broker.hub;
const run = (command: string, input?: string) =>
  runCommand({ url: cluster.node(1).adminUrl, broker: cluster.node(1).broker }, command, input);

async function succeed(command: string): Promise<string> {
  const { exitCode, out, err } = await run(command);
  expect({ exitCode, err }).toEqual({ exitCode: 0, err: '' });
  return out;
}

async function expectRefusal(command: string, reason: string): Promise<void> {
  const { exitCode, err } = await run(command);
  expect(err).toContain(reason);
  expect(exitCode).not.toBe(0);
}

/** Creates a topic for one test. */
async function topicOn(name: string, replicas: number[], config = {}): Promise<void> {
  await createTopic(cluster.node(1), name, {
    assignments: [replicas],
    replicationFactor: replicas.length,
    config,
  });
  onTestFinished(async () => void (await hub().topics.delete(name)));
  await cluster.settled();
  expect(await publish(cluster.leaderOf(name), name)).toBe(1);
}

describe('a replicated cluster', () => {
  beforeAll(async () => {
    cluster = await startCluster({ toml: MQTT_LISTENER, settings: ['topics.state_partitions=1'] });
  });
  afterAll(() => cluster.stop());

  it('shows the versions of the nodes and the topics with one replica', async () => {
    await topicOn('copied', [1, 2]);
    expect(await succeed('cluster status')).not.toContain('warning');
    await topicOn('alone', [2]);
    const status = await succeed('cluster status');
    expect(status).toContain('1 topic has one replica (alone)');
    expect(status.split('\n').filter((line) => line.includes(` ${packageVersion()} `))).toHaveLength(3);
  });

  it('moves a partition with its records, except in a dry run', async () => {
    await topicOn('moved', [1]);
    expect(await succeed('partitions move moved:0 --to 2,3 --rate 1KiB --dry-run')).toMatch(
      /moved:0 +1 +2,3/,
    );
    expect([hub().cluster.replicasOf('moved', 0), hub().cluster.multiNode!.operations.moveRate]).toEqual([
      [1],
      0,
    ]);
    await succeed('partitions move moved:0 --to 2,3');
    expect(await publish(cluster.node(2), 'moved')).toBe(2);
    expect(await succeed('partitions list --search moved')).toMatch(/moved:0 +2 +2,3 +2,3 +2 /);
    await succeed('partitions move moved:0 --to 3,2');
    expect(await succeed('partitions elect moved:0')).toBe('moved:0: leader 3\n');
    expect(hub().cluster.leaderOf('moved', 0)).toBe(3);
  });

  it('reports the rate limit in DescribeConfigs on every node, until it is removed', async () => {
    const names = ['follower.replication.throttled.rate', 'leader.replication.throttled.rate'];
    const described = async (nodeId: number, resourceName = `${nodeId}`) => {
      const socket = await KafkaSocket.connect(cluster.node(nodeId).kafkaPort);
      const resources = [{ resourceType: 4, resourceName, configurationKeys: names }];
      return (await socket.request(api.describeConfigs, 4, { resources })).results[0].configs;
    };
    const client = await KafkaSocket.connect(cluster.node(1).kafkaPort);
    const alter = (configOperation: number, value: string | null) => {
      const configs = names.map((name) => ({ name, configOperation, value }));
      const resources = [{ resourceType: 4, resourceName: '1', configs }];
      return client.request(api.incrementalAlterConfigs, 1, { resources, validateOnly: false });
    };
    const both = (value: string, configSource: number) =>
      names.map((name) => ({ name, value, configSource, readOnly: false }));
    await alter(0, '300000');
    for (const nodeId of [1, 2, 3]) expect(await described(nodeId)).toMatchObject(both('300000', 2));
    await succeed('partitions move --rate 1KiB');
    expect(await described(2, '')).toMatchObject(both('1024', 3));
    await alter(1, null);
    expect([await described(3), await described(3, '')]).toEqual([[], []]);
  });

  it('holds a move at its rate limit, cancels it, and completes it once the limit is lifted', async () => {
    await topicOn('slow', [1]);
    await topicOn('first', [1]);
    // One batch uses up the budget for over a minute of ticks.
    await run('produce first', 'x'.repeat(1000));
    await succeed('partitions move first:0 --to 2 --rate 1B --no-wait');
    await vi.waitUntil(
      () => (cluster.node(2).broker.hub.topics.partition('first', 0) as HubPartition).log?.logEndOffset,
      10_000,
    );
    await succeed('partitions move slow:0 --to 3 --no-wait');
    expect(await succeed('partitions list --search slow')).toMatch(/slow:0 +1 +3,1 +1 +1 +1 +3 +1/);
    await succeed('partitions move slow:0 --cancel');
    expect(hub().cluster.replicasOf('slow', 0)).toEqual([1]);
    const shown = new Queue<string>();
    const { adminUrl: url, broker } = cluster.node(1);
    const moving = runCommand({ url, broker }, 'partitions move slow:0 --to 3', '', {
      progress: (text) => shown.push(text),
    });
    expect(await shown.next()).toBe('0 of 1 partitions moved, 1 offsets behind');
    await expectRefusal('nodes drain 3', 'slow:0 would be below min.insync.replicas');
    const shownAgain = new Queue<string>();
    const repeated = runCommand({ url, broker }, 'partitions rebalance slow --exclude 1,2', '', {
      progress: (text) => shownAgain.push(text),
    });
    expect(await Promise.race([shownAgain.next(), repeated])).toMatch('0 of 1 partitions moved');
    await succeed('partitions move --rate 0B');
    expect((await repeated).out).toContain('All moves are complete.');
    expect(await moving).toMatchObject({ exitCode: 0 });
    expect(await publish(cluster.node(3), 'slow')).toBe(2);
  });

  it('skips a move that completes while all are being cancelled', async () => {
    await topicOn('done', [1]);
    const listed = vi.spyOn(hub().cluster.multiNode!.operations, 'reassignments');
    onTestFinished(() => listed.mockRestore());
    listed.mockReturnValueOnce([
      { topic: 'done', partition: 0, replicas: [1, 2], adding: [1], removing: [2] },
    ]);
    await succeed('partitions move --cancel');
  });

  it('keeps a lowered replication factor, also for new partitions', async () => {
    await createTopic(cluster.node(1), 'shrunk');
    await succeed('partitions rebalance shrunk --replication-factor 2');
    await hub().topics.addPartitions('shrunk', 2);
    expect([0, 1].map((partition) => hub().cluster.replicasOf('shrunk', partition).length)).toEqual([2, 2]);
    await hub().topics.delete('shrunk');
  });

  it('refuses invalid and unsafe changes with the reason', async () => {
    await topicOn('t', [1, 2], { 'min.insync.replicas': '2' });
    for (const [command, reason] of [
      ['partitions move t:0 --to 3', 'below its min.insync.replicas of 2'],
      ['partitions move t:0 --to 1,9', 'node 9 is not in the cluster'],
      ['partitions move t:0 --to 1,1', 'a node is listed more than once'],
      ['partitions move t:0 t:0 --to 1,3', 't:0 is listed more than once'],
      ['partitions move t:0 t:1 --to 1,3', 't:1 does not exist'],
      ['partitions move t:0 --cancel', 'not being reassigned'],
      ['partitions move t:0', '--to'],
      ['partitions rebalance --exclude 3', 'needs 3 replicas'],
      ['partitions recover t:0 --lose-data', 'needs no recovery'],
      ['nodes drain 2', 't:0 would be below min.insync.replicas'],
      ['nodes drain 9', 'not in the cluster'],
      ['nodes remove 2', 'rebalance --exclude 2'],
    ] as const)
      await expectRefusal(command, reason);
    await succeed('nodes drain 2 --force --dry-run');
    expect(hub().cluster.replicasOf('t', 0)).toEqual([1, 2]);
    expect(await succeed('nodes list')).not.toContain('draining');
  });

  it('drains a node of leaders, ISRs and MQTT clients until it is undrained', async () => {
    const url = `mqtt://127.0.0.1:${cluster.node(3).mqttPort}`;
    const disconnected = once((await connectMqtt(url, { protocolVersion: 5 })) as never, 'disconnect');
    await succeed('nodes drain 3');
    expect(await succeed('nodes list')).toMatch(/^3 +draining .* 0 +\d+ +0 +\S+ +-$/m);
    expect(await disconnected).toMatchObject([{ reasonCode: 0x8b }]);
    await expect(connectMqtt(url, { protocolVersion: 5 })).rejects.toThrow(
      /closed before CONNACK|ECONNREFUSED/,
    );
    expect(cluster.node(3).broker.ready()).toEqual(['the node is drained']);
    await succeed(`nodes undrain 3 --admin ${cluster.node(3).adminUrl}`);
    await cluster.settled();
  });

  it.each([
    ['drain', 'undrain', 'Node 3 was undrained'],
    ['undrain', 'drain', 'Node 3 was drained again'],
  ] as const)('stops waiting for a node to %s after a concurrent %s', async (verb, opposite, reason) => {
    const operations = hub().cluster.multiNode!.operations;
    const reversed = vi.spyOn(operations, verb).mockImplementation(async () => {
      reversed.mockRestore();
      return (await operations[verb](3)) ?? operations[opposite](3);
    });
    await expectRefusal(`nodes ${verb} 3`, reason);
    await succeed('nodes undrain 3');
    await cluster.settled();
  });

  it('accepts only one of two concurrent drains', async () => {
    const results = await Promise.all(
      [2, 3].map((id) => cluster.node(id).broker.hub.cluster.multiNode!.operations.drain(id)),
    );
    expect(results.map((result) => result?.refused).sort()).toEqual(['unsafe', undefined]);
    for (const id of [2, 3]) await succeed(`nodes undrain ${id}`);
  });

  it('accepts only one of a drain and a concurrent move onto the same node', async () => {
    await topicOn('raced', [1, 2, 3], { 'min.insync.replicas': '2' });
    const { etcd, broker } = cluster.node(2);
    const transact = etcd.transact.bind(etcd);
    const delayed = vi.spyOn(etcd, 'transact').mockImplementation(async (...args) => {
      if (args[0].put.some(({ key }) => key.endsWith('/node/3'))) {
        delayed.mockRestore();
        await succeed('partitions move raced:0 --to 1,3');
      }
      return transact(...args);
    });
    expect(await broker.hub.cluster.multiNode!.operations.drain(3)).toMatchObject({ refused: 'unsafe' });
  });

  it('elects an out-of-sync replica only with --lose-data, and truncates the other when it returns', async () => {
    await topicOn('lossy', [2, 3]);
    await cluster.node(3).stop();
    expect(await publish(cluster.node(2), 'lossy')).toBe(2);
    await cluster.node(2).stop();
    await expectRefusal('partitions recover lossy:0 --lose-data', 'no replica of lossy:0 is usable');
    await expectRefusal('nodes drain 2', 'would be below min.insync.replicas');
    await cluster.start(3);
    await expectRefusal('partitions move lossy:0 --to 1,3', 'no leader to copy from');
    await expectRefusal('partitions recover lossy:0', 'from offset 1 on');
    expect(await succeed('partitions recover lossy:0 --lose-data')).toBe('lossy:0: leader 3, log end 1\n');
    await cluster.start(2);
    await cluster.settled();
    expect(cluster.node(2).broker.hub.topics.partition('lossy', 0)!.logEndOffset).toBe(1);
    expect(await publish(cluster.node(3), 'lossy')).toBe(1_000_000_002);
  });

  it('upgrades only when every node supports the level', async () => {
    await cluster.lowerFeatureLevel();
    expect(await succeed('cluster status')).toMatch(
      new RegExp(`features +level ${FEATURE_LEVEL - 1}; .*upgrade., which prevents a downgrade`),
    );
    const node = JSON.parse(cluster.etcd.entries.get('/polylog/test/node/3')!.value!);
    cluster.etcd.transact({
      compare: [],
      put: [
        { key: '/polylog/test/node/7', value: JSON.stringify({ ...node, featureLevel: FEATURE_LEVEL - 1 }) },
      ],
      delete: [],
      leaseId: undefined,
    });
    await expectRefusal('cluster upgrade', `do not support feature level ${FEATURE_LEVEL}: 7`);
    await succeed('nodes remove 7');
    expect(await succeed('cluster upgrade')).toContain(`from ${FEATURE_LEVEL - 1} to ${FEATURE_LEVEL}`);
    expect(await succeed('cluster upgrade')).toContain('already');
    expect(await succeed('cluster status')).toMatch(/features +level [1-9]\d*\n/);
  });
});

it('does not cancel the growth of a topic to its default replication factor', async () => {
  cluster = await startCluster({ nodes: 1, toml: MQTT_LISTENER, settings: ['topics.state_partitions=1'] });
  onTestFinished(() => cluster.stop());
  // The first batch uses up the budget, which holds the other topic back.
  for (const name of ['a', 'b']) {
    await createTopic(cluster.node(1), name);
    await run(`produce ${name}`, 'x'.repeat(1000));
  }
  await succeed('partitions move --rate 1B');
  await cluster.start(2);
  await vi.waitUntil(() => hub().cluster.replicasOf('b', 0).length === 2, 10_000);
  expect(await succeed('partitions move --cancel')).toContain('No moves to cancel.');
  expect(hub().cluster.multiNode!.operations.reassignments()).not.toEqual([]);
});

it('moves and drains on a shared volume', async () => {
  cluster = await startCluster({
    nodes: 2,
    toml: MQTT_LISTENER,
    settings: [...SHARED_VOLUME_SETTINGS, 'topics.state_partitions=1'],
  });
  onTestFinished(() => cluster.stop());
  await topicOn('t', [1]);
  await expectRefusal('partitions move t:0 --to 1,2', 'exactly one replica');
  await succeed('partitions move t:0 --to 2');
  expect(await publish(cluster.node(2), 't')).toBe(2);
  await succeed('nodes drain 2');
  await expectRefusal('nodes drain 1', 'last available node');
  await expectRefusal('nodes remove 2', 'stop it first');
  expect(await publish(cluster.node(1), 't')).toBe(3);
});
