// A minimal MQTT 5 client that can flood, stall and send incomplete packets.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { generate, type IConnackPacket, type IConnectPacket, type Packet, parser } from 'mqtt-packet';
import { onTestFinished } from 'vitest';
import { type LimitedHub, passwordOf } from './limited-hub.ts';

export const QUOTA_EXCEEDED = 0x97;

export const encode = (packet: Packet): Buffer => generate(packet, { protocolVersion: 5 });

export async function openSocket(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  onTestFinished(() => void socket.destroy());
  await once(socket, 'connect');
  return socket;
}

export class MqttSocket {
  readonly socket: Socket;
  /** Set by {@link connect}. Undefined if the connection closed or timed out instead. */
  connack: IConnackPacket | undefined;
  readonly #packets: Packet[] = [];
  #wake: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.socket = socket;
    const packets = parser({ protocolVersion: 5 });
    packets.on('packet', (packet) => {
      this.#packets.push(packet);
      this.#wake();
    });
    socket.on('data', (chunk) => packets.parse(chunk)).on('close', () => this.#wake());
  }

  static async connect(
    hub: LimitedHub,
    user: string,
    fields: Partial<IConnectPacket> = {},
    timeoutMs = 0,
  ): Promise<MqttSocket> {
    const client = new MqttSocket(await openSocket(hub.process.mqttPort));
    const password = Buffer.from(passwordOf(user));
    client.send({
      cmd: 'connect',
      protocolVersion: 5,
      clientId: '',
      keepalive: 0,
      username: user,
      password,
      ...fields,
    });
    client.socket.setTimeout(timeoutMs).once('timeout', () => client.socket.destroy());
    client.connack = await client.next('connack');
    client.socket.setTimeout(0);
    return client;
  }

  send(packet: Packet): void {
    this.socket.write(encode(packet));
  }

  /** Skips other packets. Returns undefined if the connection closes first. */
  async next<Name extends Packet['cmd']>(name: Name): Promise<Extract<Packet, { cmd: Name }> | undefined> {
    for (;;) {
      const packet = this.#packets.shift();
      if (packet?.cmd === name) return packet as Extract<Packet, { cmd: Name }>;
      if (packet !== undefined) continue;
      if (this.socket.destroyed) return undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Returns the reason codes. */
  async subscribe(filters: readonly string[], qos: 0 | 1 = 0): Promise<unknown[]> {
    const codes: unknown[] = [];
    for (let at = 0; at < filters.length; at += 2000) {
      const subscriptions = filters.slice(at, at + 2000).map((topic) => ({ topic, qos }));
      this.send({ cmd: 'subscribe', messageId: 1, subscriptions });
      codes.push(...(await this.next('suback'))!.granted);
    }
    return codes;
  }

  /** Publishes at QoS 1 without waiting for each acknowledgement, and returns the reason codes. */
  async publish(
    topics: readonly string[],
    payload: string | Buffer = 'x',
    retain = false,
  ): Promise<unknown[]> {
    const codes: unknown[] = [];
    for (let at = 0; at < topics.length; at += 1000) {
      const window = topics.slice(at, at + 1000);
      const packets = window.map((topic, index) =>
        encode({ cmd: 'publish', topic, payload, qos: 1, retain, dup: false, messageId: index + 1 }),
      );
      this.socket.write(Buffer.concat(packets));
      for (const _ of window) codes.push((await this.next('puback'))?.reasonCode);
    }
    return codes;
  }
}

export function times<Item>(count: number, create: (index: number) => Item): Item[] {
  return Array.from({ length: count }, (_, index) => create(index));
}

/** Connects a few at a time, to stay within the queue of logins. */
export async function connectMany(
  hub: LimitedHub,
  count: number,
  fields: (index: number) => Partial<IConnectPacket> = () => ({}),
): Promise<MqttSocket[]> {
  const clients = [await MqttSocket.connect(hub, 'greedy', fields(0))];
  while (clients.length < count) {
    const batch = times(Math.min(50, count - clients.length), (index) => fields(clients.length + index));
    clients.push(...(await Promise.all(batch.map((each) => MqttSocket.connect(hub, 'greedy', each)))));
  }
  return clients;
}
