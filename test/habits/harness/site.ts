// The broker of one habit, with its backend and a model of a device.
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import mqtt from 'mqtt';
import type { IConnectPacket } from 'mqtt-packet';
import { run } from '../../helpers/child.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { connectPacket } from '../../helpers/mqtt-operations.ts';
import { type LinkQuality, startPoorLink } from '../../helpers/poor-link.ts';
import { LOOPBACK } from '../../helpers/ports.ts';
import { RawMqtt } from '../../helpers/raw-mqtt.ts';
import { type BrokerOptions, PROGRAM, startFleetHub, startMosquitto } from './brokers.ts';

export interface SiteOptions extends BrokerOptions {
  /** Further arguments of `polylog init --fleet`. */
  readonly init?: readonly string[];
}

export type Site = Awaited<ReturnType<typeof openSite>>;

interface DeviceOptions extends Partial<IConnectPacket> {
  /** Default: the broker's TLS port. */
  readonly port?: number;
  readonly tls?: ConnectionOptions;
}

export async function openSite(
  name: 'polylog' | 'mosquitto',
  options: SiteOptions,
  /** Registers a cleanup. They run in reverse order. */
  defer: (cleanup: () => unknown) => void,
) {
  const { path: directory, remove } = temporaryDirectory();
  defer(remove);
  await run(process.execPath, [PROGRAM, 'init', '--fleet', '--host', 'localhost', ...(options.init ?? [])], {
    workingDirectory: directory,
  });
  const broker = await (name === 'polylog' ? startFleetHub : startMosquitto)(directory, options);
  defer(() => broker.stop('SIGKILL'));
  const { port, plainPort, hub } = broker;
  const host = options.bind ?? LOOPBACK;
  const caFile = join(directory, 'ca.pem');
  const ca = readFileSync(caFile);
  const passwordOf = (user: string) => broker.passwords.get(user)!;

  const backend = await mqtt.connectAsync(`mqtt://${host}:${plainPort}`, {
    protocolVersion: 5,
    clientId: 'backend',
    username: 'backend',
    password: passwordOf('backend'),
    clean: false,
    reconnectPeriod: 100,
    properties: { sessionExpiryInterval: 3600 },
  });
  backend.on('error', () => undefined);
  defer(() => backend.endAsync(true));
  const payloads = new Map<string, string[]>();
  backend.on('message', (topic, payload) => {
    if (!payloads.has(topic)) payloads.set(topic, []);
    payloads.get(topic)!.push(`${payload}`);
  });
  await backend.subscribeAsync(['readings/#', 'status/#', ...(hub ? ['receipts/#'] : [])], { qos: 1 });

  return {
    /** The fleet's files, and room for the habit's own. */
    directory,
    host,
    port,
    plainPort,
    caFile,
    passwordOf,
    defer,
    /** Undefined with Mosquitto. */
    hub,
    backend,

    /** Returns the payloads that the backend has received on an MQTT topic. */
    received: (topic: string): string[] => payloads.get(topic) ?? [],

    /** Returns the hub's receipts for a command. */
    receipts: (id: string): { clientId: string; outcome: string }[] =>
      [...payloads]
        .flatMap(([topic, values]) => (topic.startsWith('receipts') ? values : []))
        .map((value) => JSON.parse(value))
        .filter((receipt) => receipt.id === id),

    /** Publishes as the backend, at QoS 1. */
    async command(topic: string, payload: string | Buffer, { retain = false, receipt = '' } = {}) {
      const properties = receipt ? { userProperties: { 'polylog.receipt': receipt } } : {};
      await backend.publishAsync(topic, payload, { qos: 1, retain, properties });
    },

    /** Connects a packet-level device over TLS, with MQTT 3.1.1 and a clean session unless told otherwise. */
    async connect(device: string, { port: via = port, tls, ...fields }: DeviceOptions = {}) {
      const socket = connectTls({ host, port: via, servername: 'localhost', ca, ...tls });
      defer(() => socket.destroy());
      await once(socket, 'secureConnect');
      const version = fields.protocolVersion ?? 4;
      const client = new RawMqtt(socket, version);
      client.version = version;
      const login = { clientId: device, username: device, password: Buffer.from(passwordOf(device)) };
      client.send(connectPacket(version, { ...login, ...fields }));
      const connack = await client.expect('connack');
      const code = connack.returnCode ?? connack.reasonCode;
      if (code !== 0) throw new Error(`${device} was refused with code ${code}`);
      return Object.assign(client, { connack });
    },

    /** Returns the arguments that connect `mosquitto_pub` or `mosquitto_sub` as a device. */
    toolArguments: (device: string, via = port): string[] => [
      ...['-h', host, '-p', `${via}`, '--cafile', caFile],
      ...['-i', device, '-u', device, '-P', passwordOf(device)],
    ],

    /** Starts a slow link to the TLS port. Connect to its `port`. */
    async link(quality: LinkQuality) {
      const link = await startPoorLink(port, quality);
      defer(link.close);
      return link;
    },

    async restart(signal: 'SIGTERM' | 'SIGKILL' = 'SIGTERM'): Promise<void> {
      await broker.stop(signal);
      await broker.start();
    },
  };
}
