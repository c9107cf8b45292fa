import { ProcessCluster } from '../cluster/harness/process-cluster.ts';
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

const KAFKA = 'kafka-page-cache';
/** 300 MB. */
const MEMORY_TARGET: PerformanceTarget = { metric: 'peakResidentMiB', atMost: 286 };
const HUB_WARM_UP_SECONDS = 10;
/** Three JVMs that share a machine compile slowly. */
const KAFKA_WARM_UP_SECONDS = 60;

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

async function withHubs(measure: (cluster: ProcessCluster) => Promise<Result>): Promise<Result> {
  const cluster = await ProcessCluster.start();
  try {
    return await measure(cluster);
  } finally {
    await cluster.stop();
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

export const clusterScenarios: readonly Probe[] = [
  failover('acknowledgements resume after the leader is killed', 1, kill, 1500),
  failover('acknowledgements resume after the leader is paused', 1, pause, 3000),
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
        await warmUp(brokers, 'one', 1);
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
];
