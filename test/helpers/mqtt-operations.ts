// The usual MQTT exchanges on a packet-level client: each sends a packet and waits for its acknowledgement.
import type {
  IConnackPacket,
  IConnectPacket,
  IPublishPacket,
  ISubscribePacket,
  ISubscription,
} from 'mqtt-packet';
import { expect } from 'vitest';
import { type RawMqtt, rawMqtt } from './raw-mqtt.ts';

export type Connected = RawMqtt & { readonly connack: IConnackPacket };

let clientCount = 0;

export function connectPacket(version: 3 | 4 | 5, connect: Partial<IConnectPacket> = {}): IConnectPacket {
  return {
    cmd: 'connect',
    protocolId: version === 3 ? 'MQIsdp' : 'MQTT',
    protocolVersion: version,
    clientId: `client-${++clientCount}`,
    clean: true,
    keepalive: 0,
    ...connect,
  };
}

/** Connects and waits for CONNACK, whatever its reason code. */
export async function connect(
  port: number,
  options: Partial<IConnectPacket> = {},
  version: 3 | 4 | 5 = 5,
): Promise<Connected> {
  const client = await rawMqtt(port, version);
  client.send(connectPacket(version, options));
  return Object.assign(client, { connack: await client.expect('connack') });
}

/** Returns the SUBACK reason codes. A string subscribes at QoS 1. */
export function subscribe(client: RawMqtt, ...filters: (string | ISubscription)[]): Promise<unknown[]> {
  const subscriptions = filters.map((topic) =>
    typeof topic === 'string' ? { topic, qos: 1 as const } : topic,
  );
  return subscribeWith(client, subscriptions);
}

/** Like {@link subscribe}, with MQTT 5 properties. */
export async function subscribeWith(
  client: RawMqtt,
  subscriptions: ISubscription[],
  properties: ISubscribePacket['properties'] = {},
): Promise<unknown[]> {
  const messageId = client.nextPacketId();
  client.send({ cmd: 'subscribe', messageId, subscriptions, properties });
  const suback = await client.expect('suback');
  expect(suback.messageId).toBe(messageId);
  return suback.granted;
}

/** By default, the payload is `x`, and the QoS and the packet ID are 1. */
export function publishPacket(topic: string, fields: Partial<IPublishPacket> = {}): IPublishPacket {
  return { cmd: 'publish', topic, payload: 'x', qos: 1, messageId: 1, dup: false, retain: false, ...fields };
}

/** Completes the acknowledgement flow of the QoS. Returns the reason code of PUBACK or PUBREC. */
export async function publish(
  client: RawMqtt,
  topic: string,
  fields: Partial<IPublishPacket> = {},
): Promise<number | undefined> {
  const { qos = 1, messageId = client.nextPacketId() } = fields;
  client.send(publishPacket(topic, { ...fields, messageId }));
  if (qos === 0) return undefined;
  const response = await client.expect(qos === 1 ? 'puback' : 'pubrec');
  expect(response.messageId).toBe(messageId);
  if (qos === 2) {
    client.send({ cmd: 'pubrel', messageId });
    expect(await client.expect('pubcomp')).toMatchObject({ messageId });
  }
  return response.reasonCode;
}
