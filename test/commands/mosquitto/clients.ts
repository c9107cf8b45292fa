// The backend and the device of a script, at the level of packets.
import type { IConnectPacket, IPublishPacket, ISubscription, Packet } from 'mqtt-packet';
import { connectPacket } from '../../helpers/mqtt-operations.ts';
import { RawMqtt } from '../../helpers/raw-mqtt.ts';
import type { Broker } from './brokers.ts';

const PUBLISH_WINDOW = 100;

export type Outgoing = Pick<IPublishPacket, 'topic' | 'payload' | 'qos' | 'retain' | 'properties'>;

/** Reads and acknowledges everything. */
export class Client {
  readonly received: IPublishPacket[] = [];
  readonly hasSession: boolean;
  readonly #raw: RawMqtt;
  /** The responses that the broker owes. */
  #awaitedCount = 0;
  #onProgress: (() => void) | undefined;
  #failure: unknown;

  static async connect(broker: Broker, version: 3 | 4 | 5, fields: Partial<IConnectPacket>): Promise<Client> {
    const raw = new RawMqtt(await broker.open(), version);
    raw.version = version;
    raw.send(connectPacket(version, fields));
    const { returnCode, reasonCode, sessionPresent } = await raw.expect('connack');
    if (returnCode || reasonCode) throw new Error(`CONNACK has the code ${returnCode ?? reasonCode}`);
    return new Client(raw, sessionPresent);
  }

  private constructor(raw: RawMqtt, hasSession: boolean) {
    this.#raw = raw;
    this.hasSession = hasSession;
    void this.#read();
  }

  /** Call `awaitResponses` for the SUBACK. */
  subscribe(subscriptions: ISubscription[]): void {
    this.#request({ cmd: 'subscribe', messageId: this.#raw.nextPacketId(), subscriptions });
  }

  async publish(messages: readonly Outgoing[]): Promise<void> {
    for (let index = 0; index < messages.length; index += PUBLISH_WINDOW) {
      const window = messages.slice(index, index + PUBLISH_WINDOW);
      this.#awaitedCount += window.filter(({ qos }) => qos > 0).length;
      const header = () => ({ cmd: 'publish' as const, dup: false, messageId: this.#raw.nextPacketId() });
      this.#raw.send(...window.map((message) => ({ ...header(), ...message })));
      await this.awaitResponses();
    }
  }

  async ping(): Promise<void> {
    this.#request({ cmd: 'pingreq' });
    await this.awaitResponses();
  }

  awaitResponses(): Promise<void> {
    return this.#until(() => this.#awaitedCount <= 0);
  }

  /** Returns once the connection has received this many messages. */
  awaitMessages(count: number): Promise<void> {
    return this.#until(() => this.received.length >= count);
  }

  /** Returns once the broker has closed the connection. */
  async disconnect(): Promise<void> {
    this.#raw.send({ cmd: 'disconnect' });
    await this.#raw.until(() => this.#raw.ended);
    this.close();
  }

  close(): void {
    this.#raw.socket.destroy();
  }

  async #until(isDone: () => boolean): Promise<void> {
    while (!isDone()) {
      if (this.#failure !== undefined) throw this.#failure;
      await new Promise<void>((resolve) => {
        this.#onProgress = resolve;
      });
    }
  }

  #request(packet: Packet): void {
    this.#awaitedCount++;
    this.#raw.send(packet);
  }

  async #read(): Promise<void> {
    while (this.#failure === undefined) {
      try {
        this.#handle(await this.#raw.next());
      } catch (error) {
        this.#failure = error;
      }
      this.#onProgress?.();
    }
  }

  #handle(packet: Packet): void {
    const { cmd, messageId } = packet;
    const codes = cmd === 'suback' ? packet.granted : [packet.reasonCode];
    if (codes.some((code) => code >= 0x80)) throw new Error(`The broker sent ${JSON.stringify(packet)}`);
    if (cmd === 'publish') {
      this.received.push(packet);
      if (packet.qos === 1) this.#raw.send({ cmd: 'puback', messageId });
      if (packet.qos === 2) this.#request({ cmd: 'pubrec', messageId });
      return;
    }
    this.#awaitedCount--;
    if (cmd === 'pubrec') this.#request({ cmd: 'pubrel', messageId });
    if (cmd === 'pubrel') this.#raw.send({ cmd: 'pubcomp', messageId });
  }
}
