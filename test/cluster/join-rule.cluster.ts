// The clusters that a node joins, raises or refuses, on the data directories and etcd snapshots of releases.
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import { checkSecuredData, request } from '../release/secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
  clusterOptions,
  createFeatureCluster,
} from '../release/secured-deployments.ts';
import type { HubNode } from './harness/hub-node.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

/** Has feature level 1, and no supplement in its copy of the layout. */
const VERSION_0_2_0 = 'a0536218';
/** Has feature level 10. */
const VERSION_0_11_0 = '9c126212';
const PREFIX = '/polylog/local/';
const RAISED = /"to":11,.*prevents a downgrade.*"event":"feature-level-raised"/;

let released: string;
beforeAll(async () => {
  released = await releasedProgram(LAST_RELEASE);
}, 600_000);

function filesOf({ dataDirectory }: HubNode) {
  return readdirSync(dataDirectory, { recursive: true, encoding: 'utf8' }).map((name) => [
    name,
    statSync(join(dataDirectory, name)).mtimeMs,
  ]);
}

describe.each(CLUSTER_MODES)('a %s cluster', (mode) => {
  const createPlain = () =>
    ProcessCluster.start({
      ...clusterOptions(mode),
      cluster: NO_FALSE_EVICTIONS,
      initialize: async () => {},
    });

  async function open(release: string, { hasSnapshot = true, create = createPlain } = {}) {
    const cluster = await create();
    onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
    unpackFixture(release, mode, cluster.directory);
    if (hasSnapshot) await cluster.etcd.restore(join(cluster.directory, 'etcd.db'));
    const [first, second] = cluster.hubs as [HubNode, HubNode];
    const [etcd] = cluster.etcd.members;
    const read = (key: string) => etcd!.control('get', PREFIX + key);
    return {
      cluster,
      first,
      second,
      etcd: etcd!,
      markLive: (...options: string[]) =>
        etcd!.control('put', `${PREFIX}live/2`, '{"lease":"1"}', ...options),
      level: async () => Number(/"featureLevel":(\d+)/.exec(await read('cluster'))![1]),
      logs: () => cluster.hubs.map(({ process }) => process.log).join(),
      checkData: () =>
        checkSecuredData(addressesOf(second), readFileSync(join(cluster.directory, 'token'), 'utf8')),
      async expectRefusal(message: RegExp) {
        const stateOf = async () => [filesOf(first), await read('cluster'), await read('node/1')];
        const before = await stateOf();
        const { code, stderr } = await first.command('start');
        expect(code).toBeGreaterThan(0);
        expect(`${stderr}`).toMatch(message);
        expect(await stateOf()).toEqual(before);
      },
    };
  }

  test('below level 11 is raised by a start, once the leases in its snapshot have expired', async () => {
    const { cluster, etcd, markLive, level, logs, checkData } = await open(VERSION_0_2_0);
    const [, lease] = (await etcd.control('lease', 'grant', '5')).split(' ');
    await markLive(`--lease=${lease}`);
    expect(await level()).toBe(1);
    await cluster.recover();
    expect(await level()).toBe(11);
    expect(logs()).toMatch(RAISED);
    await checkData();
  });

  test('at level 11 keeps its level, and a node joins the members that run 0.12.0', async () => {
    const endpoint = await SinkEndpoint.start();
    onTestFinished(() => endpoint.close());
    const create = () => createFeatureCluster(mode, endpoint.url);
    const { cluster, first, level, logs, checkData } = await open(LAST_RELEASE, { create });
    for (const hub of cluster.hubs.slice(1)) {
      hub.upgrade(released);
      await hub.start();
    }
    await first.start();
    await cluster.recover();
    expect(await level()).toBe(11);
    expect(logs()).not.toMatch(RAISED);
    await checkData();
  });

  test.each([VERSION_0_2_0, VERSION_0_11_0])('with a live node of release %s is refused', async (release) => {
    const { markLive, expectRefusal } = await open(release);
    await markLive();
    await expectRefusal(/a release before 0\.12\.0: 2; upgrade every node to 0\.12\.0.*or stop all nodes/);
  });

  test('of 0.12.0 below level 11 is refused until its upgrade', async () => {
    const { cluster, first, second, expectRefusal, checkData } = await open(VERSION_0_2_0);
    for (const hub of cluster.hubs) hub.upgrade(released);
    await cluster.recover();
    await first.stop('SIGTERM');
    first.upgrade();
    await expectRefusal(/has feature level 10, but this release needs 11; run `polylog cluster upgrade`/);
    await second.request('POST', '/api/v1/cluster:upgrade', {});
    await cluster.recover();
    await checkData();
  });

  test('that is rebuilt without etcd is raised by its first start, and not before', async () => {
    const { cluster, first, level, logs } = await open(VERSION_0_2_0, { hasSnapshot: false });
    for (const hub of cluster.hubs) {
      const { code, stderr } = await hub.command('cluster', 'recover');
      expect(code, `${stderr}`).toBe(0);
      if (hub !== first) continue;
      expect(`${(await first.command('start')).stderr}`).toContain('the cluster is being recovered');
      expect(await level()).toBe(1);
    }
    await cluster.recover();
    expect(await level()).toBe(11);
    expect(logs()).toMatch(RAISED);
    expect(await request(addressesOf(first), 'topics/orders/records?from=earliest')).toContain(
      '"value":"0/0"',
    );
  });
});
