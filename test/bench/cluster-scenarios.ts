// Failover times and replicated throughput of three hubs with three etcd members, beside three Apache Kafka nodes.
// Requires etcd on the PATH.
import { ok } from 'node:assert/strict';
import type { HubNode } from '../cluster/harness/hub-node.ts';
import { type ClusterOptions, ProcessCluster } from '../cluster/harness/process-cluster.ts';
import {
  brokersOf,
  type ClusterBroker,
  leaderOf,
  startKafkaCluster,
  waitUntilInSync,
  writeEveryPartition,
} from './broker-clusters.ts';
import { createTopic } from './kafka-requests.ts';
import type { Bench, Probe, Runner } from './probe.ts';
import { peakResidentMiB } from './process-usage.ts';
import type { PerformanceTarget, Result } from './scenario.ts';
import { timeTakeover } from './takeover-client.ts';

const KAFKA = 'kafka-page-cache';
/** 300 MB. */
const MEMORY_TARGET: PerformanceTarget = { metric: 'peakResidentMiB', atMost: 286 };
const TAKEOVER_TOPIC = { topic: 'takeover', partitions: 30 };
const HUB_WARM_UP_SECONDS = 10;
/** Three JVMs that share a machine compile slowly. */
const KAFKA_WARM_UP_SECONDS = 60;
const SATURATION_SECONDS = 600;
const SATURATION_STEP_SECONDS = 30;

type Brokers = readonly ClusterBroker[];
type Fault = (leader: ClusterBroker) => unknown;

const kill: Fault = (leader) => leader.stop();
const pause: Fault = (leader) => process.kill(leader.pid, 'SIGSTOP');
const peakOf = (brokers: Brokers): number => Math.max(...brokers.map(({ pid }) => peakResidentMiB(pid)));

async function prepareTopic(
  brokers: Brokers,
  topic: string,
  partitions: number,
  replicas = 3,
): Promise<void> {
  await createTopic(brokers[0]!.kafkaPort, topic, partitions, replicas);
  await writeEveryPartition(brokers, topic, partitions);
  await waitUntilInSync(brokers, topic);
}

async function timeFailover(
  brokers: Brokers,
  topic: string,
  partitions: number,
  fault: Fault,
): Promise<Result> {
  const leader = await leaderOf(brokers, topic);
  const survivors = brokers.filter((broker) => broker !== leader);
  const startMs = performance.now();
  await fault(leader);
  await writeEveryPartition(survivors, topic, partitions);
  return { ms: performance.now() - startMs, peakResidentMiB: peakOf(survivors) };
}

/** Measures Kafka once, before the hubs start, because both clusters together would compete for the processor. */
async function measureKafka(
  bench: Bench,
  measure: (brokers: Brokers) => Promise<Result>,
): Promise<Record<string, Runner>> {
  if ((await bench.peers(KAFKA)).length === 0) return {};
  const result = startKafkaCluster().then((brokers) =>
    measure(brokers).finally(() => Promise.all(brokers.map((broker) => broker.stop()))),
  );
  // The runner reports a failure, and the hubs are still measured.
  await result.catch(() => {});
  return { [KAFKA]: () => result };
}

const failover = (name: string, partitions: number, fault: Fault, msMax: number): Probe => ({
  name,
  metric: 'ms',
  skipsWarmUp: true,
  targets: [{ metric: 'ms', atMost: msMax }, MEMORY_TARGET],
  async open(bench) {
    const measure = async (brokers: Brokers): Promise<Result> => {
      await prepareTopic(brokers, 'failover', partitions);
      return timeFailover(brokers, 'failover', partitions, fault);
    };
    const peers = await measureKafka(bench, measure);
    // A new cluster for each round starts with evenly spread leaders.
    const hub = () => withHubs((cluster) => measure(brokersOf(cluster)));
    return { runners: { hub, ...peers }, close: async () => {} };
  },
});

