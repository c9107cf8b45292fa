// Shared by the tests of a cluster's backups.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, vi } from 'vitest';
import { readTopic } from '../../cluster/backups/instant.ts';
import { callApi } from '../../cluster/backups/workload.ts';
import { SHARED_VOLUME_SETTINGS, startCluster, type TestCluster } from '../../helpers/cluster.ts';
import { startHub } from '../../helpers/hub.ts';
import { captureCommand } from '../cli/run-command.ts';

export const MQTT_LISTENER = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
export const MODES = [
  ['replicated', []],
  ['shared-volume', SHARED_VOLUME_SETTINGS],
] as const;

/** Starts three nodes, of which each leads one partition of `orders`. */
export async function open(settings: readonly string[], toml = '') {
  const cluster = await startCluster({ settings, toml: MQTT_LISTENER + toml });
  onTestFinished(() => cluster.stop());
  await callApi(cluster.node(1), 'POST /topics', { topic: 'orders', partitions: 3 });
  await cluster.settled();
  await cluster.electPreferred();
  return cluster;
}

export async function polylog(
  { directory }: TestCluster,
  command: string,
  environment = {},
): Promise<string> {
  const { exitCode, out, err } = await captureCommand(command, '', {
    workingDirectory: directory,
    environment,
  });
  expect(exitCode, `${command}: ${err}`).toBe(0);
  return out;
}

export async function restore(cluster: TestCluster, toml = '', command = 'restore hub.tar data') {
  expect(await polylog(cluster, command)).toMatch(/^Restored the 3-node cluster as of .*, as node 1\.$/m);
  const hub = await startHub(cluster.directory, toml);
  onTestFinished(() => hub.stop());
  return hub;
}

export const peersOf = (node) => node.broker.hub.cluster.multiNode.peers;
export const append = (node, partition: number, value: number | string, topic = 'orders') =>
  callApi(node, `POST /topics/${topic}/records`, { partition, value: `${value}` });
export const valuesOf = async (hub, topic = 'orders') => [...(await readTopic(hub, topic)).values()].sort();

/** Runs `action` once, before the coordinator's first request of this step goes to `nodeId`. */
export function intercept(coordinator, step: string, nodeId: number, action: () => Promise<unknown>): void {
  const peers = peersOf(coordinator);
  const request = peers.request.bind(peers);
  const spy = vi.spyOn(peers, 'request').mockImplementation(async (...args) => {
    if (args[0] === nodeId && args[1] === `backup/${step}`) {
      spy.mockRestore();
      await action();
    }
    return request(...args);
  });
}

export const targetOf = ({ directory }: TestCluster, name = 'nas') => `file://${join(directory, name)}`;
export const takePoint = (node) => node.broker.continuousBackup.takePoint();

/** Gives one node a `[backup]` section, and returns its status after an attempt. Tests take all later points themselves. */
export async function enableBackup(cluster: TestCluster, node, name = 'nas', keyFile?: string) {
  mkdirSync(join(cluster.directory, name), { recursive: true });
  const config = { url: targetOf(cluster, name), intervalMs: 3_600_000, keepMs: 86_400_000, keyFile };
  await node.broker.continuousBackup.prepare(config)();
  return takePoint(node);
}
