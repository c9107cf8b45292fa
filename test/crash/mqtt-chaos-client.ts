// A reconnecting MQTT 5 client with a persistent session. It retransmits unacknowledged packets in order with their
// original packet identifiers, and deduplicates incoming QoS 2 messages until PUBREL.
import { connect, type Socket } from 'node:net';
import type { IPublishPacket, Packet } from 'mqtt-packet';
import mqttPacket from 'mqtt-packet';

const WINDOW = 8;

export interface ChaosClientOptions {
  readonly clientId: string;
  readonly filter: string;
  /** Resolves to the hub's port once the hub is running. */
  port(): Promise<number>;
  onReceived(topic: string, payload: string): void;
  /** Called when every published message has been acknowledged. */
  onIdle(): void;
  /** Called when the hub violates the protocol. */
  onViolation(message: string): void;
}

type QueuedMessage = Pick<IPublishPacket, 'topic' | 'payload' | 'retain'> & { readonly qos: 1 | 2 };
type Outgoing = { readonly packet: IPublishPacket; released: boolean };

export class ChaosClient {
  readonly clientId: string;
  readonly #options: ChaosClientOptions;
  readonly #outgoing = new Map<number, Outgoing>();
  /** Packet identifiers of received QoS 2 messages that await PUBREL. */
  readonly #received = new Set<number>();
  readonly #queue: QueuedMessage[] = [];
  #packetId = 0;
  #socket: Socket | undefined;
  #isConnected = false;
  #isSubscribed = false;
  #closed = false;

  constructor(options: ChaosClientOptions) {
    this.clientId = options.clientId;
    this.#options = options;
    this.connect();
  }

  get isIdle(): boolean {
    return this.#outgoing.size === 0 && this.#queue.length === 0 && this.#isSubscribed;
  }

  publish(topic: string, payload: string, qos: 1 | 2, retain: boolean): void {
    this.#queue.push({ topic, payload, qos, retain });
    if (this.#isConnected) this.#sendMore();
  }

  /** Opens a new connection. Any existing one stays open, which causes a session takeover. */
  connect(): void {
    void this.#options.port().then((port) => {
      if (this.#closed) return;
      this.#isConnected = false;
      const socket = connect(port, '127.0.0.1');
      this.#socket = socket;
      const parser = mqttPacket.parser({ protocolVersion: 5 });
      parser.on('packet', (packet) => {
        if (socket === this.#socket) this.#onPacket(packet);
      });
      socket.on('data', (bytes) => parser.parse(bytes));
      socket.on('error', () => undefined);
      socket.on('close', () => {
        if (socket === this.#socket) this.connect();
      });
      socket.on('connect', () =>
        this.#send({
          cmd: 'connect',
          protocolId: 'MQTT',
          protocolVersion: 5,
          clientId: this.clientId,
          clean: false,
          keepalive: 0,
          properties: { sessionExpiryInterval: 3600, receiveMaximum: WINDOW },
        }),
      );
    });
  }

  disconnect(): void {
    this.#socket?.destroy();
  }

  close(): void {
    this.#closed = true;
    this.#socket?.destroy();
  }

  #onPacket(packet: Packet): void {
    switch (packet.cmd) {
      case 'connack':
        this.#onConnack(packet.sessionPresent);
        break;
      case 'suback':
        this.#isSubscribed = true;
        this.#onProgress();
        break;
      case 'publish':
        this.#onPublish(packet);
        break;
      case 'pubrel':
        this.#received.delete(packet.messageId!);
        this.#send({ cmd: 'pubcomp', messageId: packet.messageId! });
        break;
      case 'pubrec': {
        const outgoing = this.#outgoing.get(packet.messageId!);
        if (outgoing !== undefined) outgoing.released = true;
        this.#send({ cmd: 'pubrel', messageId: packet.messageId! });
        break;
      }
      case 'puback':
      case 'pubcomp':
        this.#outgoing.delete(packet.messageId!);
        this.#onProgress();
        break;
      default:
    }
  }

  #onConnack(sessionPresent: boolean): void {
    if (this.#isSubscribed && !sessionPresent) this.#options.onViolation(`${this.clientId} lost its session`);
    this.#isConnected = true;
    if (!this.#isSubscribed) {
      const { filter } = this.#options;
      this.#send({
        cmd: 'subscribe',
        messageId: 65_535,
        subscriptions: [{ topic: filter, qos: 2, ...(filter.startsWith('$share/') ? {} : { rh: 2 }) }],
      });
    }
    for (const [messageId, { packet, released }] of this.#outgoing) {
      this.#send(released ? { cmd: 'pubrel', messageId } : { ...packet, dup: true });
    }
    this.#sendMore();
  }

  #onPublish({ topic, payload, qos, messageId }: IPublishPacket): void {
    if (qos === 1) this.#send({ cmd: 'puback', messageId: messageId! });
    if (qos === 2) {
      this.#send({ cmd: 'pubrec', messageId: messageId! });
      if (this.#received.has(messageId!)) return;
      this.#received.add(messageId!);
    }
    this.#options.onReceived(topic, payload.toString());
  }

  #onProgress(): void {
    this.#sendMore();
    if (this.isIdle) this.#options.onIdle();
  }

  #sendMore(): void {
    while (this.#outgoing.size < WINDOW) {
      const next = this.#queue.shift();
      if (next === undefined) return;
      do this.#packetId = (this.#packetId % 60_000) + 1;
      while (this.#outgoing.has(this.#packetId));
      const packet = {
        cmd: 'publish',
        ...next,
        messageId: this.#packetId,
        dup: false,
      } as const;
      this.#outgoing.set(this.#packetId, { packet, released: false });
      this.#send(packet);
    }
  }

  #send(packet: Packet): void {
    if (this.#socket?.writable) this.#socket.write(mqttPacket.generate(packet, { protocolVersion: 5 }));
  }
}
