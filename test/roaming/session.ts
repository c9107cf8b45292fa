// The client's half of an MQTT session: the QoS 1 and 2 flows of section 4.3, resumed as in section 4.4.
import assert from 'node:assert/strict';
import type { IPublishPacket, IPubrelPacket, ISubscribePacket, Packet } from 'mqtt-packet';
import { REASON } from '../../protocols/mqtt/reason-codes.ts';
import type { ClientConnection } from './connection.ts';

type Request = IPublishPacket | IPubrelPacket | ISubscribePacket;

export class ClientSession {
  connection: ClientConnection | undefined;
  readonly #onMessage: (message: IPublishPacket) => void;
  readonly #requests = new Map<number, { packet: Request; settle(isAccepted: boolean): void }>();
  readonly #unreleasedIds = new Set<number>();

  constructor(onMessage: (message: IPublishPacket) => void) {
    this.#onMessage = onMessage;
  }

  get inFlightCount(): number {
    return this.#requests.size;
  }

  resume(connection: ClientConnection): void {
    this.connection = connection;
    for (const { packet } of this.#requests.values()) this.#send(packet);
  }

  /** Resolves to false if the server refuses the message. */
  publish(topic: string, payload: string, qos: 1 | 2, retain = false): Promise<boolean> {
    return this.#request({ cmd: 'publish', topic, payload, qos, retain, dup: false });
  }

  async subscribe(topic: string, qos: 0 | 1 | 2): Promise<void> {
    assert(
      await this.#request({ cmd: 'subscribe', subscriptions: [{ topic, qos }] }),
      `${topic} was refused`,
    );
  }

  receive(packet: Packet): void {
    const { messageId = 0 } = packet;
    if (packet.cmd === 'publish') {
      if (packet.qos < 2 || !this.#unreleasedIds.has(messageId)) this.#onMessage(packet);
      if (packet.qos === 2) this.#unreleasedIds.add(messageId);
      if (packet.qos > 0) this.#send({ cmd: packet.qos === 1 ? 'puback' : 'pubrec', messageId });
    } else if (packet.cmd === 'pubrel') {
      this.#unreleasedIds.delete(messageId);
      this.#send({ cmd: 'pubcomp', messageId });
    } else if (packet.cmd === 'suback') this.#settle(packet, Number(packet.granted[0]));
    else if (packet.cmd === 'puback' || packet.cmd === 'pubrec' || packet.cmd === 'pubcomp')
      this.#settle(packet, packet.reasonCode ?? 0);
  }

  /** Takes the lowest free packet ID, so that a server that remembers a released one loses the next message. */
  #request(fields: Request): Promise<boolean> {
    let messageId = 1;
    while (this.#requests.has(messageId)) messageId++;
    const packet = { ...fields, messageId };
    this.#send(packet);
    return new Promise((settle) => this.#requests.set(messageId, { packet, settle }));
  }

  #settle({ cmd, messageId = 0 }: Packet, reasonCode: number): void {
    const request = this.#requests.get(messageId);
    assert(request, `unexpected ${cmd} #${messageId}`);
    const isAccepted = reasonCode < REASON.UNSPECIFIED_ERROR;
    request.settle(isAccepted);
    if (cmd === 'pubrec' && isAccepted) {
      request.packet = { cmd: 'pubrel', messageId };
      this.#send(request.packet);
    } else this.#requests.delete(messageId);
  }

  #send(packet: Packet): void {
    if (this.connection === undefined) return;
    this.connection.send(packet);
    if (packet.cmd === 'publish') packet.dup = true;
  }
}
