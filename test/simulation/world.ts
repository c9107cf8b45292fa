// The simulated cluster: nodes, etcd, the network, and the trace of what happened.
import type { Logger, Partition } from '../../protocols/port/index.ts';
import { openClusterStore } from '../../src/cluster/etcd/etcd-store.ts';
import { initializeCluster } from '../../src/cluster/metadata/initialize.ts';
import { liveKey, type PartitionRecord, partitionKey } from '../../src/cluster/metadata/records.ts';
import type { LogStoreOptions } from '../../storage/store-options.ts';
import { MemoryEtcd } from '../helpers/memory-etcd.ts';
import { MemoryNetwork } from '../helpers/memory-network.ts';
import { BASE_CONFIG, CLUSTER_NAME, KEY_PREFIX } from './config.ts';
import { DeletionModel } from './deletion-model.ts';
import type { TopicPartition } from './kafka-client.ts';
import { type NodeProcess, SimulatedNode } from './node.ts';
import { SeededRandom } from './random.ts';
import { Scheduler } from './scheduler.ts';
import { SimulatedVolume, VOLUME_DIRECTORY } from './volume.ts';

const WAIT_MAX_MS = 60_000;
export const DISK_RESERVE_BYTES = 1024 * 1024;

export class World {
  readonly scheduler = new Scheduler();
  readonly clock = this.scheduler.environment;
  readonly random: SeededRandom;
  readonly etcd: MemoryEtcd;
  readonly network: MemoryNetwork;
  readonly nodes: SimulatedNode[];
  readonly traceLines: string[] = [];
  /** The current partition records in etcd, by key. */
  readonly records = new Map<string, PartitionRecord>();
  readonly recordObservers = new Set<
    (key: string, record: PartitionRecord, before?: PartitionRecord) => void
  >();
  /** Run in every starting process, before it serves. */
  readonly processHooks: ((process: NodeProcess, node: SimulatedNode) => void | Promise<void>)[] = [];
  /** Applies to the MQTT front ends that open later. */
  mqttOptions: { readonly retainedCacheBytesMax?: number } = {};
  /** Any other event that is logged as an error fails the history. */
  readonly expectedErrors = new Set(['transaction-not-ended']);
  config = BASE_CONFIG;
  /** Set in the shared-volume mode. */
  volume: SimulatedVolume | undefined;
  storeOptions: Partial<LogStoreOptions>;
  /** The probability that a client loses a response. */
  clientReplyLoss = 0;
  /** Two acknowledged copies survive the loss of one disk, but not of two. */
  hasLostDisk = false;
  /** Whether a fault has removed or changed bytes on a disk that stays in use. */
  hasDamage = false;
  hasFilledDisk = false;
  readonly deletions = new DeletionModel();
  /** The functions that end the random faults in effect. */
  readonly activeFaults = new Set<() => void>();
  /** No random fault starts after this time. */
  lastFaultAtMs = Number.POSITIVE_INFINITY;
  /** Called when a node has removed batches from a file. */
  onDeletion: (nodeId: number, path: string, batches: readonly Buffer[]) => void = () => {};
  readonly #backoffs: (() => void)[] = [];

  constructor(seed: number) {
    const random = new SeededRandom(seed);
    this.random = random;
    const links = () => ({ clock: this.clock, random: random.next, delayMaxMs: random.pick([1, 2, 8]) });
    this.etcd = new MemoryEtcd(links());
    this.network = new MemoryNetwork(links());
    this.nodes = [1, 2, 3].map((id) => new SimulatedNode(this, id));
    this.storeOptions = {
      checkIntervalMs: 0,
      diskReserveBytes: DISK_RESERVE_BYTES,
      tailCacheBytes: random.pick([64, 1024]) * 1024,
      compactionMapBytes: 4096,
      indexIntervalBytes: 256,
      checkpointBytes: random.pick([512, 1 << 20]),
      journalBytes: random.pick([0, 8192]),
      journalPartitionsMin: random.pick([1, 2]),
      scrubIntervalMs: seed % 4 === 0 ? 2_000 : 0,
    };
    this.etcd.observers.add((events) => {
      for (const { key, value } of events) this.#onEtcdChange(key.slice(KEY_PREFIX.length), value);
    });
  }

  /** Call before {@link start}. */
  useSharedVolume(): void {
    this.volume = new SimulatedVolume(this.random, () => this.clock.now());
    const cluster = {
      ...this.config.cluster,
      mode: 'shared-volume',
      sharedDirectory: VOLUME_DIRECTORY,
    } as const;
    this.config = { ...this.config, cluster };
    // Short enough for a hung or slow volume to trip the watchdog within a history.
    this.storeOptions = { ...this.storeOptions, flushTimeoutMs: this.random.pick([1_500, 30_000]) };
    this.expectedErrors.add('log.failed');
  }

  /** Applies to the processes that start later. Blocks this small are compressed on the calling thread, which keeps runs repeatable. */
  useCompression(): void {
    const sizes = { compressionBlockBytes: 512, compressionSegmentBytesMin: 1 };
    this.storeOptions = { ...this.storeOptions, compression: 'zstd', ...sizes };
  }

  /** Initializes the cluster and starts all nodes. */
  async start(): Promise<void> {
    const log = this.loggerOf('init');
    const metadata = await openClusterStore({
      etcd: this.etcd.connect(),
      name: CLUSTER_NAME,
      clock: this.clock,
      log,
    });
    await initializeCluster(metadata, this.config, this.random);
    await metadata.close();
    for (const node of this.nodes) node.start();
    await this.recovered();
  }

