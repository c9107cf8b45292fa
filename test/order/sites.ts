// One node or three, with the shipped settings, behind one interface. Nodes are numbered from 0.
import { ok } from 'node:assert/strict';
import { appendFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel, Partitioners, type Producer, type ProducerConfig } from 'kafkajs';
import { LONG_LEASES, ProcessCluster } from '../cluster/harness/process-cluster.ts';
import { run } from '../helpers/child.ts';
import { startCluster } from '../helpers/cluster.ts';
import {
  hubConfigText,
  OWN_PROGRAM,
  startConfiguredHub,
  temporaryDirectory,
} from '../helpers/hub-process.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { until } from '../helpers/wait.ts';
import { Client } from './client.ts';

const PROGRAM = process.env['POLYLOG_ORDER_PROGRAM'] ?? OWN_PROGRAM;

export type Signal = 'SIGKILL' | 'SIGTERM';

interface Nodes {
  ports(protocol: 'mqtt' | 'kafka' | 'http'): number[];
  /** Stops a node, and returns its data directory. */
  stop(node: number, signal: Signal): Promise<string>;
  /** Starts the node again, and waits until all partitions are in sync. */
  start(node: number, program?: string): Promise<void>;
  dataDirectories(): string[];
  /** Appends to every node's configuration, and reloads it. */
  configure(toml: string): Promise<void>;
  /** Holds the bytes from one node to another, until the returned function is called. */
  block?(from: number, to: number): () => void;
  /** Delays the bytes between the nodes. */
  delay?(delayMsOf: (from: number, to: number) => number): void;
  close(): Promise<void>;
}

export class Site {
  readonly nodes: Nodes;
  readonly size: number;
  readonly #cleanups: (() => unknown)[] = [];

  constructor(nodes: Nodes) {
    this.nodes = nodes;
    this.size = nodes.ports('mqtt').length;
  }

  connect(clientId: string, node = 0): Promise<Client> {
    const client = new Client(clientId, () => this.nodes.ports('mqtt'));
    this.#cleanups.push(() => client.drop());
    return client.connect(node);
  }

  async producer(config: ProducerConfig = {}): Promise<Producer> {
    const retry = { initialRetryTime: 50, maxRetryTime: 300, retries: 200 };
    const brokers = this.nodes.ports('kafka').map(addressOf);
    const kafka = new Kafka({ brokers, logLevel: logLevel.NOTHING, connectionTimeout: 20_000, retry });
    const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner, retry, ...config });
    this.#cleanups.push(() => producer.disconnect());
    await producer.connect();
    return producer;
  }

  async api(method: string, path: string, body?: object, node = 0): Promise<string> {
    const response = await fetch(`http://${addressOf(this.nodes.ports('http')[node]!)}/api/v1/${path}`, {
      method,
      ...(body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }),
    });
    const text = await response.text();
    ok(response.ok, `${method} ${path}: ${text}`);
    return text;
  }

  async createTopic(topic: string, partitions: number, replicationFactor?: number): Promise<void> {
    await this.api('POST', 'topics', { topic, partitions, replicationFactor });
    await this.#awaitTopic(topic);
  }

  async addPartitions(topic: string, count: number): Promise<void> {
    await this.api('POST', `topics/${topic}/partitions`, { count });
    await this.#awaitTopic(topic);
  }

  /** Restores a backup. That always gives a single node. */
  async restored(): Promise<Site> {
    const directory = temporaryDirectory();
    const polylog = (...args: string[]) =>
      run(process.execPath, [PROGRAM, ...args], { workingDirectory: directory.path });
    await polylog('backup', 'hub.tar', '--admin', addressOf(this.nodes.ports('http')[0]!));
    await polylog('restore', 'hub.tar', 'data');
    const copy = await oneNode('', PROGRAM, directory);
    this.#cleanups.push(() => copy.close());
    return copy;
  }

  async close(): Promise<void> {
    await Promise.all(this.#cleanups.map((cleanup) => cleanup()));
    await this.nodes.close();
  }

  async #awaitTopic(topic: string): Promise<void> {
    for (let node = 0; node < this.size; node++)
      await until(`node ${node} knows ${topic}`, () => this.api('GET', `topics/${topic}`, undefined, node));
  }
}

export type OpenSite = (toml?: string, program?: string) => Promise<Site>;

