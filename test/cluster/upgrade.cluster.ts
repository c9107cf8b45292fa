// Upgrades a running cluster from the last release, node by node.
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { beforeAll, expect, onTestFinished, test } from 'vitest';
import { FEATURE_LEVEL } from '../../protocols/cluster/feature-level.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { until } from '../helpers/wait.ts';
import { CUSTOMER_CONFIG, checkCustomerData, writeCustomerData } from '../release/customer-data.ts';
import { checkFeatureData, checkStoredFeatures, writeFeatureData } from '../release/feature-data.ts';
import { checkFleetData, checkStoredFleet, writeFleetData } from '../release/fleet-data.ts';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import { checkSecuredData, writeSecuredData } from '../release/secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
  createFeatureCluster,
  restartCluster,
} from '../release/secured-deployments.ts';
import { LONG_LEASES } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';
import { underLoad } from './operations-load.ts';
import { checkPlacedRoutes, createPlacedResources } from './placed-routes.ts';
import { awaitProgress, HUB_CONFIG } from './rounds/rounds.ts';

/** The placed admin operations that the last release lacks. */
const NEW_OPERATIONS: string[] = [];
/** The cases are CPU-bound, so their time follows the machine's speed. */
const TIMEOUT_MS = 600_000;

let released: string;
beforeAll(async () => {
  released = await releasedProgram(LAST_RELEASE);
}, TIMEOUT_MS);

test('a cluster serves its clients and its admin API throughout the upgrade', {
  timeout: TIMEOUT_MS,
}, async () => {
  // Gives a bridge and a sink an error to report.
  const failingBroker = createServer((socket) => socket.destroy());
  onTestFinished(() => void failingBroker.close());
  await once(failingBroker.listen(0, '127.0.0.1'), 'listening');
  const { port } = failingBroker.address() as AddressInfo;
  const toml = `${HUB_CONFIG}[[bridge]]
name = "remote"
url = "mqtt://127.0.0.1:${port}"
out = ["bridged/#"]
[[sink]]
name = "placed"
topics = ["placed"]
url = "http://127.0.0.1:${port}"
`;
  await underLoad(
    async (cluster, workloads) => {
      // kafkajs fails a transaction if the group's coordinator moves during it.
      await settleLeaders(cluster);
      await createPlacedResources(cluster);
      const { featureLevel } = await cluster.hubs[0]!.status();
      for (const hub of cluster.hubs) {
        await hub.stop('SIGTERM');
        hub.upgrade();
        await cluster.recover();
        expect(await hub.status()).toMatchObject({ featureLevel, supportedFeatureLevel: FEATURE_LEVEL });
        // Each release then leads partitions that the other follows or forwards to.
        await hub.admin('partitions elect');
        await awaitProgress(workloads);
        await checkPlacedRoutes(cluster, hub, hub === cluster.hubs.at(-1) ? [] : NEW_OPERATIONS);
        await until('a backup succeeds during the upgrade', () =>
          hub.admin(`backup ${cluster.directory}/via-${hub.nodeId}.tar`),
        );
      }
      await cluster.hubs[0]!.admin('cluster upgrade');
      expect(await cluster.hubs[0]!.status()).toMatchObject({ featureLevel: FEATURE_LEVEL });
      await awaitProgress(workloads);
    },
    LONG_LEASES,
    { program: released, toml },
  );
});

test.each(CLUSTER_MODES)(
  'a %s cluster keeps the data of every feature',
  { timeout: TIMEOUT_MS },
  async (mode) => {
    const endpoint = await SinkEndpoint.start();
    endpoint.answer = () => 503;
    onTestFinished(() => endpoint.close());
    const cluster = await createFeatureCluster(mode, endpoint.url, released, CUSTOMER_CONFIG);
    onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
    const hubs = cluster.hubs.map(addressesOf);
    await cluster.hubs[0]!.command('cluster', 'init');
    await settleLeaders(cluster);
    await writeFleetData(hubs[0]!, () => restartCluster(cluster));
    await writeCustomerData(hubs[0]!);
    await writeFeatureData(hubs[0]!, endpoint, 5);
    const token = await writeSecuredData(hubs[0]!);
    for (const hub of cluster.hubs) {
      await hub.stop('SIGTERM');
      hub.upgrade();
      await settleLeaders(cluster);
      for (const addresses of hubs) {
        await checkStoredFeatures(addresses);
        await checkStoredFleet(addresses);
      }
    }
    await cluster.hubs[0]!.request('POST', '/api/v1/cluster:upgrade', {});
    await checkSecuredData(hubs[1]!, token);
    await checkFeatureData(hubs[1]!, endpoint);
    await checkFleetData(hubs[1]!, { isCluster: true });
    await checkCustomerData(hubs[1]!);
  },
);
