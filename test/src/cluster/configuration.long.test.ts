// Nodes whose configuration does not fit the cluster.
import { once } from 'node:events';
import { connect } from 'node:net';
import { afterEach, expect, it, vi } from 'vitest';
import { openAedesStore } from '../../../src/aedes/aedes-store.ts';
import { EtcdError } from '../../../src/cluster/etcd/etcd.ts';
import { NODES_MAX } from '../../../src/cluster/metadata/cluster-records.ts';
import { differingSections, settingsOf } from '../../../src/cluster/metadata/settings.ts';
import { withPort } from '../../../src/embedded/port.ts';
import { connectMetadata } from '../../../src/lifecycle/cluster-member.ts';
import { startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { recordingLogger } from '../../helpers/hub.ts';

const SECURED = 'auth = ["plain"]\n[[user]]\nname = "local"\npassword = "plaintext-secret"\n';
const NO_AUTH = 'no listener of this node has "auth"';
let cluster: TestCluster;

afterEach(() => cluster.stop());

it('refuses a node without auth in a secured cluster', async () => {
  cluster = await startCluster({ nodes: 1, toml: SECURED });
  await expect(cluster.start(2, cluster.configOf(2, { toml: '' }))).rejects.toThrow(NO_AUTH);
  expect(cluster.etcd.entries.has('/polylog/test/node/2')).toBe(false);
});

it.each(['a reload', 'a stored rule'])(
  'disconnects the clients of a node without auth after %s, and stops it',
  async (cause) => {
    cluster = await startCluster({ nodes: 1 });
    const { broker: open, kafkaPort, logged } = cluster.node(1);
    const disconnected = once(connect(kafkaPort, '127.0.0.1').resume(), 'close');
    const config = cluster.configOf(2, { toml: SECURED });
    const { broker } = await cluster.start(2, config);
    await cluster.settled();
    if (cause === 'a reload') await broker.reconfigure(config);
    else
      await broker.hub.rules.add({ name: 'test', listener: 'test', remoteAddress: '', inProcess: true }, [
        { user: 'bob', effect: 'allow', operations: ['read'], kind: 'topic', name: 't', prefixed: false },
      ]);
    expect(await open.halted).toContain(NO_AUTH);
    expect(open.listeners()).toEqual([]);
    expect(open.ready().join()).toContain(NO_AUTH);
    await disconnected;
    await expect(open.reconfigure(cluster.configOf(1))).rejects.toThrow('the hub is stopping');
    await cluster.node(1).stop();
    expect(logged.join()).not.toContain('stop-incomplete');
  },
);

it('refuses to mix plaintext and authenticated peers', async () => {
  cluster = await startCluster({ nodes: 1 });
  const config = cluster.configOf(2);
  const peer = { ...config.cluster.peer, secrets: ['s'.repeat(32)] };
  const withSecret = { ...config, cluster: { ...config.cluster, peer } };
  await expect(cluster.start(2, withSecret)).rejects.toThrow('the running nodes use plaintext');
  await cluster.node(1).stop();
  await cluster.start(2, withSecret);
  await expect(cluster.start(1)).rejects.toThrow('the running nodes authenticate');
  expect(JSON.stringify([...cluster.etcd.entries])).not.toContain(peer.secrets[0]);
});

it("routes copied records by the cluster's setting", async () => {
  cluster = await startCluster({ nodes: 1, settings: ['mqtt.copied_headers=follow'] });
  const { broker, logged } = await cluster.start(2, cluster.configOf(2, { settings: [] }));
  expect(broker.config.mqtt.copiedHeaders).toBe('follow');
  expect(logged.join()).toContain('cluster-settings-differ');
});

it('refuses an etcd whose transactions are too small for a failover', async () => {
  cluster = await startCluster({ nodes: 0 });
  const transact = cluster.etcd.transact.bind(cluster.etcd);
  vi.spyOn(cluster.etcd, 'transact').mockImplementation((transaction) => {
    if (transaction.compare.length > 64) throw new EtcdError('invalid', 'too many operations in txn request');
    return transact(transaction);
  });
  await expect(cluster.start(1)).rejects.toThrow('--max-txn-ops');
});

it('refuses aedes before it creates its state topic', async () => {
  cluster = await startCluster({ nodes: 1 });
  const { hub, messaging } = cluster.node(1).broker;
  await expect(openAedesStore(withPort({}, { hub, messaging }))).rejects.toThrow('remove [cluster]');
  expect(hub.topics.get('__aedes_state')).toBeUndefined();
});

it('ignores where in its file each node declares a mapping', async () => {
  cluster = await startCluster({ nodes: 1, toml: '[[mapping]]\nmatch = "a/#"\nqos = 1\n' });
  const settings = settingsOf(cluster.configOf(1));
  const changed = (change) => ({ ...settings, mappings: [{ ...settings.mappings[0], ...change }] });
  expect(differingSections(settings, changed({ declaredAt: 'hub-2.toml:9' }))).toEqual([]);
  expect(differingSections(settings, changed({ qos: 0 }))).toEqual(['mapping']);
});

it('admits one of two nodes that join together when there is room for one', async () => {
  cluster = await startCluster({ nodes: 1 });
  const environment = { clock: cluster.clock, log: recordingLogger([]) };
  const metadata = await connectMetadata(cluster.configOf(1).cluster, environment, cluster.etcd.connect());
  const { value } = metadata.cached('node/1')!;
  const put = Array.from({ length: NODES_MAX - 2 }, (_, index) => ({ key: `node/${100 + index}`, value }));
  await metadata.settle({ if: [], put });
  await metadata.close();
  const outcomes = await Promise.all(
    [2, 3].map((id) =>
      cluster.start(id).then(
        () => 'joined',
        ({ message }) => message,
      ),
    ),
  );
  expect(outcomes.sort()).toEqual(['joined', `the cluster already has the maximum of ${NODES_MAX} nodes`]);
});

it('reloads only the own settings of an outdated file, unless it is edited or forced', async () => {
  cluster = await startCluster({ nodes: 2 });
  const file = (id, partitions, ...own) =>
    cluster.configOf(id, { settings: [`topics.partitions=${partitions}`, ...own] });
  const reload = (config, options?) => cluster.node(config.nodeId).broker.reconfigure(config, options);
  const expectEverywhere = (partitions) =>
    expect
      .poll(() => [1, 2].map((id) => cluster.node(id).broker.config.topics.partitions))
      .toEqual([partitions, partitions]);
  const restart = async (config) => {
    await cluster.node(2).stop();
    await cluster.start(2, config);
  };
  await reload(file(2, 4));
  await expectEverywhere(4);
  expect(await reload(file(1, 5))).toEqual({ sections: ['topics'] });
  await expectEverywhere(5);
  for (const inflightMax of [7, 8]) {
    expect(await reload(file(2, 4, `mqtt.inflight_max=${inflightMax}`))).toEqual({
      warning: expect.stringMatching(/\(topics\).*--force/),
    });
    expect(cluster.node(2).broker.config).toMatchObject({ mqtt: { inflightMax }, topics: { partitions: 5 } });
  }
  await restart(file(2, 4));
  expect(await reload(file(2, 4))).toEqual({ warning: expect.stringContaining('--force') });
  await expectEverywhere(5);
  expect(await reload(file(2, 4), { force: true })).toEqual({ sections: ['topics'] });
  await expectEverywhere(4);
  // An edit counts even if it returns to earlier settings, or was made while the node was stopped.
  await reload(file(2, 5));
  await expectEverywhere(5);
  await restart(file(2, 6));
  expect(await reload(file(2, 6))).toEqual({ sections: ['topics'] });
  await expectEverywhere(6);
  expect(await reload(file(2, 6))).toBeUndefined();
});
