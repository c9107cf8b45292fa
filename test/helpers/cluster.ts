// Runs a cluster in the test process: real stores, front ends and admin APIs over the in-memory etcd and peer network.
import './preload.ts';
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { FEATURE_LEVEL } from '../../protocols/cluster/feature-level.ts';
import { startAdmin } from '../../src/admin/start-admin.ts';
import { startBroker } from '../../src/broker.ts';
import { initializeCluster, type MemberConfig } from '../../src/cluster/metadata/initialize.ts';
import { readConfig } from '../../src/config/load.ts';
import { SYSTEM_RANDOM } from '../../src/hub/clock.ts';
import { connectMetadata } from '../../src/lifecycle/cluster-member.ts';
import type { Clock } from '../../storage/index.ts';
import { seededRandom } from './faulty-file-system.ts';
import { recordingLogger, type TestHub } from './hub.ts';
import { MemoryEtcd, type MemoryEtcdClient } from './memory-etcd.ts';
import { MemoryNetwork } from './memory-network.ts';
import { StallFreeClock } from './stall-free-clock.ts';

export interface TestNode extends TestHub {
  readonly nodeId: number;
  readonly etcd: MemoryEtcdClient;
}

export interface ClusterOptions {
  /** Default 3. Node IDs start at 1. */
  readonly nodes?: number;
  /** Appended to each node's file. Leading keys belong to the Kafka listener. */
  readonly toml?: string;
  /** Overrides, as for `--set`. */
  readonly settings?: readonly string[];
  /** Shared by the nodes, etcd and the network. Defaults to a {@link StallFreeClock}. */
  readonly clock?: Clock;
}

/** Selects the shared-volume mode. */
export const SHARED_VOLUME_SETTINGS = ['cluster.mode=shared-volume', 'cluster.shared_dir=volume'];

/** The etcd and peer addresses are never used. */
const MEMBER_TOML = `
[cluster]
name = "test"
etcd.endpoints = ["127.0.0.1:1"]

[[listener]]
name = "peer"
protocol = "peer"
bind = "127.0.0.1:0"
anonymous = true

[[listener]]
name = "http"
protocol = "http"
bind = "127.0.0.1:0"
anonymous = true

[[listener]]
name = "kafka"
protocol = "kafka"
bind = "127.0.0.1:0"
`;

export function memberConfig(
  directory: string,
  nodeId: number,
  { toml = '', settings = [] }: ClusterOptions = {},
): MemberConfig {
  const { config, issues } = readConfig(MEMBER_TOML + toml, {
    file: 'test.toml',
    environment: {},
    settings: [
      `server.node_id=${nodeId}`,
      `server.data_dir=node-${nodeId}`,
      'topics.state_partitions=3',
      'kafka.group_initial_rebalance_delay=0s',
      ...settings,
    ],
    workingDirectory: directory,
  });
  if (config === undefined)
    throw new Error(issues.map(({ key, message }) => `${key}: ${message}`).join('\n'));
  return config.broker as MemberConfig;
}

/** Resolves when all nodes run, every replica is in sync, and the preferred leaders serve. */
export async function startCluster(options: ClusterOptions = {}): Promise<TestCluster> {
  const cluster = new TestCluster(await mkdtemp(join(tmpdir(), 'polylog-cluster-')), options);
  const config = cluster.configOf(1);
  if (config.cluster.sharedDirectory) await mkdir(config.cluster.sharedDirectory, { recursive: true });
  const metadata = await connectMetadata(
    config.cluster,
    { clock: cluster.clock, log: recordingLogger([]) },
    cluster.etcd.connect(),
  );
  await initializeCluster(metadata, config, SYSTEM_RANDOM).finally(() => metadata.close());
  await Promise.all(Array.from({ length: options.nodes ?? 3 }, (_, index) => cluster.start(index + 1)));
  await cluster.settled();
  if (cluster.nodes.length > 0) await cluster.electPreferred();
  return cluster;
}

export class TestCluster {
  readonly clock: Clock;
  readonly etcd: MemoryEtcd;
  readonly network: MemoryNetwork;
  readonly directory: string;
  readonly #options: ClusterOptions;
  readonly #running = new Map<number, TestNode>();
  readonly #stopping = new Map<number, Promise<void>>();

  constructor(directory: string, options: ClusterOptions) {
    this.clock = options.clock ?? new StallFreeClock();
    this.etcd = new MemoryEtcd({ clock: this.clock, random: seededRandom(1) });
    this.network = new MemoryNetwork({ clock: this.clock, random: seededRandom(1) });
    this.directory = directory;
    this.#options = options;
  }

