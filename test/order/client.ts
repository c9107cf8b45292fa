// An MQTT 5 client that reconnects, resends and records what it receives. It shares no code with the hub.
import { connect, type Socket } from 'node:net';
import mqttPacket, { type IPublishPacket, type Packet } from 'mqtt-packet';
import { eventually } from '../helpers/wait.ts';
import type { Receipt } from './oracle.ts';

const VERSION = { protocolVersion: 5 };
const RECONNECT_DELAY_MS = 50;

interface Request {
  packet: Packet;
  sendCount: number;
  resolve(wasResent: boolean): void;
  reject(error: Error): void;
}

export class Client {
  readonly id: string;
  readonly received: Receipt[] = [];
  /** Applies from the next connection on. */
  receiveMaximum = 1000;
  readonly #ports: () => readonly number[];
  readonly #requests = new Map<number, Request>();
  readonly #unreleasedIds = new Set<number>();
  readonly #sockets = new Set<Socket>();
  readonly #connectWaiters: (() => void)[] = [];
  #socket: Socket | undefined;
  #isConnected = false;
  #heldReplies: Packet[] | undefined;
  #lastPacketId = 0;
  #connectedAtMs = 0;

  constructor(id: string, ports: () => readonly number[]) {
    this.id = id;
    this.#ports = ports;
  }

  /** The QoS 2 messages whose PUBREL has not arrived. */
  get unreleasedCount(): number {
    return this.#unreleasedIds.size;
  }

  /** Connects, and tries the next node after each failure. An earlier connection is abandoned, but stays open. */
  connect(node = 0): Promise<this> {
    this.#open(node);
    return new Promise((resolve) => this.#connectWaiters.push(() => resolve(this)));
  }

  /** Sends DISCONNECT, and waits until the hub has closed the connection. */
  async leave(): Promise<void> {
    const socket = this.#socket;
    this.#send({ cmd: 'disconnect' });
    this.#socket = undefined;
    if (socket?.closed === false) await new Promise((resolve) => socket.end().once('close', resolve));
    this.drop();
  }

  /** Closes the sockets without a DISCONNECT. */
  drop(): void {
    this.silence();
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Loses everything on the link, while the hub still sees an open connection. */
  silence(): void {
    this.#socket = undefined;
    this.#isConnected = false;
  }

  /** Withholds acknowledgements until {@link resume} or the next connection. */
  stall(): void {
    this.#heldReplies ??= [];
  }

  resume(): void {
    for (const packet of this.#heldReplies ?? []) this.#send(packet);
    this.#heldReplies = undefined;
  }

  async subscribe(filters: readonly string[], { withRetained = false } = {}): Promise<this> {
    const subscriptions = filters.map((topic) => ({ topic, qos: 2 as const, rh: withRetained ? 0 : 2 }));
    await this.#request({ cmd: 'subscribe', subscriptions });
    return this;
  }

  async unsubscribe(filters: readonly string[]): Promise<void> {
    await this.#request({ cmd: 'unsubscribe', unsubscriptions: [...filters] });
  }

  /** Resolves at the acknowledgement, with whether the message was sent more than once. */
  async publish(topic: string, payload: string, fields: Partial<IPublishPacket> = {}): Promise<boolean> {
    const packet: Packet = { cmd: 'publish', topic, payload, qos: 1, retain: false, dup: false, ...fields };
    if (packet.qos > 0) return this.#request(packet);
    this.#send(packet);
    return false;
  }

  /** Waits for at least `count` messages, and returns all. */
  async take(count: number): Promise<Receipt[]> {
    await eventually(
      () => {
        if (this.received.length < count) throw new Error(`it has ${this.received.length}`);
      },
      { label: `${this.id} has ${count} messages`, timeoutMs: 30_000 },
    );
    return this.received;
  }

  #open(node: number): void {
    const ports = this.#ports();
    const socket = connect({ host: '127.0.0.1', port: ports[node % ports.length]!, noDelay: true });
    const isCurrent = () => this.#socket === socket;
    const parser = mqttPacket.parser(VERSION).on('packet', (packet) => isCurrent() && this.#receive(packet));
    this.#connectedAtMs = performance.now();
    this.#sockets.add(socket);
    this.#socket = socket;
    this.#isConnected = false;
    this.#heldReplies = undefined;
    socket.on('data', (bytes) => parser.parse(bytes)).on('error', () => {});
    socket.on('close', () => {
      this.#sockets.delete(socket);
      if (!isCurrent()) return;
      this.#isConnected = false;
      setTimeout(() => isCurrent() && this.#open(node + 1), RECONNECT_DELAY_MS);
    });
    const properties = { sessionExpiryInterval: 3600, receiveMaximum: this.receiveMaximum };
    socket.write(
      mqttPacket.generate({
        cmd: 'connect',
        protocolVersion: 5,
        clientId: this.id,
        clean: false,
        properties,
      }),
    );
  }

  #receive(packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'connack' && packet.reasonCode === 0) {
      this.#isConnected = true;
      for (const request of this.#requests.values()) this.#transmit(request);
      for (const resolve of this.#connectWaiters.splice(0)) resolve();
    } else if (packet.cmd === 'publish') {
      const { topic, payload, qos, dup } = packet;
      if (qos < 2 || !this.#unreleasedIds.has(messageId))
        this.received.push({
          topic,
          payload: String(payload),
          dup,
          atMs: performance.now(),
          connectedAtMs: this.#connectedAtMs,
        });
      if (qos === 2) this.#unreleasedIds.add(messageId);
      if (qos > 0) this.#reply({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId });
    } else if (packet.cmd === 'pubrel') {
      this.#unreleasedIds.delete(messageId);
      this.#reply({ cmd: 'pubcomp', messageId });
    } else if (packet.cmd === 'suback' || packet.cmd === 'unsuback')
      this.#settle(packet, Math.max(...packet.granted.map(Number)));
    else if (packet.cmd === 'puback' || packet.cmd === 'pubrec') this.#settle(packet, packet.reasonCode ?? 0);
    else if (packet.cmd === 'pubcomp') this.#requests.delete(messageId);
  }

  #request(fields: Packet): Promise<boolean> {
    const messageId = (this.#lastPacketId++ % 65_535) + 1;
    return new Promise((resolve, reject) => {
      const request = { packet: { ...fields, messageId }, sendCount: 0, resolve, reject };
      this.#requests.set(messageId, request);
      if (this.#isConnected) this.#transmit(request);
    });
  }

  #transmit(request: Request): void {
    if (request.sendCount++ > 0 && request.packet.cmd === 'publish') request.packet.dup = true;
    this.#send(request.packet);
  }

  #settle(reply: Packet, reasonCode: number): void {
    const { messageId = 0 } = reply;
    const request = this.#requests.get(messageId)!;
    if (reasonCode >= 0x80) request.reject(new Error(`${this.id} was refused: ${JSON.stringify(reply)}`));
    else request.resolve(request.sendCount > 1);
    if (reply.cmd === 'pubrec' && reasonCode < 0x80) {
      request.packet = { cmd: 'pubrel', messageId };
      this.#send(request.packet);
    } else this.#requests.delete(messageId);
  }

  #reply(packet: Packet): void {
    if (this.#heldReplies === undefined) this.#send(packet);
    else this.#heldReplies.push(packet);
  }

  #send(packet: Packet): void {
    if (this.#isConnected) this.#socket?.write(mqttPacket.generate(packet, VERSION));
  }
}
