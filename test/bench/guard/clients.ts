// Clients for the regression guard. After the handshake they send the same bytes to the hub and to plain-server.ts, so
// client overhead affects both sides of a ratio equally.
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import mqttPacket, { type Packet } from 'mqtt-packet';
import { FrameCounter } from './frames.ts';

export type PlainMode = 'A' | 'F' | 'P' | 'S';

export async function openSocket(port: number): Promise<Socket> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  await once(socket, 'connect');
  return socket;
}

/** A connection to plain-server.ts. */
export async function openPlain(
  port: number,
  mode: PlainMode,
  byteLength: number,
  sendsAcks = false,
): Promise<Socket> {
  const socket = await openSocket(port);
  const head = Buffer.from([mode.charCodeAt(0), sendsAcks ? 1 : 0, 0, 0, 0, 0]);
  head.writeUInt32BE(byteLength, 2);
  socket.write(head);
  return socket;
}

/** Connects to the hub and subscribes to `topic`, if given. */
export async function openMqtt(
  port: number,
  clientId: string,
  topic?: string,
  qos: 0 | 1 = 0,
): Promise<Socket> {
  const socket = await openSocket(port);
  await roundTrip(
    socket,
    { cmd: 'connect', protocolId: 'MQTT', protocolVersion: 4, clientId, clean: true },
    4,
  );
  if (topic !== undefined)
    await roundTrip(socket, { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos }] }, 5);
  return socket;
}

async function roundTrip(socket: Socket, packet: Packet, responseBytes: number): Promise<void> {
  socket.write(mqttPacket.generate(packet));
  let received = 0;
  while (received < responseBytes) {
    const [chunk] = (await once(socket, 'data')) as [Buffer]; // no encoding is set
    received += chunk.length;
  }
}

/** `run` sends for `durationMs`, waits for in-flight work and returns operations per second. */
export interface Client {
  run(durationMs: number): Promise<number>;
  close(): void;
}

const STALL_MS = 30_000;

/** Signals the end of a sample, or times out if the server stops responding. */
class Completion {
  readonly done: Promise<void>;
  #resolve: () => void = () => undefined;

  /** @param describePending describes the outstanding work for the timeout error */
  constructor(durationMs: number, describePending: () => string) {
    this.done = new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => reject(new Error(`timed out: ${describePending()}`)),
        durationMs + STALL_MS,
      );
      this.#resolve = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  end(): void {
    this.#resolve();
  }
}

/** Keeps `inFlight` requests outstanding per connection and counts responses. */
export class RequestLoop implements Client {
  readonly #sockets: readonly Socket[];
  readonly #requests: Buffer;
  readonly #requestBytes: number;
  readonly #inFlight: number;
  #untilMs = 0;
  #outstanding = 0;
  #completed = 0;
  #completion: Completion | undefined;

