// Peers are the other brokers that the benchmarks compare with the hub.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child, isInstalled } from '../helpers/child.ts';
import { startHubProcess } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { prepareKafkaBroker, startKafkaBroker } from '../interop/kafka-broker.ts';

export interface Broker {
  readonly name: string;
  readonly kafkaPort?: number;
  readonly mqttPort?: number;
  /** Used to read CPU time and memory. */
  readonly pid: number;
  stop(): Promise<void>;
}

export interface Peer {
  readonly name: string;
  /** Returns the reason why the peer is unavailable, or undefined. */
  missing(): Promise<string | undefined>;
  start(directory: string): Promise<Broker>;
}

export async function startHub(directory: string, toml = ''): Promise<Broker> {
  const { kafkaPort, mqttPort, pid, stop } = await startHubProcess(directory, toml);
  return { name: 'hub', kafkaPort, mqttPort, pid, stop: async () => void (await stop()) };
}

/** Single-node Apache Kafka 4.4 with the JVM options of its start script. */
function kafka(name: string, settings: Readonly<Record<string, string | number>>): Peer {
  return {
    name,
    missing: prepareKafkaBroker,
    async start() {
      const { port, pid, stop } = await startKafkaBroker(settings, JVM_OPTIONS);
      return { name, kafkaPort: port, pid, stop };
    },
  };
}

/** Long enough for a whole suite. */
const TIMEOUT_MS = 3_600_000;

export const jvmOptions = (heapMiB: number) => [
  `-Xms${heapMiB}m`,
  `-Xmx${heapMiB}m`,
  '-XX:+UseG1GC',
  '-XX:MaxGCPauseMillis=20',
];

/** The options of Kafka's own start script. */
export const JVM_OPTIONS = jvmOptions(1024);

/** Mosquitto without persistence. Its queues are unbounded so that it drops no messages. */
const mosquitto: Peer = {
  name: 'mosquitto',
  async missing() {
    return (await isInstalled('mosquitto')) ? undefined : 'mosquitto is not installed';
  },
  async start(directory) {
    const port = await freePort();
    const folder = join(directory, 'mosquitto');
    mkdirSync(folder, { recursive: true });
    const lines = [
      `listener ${port} 127.0.0.1`,
      'allow_anonymous true',
      'persistence false',
      'connection_messages false',
      'set_tcp_nodelay true',
      'max_queued_messages 0',
      'max_inflight_messages 0',
    ];
    writeFileSync(join(folder, 'mosquitto.conf'), `${lines.join('\n')}\n`);
    const child = new Child('mosquitto', ['-c', join(folder, 'mosquitto.conf')], { timeoutMs: TIMEOUT_MS });
    await child.waitFor(/running/);
    return { name: 'mosquitto', mqttPort: port, pid: child.pid, stop: () => kill(child) };
  },
};

const PEERS: readonly Peer[] = [
  // Flushes each batch before acknowledging it, like the hub.
  kafka('kafka', { 'log.flush.interval.messages': 1 }),
  kafka('kafka-page-cache', {}),
  mosquitto,
];

/** The peers selected for a run. Names match by prefix: `kafka` also selects `kafka-page-cache`. */
export class Peers {
  readonly #requested: readonly string[];
  readonly #report: (text: string) => void;
  readonly #problems = new Map<string, Promise<string | undefined>>();

  /** @param requested peer names; an empty list selects all available peers, and `none` selects none */
  constructor(requested: readonly string[], report: (text: string) => void) {
    this.#requested = requested;
    this.#report = report;
    for (const name of requested) {
      if (name !== 'none' && !PEERS.some((peer) => matchesName(peer, name))) report(`unknown peer "${name}"`);
    }
  }

  named(names: readonly string[]): Promise<Peer[]> {
    return this.#available(({ name }) => names.includes(name));
  }

  /** Reports each unavailable peer once. */
  async #available(isWanted: (peer: Peer) => boolean): Promise<Peer[]> {
    const available: Peer[] = [];
    for (const peer of PEERS.filter(isWanted)) {
      if (this.#requested.length > 0 && !this.#requested.some((name) => matchesName(peer, name))) continue;
      const known = this.#problems.get(peer.name);
      const problem = known ?? peer.missing();
      this.#problems.set(peer.name, problem);
      const missing = await problem;
      if (missing === undefined) available.push(peer);
      else if (known === undefined) this.#report(`skipping ${peer.name}: ${missing}`);
    }
    return available;
  }
}

function matchesName({ name }: Peer, given: string): boolean {
  return name === given || name.startsWith(`${given}-`);
}

async function kill(child: Child): Promise<void> {
  // These peers have no state to save, and mosquitto ignores a SIGTERM just after start-up.
  child.kill('SIGKILL');
  await child.finished;
}
