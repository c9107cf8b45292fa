// The fleet that a release's own `init --fleet` creates, on free ports, with its devices and its backend.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel, type Message, Partitioners } from 'kafkajs';
import mqtt from 'mqtt';
import { parse, stringify } from 'smol-toml';
import { expect, onTestFinished } from 'vitest';
import { run } from '../../helpers/child.ts';
import { OWN_PROGRAM, temporaryDirectory } from '../../helpers/hub-process.ts';
import { LOOPBACK } from '../../helpers/ports.ts';
import { until } from '../../helpers/wait.ts';
import { HubNode, type HubSettings } from './hub-node.ts';
import { LONG_LEASES, ProcessCluster } from './process-cluster.ts';

type Table = Record<string, unknown>;

export type Fleet = Awaited<ReturnType<typeof startFleet>>;

export function editConfig({ configFile }: HubNode, edit: (text: string) => string): void {
  writeFileSync(configFile, edit(readFileSync(configFile, 'utf8')));
}

/** Keeps the generated file, apart from its addresses, its data directory and two unused listeners. */
function settingsOf(generated: string): HubSettings {
  const { server, listener, ...tables } = parse(generated);
  const used = (listener as Table[]).filter(({ name }) => name !== 'admin' && name !== 'mqtt-ws');
  return {
    listeners: Object.fromEntries(used.map(({ bind, ...keys }) => [keys['protocol'], keys])),
    toml: `${stringify({ ...tables, topics: { partitions: 3, state_partitions: 3 } })}\n`,
  };
}

export async function startSingleNode(settings: HubSettings, directory: string) {
  const hub = await HubNode.create({ ...settings, directory, nodeId: 1, etcdPorts: [], secret: '' });
  editConfig(hub, (text) => {
    const { cluster, listener, ...tables } = parse(text);
    return `${stringify({ ...tables, listener: (listener as Table[]).filter(({ name }) => name !== 'peer') })}\n`;
  });
  await hub.start();
  return { hubs: [hub], recover: () => hub.start(), stop: () => hub.stop() };
}