  constructor(sockets: readonly Socket[], request: Buffer, inFlight: number) {
    this.#sockets = sockets;
    this.#requests = Buffer.concat(Array.from({ length: inFlight }, () => request));
    this.#requestBytes = request.length;
    this.#inFlight = inFlight;
    for (const socket of sockets) {
      const frames = new FrameCounter();
      socket.on('data', (chunk) => this.#onData(socket, frames.push(chunk)));
    }
  }

  async run(durationMs: number): Promise<number> {
    const startedMs = performance.now();
    this.#untilMs = startedMs + durationMs;
    this.#completed = 0;
    this.#completion = new Completion(durationMs, () => `${this.#outstanding} requests have no response`);
    for (const socket of this.#sockets) this.#send(socket, this.#inFlight);
    await this.#completion.done;
    return (this.#completed * 1_000) / (performance.now() - startedMs);
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  #send(socket: Socket, count: number): void {
    this.#outstanding += count;
    socket.write(this.#requests.subarray(0, count * this.#requestBytes));
  }

  #onData(socket: Socket, count: number): void {
    if (count === 0) return;
    this.#outstanding -= count;
    this.#completed += count;
    if (performance.now() < this.#untilMs) this.#send(socket, count);
    else if (this.#outstanding === 0) this.#completion?.end();
  }
}

const BLOCK_PACKETS = 50;
const WINDOW_BLOCKS = 20;
const WINDOW = BLOCK_PACKETS * WINDOW_BLOCKS;

export interface Publishing {
  readonly publisher: Socket;
  readonly subscriber: Socket;
  readonly topic: string;
  readonly qos: 0 | 1;
}

/** Runs one publisher and one subscriber with WINDOW messages in flight, and counts deliveries. */
export class DeliveryLoop implements Client {
  readonly #endpoints: Publishing;
  readonly #blocks: readonly Buffer[];
  readonly #packetBytes: number;
  /** Position of the packet identifier in a QoS 1 PUBLISH. */
  readonly #idAt: number;
  #untilMs = 0;
  #sent = 0;
  #acknowledgedBytes = 0;
  #delivered = 0;
  #rest: Buffer = Buffer.alloc(0);
  #completion: Completion | undefined;

  constructor(endpoints: Publishing) {
    this.#endpoints = endpoints;
    this.#blocks = blocksOf(endpoints);
    this.#packetBytes = publishBytes(endpoints);
    this.#idAt = 2 + 2 + Buffer.byteLength(endpoints.topic);
    endpoints.publisher.on('data', (chunk) => {
      this.#acknowledgedBytes += chunk.length;
      this.#sendMore();
    });
    endpoints.subscriber.on('data', (chunk) => this.#onData(chunk));
  }

  async run(durationMs: number): Promise<number> {
    const startedMs = performance.now();
    this.#untilMs = startedMs + durationMs;
    const before = this.#delivered;
    this.#completion = new Completion(
      durationMs,
      () => `${this.#sent - this.#confirmed} messages did not arrive`,
    );
    this.#sendMore();
    await this.#completion.done;
    return ((this.#delivered - before) * 1_000) / (performance.now() - startedMs);
  }

  close(): void {
    this.#endpoints.publisher.destroy();
    this.#endpoints.subscriber.destroy();
  }

  get #confirmed(): number {
    if (this.#endpoints.qos === 0) return this.#delivered;
    return Math.min(this.#delivered, this.#acknowledgedBytes >> 2);
  }

  #sendMore(): void {
    if (performance.now() >= this.#untilMs) {
      if (this.#confirmed === this.#sent) this.#completion?.end();
      return;
    }
    while (this.#sent + BLOCK_PACKETS - this.#confirmed <= WINDOW) {
      this.#endpoints.publisher.write(this.#blocks[(this.#sent / BLOCK_PACKETS) % WINDOW_BLOCKS]!);
      this.#sent += BLOCK_PACKETS;
    }
  }

  #onData(chunk: Buffer): void {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    const count = Math.floor(bytes.length / this.#packetBytes);
    this.#rest = bytes.subarray(count * this.#packetBytes);
    this.#delivered += count;
    if (this.#endpoints.qos === 1 && count > 0) this.#acknowledge(bytes, count);
    this.#sendMore();
  }

  #acknowledge(bytes: Buffer, count: number): void {
    const packets = Buffer.allocUnsafe(4 * count);
    for (let packet = 0; packet < count; packet++) {
      const idAt = packet * this.#packetBytes + this.#idAt;
      packets[4 * packet] = 0x40;
      packets[4 * packet + 1] = 2;
      packets[4 * packet + 2] = bytes[idAt]!;
      packets[4 * packet + 3] = bytes[idAt + 1]!;
    }
    this.#endpoints.subscriber.write(packets);
  }
}

const PAYLOAD = Buffer.alloc(64, 'x');

/** Encodes one window of PUBLISH packets with distinct packet identifiers. */
function blocksOf(endpoints: Pick<Publishing, 'topic' | 'qos'>): Buffer[] {
  return Array.from({ length: WINDOW_BLOCKS }, (_, block) =>
    Buffer.concat(
      Array.from({ length: BLOCK_PACKETS }, (_each, packet) =>
        publishOf(endpoints, block * BLOCK_PACKETS + packet + 1),
      ),
    ),
  );
}

function publishOf({ topic, qos }: Pick<Publishing, 'topic' | 'qos'>, messageId: number): Buffer {
  const packet = { cmd: 'publish', topic, qos, payload: PAYLOAD, retain: false, dup: false } as const;
  return mqttPacket.generate(qos === 0 ? packet : { ...packet, messageId });
}

export const publishBytes = (endpoints: Pick<Publishing, 'topic' | 'qos'>): number =>
  publishOf(endpoints, 1).length;
