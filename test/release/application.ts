// An embedded hub with an aedes broker on top. It uses only the public API, so it runs on any release.
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { Aedes } from 'aedes';
import {
  connect,
  type IClientOptions,
  type IConnackPacket,
  type IPublishPacket,
  UniqueMessageIdProvider,
} from 'mqtt';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import type { EntryPoints } from './entry-points.ts';

export type Application = Awaited<ReturnType<typeof startApplication>>;

export async function startApplication(entryPoints: EntryPoints, dataDirectory: string) {
  const errors: string[] = [];
  const polylog = await entryPoints.polylog.startPolylog({
    config: {
      server: { data_dir: dataDirectory },
      listener: (['kafka', 'mqtt', 'http'] as const).map((name) => ({
        name,
        protocol: name,
        bind: '127.0.0.1:0',
      })),
      topics: { state_partitions: 2 },
      kafka: { group_initial_rebalance_delay: '0s' },
    },
    log: { debug() {}, info() {}, warn() {}, error: (event) => void errors.push(event) },
  });
  const store = await entryPoints.aedes.openAedesStore(polylog);
  const aedes = await Aedes.createBroker(store);
  const server = createServer(aedes.handle).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const kafkaPort = Number(polylog.address('kafka').split(':')[1]);
  return {
    polylog,
    store,
    /** Events logged at level error. */
    errors,
    kafkaPort,
    kafka: kafkajsOn(kafkaPort),
    adminUrl: `http://${polylog.address('http')}`,
    mqttUrls: {
      hub: `mqtt://${polylog.address('mqtt')}`,
      aedes: `mqtt://127.0.0.1:${(server.address() as AddressInfo).port}`,
    },
    async stop(): Promise<void> {
      await new Promise<void>((resolve) => aedes.close(resolve));
      server.close();
      await polylog.close();
    },
  };
}

/** Connects an MQTT.js client. Its packet identifiers start at 1, so a later client can resend its first publish. */
export async function connectMqtt(url: string, options: IClientOptions = {}) {
  const client = connect(url, {
    reconnectPeriod: 0,
    messageIdProvider: new UniqueMessageIdProvider(),
    ...options,
  });
  const messages = new Queue<IPublishPacket>();
  // Not 'message': that event waits for PUBREL at QoS 2, which hides the order on the wire.
  client.on('packetreceive', (packet) => packet.cmd === 'publish' && messages.push(packet));
  const { sessionPresent } = await new Promise<IConnackPacket>((resolve, reject) =>
    client
      .once('connect', resolve)
      .on('error', reject)
      .once('close', () => reject(new Error('The connection closed before CONNACK'))),
  );
  return Object.assign(client, { messages, sessionPresent });
}
