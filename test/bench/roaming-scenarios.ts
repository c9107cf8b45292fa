// MQTT sessions that move between three hub processes. Requires etcd on the PATH.
import { equal, ok } from 'node:assert/strict';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import mqttPacket, { type Packet } from 'mqtt-packet';
import { Semaphore } from '../../storage/base/semaphore.ts';
import type { HubNode } from '../cluster/harness/hub-node.ts';
import { ProcessCluster } from '../cluster/harness/process-cluster.ts';
import type { Probe, ProbeRun } from './probe.ts';
import { cpuSecondsOf } from './process-usage.ts';
import type { Result } from './scenario.ts';
import { percentile } from './statistics.ts';

const CONCURRENT_CONNECTS = 1000;
const RECONNECT_DELAY_MS = 100;
const ATTEMPTS_MAX = 20;

/** A persistent MQTT 3.1.1 session with one request in progress at a time. */
class Device {
  readonly #clientId: string;
  #socket!: Socket;
  #onReply!: (reply?: Packet) => void;

  constructor(index: number) {
    this.#clientId = `device-${index}`;
  }

  /** Leaves the previous connection for the cluster to close. Returns the Session Present flag. */
  async connect(hub: HubNode): Promise<boolean> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const parser = mqttPacket.parser().on('packet', (packet) => this.#onReply(packet));
      const socket: Socket = connect({ host: '127.0.0.1', port: hub.port('mqtt'), noDelay: true })
        .on('data', (bytes) => parser.parse(bytes))
        .on('error', () => undefined)
        .on('close', () => socket === this.#socket && this.#onReply());
      this.#socket = socket;
      const reply = await this.#request({ cmd: 'connect', clientId: this.#clientId, clean: false });
      if (reply?.cmd === 'connack' && reply.returnCode === 0) return reply.sessionPresent;
      await sleep(RECONNECT_DELAY_MS);
    }
    throw new Error(`${this.#clientId} was refused ${ATTEMPTS_MAX} times`);
  }

  async subscribe(): Promise<void> {
    const subscriptions = [{ topic: `devices/${this.#clientId}/commands`, qos: 1 as const }];
    equal((await this.#request({ cmd: 'subscribe', messageId: 1, subscriptions }))?.cmd, 'suback');
  }

  /** Starts a QoS 2 publish and leaves it unreleased. */
  async publish(): Promise<void> {
    const message = { topic: `devices/${this.#clientId}`, payload: 'on', dup: false, retain: false };
    equal((await this.#request({ cmd: 'publish', qos: 2, messageId: 2, ...message }))?.cmd, 'pubrec');
  }

  async #request(packet: Packet): Promise<Packet | undefined> {
    if (this.#socket.destroyed) return undefined;
    this.#socket.write(mqttPacket.generate(packet));
    return new Promise((resolve) => {
      this.#onReply = resolve;
    });
  }
}

async function onCluster(measure: (hubs: readonly HubNode[]) => Promise<Result>): Promise<ProbeRun> {
  const listeners = { mqtt: { limits: { connect_rate: 0 } } };
  const cluster = await ProcessCluster.start({ etcdMembers: 1, listeners });
  const hub = async () => {
    await cluster.createTopic('devices', 6);
    return measure(cluster.hubs);
  };
  return { runners: { hub }, close: () => cluster.stop() };
}

async function measureTakeovers(hubs: readonly HubNode[], count: number): Promise<Result> {
  const device = new Device(0);
  await device.connect(hubs.at(-1)!);
  await device.subscribe();
  const cpuSeconds = cpuSecondsOf(hubs);
  const durationsMs = new Float64Array(count);
  for (let index = 0; index < count; index++) {
    const startMs = performance.now();
    ok(await device.connect(hubs[index % hubs.length]!));
    durationsMs[index] = performance.now() - startMs;
  }
  durationsMs.sort();
  const [p50Ms, p99Ms] = [percentile(durationsMs, 0.5), percentile(durationsMs, 0.99)];
  return { p50Ms, p99Ms, records: count, brokerCpuSeconds: cpuSecondsOf(hubs) - cpuSeconds };
}

async function measureResumption([lost, ...survivors]: readonly HubNode[], count: number): Promise<Result> {
  const devices = Array.from({ length: count }, (_, index) => new Device(index));
  const permits = new Semaphore(CONCURRENT_CONNECTS);
  const forAll = (action: (device: Device, index: number) => Promise<unknown>) =>
    Promise.all(devices.map((device, index) => permits.run(() => action(device, index))));
  await forAll((device) => device.connect(lost!).then(() => device.subscribe()));
  await forAll((device) => device.publish());
  const cpuSeconds = cpuSecondsOf(survivors);
  const startMs = performance.now();
  await lost!.stop('SIGKILL');
  await forAll(async (device, index) => ok(await device.connect(survivors[index % survivors.length]!)));
  return {
    ms: performance.now() - startMs,
    records: count,
    brokerCpuSeconds: cpuSecondsOf(survivors) - cpuSeconds,
  };
}

export const roamingScenarios: readonly Probe[] = [
  {
    name: 'session takeover between nodes',
    metric: 'p99Ms',
    targets: [{ metric: 'p99Ms', atMost: 50 }],
    isOnce: true,
    open: ({ scale }) => onCluster((hubs) => measureTakeovers(hubs, Math.ceil(1000 * scale))),
  },
  {
    name: '10,000 sessions with a QoS 2 publish in flight resume after a node is killed',
    metric: 'ms',
    targets: [{ metric: 'ms', atMost: 10_000 }],
    isOnce: true,
    open: ({ scale }) => onCluster((hubs) => measureResumption(hubs, Math.ceil(10_000 * scale))),
  },
];
