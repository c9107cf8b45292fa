// A fleet with the access rules that `polylog init --fleet` of release 0.8.0 generates.
import type { IConnectPacket } from 'mqtt-packet';
import { expect } from 'vitest';
import { connect, subscribe } from '../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../helpers/raw-mqtt.ts';

export const PASSWORD = 'correct horse battery';

const user = (name: string, role = '') =>
  `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"\n${role && `role = "${role}"\n`}`;
const rule = (name: string, operation: string, resource: string) =>
  `[[access]]\nuser = "${name}"\nallow = ["${operation}"]\n${resource}\n`;

export const FLEET_TOML = [
  '[security]\nmark_devices = true\ndevice_password_hash = "sha-512"\n',
  '[mqtt]\nreceipts_topic = "receipts"\nreceipts_for = ["commands/#"]\n',
  '[[topic]]\nname = "commands"\n',
  user('admin', 'admin'),
  user('viewer', 'viewer'),
  user('backend'),
  user('app'),
  rule('@devices', 'write', 'client_id = "{user}"'),
  rule('@devices', 'read', 'mqtt = "commands/{user}/#"'),
  rule('@devices', 'read', 'mqtt = "commands/@all/#"'),
  rule('backend', 'read', 'topic = "receipts"'),
  rule('backend', 'write', 'topic = "commands"'),
].join('');

export const FLEET_SETTINGS = [
  'topics.partitions=2',
  ...['http', 'mqtt', 'kafka'].map((name) => `listener.${name}.auth=plain`),
];

export interface Node {
  readonly adminUrl: string;
  readonly mqttPort: number;
}

const passwords = new Map<string, string>();

/** With a body, the method is POST. */
export async function call(node: Node, name: string, path: string, body?: object, signal?: AbortSignal) {
  const response = await fetch(`${node.adminUrl}/api/v1/${path}`, {
    headers: {
      authorization: `Basic ${btoa(`${name}:${passwords.get(name) ?? PASSWORD}`)}`,
      'content-type': 'application/json',
    },
    ...(body && { method: 'POST', body: JSON.stringify(body) }),
    signal,
  });
  return { status: response.status, ...(await response.json()) };
}

export const send = (node: Node, to: string, fields: object = {}, name = 'backend') =>
  call(node, name, 'commands', { to, payload: 'stop', ...fields });

export async function addDevices(node: Node, ...names: string[]): Promise<void> {
  const { results } = await call(node, 'admin', 'device-logins:add', {
    devices: names.map((name) => ({ name })),
  });
  for (const { name, password } of results) passwords.set(name, password);
}

export async function allow(node: Node, name: string, operation: string, filter: string): Promise<void> {
  const rules = [{ user: name, effect: 'allow', operations: [operation], kind: 'mqtt', name: filter }];
  expect(await call(node, 'admin', 'access/rules', { rules })).not.toHaveProperty('error');
}

export function loginOf(name: string): Partial<IConnectPacket> {
  return {
    clientId: name,
    username: name,
    password: Buffer.from(passwords.get(name) ?? PASSWORD),
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
  };
}

export async function connectDevice(node: Node, name: string, ...groups: string[]) {
  const device = await connect(node.mqttPort, loginOf(name));
  await subscribe(device, ...[name, '@all', ...groups].map((level) => `commands/${level}/#`));
  return device;
}

/** Acknowledges the next message, and returns it. */
export async function take(device: RawMqtt, reasonCode = 0) {
  const message = await device.expect('publish');
  device.send({ cmd: 'puback', messageId: message.messageId, reasonCode });
  return message;
}

/** The IDs of the stored commands to a topic. */
export async function storedIds(node: Node, mqttTopic: string): Promise<string[]> {
  const response = await fetch(
    `${node.adminUrl}/api/v1/topics/commands/records?from=earliest&limit=1000&key=${mqttTopic}`,
    {
      headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` },
    },
  );
  expect(response.status).toBe(200);
  return [...(await response.text()).matchAll(/"polylog\.receipt","value":"([^"]*)"/g)].map(
    (match) => match[1]!,
  );
}
