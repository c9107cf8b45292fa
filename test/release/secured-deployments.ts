// Starts the secured deployments whose files are kept as fixtures.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'smol-toml';
import type { HubNode } from '../cluster/harness/hub-node.ts';
import { type ClusterOptions, NO_FALSE_EVICTIONS } from '../cluster/harness/process-cluster.ts';
import { Child } from '../helpers/child.ts';
import { startArguments } from '../helpers/hub-process.ts';
import { addressOf } from '../helpers/ports.ts';
import { ADMIN_LOGIN, type Addresses, SECURED_CONFIG, SECURED_LISTENERS } from './secured-data.ts';

export const CURRENT_PROGRAM = join(import.meta.dirname, '..', '..', 'dist', 'command', 'main.cjs');

export const CLUSTER_MODES = ['replicated', 'shared-volume'] as const;

export const clusterOptions = (mode: (typeof CLUSTER_MODES)[number]): ClusterOptions => ({
  etcdMembers: 1,
  isSharedVolume: mode === 'shared-volume',
  cluster: NO_FALSE_EVICTIONS,
  listeners: SECURED_LISTENERS,
  toml: SECURED_CONFIG,
  login: ADMIN_LOGIN,
});

export const addressesOf = (hub: HubNode): Addresses => ({
  kafka: hub.address('kafka'),
  mqtt: hub.address('mqtt'),
  http: hub.address('http'),
});

/** Starts a single node on `<directory>/data`. */
export async function startSecuredNode(program: string, directory: string) {
  const listener = Object.entries(SECURED_LISTENERS).map(([name, keys]) => ({
    name,
    protocol: name,
    bind: addressOf(0),
    ...keys,
  }));
  const settings = { server: { data_dir: join(directory, 'data') }, log: { format: 'json' }, listener };
  const config = join(directory, 'polylog.toml');
  mkdirSync(directory, { recursive: true });
  writeFileSync(config, `${stringify(settings)}\n${SECURED_CONFIG}`);
  const child = new Child(process.execPath, startArguments(program, config));
  const [line] = await child.waitFor(/^\{.*"event":"ready".*\}$/m);
  const { listeners } = JSON.parse(line) as { listeners: { name: string; port: number }[] };
  const addresses = Object.fromEntries(listeners.map(({ name, port }) => [name, addressOf(port)]));
  return {
    addresses: addresses as unknown as Addresses,
    async kill(): Promise<void> {
      child.kill('SIGKILL');
      await child.finished;
    },
  };
}