export async function startFleet(released: string, nodes: number) {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const workingDirectory = directory.path;
  const read = (name: string) => readFileSync(join(workingDirectory, name), 'utf8').trim();
  await run(process.execPath, [released, 'init', '--fleet', '--host', 'localhost'], { workingDirectory });
  const ca = read('ca.pem');
  const login = `admin:${read('admin.password')}`;
  // The nodes' files are in other directories than the certificates.
  const generated = read('polylog.toml').replace(/\$\{POLYLOG_CONFIG_DIR\}/g, workingDirectory);
  const settings = { ...settingsOf(generated), program: released, login };
  const site =
    nodes === 1
      ? await startSingleNode(settings, join(workingDirectory, 'hub'))
      : await ProcessCluster.start({ ...settings, nodes, etcdMembers: 1, cluster: LONG_LEASES });
  onTestFinished(() => site.stop());
  const { hubs } = site;
  const backend = new Kafka({
    brokers: hubs.map((hub) => hub.address('kafka')),
    ssl: { ca },
    sasl: { mechanism: 'scram-sha-256', username: 'backend', password: read('backend.password') },
    connectionTimeout: 10_000,
    logLevel: logLevel.NOTHING,
  });
  const devices = new Map<string, { password: string; sent: string[]; received: Set<string> }>();
  /** The expected outcome of each command whose device was removed. */
  const dropped = new Map<string, string>();
  const current = new Set<string>();
  const unacknowledged = new Map<string, number>();

  async function polylog(command: string, program = OWN_PROGRAM, hub = hubs[0]!): Promise<string> {
    const environment = {
      POLYLOG_ADMIN: hub.address('http'),
      POLYLOG_USER: 'admin',
      POLYLOG_PASSWORD: read('admin.password'),
    };
    return `${await run(process.execPath, [program, ...command.split(' ')], { workingDirectory, environment })}`;
  }

  const listedPassword = (name: string) =>
    new RegExp(`^${name},${name},([^,]*)`, 'm').exec(read('devices.csv'))![1]!;

  /** The device gets the password of its row. Returns its previous one. */
  function installPassword(name: string): string {
    const device = devices.get(name)!;
    const previous = device.password;
    device.password = listedPassword(name);
    expect(device.password).not.toBe(previous);
    return previous;
  }

  async function add(names: string[], program = OWN_PROGRAM): Promise<void> {
    await polylog(`devices add ${names.join(' ')}`, program);
    for (const name of names) {
      devices.set(name, { password: listedPassword(name), sent: [], received: new Set() });
      current.add(name);
    }
  }

  async function remove(command: string, name: string, program = OWN_PROGRAM): Promise<void> {
    await polylog(`${command} ${name}`, program);
    const { sent, received } = devices.get(name)!;
    for (const id of sent) if (!received.has(id)) dropped.set(id, 'session-deleted');
    current.delete(name);
  }

  /** The device subscribes only if this first CONNACK has no session, so a lost session loses commands. */
  async function connect(
    name: string,
    {
      clean = false,
      password = devices.get(name)!.password,
      acknowledges = true,
      onMessage = (payload: string): unknown => devices.get(name)!.received.add(payload),
    } = {},
  ) {
    const client = mqtt.connect({
      protocol: 'mqtts',
      servers: hubs.map((hub) => ({ host: LOOPBACK, port: hub.port('mqtt') })),
      ca,
      clientId: name,
      username: name,
      password,
      clean,
      resubscribe: false,
      reconnectPeriod: 250,
    });
    onTestFinished(() => void client.end(true));
    unacknowledged.set(name, 0);
    if (acknowledges) client.on('message', (_, payload) => onMessage(`${payload}`));
    else client.handleMessage = () => void unacknowledged.set(name, unacknowledged.get(name)! + 1);
    const { sessionPresent } = await new Promise<mqtt.IConnackPacket>((resolve, reject) =>
      client.once('connect', resolve).on('error', reject),
    );
    client.options.reconnectOnConnackError = true;
    if (!sessionPresent) await client.subscribeAsync(`commands/${name}`, { qos: 1 });
    return { client, sessionPresent };
  }

  /** Sends each current device a command that asks for a receipt. */
  async function sendCommands(): Promise<void> {
    const messages = [...current].map((name) => {
      const { sent } = devices.get(name)!;
      const id = `${name}-${sent.length}`;
      sent.push(id);
      return { key: `commands/${name}`, value: id, headers: { 'polylog.receipt': id } };
    });
    await produce(messages);
  }

  async function produce(messages: Message[]): Promise<void> {
    const producer = backend.producer({ createPartitioner: Partitioners.DefaultPartitioner });
    await producer.connect();
    await producer.send({ topic: 'commands', messages }).finally(() => producer.disconnect());
  }

  async function expectCommands(name: string): Promise<void> {
    const { sent, received } = devices.get(name)!;
    await until(`${name} has its commands`, () => expect([...received]).toEqual(sent));
  }

  async function expectReceipts(): Promise<void> {
    const expected = [...devices].flatMap(([name, { sent }]) =>
      sent.map((id) => `${id} ${name} ${dropped.get(id) ?? 'acknowledged'}`),
    );
    await until('every command has its receipt', async () => {
      const lines = (await polylog('consume receipts --format %v')).trim().split('\n');
      const receipts = lines
        .map((line) => JSON.parse(line))
        .map(({ id, clientId, outcome, reason }) => `${id} ${clientId} ${reason ?? outcome}`);
      expect(new Set(receipts)).toEqual(new Set(expected));
    });
  }

  return {
    site,
    polylog,
    add,
    remove,
    connect,
    installPassword,
    sendCommands,
    /** Sends one command, without a receipt. */
    send: (name: string, value: string, headers = {}) =>
      produce([{ key: `commands/${name}`, value, headers }]),
    unacknowledged: (name: string) => unacknowledged.get(name),
    stopCommanding: (name: string) => void current.delete(name),
    expectCommands,
    expectReceipts,
  };
}