async function appendAndReload(configFile: string, httpPort: number, toml: string): Promise<void> {
  appendFileSync(configFile, toml);
  const response = await fetch(`http://${addressOf(httpPort)}/api/v1/config:reload`, { method: 'POST' });
  const text = await response.text();
  ok(JSON.parse(text).ok, text);
}

export async function oneNode(toml = '', program = PROGRAM, directory = temporaryDirectory()): Promise<Site> {
  const ports = { mqtt: await freePort(), kafka: await freePort(), http: await freePort() };
  const config = join(directory.path, 'polylog.toml');
  writeFileSync(
    config,
    hubConfigText(join(directory.path, 'data'), withShippedSettings(toml), undefined, ports),
  );
  let hub = await startConfiguredHub(directory.path, config, [], program);
  return new Site({
    ports: (protocol) => [ports[protocol]],
    async stop(_node, signal) {
      await (signal === 'SIGKILL' ? hub.kill() : hub.stop());
      return hub.dataDirectory;
    },
    async start(_node, next = program) {
      hub = await startConfiguredHub(directory.path, config, [], next);
    },
    dataDirectories: () => [hub.dataDirectory],
    configure: (added) => appendAndReload(config, ports.http, added),
    close: () => hub.kill().then(directory.remove),
  });
}

/** Needs etcd. */
export async function threeProcesses(toml = '', program = PROGRAM): Promise<Site> {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    isProxied: true,
    cluster: LONG_LEASES,
    listeners: { mqtt: {} },
    toml: withShippedSettings(toml),
    program,
  });
  const { hubs, links } = cluster;
  const spreadLeaders = () => hubs[0]!.admin('partitions elect').then(() => cluster.recover());
  await spreadLeaders();
  return new Site({
    ports: (protocol) => hubs.map((hub) => hub.port(protocol)),
    stop: (node, signal) => hubs[node]!.stop(signal).then(() => hubs[node]!.dataDirectory),
    async start(node, next = program) {
      hubs[node]!.upgrade(next);
      await cluster.recover();
      await spreadLeaders();
    },
    dataDirectories: () => hubs.map(({ dataDirectory }) => dataDirectory),
    async configure(added) {
      for (const hub of hubs) await appendAndReload(hub.configFile, hub.port('http'), added);
    },
    delay(delayMsOf) {
      links.delayMsOf = (from, to) => delayMsOf(from - 1, to - 1);
    },
    block(from, to) {
      links.block(from + 1, to + 1);
      return () => links.heal();
    },
    close: () => cluster.stop(),
  });
}

/** A killed node crashes only in the view of its peers. */
export async function threeInProcess(toml = ''): Promise<Site> {
  const threePorts = () => Promise.all([freePort(), freePort(), freePort()]);
  const fixed: Record<string, number[]> = { mqtt: await threePorts(), kafka: await threePorts() };
  let configText = `[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n${withShippedSettings(toml)}`;
  const cluster = await startCluster({
    nodes: 0,
    settings: Object.entries(LONG_LEASES).map(([key, value]) => `cluster.${key}=${value}`),
    toml: configText,
  });
  const configOf = (node: number) => {
    const config = cluster.configOf(node + 1, { toml: configText });
    const listeners = config.listeners.map((listener) => ({
      ...listener,
      port: fixed[listener.name]?.[node] ?? 0,
    }));
    return { ...config, listeners };
  };
  const start = (node: number) => cluster.start(node + 1, configOf(node));
  const spreadLeaders = () => cluster.settled().then(() => cluster.electPreferred());
  await Promise.all([0, 1, 2].map(start));
  await spreadLeaders();
  return new Site({
    ports: (protocol) => fixed[protocol] ?? cluster.nodes.map(({ adminPort }) => adminPort),
    async stop(node, signal) {
      const { stop } = cluster.node(node + 1);
      if (signal === 'SIGKILL') cluster.kill(node + 1);
      await stop();
      return join(cluster.directory, `node-${node + 1}`);
    },
    start: (node) => start(node).then(spreadLeaders),
    dataDirectories: () => cluster.nodes.map(({ nodeId }) => join(cluster.directory, `node-${nodeId}`)),
    async configure(added) {
      configText += added;
      for (const { broker, nodeId } of cluster.nodes) await broker.reconfigure(configOf(nodeId - 1));
    },
    close: () => cluster.stop(),
  });
}
