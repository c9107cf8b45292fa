// Starts clusters on the data directories, volumes and etcd snapshot that a release wrote.

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished, test } from 'vitest';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { checkCustomerData, RELEASES_WITH_CUSTOMERS } from '../release/customer-data.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { checkFeatureData } from '../release/feature-data.ts';
import { checkFleetData, FLEET_CONFIG } from '../release/fleet-data.ts';
import { checkSecuredData } from '../release/secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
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

const RELEASES = [
  '9767107f',
  '20cf921e',
  '94673f31',
  '33eefbcc',
  'cc2b5241',
  '36d686c2',
  '02658e27',
  '9824508f',
  ...RELEASES_WITH_CUSTOMERS,
];
const CASES = CLUSTER_MODES.flatMap((mode) => RELEASES.map((release) => [mode, release] as const));

test.each(CASES)('a %s cluster of release %s opens whole', async (mode, release) => {
  const hasFleet = release !== '9767107f';
  const endpoint = await SinkEndpoint.start();
  endpoint.answer = () => 503;
  onTestFinished(() => endpoint.close());
  const cluster = await createFeatureCluster(mode, endpoint.url, undefined, hasFleet ? FLEET_CONFIG : '');
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  unpackFixture(release, mode, cluster.directory);
  await cluster.etcd.restore(join(cluster.directory, 'etcd.db'));
  await settleLeaders(cluster);
  const addresses = addressesOf(cluster.hubs[1]!);
  await checkSecuredData(addresses, readFileSync(join(cluster.directory, 'token'), 'utf8'));
  await checkFeatureData(addresses, endpoint);
  if (hasFleet) await checkFleetData(addresses, { isCluster: true });
  if (RELEASES_WITH_CUSTOMERS.includes(release)) await checkCustomerData(addresses);
});