/** The first partition is filled for two seconds, so that its successor has a tail to scan. */
const takeover = (
  event: string,
  fault: (hub: HubNode, cluster: ProcessCluster) => unknown,
  { isProxied = false, movedMsMax = 3000 } = {},
): Probe => ({
  name: `shared volume: longest write gap in ${TAKEOVER_TOPIC.partitions} partitions when a node ${event}`,
  metric: 'ms',
  targets: [
    { metric: 'ms', atMost: 3000 },
    { metric: 'movedMs', atMost: movedMsMax },
  ],
  skipsWarmUp: true,
  async open(bench) {
    const measure = async (cluster: ProcessCluster): Promise<Result> => {
      const brokers = brokersOf(cluster);
      const { topic, partitions } = TAKEOVER_TOPIC;
      await prepareTopic(brokers, topic, partitions, 1);
      await produce(bench, brokers, topic, 2);
      const leader = await leaderOf(brokers, topic);
      return timeTakeover(brokers, TAKEOVER_TOPIC, leader, () =>
        fault(cluster.hubs[brokers.indexOf(leader)]!, cluster),
      );
    };
    return {
      runners: { hub: () => withHubs(measure, { isSharedVolume: true, isProxied }) },
      close: async () => {},
    };
  },
});

async function withHubs(
  measure: (cluster: ProcessCluster) => Promise<Result>,
  options?: ClusterOptions,
): Promise<Result> {
  const cluster = await ProcessCluster.start(options);
  try {
    return await measure(cluster);
  } finally {
    await cluster.stop();
  }
}

async function killWithControllerAndEtcdLeader(cluster: ProcessCluster): Promise<Result> {
  const brokers = brokersOf(cluster);
  const controller = await cluster.controller();
  const etcdLeader = await cluster.etcd.leader();
  for (let index = 0; ; index++) {
    const topic = `failover-${index}`;
    await prepareTopic(brokers, topic, 1);
    if ((await leaderOf(brokers, topic)).nodeId !== controller.nodeId) continue;
    return timeFailover(brokers, topic, 1, (leader) =>
      Promise.all([etcdLeader.process.stop(), leader.stop()]),
    );
  }
}

async function produce(bench: Bench, brokers: Brokers, topic: string, seconds = 3): Promise<Result> {
  const args = `--size 100 --batch 100 --connections 4 --seconds ${seconds}`.split(' ');
  const loadRun = { broker: await leaderOf(brokers, topic), topic, records: 1e9 };
  return {
    ...(await bench.generators.run({ generator: 'kafka-load', args }, loadRun)),
    peakResidentMiB: peakOf(brokers),
  };
}

/** Produces to three topics at once. They are replaced at intervals so that the disk does not fill. */
async function saturate(bench: Bench, cluster: ProcessCluster): Promise<Result> {
  const brokers = brokersOf(cluster);
  const totalSeconds = Math.ceil(SATURATION_SECONDS * bench.scale);
  const stepSeconds = Math.min(SATURATION_STEP_SECONDS, Math.ceil(totalSeconds / 2));
  let records = 0;
  let seconds = 0;
  for (; seconds < totalSeconds; seconds += stepSeconds) {
    const topics = brokers.map(({ nodeId }) => `load-${seconds}-${nodeId}`);
    for (const topic of topics) await prepareTopic(brokers, topic, 1);
    const results = await Promise.all(topics.map((topic) => produce(bench, brokers, topic, stepSeconds)));
    for (const result of results) records += result.records!;
    for (const topic of topics) await cluster.hubs[0]!.request('DELETE', `/api/v1/topics/${topic}`);
  }
  let evictions = 0;
  for (const hub of cluster.hubs) {
    const { log } = hub.process;
    ok(log.includes('"node-registered"'), 'the log has no membership events');
    evictions += log.split('"registration-lost"').length - 1;
  }
  return { recordsPerSecond: records / seconds, evictions, peakResidentMiB: peakOf(brokers) };
}

