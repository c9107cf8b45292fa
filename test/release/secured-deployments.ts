// Starts the secured deployments whose files are kept as fixtures.

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import type { HubNode } from '../cluster/harness/hub-node.ts';
import { type ClusterOptions, LONG_LEASES, ProcessCluster } from '../cluster/harness/process-cluster.ts';
import { settleLeaders } from '../cluster/harness/settle-leaders.ts';
import { Child } from '../helpers/child.ts';
import { startArguments } from '../helpers/hub-process.ts';
import { mergeToml } from '../helpers/merge-toml.ts';
import { addressOf } from '../helpers/ports.ts';
import { featureConfig, POOL_VOLUME } from './feature-data.ts';
import { untilLostDeviceIsReplicated } from './fleet-data.ts';
import { ADMIN_LOGIN, type Addresses, SECURED_CONFIG, SECURED_LISTENERS } from './secured-data.ts';

export const CURRENT_PROGRAM = join(import.meta.dirname, '..', '..', 'dist', 'command', 'main.cjs');

export const CLUSTER_MODES = ['replicated', 'shared-volume'] as const;

export type ClusterMode = (typeof CLUSTER_MODES)[number];

export const clusterOptions = (mode: ClusterMode): ClusterOptions => ({
  etcdMembers: 1,
  isSharedVolume: mode === 'shared-volume',
  cluster: LONG_LEASES,
  listeners: SECURED_LISTENERS,
  toml: SECURED_CONFIG,
  login: ADMIN_LOGIN,
});

export const addressesOf = (hub: HubNode): Addresses => ({
  kafka: hub.address('kafka'),
  mqtt: hub.address('mqtt'),
  http: hub.address('http'),
});

/** Configures a cluster for `feature-data.ts`, with its pool volumes. The caller initializes and starts the hubs. */
export async function createFeatureCluster(
  mode: ClusterMode,
  sinkUrl: string,
  program = CURRENT_PROGRAM,
  extraToml = '',
) {
  const cluster = await ProcessCluster.start({
    ...clusterOptions(mode),
    program,
    nodes: 0,
    initialize: async () => {},
  });
  for (const nodeId of [1, 2, 3]) {
    const name = `hub-${nodeId}`;
    const poolParent = mode === 'shared-volume' ? cluster.directory : join(cluster.directory, name);
    mkdirSync(join(poolParent, POOL_VOLUME), { recursive: true });
    cluster.hubs.push(
      await cluster.createHub(name, {
        nodeId,
        toml: mergeToml(SECURED_CONFIG, featureConfig(sinkUrl, poolParent), extraToml),
      }),
    );
  }
  return cluster;
}

/** The restart of `writeFleetData`. Restarts every node cleanly, and returns the addresses of the first. */
export async function restartCluster(cluster: ProcessCluster): Promise<Addresses> {
  await untilLostDeviceIsReplicated(addressesOf(cluster.hubs[0]!));
  for (const hub of cluster.hubs) {
    await hub.stop('SIGTERM');
    await settleLeaders(cluster);
  }
  return addressesOf(cluster.hubs[0]!);
}

/** Starts a single node on `<directory>/data`. */
export async function startSecuredNode(program: string, directory: string, extraToml = '') {
  const listener = Object.entries(SECURED_LISTENERS).map(([name, keys]) => ({
    name,
    protocol: name,
    bind: addressOf(0),
    ...keys,
  }));
  const settings = { server: { data_dir: join(directory, 'data') }, log: { format: 'json' }, listener };
  const config = join(directory, 'polylog.toml');
  mkdirSync(directory, { recursive: true });
  writeFileSync(config, `${stringify(settings)}\n${SECURED_CONFIG}${extraToml}`);
  const child = new Child(process.execPath, startArguments(program, config));
  const [line] = await child.waitFor(/^\{.*"event":"ready".*\}$/m);
  const { listeners } = JSON.parse(line) as { listeners: { name: string; port: number }[] };
  const addresses = Object.fromEntries(listeners.map(({ name, port }) => [name, addressOf(port)]));
  return {
    addresses: addresses as unknown as Addresses,
    async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
      child.kill(signal);
      await child.finished;
    },
  };
}
