// Configuration text and raw client operations for the MQTT security tests.
import type { IConnectPacket, IPublishPacket } from 'mqtt-packet';
import { type RawMqtt, rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { type Connected, connectPacket } from '../front-end-fixture.ts';
import { passwordOf } from './credentials.ts';

export const listener = (name: string, settings: string, protocol = 'mqtt'): string =>
  `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n${settings}\n`;

/** Every user may use `plant/<user>/#`; `root` is an administrator. */
export const USERS_AND_RULES = `
[security]
login_backoff_max = "0s"
${['alice', 'bob', 'root'].map((name) => `[[user]]\nname = "${name}"\npassword = "${passwordOf(name)}"`).join('\n')}
role = "admin"
[[access]]
user = "*"
allow = ["read", "write"]
mqtt = "plant/{user}/#"
`;

export const credentials = (username: string, password = passwordOf(username)) => ({
  username,
  password: Buffer.from(password),
});

export const persistent = (clientId: string) => ({
  clientId,
  clean: false,
  properties: { sessionExpiryInterval: 600 },
});

export async function connect(
  port: number,
  options: Partial<IConnectPacket> = {},
  version: 4 | 5 = 5,
): Promise<Connected> {
  const client = await rawMqtt(port, version);
  client.send(connectPacket(version, options));
  return Object.assign(client, { connack: await client.expect('connack') });
}

export async function disconnect(client: RawMqtt, reasonCode = 0): Promise<void> {
  client.send({ cmd: 'disconnect', reasonCode });
  await client.end();
}

/** Returns the PUBACK reason code. */
export async function publish(
  client: RawMqtt,
  topic: string,
  options: Partial<IPublishPacket> = {},
): Promise<number | undefined> {
  client.send({
    cmd: 'publish',
    topic,
    payload: 'x',
    qos: 1,
    messageId: 1,
    dup: false,
    retain: false,
    ...options,
  });
  return (await client.expect('puback')).reasonCode;
}

/** Returns the SUBACK reason codes. */
export async function subscribe(client: RawMqtt, ...filters: string[]): Promise<unknown[]> {
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: filters.map((topic) => ({ topic, qos: 1 })) });
  return (await client.expect('suback')).granted;
}

/** Returns the topics of the next messages, without acknowledging them. */
export async function receive(client: RawMqtt, count = 1): Promise<string[]> {
  const topics: string[] = [];
  while (topics.length < count) topics.push((await client.expect('publish')).topic);
  return topics;
}

/** Fails if the client has been disconnected or has an unread packet. */
export async function expectIdle(client: RawMqtt): Promise<void> {
  client.send({ cmd: 'pingreq' });
  await client.expect('pingresp');
}
