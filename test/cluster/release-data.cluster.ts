// Starts clusters on the data directories, volume and etcd snapshot that a release wrote.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { onTestFinished, test } from 'vitest';
import { unpackFixture } from '../release/data-archive.ts';
import { checkSecuredData } from '../release/secured-data.ts';
import { addressesOf, CLUSTER_MODES, clusterOptions } from '../release/secured-deployments.ts';
import { ProcessCluster } from './harness/process-cluster.ts';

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
