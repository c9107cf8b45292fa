// Configuration text and raw client operations for the MQTT security tests.
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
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

export async function disconnect(client: RawMqtt, reasonCode = 0): Promise<void> {
  client.send({ cmd: 'disconnect', reasonCode });
  await client.end();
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
