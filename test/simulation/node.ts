// One simulated machine: its disk, and the process that runs the real store, cluster code, hub and front ends.
import type { KafkaContext } from '../../protocols/kafka/api.ts';
import { KafkaFrontEnd, openKafkaContext } from '../../protocols/kafka/front-end.ts';
import { createMqttFrontEnd, type MqttFrontEnd } from '../../protocols/mqtt/front-end.ts';
import { openClusterStore } from '../../src/cluster/etcd/etcd-store.ts';
import { readClusterId } from '../../src/cluster/metadata/initialize.ts';
import { type ClusterNode, openClusterNode } from '../../src/cluster/node.ts';
import { type LogStore, loadGuardedClock, openLogStore } from '../../storage/index.ts';
import { SharedVolume } from '../../storage/volume/index.ts';
import { type CrashMode, FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import type { MemoryEtcdClient } from '../helpers/memory-etcd.ts';
import { MemoryIndex } from '../helpers/store-fixture.ts';
import { BASE_CONFIG, CLUSTER_NAME, SKEW_MAX_MS } from './config.ts';
import { observeDeletions } from './deletions.ts';
import { Actor } from './scheduler.ts';
import { Mount, VOLUME_DIRECTORY } from './volume.ts';
import type { World } from './world.ts';

const RESTART_DELAY_MS = 700;
const STOP_TIMEOUT_MS = 4_500;

export interface NodeProcess {
  readonly actor: Actor;
  readonly store: LogStore;
  readonly member: ClusterNode;
  readonly kafka: KafkaContext;
  mqtt?: MqttFrontEnd;
}

export class SimulatedNode {
  readonly id: number;
  files!: FaultyFileSystem;
  hasRestoredDisk = false;
  /** The longest time that a file operation takes. */
  diskDelayMs = 0.5;
  /** Set from the start of a process until it ends. */
  actor: Actor | undefined;
  etcd: MemoryEtcdClient | undefined;
  /** The process's access to its own disk, and to the shared volume. */
  disk: Mount | undefined;
  mount: Mount | undefined;
  /** Set while the process serves clients. */
  process: NodeProcess | undefined;
  readonly #world: World;
  #index!: MemoryIndex;
  #bootCount = 0;
  #clockErrorMs = 0;
  #servesMqtt = false;

  constructor(world: World, id: number) {
    this.#world = world;
    this.id = id;
    this.replaceDisk();
  }

  /** Starts a process unless one exists. A start that fails with a known error is repeated, as by a service manager. */
  start(): void {
    if (this.actor !== undefined) return;
    const world = this.#world;
    const actor = new Actor(world.scheduler);
    const etcd = world.etcd.connect(actor);
    actor.skewMs = this.#clockErrorMs + world.random.below(SKEW_MAX_MS);
    this.actor = actor;
    this.etcd = etcd;
    actor.setTimer(0, () =>
      this.#open(actor, etcd).catch((error: Error) => {
        if (!/^(Etcd|Cluster|Storage|Hub)Error$/.test(error.name)) return world.scheduler.fail(error);
        world.trace(`node ${this.id} did not start: ${error.message}`);
        this.kill();
        world.clock.setTimer(RESTART_DELAY_MS, () => this.start());
      }),
    );
  }

  kill(): void {
    this.actor?.kill();
    this.etcd?.close();
    this.#world.network.crash(this.id);
    this.files.kill();
    this.actor = undefined;
    this.process = undefined;
  }

  /** @param keep how much unsynced data survives */
  powerOff(keep: CrashMode): void {
    const { network, random } = this.#world;
    network.powerOff(this.id);
    this.kill();
    this.files.crash(keep, random.next);
    this.#index.crash(random.next);
    this.#bootCount++;
  }

  /** Sets the machine's wall clock wrong, for this process and later ones. 0 corrects it. */
  setClockError(errorMs: number): void {
    if (this.actor !== undefined) this.actor.skewMs += errorMs - this.#clockErrorMs;
    this.#clockErrorMs = errorMs;
  }

  /** The node must be stopped. */
  replaceDisk(files = new FaultyFileSystem(['/'])): void {
    const { random, clock } = this.#world;
    this.#index = new MemoryIndex();
    this.files = files;
    this.files.random = random.next;
    this.files.now = () => clock.now() + this.#clockErrorMs;
    this.files.hasSynchronousFiles = random.chance(0.7);
  }

  /** Returns the function that puts the disk back into its present state. The node must be stopped by then. */
  snapshotDisk(): () => void {
    const [image, rows, takenAtMs] = [this.files.image(), this.#index.rows(), this.files.now()];
    return () => {
      this.replaceDisk(FaultyFileSystem.of(image, takenAtMs));
      this.#index.restore(rows);
      this.hasRestoredDisk = true;
    };
  }

  /** Shuts down gracefully and starts again. */
  restart(): void {
    const { process } = this;
    if (process === undefined) return;
    const { actor, member, kafka, store } = process;
    const exit = (): void => {
      this.kill();
      this.start();
    };
    actor.setTimer(STOP_TIMEOUT_MS, exit);
    this.run(async () => {
      await member.handOver();
      if (this.process !== process) return;
      this.process = undefined;
      const frontEnd = new KafkaFrontEnd(kafka);
      await Promise.all([frontEnd.drain(), process.mqtt?.drain()]);
      await Promise.all([frontEnd.close(), process.mqtt?.close()]);
      await member.hub.queues.close();
      member.hub.schemas.close();
      await member.close();
      await member.context.metadata.close();
      await store
        .close()
        .catch((error: Error) => this.#world.trace(`node ${this.id} did not close: ${error.message}`));
      exit();
    });
  }

  /** Opens the MQTT front end in this process and all later ones. */
  serveMqtt(): void {
    this.#servesMqtt = true;
    this.run((process) => openMqtt(process, this.#world));
  }

  /** Starts retention and compaction. */
  maintain(): void {
    this.run(({ store }) => store.maintain());
  }

  /** Starts a task on the event loop of the serving process, if there is one, so that faults apply to it. */
  run(task: (process: NodeProcess) => Promise<unknown>): void {
    const { process } = this;
    process?.actor.setTimer(0, () => void task(process).catch(this.#world.scheduler.fail));
  }

  async #open(actor: Actor, etcd: MemoryEtcdClient): Promise<void> {
    const world = this.#world;
    const config = { ...world.config, nodeId: this.id };
    this.disk = new Mount(actor, () => world.random.between(0, this.diskDelayMs));
    this.mount = new Mount(actor, () => world.random.between(0, this.diskDelayMs));
    const fileSystem = observeDeletions(this.files, this.files.process(this.disk.schedule), (path, batches) =>
      world.onDeletion(this.id, path, batches),
    );
    const log = world.loggerOf(`node ${this.id}`);
    const clock = await loadGuardedClock({ clock: actor, directory: '/data', log, fileSystem });
    const environment = { clock, random: world.random, log };
    const metadata = await openClusterStore({ etcd, name: CLUSTER_NAME, ...environment });
    const volumeFiles = world.volume?.fileSystemOf(this.mount, world.scheduler.fail);
    const store = await openLogStore({
      volume: volumeFiles && new SharedVolume(VOLUME_DIRECTORY, environment.log, volumeFiles),
      directory: '/data',
      nodeId: this.id,
      clusterId: readClusterId(metadata, config.cluster),
      ...environment,
      fileSystem,
      index: this.#index,
      ...world.storeOptions,
    });
    const transport = world.network.transport(this.id, actor);
    const bootId = `boot-${this.#bootCount}`;
    const member = await openClusterNode({ config, store, metadata, transport, bootId, ...environment });
    await member.hub.queues.start();
    const kafka = await openKafkaContext(member.hub, {
      groupInitialRebalanceDelayMs: 0,
      groupConsumerSessionTimeoutMs: 300_000,
    });
    const process = { actor, store, member, kafka: { ...kafka, listeners: () => [] } };
    for (const extend of world.processHooks) await extend(process, this);
    if (this.#servesMqtt) await openMqtt(process, world);
    this.process = process;
  }
}

async function openMqtt(process: NodeProcess, { mqttOptions }: World): Promise<void> {
  const mqtt = createMqttFrontEnd(process.member.hub, {
    ...BASE_CONFIG.mqtt,
    sysIntervalMs: 0,
    ...mqttOptions,
  });
  await mqtt.start?.();
  process.mqtt = mqtt;
}
