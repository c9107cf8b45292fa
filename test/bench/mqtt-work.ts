// MQTT 5 clients that perform a fixed amount of work with pre-encoded packets.
import { connect, type Socket } from 'node:net';
import mqttPacket, { type Packet } from 'mqtt-packet';
import {
  FRAME,
  type FrameBounds,
  findFrame,
  PACKET_TYPE,
} from '../../protocols/mqtt/wire/packets/framing.ts';

const PACKET_BYTES_MAX = 1 << 28;
/** Packet identifiers wrap to 1 after this value. */
const PACKET_IDS = 60_000;
const FILTERS_PER_SUBSCRIBE = 500;
const WAIT_MS_MAX = 120_000;

export interface MqttClientOptions {
  readonly clientId: string;
  /** Session Expiry Interval. Defaults to 0. */
  readonly expirySeconds?: number;
  /** Connects with Clean Start = 0. */
  readonly resumesSession?: boolean;
  /** Sets a retained will. */
  readonly willTopic?: string;
}

export class MqttConnection {
  readonly #socket: Socket;
  #rest: Buffer = Buffer.alloc(0);
  readonly #bounds: FrameBounds = { bodyStart: 0, bodyEnd: 0 };
  #closeDetail = '';
  #onAck: (() => void) | undefined;
  #lost: (error: Error) => void = () => undefined;
  /** Number of PUBACK packets received. */
  acknowledged = 0;
  /** Number of PUBLISH packets received. */
  received = 0;
  /** Called when `acknowledged` or `received` increases. */
  onProgress: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (bytes: Buffer) => this.#onData(bytes));
    socket.on('error', ({ message }) => {
      this.#closeDetail ||= `: ${message}`;
    });
    socket.once('close', () => this.#lost(new Error(`the hub closed the connection${this.#closeDetail}`)));
  }

