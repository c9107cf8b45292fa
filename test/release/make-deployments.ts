// Has a release write the fixtures of a secured node, its backup and a cluster of each mode. Needs etcd.
//   npx tsx test/release/make-deployments.ts RELEASE
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { ProcessCluster } from '../cluster/harness/process-cluster.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { packFixture } from './data-archive.ts';
import { releasedProgram } from './released-program.ts';
import { ADMIN_LOGIN, writeSecuredData } from './secured-data.ts';
import { addressesOf, CLUSTER_MODES, clusterOptions, startSecuredNode } from './secured-deployments.ts';

const [release] = process.argv.slice(2);
assert(release, 'Usage: make-deployments.ts RELEASE');
const program = await releasedProgram(release);
const scratch = temporaryDirectory();

function pack(name: string, token: string): void {
  writeFileSync(join(scratch.path, name, 'token'), token);
  packFixture(release!, name, join(scratch.path, name));
}

const node = await startSecuredNode(program, join(scratch.path, 'secured'));
const token = await writeSecuredData(node.addresses);
await node.kill();
assert.notDeepEqual(readdirSync(join(scratch.path, 'secured', 'data', 'journal')), []);
rmSync(join(scratch.path, 'secured', 'polylog.toml'));
pack('secured', token);

const restarted = await startSecuredNode(program, join(scratch.path, 'secured'));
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
  const cluster = await ProcessCluster.start({ ...clusterOptions(mode), program });
  const clusterToken = await writeSecuredData(addressesOf(cluster.hubs[0]!));
  await Promise.all(cluster.hubs.map((hub) => hub.stop('SIGTERM')));
  const target = join(scratch.path, mode);
  for (const { dataDirectory } of cluster.hubs)
    cpSync(dataDirectory, join(target, basename(dirname(dataDirectory)), 'data'), { recursive: true });
  if (cluster.volumeDirectory) cpSync(cluster.volumeDirectory, join(target, 'volume'), { recursive: true });
  await cluster.etcd.members[0]!.control('snapshot', 'save', join(target, 'etcd.db'));
  await cluster.stop();
  pack(mode, clusterToken);
}
scratch.remove();
