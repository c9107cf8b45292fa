// Connects and logs in to an MQTT listener. MQTT.js is imported lazily.

import { connect as connectTcp } from 'node:net';
import type { IClientOptions, IConnackPacket, MqttClient } from 'mqtt';
import { connectAttempts } from '../../../protocols/net/connect-attempts.ts';
import { ScramClient, ScramError } from '../../../protocols/net/scram-client.ts';
import { parseAddress, withoutUserInfo } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { type Credentials, describeConnectionError } from '../credentials/options.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';

export interface MqttTarget {
  readonly url?: string;
  readonly port?: number;
  readonly id?: string;
}

export const DEFAULT_URL = 'mqtt://127.0.0.1:1883';
const DEFAULT_TLS_URL = 'mqtts://127.0.0.1:8883';
const MQTT_PORT = 1883;
const CONNECT_TIMEOUT_MS = 10_000;
const CONTINUE_AUTHENTICATION = 0x18;

export async function connectMqtt(
  { url, port, id = '' }: MqttTarget,
  credentials: Credentials,
  { environment }: CliIo,
): Promise<MqttClient> {
  const { tls } = credentials;
  const text = url ?? environment['POLYLOG_MQTT'] ?? (tls ? DEFAULT_TLS_URL : DEFAULT_URL);
  const address = parseAddress(text, tls ? 'mqtts' : 'mqtt');
  if (address === undefined || !/^(?:mqtts?|wss?):$/.test(address.protocol))
    throw new CommandError(
      `Invalid MQTT URL "${withoutUserInfo(text)}". Use a URL such as ${DEFAULT_URL}.`,
      EXIT.usage,
    );
  if (port !== undefined) address.port = String(port);
  const origin = `${address.protocol}//${address.host}`;
  const { connect } = await import('mqtt');
  const { scram, ...login } = loginOptions(credentials);
  const attempts = connectAttempts(CONNECT_TIMEOUT_MS);
  const client = connect(address.href, {
    manualConnect: true,
    wsOptions: attempts as object,
    ...attempts,
    protocolVersion: 5,
    clean: true,
    reconnectPeriod: 0,
    connectTimeout: CONNECT_TIMEOUT_MS,
    clientId: id,
    ...tls,
    ...login,
  });
  // MQTT.js passes no options to a plain TCP socket.
  if (address.protocol === 'mqtt:') {
    const { hostname: host = 'localhost', port = MQTT_PORT } = client.options;
    Object.assign(client, { streamBuilder: () => connectTcp({ host, port, ...attempts }) });
  }
  client.connect();
  try {
    const { properties } = await waitForConnack(client, scram);
    scram?.verify(String(properties?.authenticationData));
    return client;
  } catch (error) {
    client.end(true);
    if (error instanceof ScramError) throw new CommandError(error.message);
    const { code, message } = error as { code?: string | number; message: string };
    if (typeof code === 'number') throw new CommandError(`${origin} rejected the connection: ${message}`);
    const mayNeedTls =
      /^(?:mqtt|ws):$/.test(address.protocol) && (code === undefined || code === 'ECONNRESET');
    const hint = mayNeedTls ? ` If it has TLS, use ${address.protocol.replace(':', 's://')} and --ca.` : '';
    throw new CommandError(
      `${origin} cannot be reached: ${describeConnectionError(error)}. Check that it is the hub's MQTT listener; a busy hub closes the connection and logs the reason.${hint}`,
      EXIT.unreachable,
    );
  }
}

function loginOptions({
  user,
  password,
  token,
  mechanism = 'plain',
}: Credentials): IClientOptions & { scram?: ScramClient } {
  // MQTT.js sends no password without a user name.
  if (token !== undefined) return { username: '', password: token };
  if (user === undefined) return {};
  if (password === undefined) return { username: user };
  if (mechanism === 'plain') return { username: user, password };
  const scram = new ScramClient(mechanism, user, password);
  return {
    scram,
    properties: {
      authenticationMethod: mechanism.toUpperCase(),
      authenticationData: scram.clientFirstMessage(),
    },
  };
}

function waitForConnack(client: MqttClient, scram: ScramClient | undefined): Promise<IConnackPacket> {
  return new Promise((resolve, reject) => {
    client.once('connect', resolve).on('error', reject);
    client.once('close', () => reject(new Error('the connection was closed')));
    if (scram === undefined) return;
    client.handleAuth = async ({ properties }, respond) => {
      try {
        const authenticationData = await scram.clientFinalMessage(String(properties?.authenticationData));
        respond(undefined, {
          cmd: 'auth',
          reasonCode: CONTINUE_AUTHENTICATION,
          properties: { ...properties, authenticationData },
        });
      } catch (error) {
        reject(error);
      }
    };
  });
}