  /** Resolves on CONNACK. */
  static async open(port: number, options: MqttClientOptions): Promise<MqttConnection> {
    const socket = connect({ port, host: '127.0.0.1', noDelay: true });
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    const connection = new MqttConnection(socket);
    await connection.#request({
      ...{ cmd: 'connect', protocolId: 'MQTT', protocolVersion: 5, keepalive: 0 },
      ...{ clientId: options.clientId, clean: options.resumesSession !== true },
      properties: { sessionExpiryInterval: options.expirySeconds ?? 0 },
      ...(options.willTopic && {
        will: { topic: options.willTopic, payload: 'offline', qos: 1, retain: true },
      }),
    });
    return connection;
  }

  async subscribe(filters: readonly string[], qos: 0 | 1 = 1): Promise<void> {
    for (let from = 0; from < filters.length; from += FILTERS_PER_SUBSCRIBE) {
      const subscriptions = filters
        .slice(from, from + FILTERS_PER_SUBSCRIBE)
        .map((topic) => ({ topic, qos }));
      await this.#request({ cmd: 'subscribe', messageId: 1, subscriptions });
    }
  }

  unsubscribe(filter: string): Promise<void> {
    return this.#request({ cmd: 'unsubscribe', messageId: 1, unsubscriptions: [filter] });
  }

  /** Publishes with QoS 1, and resolves on PUBACK. Calls must not overlap. */
  publish(topic: string, payload: Buffer, { retain = false } = {}): Promise<void> {
    const before = this.acknowledged;
    this.send(encoded({ cmd: 'publish', topic, payload, qos: 1, messageId: 1, dup: false, retain }));
    return this.#until(() => this.acknowledged > before, `the PUBACK for ${topic}`);
  }

  /** Resolves when the connection has received `count` messages in all. */
  whenReceived(count: number): Promise<void> {
    return this.#until(() => this.received >= count, `message ${count}`);
  }

  async #until(isDone: () => boolean, awaited: string): Promise<void> {
    if (isDone()) return;
    const timer = setTimeout(() => this.#lost(new Error(`${awaited} did not arrive`)), WAIT_MS_MAX).unref();
    await new Promise<void>((resolve, reject) => {
      this.onProgress = () => isDone() && resolve();
      this.#lost = reject;
    }).finally(() => clearTimeout(timer));
  }

  send(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  /** Rejects when the hub closes the connection first. */
  whenLost(): Promise<never> {
    return new Promise((_resolve, reject) => {
      this.#lost = reject;
    });
  }

  /** Sends DISCONNECT and waits for the socket to close. */
  async disconnect(): Promise<void> {
    this.#lost = () => undefined;
    const closed = new Promise((resolve) => this.#socket.once('close', resolve));
    this.#socket.end(encoded({ cmd: 'disconnect', reasonCode: 0 }));
    await closed;
  }

  close(): void {
    this.#lost = () => undefined;
    this.#socket.destroy();
  }

  async #request(packet: Packet): Promise<void> {
    const acknowledgement = new Promise<void>((resolve, reject) => {
      this.#onAck = resolve;
      this.#lost = reject;
    });
    this.send(encoded(packet));
    await acknowledgement;
  }

  #onData(chunk: Buffer): void {
    const bytes = this.#rest.length > 0 ? Buffer.concat([this.#rest, chunk]) : chunk;
    const before = this.acknowledged + this.received;
    const acknowledgements: number[] = [];
    let at = 0;
    while (at < bytes.length) {
      if (findFrame(bytes, at, bytes.length, PACKET_BYTES_MAX, this.#bounds) !== FRAME.COMPLETE) break;
      const { bodyStart, bodyEnd } = this.#bounds;
      this.#onPacket(bytes, at, bodyStart, acknowledgements);
      at = bodyEnd;
    }
    this.#rest = at < bytes.length ? Buffer.from(bytes.subarray(at)) : Buffer.alloc(0);
    if (acknowledgements.length > 0) this.send(Buffer.from(acknowledgements));
    if (this.acknowledged + this.received > before) this.onProgress();
  }

  #onPacket(bytes: Buffer, at: number, bodyStart: number, acknowledgements: number[]): void {
    const first = bytes[at] ?? 0;
    switch (first >> 4) {
      case PACKET_TYPE.PUBACK:
        if (this.#bounds.bodyEnd > bodyStart + 2 && bytes[bodyStart + 2]! >= 0x80)
          this.#lost(new Error(`PUBLISH was refused: ${bytes[bodyStart + 2]}`));
        this.acknowledged++;
        return;
      case PACKET_TYPE.PUBLISH: {
        this.received++;
        if ((first & 6) === 0) return;
        const idAt = bodyStart + 2 + bytes.readUInt16BE(bodyStart);
        acknowledgements.push(PACKET_TYPE.PUBACK << 4, 2, bytes[idAt] ?? 0, bytes[idAt + 1] ?? 0);
        return;
      }
      case PACKET_TYPE.CONNACK:
        if (bytes[bodyStart + 1] !== 0) this.#lost(new Error(`CONNECT was refused: ${bytes[bodyStart + 1]}`));
        else this.#onAck?.();
        return;
      case PACKET_TYPE.DISCONNECT:
        this.#closeDetail = ` with reason code 0x${bytes[bodyStart]?.toString(16)}`;
        return;
      default:
        this.#onAck?.();
    }
  }
}

function encoded(packet: Packet): Buffer {
  return mqttPacket.generate(packet, { protocolVersion: 5 });
}

/** Concatenated QoS 1 PUBLISH packets. */
export interface Publishes {
  readonly bytes: Buffer;
  /** The start position of each packet, followed by the end of the last. */
  readonly starts: readonly number[];
}

export function publishesOf(
  count: number,
  topicOf: (index: number) => string,
  payloadBytes: number,
): Publishes {
  const payload = Buffer.alloc(payloadBytes, 'x');
  const starts: number[] = [0];
  let end = 0;
  const packets = Array.from({ length: count }, (_, index) => {
    const messageId = (index % PACKET_IDS) + 1;
    const packet = encoded({
      cmd: 'publish',
      topic: topicOf(index),
      payload,
      qos: 1,
      messageId,
      dup: false,
      retain: false,
    });
    end += packet.length;
    starts.push(end);
    return packet;
  });
  return { bytes: Buffer.concat(packets), starts };
}

/**
 * Each publisher sends all packets, at most `window` ahead of its acknowledgements and of the slowest subscriber.
 * Resolves when all messages are acknowledged and delivered.
 */
export async function publishAll(
  {
    publishers,
    subscribers,
  }: { readonly publishers: readonly MqttConnection[]; readonly subscribers: readonly MqttConnection[] },
  { bytes, starts }: Publishes,
  window: number,
): Promise<void> {
  const perPublisher = starts.length - 1;
  const toReceive = perPublisher * publishers.length;
  const receivedBefore = subscribers.map(({ received }) => received);
  const senders = publishers.map((connection) => ({ connection, sent: 0, before: connection.acknowledged }));
  let sentTotal = 0;
  let unfinished = publishers.length + subscribers.length;
  const slowest = (): number =>
    subscribers.reduce(
      (least, { received }, index) => Math.min(least, received - (receivedBefore[index] ?? 0)),
      sentTotal,
    );
  const sendMore = (sender: (typeof senders)[number]): void => {
    const { connection, sent, before } = sender;
    const quota = Math.min(
      window - (sent - (connection.acknowledged - before)),
      window - (sentTotal - slowest()),
    );
    const upTo = Math.min(perPublisher, sent + quota);
    if (upTo <= sent) return;
    sender.sent = upTo;
    sentTotal += upTo - sent;
    connection.send(bytes.subarray(starts[sent], starts[upTo]));
  };
  const done = new Promise<void>((resolve) => {
    const finish = (connection: MqttConnection): void => {
      connection.onProgress = () => undefined;
      if (--unfinished === 0) resolve();
    };
    for (const sender of senders) {
      const { connection, before } = sender;
      connection.onProgress = () => {
        if (connection.acknowledged - before === perPublisher) finish(connection);
        else sendMore(sender);
      };
    }
    for (const [index, subscriber] of subscribers.entries()) {
      const before = receivedBefore[index] ?? 0;
      subscriber.onProgress = () => {
        for (const sender of senders) sendMore(sender);
        if (subscriber.received - before >= toReceive) finish(subscriber);
      };
    }
    for (const sender of senders) sendMore(sender);
  });
  await Promise.race([done, ...[...publishers, ...subscribers].map((connection) => connection.whenLost())]);
}

/** Runs `work` for each index with bounded concurrency. */
export async function inParallel(
  items: number,
  concurrency: number,
  work: (index: number) => Promise<void>,
): Promise<void> {
  let next = 0;
  const workers = Array.from({ length: Math.min(items, concurrency) }, async () => {
    while (next < items) await work(next++);
  });
  await Promise.all(workers);
}
