// Starts clusters on the data directories, volumes and etcd snapshot that a release wrote, and upgrades a running one.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished, test } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { checkFeatureData, checkStoredFeatures, writeFeatureData } from '../release/feature-data.ts';
import { LAST_RELEASE, releasedProgram } from '../release/released-program.ts';
import { checkSecuredData, writeSecuredData } from '../release/secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
  type ClusterMode,
  clusterOptions,
  createFeatureCluster,
} from '../release/secured-deployments.ts';
import { ProcessCluster } from './harness/process-cluster.ts';
import { settleLeaders } from './harness/settle-leaders.ts';

test.each(CLUSTER_MODES)('a %s cluster of release a0536218 opens whole', async (mode) => {
  const cluster = await ProcessCluster.start({ ...clusterOptions(mode), initialize: async () => {} });
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  unpackFixture('a0536218', mode, cluster.directory);
  await cluster.etcd.restore(join(cluster.directory, 'etcd.db'));
  await cluster.recover();
  await checkSecuredData(
    addressesOf(cluster.hubs[1]!),
    readFileSync(join(cluster.directory, 'token'), 'utf8'),
  );
});

async function prepare(mode: ClusterMode, program?: string) {
  const endpoint = await SinkEndpoint.start();
  endpoint.answer = () => 503;
  onTestFinished(() => endpoint.close());
  const cluster = await createFeatureCluster(mode, endpoint.url, program);
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  return { cluster, endpoint };
}

test.each(CLUSTER_MODES)('a %s cluster of release 9767107f opens whole', async (mode) => {
  const { cluster, endpoint } = await prepare(mode);
  unpackFixture('9767107f', mode, cluster.directory);
  await cluster.etcd.restore(join(cluster.directory, 'etcd.db'));
  await settleLeaders(cluster);
  const addresses = addressesOf(cluster.hubs[1]!);
  await checkSecuredData(addresses, readFileSync(join(cluster.directory, 'token'), 'utf8'));
  await checkFeatureData(addresses, endpoint);
});

test.each(CLUSTER_MODES)(
  'a %s cluster of the last release keeps the data of every feature during a rolling upgrade',
  async (mode) => {
    const { cluster, endpoint } = await prepare(mode, await releasedProgram(LAST_RELEASE));
    const hubs = cluster.hubs.map(addressesOf);
    await cluster.hubs[0]!.command('cluster', 'init');
    await settleLeaders(cluster);
    await writeFeatureData(hubs[0]!, endpoint, 5);
    const token = await writeSecuredData(hubs[0]!);
    for (const hub of cluster.hubs) {
      await hub.stop('SIGTERM');
      hub.upgrade();
      await settleLeaders(cluster);
      for (const addresses of hubs) await checkStoredFeatures(addresses);
    }
    await cluster.hubs[0]!.request('POST', '/api/v1/cluster:upgrade', {});
    await checkSecuredData(hubs[1]!, token);
    await checkFeatureData(hubs[1]!, endpoint);
  },
  600_000,
);
