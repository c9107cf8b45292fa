// Starts clusters on the data directories, volumes and etcd snapshot that a release wrote, and upgrades a running one.

import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { unpackFixture } from '../release/data-archive.ts';
import { checkFeatureData, checkStoredFeatures, writeFeatureData } from '../release/feature-data.ts';
import { checkFleetData, checkStoredFleet, FLEET_CONFIG, writeFleetData } from '../release/fleet-data.ts';
import {
  LAST_RELEASE,
  LEVEL_3_RELEASE,
  LEVEL_4_RELEASE,
  LEVEL_5_RELEASE,
  LEVEL_6_RELEASE,
  LEVEL_7_RELEASE,
  LEVEL_8_RELEASE,
  releasedProgram,
} from '../release/released-program.ts';
import { checkSecuredData, writeSecuredData } from '../release/secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
  type ClusterMode,
  clusterOptions,
  createFeatureCluster,
  restartCluster,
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

test('release 20cf921e refuses a trial, whose bridges and sinks it would run', async () => {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  cpSync(join(import.meta.dirname, '..', 'fixtures', 'trial-1'), join(path, 'data'), { recursive: true });
  const listener = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
  writeFileSync(join(path, 'hub.toml'), `[server]\ndata_dir = "data"\n${listener}`);
  const args = [await releasedProgram(LEVEL_4_RELEASE), 'start', '--config', 'hub.toml'];
  const { code, stdout, stderr } = await new Child(process.execPath, args, { workingDirectory: path })
    .finished;
  expect(code).toBeGreaterThan(0);
  expect(stdout + stderr).toMatch(/trial.*newer|newer.*trial/);
});

const CASES = CLUSTER_MODES.flatMap((mode) => [
  [mode, LEVEL_3_RELEASE, false] as const,
  [mode, LEVEL_4_RELEASE, true] as const,
  [mode, LEVEL_5_RELEASE, true] as const,
  [mode, LEVEL_6_RELEASE, true] as const,
  [mode, LEVEL_7_RELEASE, true] as const,
  [mode, LEVEL_8_RELEASE, true] as const,
  [mode, LAST_RELEASE, true] as const,
]);

async function prepare(mode: ClusterMode, hasFleet: boolean, program?: string) {
  const endpoint = await SinkEndpoint.start();
  endpoint.answer = () => 503;
  onTestFinished(() => endpoint.close());
  const cluster = await createFeatureCluster(mode, endpoint.url, program, hasFleet ? FLEET_CONFIG : '');
  onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  return { cluster, endpoint };
}

test.each(CASES)('a %s cluster of release %s opens whole', async (mode, release, hasFleet) => {
  const { cluster, endpoint } = await prepare(mode, hasFleet);
  unpackFixture(release, mode, cluster.directory);
  await cluster.etcd.restore(join(cluster.directory, 'etcd.db'));
  await settleLeaders(cluster);
  const addresses = addressesOf(cluster.hubs[1]!);
  await checkSecuredData(addresses, readFileSync(join(cluster.directory, 'token'), 'utf8'));
  await checkFeatureData(addresses, endpoint);
  if (hasFleet) await checkFleetData(addresses, { isCluster: true });
});

test.each(CASES)(
  'a %s cluster of release %s keeps the data of every feature during a rolling upgrade',
  async (mode, release, hasFleet) => {
    const { cluster, endpoint } = await prepare(mode, hasFleet, await releasedProgram(release));
    const hubs = cluster.hubs.map(addressesOf);
    await cluster.hubs[0]!.command('cluster', 'init');
    await settleLeaders(cluster);
    if (hasFleet) await writeFleetData(hubs[0]!, () => restartCluster(cluster));
    await writeFeatureData(hubs[0]!, endpoint, 5);
    const token = await writeSecuredData(hubs[0]!);
    for (const hub of cluster.hubs) {
      await hub.stop('SIGTERM');
      hub.upgrade();
      await settleLeaders(cluster);
      for (const addresses of hubs) {
        await checkStoredFeatures(addresses);
        if (hasFleet) await checkStoredFleet(addresses);
      }
    }
    await cluster.hubs[0]!.request('POST', '/api/v1/cluster:upgrade', {});
    await checkSecuredData(hubs[1]!, token);
    await checkFeatureData(hubs[1]!, endpoint);
    if (hasFleet) await checkFleetData(hubs[1]!, { isCluster: true });
  },
  600_000,
);