/** Takes ten restore points a second under load. Reports the bound of the histogram bucket that holds the p99. */
async function timeBackupPauses(bench: Bench, cluster: ProcessCluster): Promise<Result> {
  const brokers = brokersOf(cluster);
  await prepareTopic(brokers, 'paused', 30);
  const untilMs = performance.now() + 20_000 * bench.scale;
  const write = async () => {
    while (performance.now() < untilMs) await writeEveryPartition(brokers, 'paused', 30);
  };
  await Promise.all([write(), write(), write(), write()]);
  const bounds = cluster.hubs.map(async (hub) => {
    const metrics = await hub.requestText('GET', '/metrics');
    const buckets = [
      ...metrics.matchAll(/^polylog_cluster_backup_pause_seconds_bucket\{le="(.+)"\} (\d+)$/gm),
    ];
    const total = Number(buckets.at(-1)?.[2]);
    ok(total > 0, `node ${hub.nodeId} has not paused`);
    return (
      1000 *
      Number(buckets.find(([, , count]) => Number(count) >= 0.99 * total)![1]!.replace('Inf', 'Infinity'))
    );
  });
  return { p99Ms: Math.max(...(await Promise.all(bounds))) };
}

export const clusterScenarios: readonly Probe[] = [
  {
    name: 'pause of appends for a restore point',
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: 100 }],
    isOnce: true,
    async open(bench) {
      const toml = `[backup]\nurl = "file://${bench.directory}"\ninterval = "100ms"\n`;
      const hub = () => withHubs((cluster) => timeBackupPauses(bench, cluster), { toml });
      return { runners: { hub }, close: async () => {} };
    },
  },
  failover('acknowledgements resume after the leader is killed', 1, kill, 1500),
  failover('acknowledgements resume after the leader is paused', 1, pause, 3000),
  {
    name: "acknowledgements resume after the leader, the controller and etcd's leader die",
    metric: 'ms',
    skipsWarmUp: true,
    targets: [{ metric: 'ms', atMost: 5000 }],
    open: async () => ({
      runners: { hub: () => withHubs(killWithControllerAndEtcdLeader) },
      close: async () => {},
    }),
  },
  failover('1,000 partitions acknowledge again after a node is killed', 1000, kill, 3000),
  takeover('is killed', (hub) => hub.stop()),
  takeover('is paused', (hub) => hub.process.pause()),
  takeover('gets SIGTERM', (hub) => hub.stop('SIGTERM')),
  // The node serves until its lease of 3 s expires, and only then does the takeover begin.
  takeover('loses etcd', ({ nodeId }, { links }) => links.separate(nodeId, ['etcd']), {
    isProxied: true,
    movedMsMax: 6000,
  }),
  {
    name: 'produce 100 B × 100 with three replicas',
    metric: 'recordsPerSecond',
    targets: [{ against: 'one replica', metric: 'recordsPerSecond', atLeast: 0.6 }, MEMORY_TARGET],
    async open(bench) {
      const warmUp = async (brokers: Brokers, topic: string, replicas: number): Promise<void> => {
        await prepareTopic(brokers, topic, 1, replicas);
        const seconds = brokers[0]!.name === KAFKA ? KAFKA_WARM_UP_SECONDS : HUB_WARM_UP_SECONDS;
        await produce(bench, brokers, topic, Math.ceil(seconds * bench.scale));
      };
      const peers = await measureKafka(bench, async (brokers) => {
        await warmUp(brokers, 'three', 3);
        return produce(bench, brokers, 'three');
      });
      const cluster = await ProcessCluster.start();
      const brokers = brokersOf(cluster);
      try {
        await warmUp(brokers, 'three', 3);
        if (bench.hasBaselines) await warmUp(brokers, 'one', 1);
      } catch (error) {
        await cluster.stop();
        throw error;
      }
      const runners = {
        hub: () => produce(bench, brokers, 'three'),
        'one replica': () => produce(bench, brokers, 'one'),
        ...peers,
      };
      return { runners, close: () => cluster.stop() };
    },
  },
  {
    name: 'ten minutes of saturating load',
    metric: 'evictions',
    targets: [{ metric: 'evictions', atMost: 0 }, MEMORY_TARGET],
    isOnce: true,
    isLong: true,
    open: async (bench) => ({
      runners: { hub: () => withHubs((cluster) => saturate(bench, cluster)) },
      close: async () => {},
    }),
  },
];
