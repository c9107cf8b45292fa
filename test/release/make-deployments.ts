// Has a release write the fixtures of a secured node, its backup and a cluster of each mode. Needs etcd.
//   node test/release/make-deployments.ts RELEASE

import assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { settleLeaders } from '../cluster/harness/settle-leaders.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { mergeToml } from '../helpers/merge-toml.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { CUSTOMER_CONFIG, writeCustomerData } from './customer-data.ts';
import { packFixture } from './data-archive.ts';
import { featureConfig, POOL_VOLUME, writeFeatureData } from './feature-data.ts';
import { writeFleetData } from './fleet-data.ts';
import { releasedProgram } from './released-program.ts';
import { awaitRestorePoint, backupTargetIn } from './restore-points.ts';
import { ADMIN_LOGIN, writeSecuredData } from './secured-data.ts';
import {
  addressesOf,
  CLUSTER_MODES,
  createFeatureCluster,
  restartCluster,
  startSecuredNode,
} from './secured-deployments.ts';

/** Long enough that the message is still pending when its fixture is packed. */
const SHORT_DELAY_SECONDS = 120;

const [release] = process.argv.slice(2);
assert(release, 'Usage: make-deployments.ts RELEASE');
const program = await releasedProgram(release);
const scratch = temporaryDirectory();
const endpoint = await SinkEndpoint.start();

function pack(name: string, token: string): void {
  writeFileSync(join(scratch.path, name, 'token'), token);
  packFixture(release!, name, join(scratch.path, name));
}

const directory = join(scratch.path, 'secured');
const backupTarget = backupTargetIn(directory);
const config = mergeToml(featureConfig(endpoint.url, directory), CUSTOMER_CONFIG, backupTarget.toml);
mkdirSync(join(directory, POOL_VOLUME), { recursive: true });
backupTarget.create();
let node = await startSecuredNode(program, directory, config);
await writeFleetData(node.addresses, async () => {
  await node.kill('SIGTERM');
  node = await startSecuredNode(program, directory, config);
  return node.addresses;
});
await writeCustomerData(node.addresses);
await writeFeatureData(node.addresses, endpoint, SHORT_DELAY_SECONDS);
const token = await writeSecuredData(node.addresses);
await awaitRestorePoint(node.addresses);
await node.kill();
assert(existsSync(join(directory, 'data', 'last-values.cache')), 'no checkpoint of the last values');
assert.notDeepEqual(readdirSync(join(directory, 'data', 'journal')), []);
rmSync(join(directory, 'polylog.toml'));
pack('secured', token);

const restarted = await startSecuredNode(program, directory, config);
const backup = await fetch(`http://${restarted.addresses.http}/api/v1/backup`, {
  method: 'POST',
  headers: { authorization: `Basic ${btoa(ADMIN_LOGIN)}` },
});
assert(backup.ok);
mkdirSync(join(scratch.path, 'backup'));
writeFileSync(join(scratch.path, 'backup', 'hub.tar'), Buffer.from(await backup.arrayBuffer()));
await restarted.kill();
pack('backup', token);

for (const mode of CLUSTER_MODES) {
  const cluster = await createFeatureCluster(mode, endpoint.url, program, CUSTOMER_CONFIG);
  await cluster.hubs[0]!.command('cluster', 'init');
  await settleLeaders(cluster);
  await writeFleetData(addressesOf(cluster.hubs[0]!), () => restartCluster(cluster));
  await writeCustomerData(addressesOf(cluster.hubs[0]!));
  await writeFeatureData(addressesOf(cluster.hubs[0]!), endpoint, SHORT_DELAY_SECONDS);
  const clusterToken = await writeSecuredData(addressesOf(cluster.hubs[0]!));
  await Promise.all(cluster.hubs.map((hub) => hub.stop('SIGTERM')));
  const target = join(scratch.path, mode);
  const stores = cluster.hubs.flatMap(({ dataDirectory }) => [
    dataDirectory,
    join(dataDirectory, '..', POOL_VOLUME),
  ]);
  for (const store of [...stores, join(cluster.directory, 'volume'), join(cluster.directory, POOL_VOLUME)])
    if (existsSync(store))
      cpSync(store, join(target, relative(cluster.directory, store)), { recursive: true });
  await cluster.etcd.members[0]!.control('snapshot', 'save', join(target, 'etcd.db'));
  await cluster.stop();
  pack(mode, clusterToken);
}
await endpoint.close();
scratch.remove();
