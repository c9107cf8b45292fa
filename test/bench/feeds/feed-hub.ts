// A hub with the shipped settings. A secured one adds TLS, a login for each MQTT client, access rules and receipts.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { join } from 'node:path';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { generate, type Packet } from 'mqtt-packet';
import { createCertificates } from '../../helpers/certificates.ts';
import { type HubProcess, startConfiguredHub } from '../../helpers/hub-process.ts';
import { LOOPBACK } from '../../helpers/ports.ts';
import { withShippedSettings } from '../../helpers/shipped-config.ts';
import { createTopic } from '../kafka-requests.ts';
import { ANONYMOUS_LISTENER, accessRule } from '../secured-hub.ts';
import { KAFKA_TOPIC, PARTITIONS } from './rows.ts';

const REPLY_TIMEOUT_MS = 60_000;

export interface FeedHub {
  readonly process: HubProcess;
  /** Connects the next MQTT 3.1.1 client. */
  connect(subscription?: { readonly topic: string; readonly qos: 0 | 1 }): Promise<Socket>;
  close(): Promise<void>;
}

export async function startFeedHub(
  directory: string,
  program: string,
  isSecured: boolean,
  clients: number,
): Promise<FeedHub> {
  const certificates = isSecured ? await createCertificates(directory) : undefined;
  const secureContext = certificates && createSecureContext({ ca: certificates.ca });
  const password = randomUUID();
  const sections = [
    '[server]\ndata_dir = "data"\n[log]\nformat = "json"',
    listener('kafka', isSecured ? ANONYMOUS_LISTENER : ''),
    listener('mqtt', certificates ? `auth = ["plain"]\n${certificates.toml}` : ''),
  ];
  if (isSecured)
    sections.push(
      '[mqtt]\nreceipts_topic = "receipts"',
      ...Array.from(
        { length: clients },
        (_, id) => `[[user]]\nname = "client-${id}"\npassword = "${password}"`,
      ),
      accessRule('*', 'allow', `mqtt = "${KAFKA_TOPIC}/#"`),
      accessRule('*', 'allow', 'mqtt = "commands/{user}/#"'),
      accessRule('ANONYMOUS', 'allow', `topic = "${KAFKA_TOPIC}"`),
    );
  const config = join(directory, 'polylog.toml');
  writeFileSync(config, withShippedSettings(sections.join('\n')));
  const hub = await startConfiguredHub(directory, config, [], program);
  await createTopic(hub.kafkaPort, KAFKA_TOPIC, PARTITIONS);
  const sockets: Socket[] = [];
  return {
    process: hub,
    async connect(subscription) {
      const address = { host: LOOPBACK, port: hub.mqttPort };
      const socket = secureContext ? connectTls({ ...address, secureContext }) : connect(address);
      const clientId = `client-${sockets.push(socket.setNoDelay()) - 1}`;
      const login = isSecured && { username: clientId, password: Buffer.from(password) };
      await request(socket, { cmd: 'connect', clientId, keepalive: 0, ...login }, 0);
      if (subscription !== undefined)
        await request(
          socket,
          { cmd: 'subscribe', messageId: 1, subscriptions: [subscription] },
          subscription.qos,
        );
      // A screen that the hub disconnects shows as lag and silence.
      return socket.on('error', (error) => process.stderr.write(`${clientId}: ${error.message}\n`));
    },
    async close() {
      for (const socket of sockets) socket.destroy();
      await hub.kill();
    },
  };
}

function listener(protocol: string, keys: string): string {
  return `[[listener]]\nname = "${protocol}"\nprotocol = "${protocol}"\nbind = "${LOOPBACK}:0"\n${keys}`;
}

async function request(socket: Socket, packet: Packet, expectedCode: number): Promise<void> {
  socket.write(generate(packet));
  const [reply] = await once(socket, 'data', { signal: AbortSignal.timeout(REPLY_TIMEOUT_MS) });
  if (reply.at(-1) !== expectedCode)
    throw new Error(`The hub answered ${packet.cmd} with ${reply.toString('hex')}.`);
}
