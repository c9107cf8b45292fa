// A cluster under Kafka and MQTT load, for the tests of planned operations.
import { type ClusterOptions, ProcessCluster } from './harness/process-cluster.ts';
import { MQTT_WORKLOADS } from './rounds/mqtt-workloads.ts';
import { awaitProgress, finishAndVerify, HUB_CONFIG } from './rounds/rounds.ts';
import { javaWorkload } from './rounds/sequence-workloads.ts';
import type { Workload } from './rounds/workload.ts';

/**
 * Throws if a client fails or a message is lost. Returns the workloads' summaries.
 * @param clusterKeys extra keys of `[cluster]`
 */
export async function underLoad(
  operate: (cluster: ProcessCluster, workloads: readonly Workload[]) => Promise<void>,
  clusterKeys: object = {},
  options: Pick<ClusterOptions, 'program' | 'isSharedVolume' | 'toml'> = {},
): Promise<string[]> {
  const starters = await Promise.all([javaWorkload(), MQTT_WORKLOADS['mqtt-messages']!()]);
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: clusterKeys,
    listeners: { mqtt: {} },
    toml: HUB_CONFIG,
    ...options,
  });
  let keepFiles = true;
  try {
    const workloads = await Promise.all(starters.map((start) => start(cluster)));
    await awaitProgress(workloads);
    await operate(cluster, workloads);
    await awaitProgress(workloads);
    const summaries = await finishAndVerify(cluster, workloads);
    keepFiles = false;
    return summaries;
  } finally {
    await cluster.stop({ keepFiles });
  }
}

/** Restarts every node, one at a time. All clients must make progress after each. */
export async function rollingRestart(cluster: ProcessCluster, workloads: readonly Workload[]): Promise<void> {
  for (const hub of cluster.hubs) {
    await hub.stop('SIGTERM');
    await cluster.recover();
    await awaitProgress(workloads);
  }
}