  node(nodeId: number): SimulatedNode {
    return this.nodes[nodeId - 1]!;
  }

  trace(message: string): void {
    this.traceLines.push(`${Math.round(this.scheduler.nowMs)} ${message}`);
  }

  loggerOf(source: string): Logger {
    const format = (event: string, fields = {}): string =>
      `${source} ${event} ${JSON.stringify(fields, (_key, value) => (value instanceof Error ? value.message : value))}`;
    const write = (event: string, fields?: object): void => this.trace(format(event, fields));
    const error = (event: string, fields?: { error?: unknown }): void => {
      write(event, fields);
      if (!this.expectedErrors.has(event))
        this.scheduler.fail(new Error(format(event, fields), { cause: fields?.error }));
    };
    return { debug: () => {}, info: write, warn: write, error };
  }

  brokerEpochOf(nodeId: number): number | undefined {
    return this.etcd.entries.get(KEY_PREFIX + liveKey(nodeId))?.revision;
  }

  recordOf({ topic, partition }: TopicPartition): PartitionRecord {
    const { topicId } = JSON.parse(this.etcd.entries.get(`${KEY_PREFIX}topic/${topic}`)!.value!);
    return this.records.get(partitionKey(topicId, partition))!;
  }

  /** The partition's copies on the serving nodes, by node ID. */
  replicasOf(source: TopicPartition): Map<number, Partition> {
    // A deletion that timed out can reach etcd at any time, and before the nodes learn of it.
    if (this.etcd.entries.get(`${KEY_PREFIX}topic/${source.topic}`)?.value === undefined) return new Map();
    return new Map(
      this.recordOf(source).replicas.flatMap((id) => {
        const replica = this.node(id).process?.member.hub.topics.partition(source.topic, source.partition);
        return replica === undefined ? [] : [[id, replica] as const];
      }),
    );
  }

  /** Ends a node's registration, as its peers do when they suspect it. */
  evict(nodeId: number): void {
    const isController = this.etcd.entries.get(`${KEY_PREFIX}controller`)?.value === `${nodeId}`;
    const keys = [liveKey(nodeId), ...(isController ? ['controller'] : [])].map((key) => KEY_PREFIX + key);
    this.etcd.transact({ compare: [], put: [], delete: keys, leaseId: undefined });
  }

  /** Waits before a client's retry, at most until {@link endBackoffs}. */
  backOff(delayMs: number): Promise<void> {
    return new Promise((resolve) => {
      this.#backoffs.push(resolve);
      this.clock.setTimer(delayMs, resolve);
    });
  }

  endBackoffs(): void {
    for (const resolve of this.#backoffs.splice(0)) resolve();
  }

  /** Polls a condition, and fails after a minute of virtual time. */
  async until(description: string | (() => string), condition: () => boolean): Promise<void> {
    for (let waitedMs = 0; !condition();) {
      if (waitedMs > WAIT_MAX_MS)
        throw new Error(
          `timed out waiting until ${typeof description === 'string' ? description : description()}`,
        );
      const delayMs = Math.min(5 + waitedMs / 4, 200);
      await this.clock.sleep(delayMs);
      waitedMs += delayMs;
    }
  }

  /** Fails unless the work finishes within a minute of virtual time. */
  async finish<Result>(description: string, work: Promise<Result>): Promise<Result> {
    const timer = this.clock.setTimer(WAIT_MAX_MS + 1_000, () =>
      this.scheduler.fail(new Error(`${description} did not finish`)),
    );
    return work.finally(() => timer.cancel());
  }

  /** Waits until every partition has a leader and a full ISR, and every replica has committed the whole log. */
  recovered(): Promise<void> {
    return this.until(
      () => `the cluster recovers: ${this.#findProblem()}`,
      () => this.#findProblem() === undefined,
    );
  }

  #findProblem(): string | undefined {
    for (const { id, process } of this.nodes) {
      if (process?.member.brokerEpoch === undefined) return `node ${id} is not serving`;
      if (process.member.context.metadata.cachedRevision < this.etcd.revision)
        return `node ${id} has old metadata`;
    }
    for (const source of this.node(1)
      .process!.member.hub.topics.list()
      .flatMap(({ partitions }) => partitions)) {
      const { leader: leaderId, isr, replicas, adding, removing, unverified } = this.recordOf(source);
      if (unverified !== undefined) return `${source.name} has an unverified replica`;
      const copies = this.replicasOf(source);
      const leader = copies.get(leaderId);
      if (!leader?.isLeader) return `${source.name} has no leader`;
      const isChanging = adding.length + removing.length > 0;
      if (isr.length < replicas.length || isChanging) return `${source.name} has the ISR ${isr}`;
      for (const [id, { highWatermark, logEndOffset }] of copies)
        if (highWatermark !== leader.logEndOffset || logEndOffset !== highWatermark)
          return `${source.name} on node ${id} has committed ${highWatermark} of ${leader.logEndOffset}`;
    }
    return undefined;
  }

  #onEtcdChange(key: string, value: string | undefined): void {
    this.trace(`etcd ${this.etcd.revision} ${key} ${value ?? 'deleted'}`);
    if (!key.startsWith('partition/')) return;
    if (value === undefined) {
      this.records.delete(key);
      return;
    }
    const before = this.records.get(key);
    const record: PartitionRecord = JSON.parse(value);
    this.records.set(key, record);
    for (const observe of this.recordObservers) observe(key, record, before);
  }
}