  /** The running nodes. */
  get nodes(): TestNode[] {
    return [...this.#running.values()].sort((a, b) => a.nodeId - b.nodeId);
  }

  node(nodeId: number): TestNode {
    const node = this.#running.get(nodeId);
    if (node === undefined) throw new Error(`node ${nodeId} is not running`);
    return node;
  }

  leaderOf(topic: string, partition = 0): TestNode {
    return this.node(this.nodes[0]!.broker.hub.cluster.leaderOf(topic, partition));
  }

  configOf(nodeId: number, options: ClusterOptions = {}): MemberConfig {
    return memberConfig(this.directory, nodeId, { ...this.#options, ...options });
  }

  /** Starts or restarts a node, on new client ports. */
  async start(nodeId: number, config = this.configOf(nodeId), clock = this.clock): Promise<TestNode> {
    await this.#stopping.get(nodeId);
    const logged: string[] = [];
    const log = recordingLogger(logged);
    const etcd = this.etcd.connect();
    const broker = await startBroker(config, log, {
      clock,
      cluster: { etcd, transport: this.network.transport(nodeId) },
      startAdmin: (target, listeners) => startAdmin({ target, listeners, version: 'test', log }),
    });
    const portOf = (name: string) =>
      broker.listeners().find((listener) => listener.name === name)?.port ?? -1;
    const node: TestNode = {
      nodeId,
      etcd,
      broker,
      logged,
      kafkaPort: portOf('kafka'),
      mqttPort: portOf('mqtt'),
      adminPort: portOf('http'),
      adminUrl: `http://127.0.0.1:${portOf('http')}`,
      stop: () => {
        this.#running.delete(nodeId);
        this.#stopping.set(nodeId, broker.stop());
        return broker.stop();
      },
    };
    this.#running.set(nodeId, node);
    return node;
  }

  /** To etcd and its peers the node crashes. It then shuts down in the background, so its files are closed cleanly. */
  kill(nodeId: number): void {
    const node = this.node(nodeId);
    node.etcd.close();
    this.network.crash(nodeId);
    void node.stop();
  }

  /** Ends a running node's broker epoch. It registers again by itself. */
  evict(nodeId: number): void {
    const [, entry] = [...this.etcd.entries].find(([key]) => key.endsWith(`/live/${nodeId}`))!;
    this.etcd.revokeLease(entry.leaseId!);
  }

  /** Sets the previous level, which an upgraded cluster has until `polylog cluster upgrade`. */
  async lowerFeatureLevel(): Promise<void> {
    const [key, entry] = [...this.etcd.entries].find(([key]) => /^\/polylog\/[^/]+\/cluster$/.test(key))!;
    const value = JSON.stringify({ ...JSON.parse(entry.value!), featureLevel: FEATURE_LEVEL - 1 });
    this.etcd.transact({ compare: [], put: [{ key, value }], delete: [], leaseId: undefined });
    await this.settled();
  }

  /** Waits until exactly the running nodes are live and in sync, and each of their partitions has a serving leader. */
  async settled(): Promise<void> {
    await Promise.all(this.nodes.map(({ broker }) => broker.hub.cluster.sync()));
    await this.#awaitNone((node) => [...this.#problemsOf(node)]);
  }

  /**
   * Elects the preferred leaders and waits until they have loaded their state. The first leaders depend on the order in
   * which the nodes registered, and the controller would otherwise replace them 30 s into a test.
   */
  async electPreferred(): Promise<void> {
    const { cluster, topics } = this.nodes[0]!.broker.hub;
    await cluster.multiNode!.operations.electPreferred(topics.list().flatMap(({ partitions }) => partitions));
    await this.settled();
    await this.#awaitNone(({ nodeId, broker }) =>
      broker.hub.isLoadingState?.() ? [`node ${nodeId} is loading its state`] : [],
    );
  }

  async stop(): Promise<void> {
    await Promise.all([...this.#stopping.values(), ...this.nodes.map((node) => node.stop())]);
    if (this.clock instanceof StallFreeClock) this.clock.stop();
    await rm(this.directory, { recursive: true, force: true });
  }

  async #awaitNone(problemsOf: (node: TestNode) => string[]): Promise<void> {
    for (const deadlineMs = performance.now() + 15_000; ; await setTimeout(10)) {
      const problems = this.nodes.flatMap(problemsOf);
      if (problems.length === 0) return;
      if (performance.now() > deadlineMs) throw new Error(problems.join('\n'));
    }
  }

  *#problemsOf({ nodeId, broker }: TestNode): Generator<string> {
    const { cluster, topics } = broker.hub;
    const isShared = this.#options.settings?.includes(SHARED_VOLUME_SETTINGS[0]!);
    yield* broker.ready();
    if (cluster.nodes().length !== this.#running.size)
      yield `node ${nodeId} sees ${cluster.nodes().length} nodes`;
    for (const { name, internal, partitions } of topics.list()) {
      for (const { partition, isLeader } of partitions) {
        const replicas = cluster.replicasOf(name, partition);
        const running = replicas.filter((id) => this.#running.has(id)).sort();
        const isr = cluster.inSyncReplicasOf(name, partition).toSorted();
        const leader = cluster.leaderOf(name, partition);
        const isGrowing = !isShared && internal && replicas.length < Math.min(3, this.#running.size);
        const isServed = running.includes(leader) && isLeader === (leader === nodeId);
        if ((isShared || running.length > 0) && (isGrowing || !isServed || isr.join() !== running.join()))
          yield `node ${nodeId}: ${name}-${partition} has leader ${leader}, ISR ${isr} and replicas ${replicas}`;
      }
    }
  }
}
