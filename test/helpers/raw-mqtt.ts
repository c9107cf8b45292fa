// A low-level MQTT client that sends arbitrary packets or bytes and decodes responses with mqtt-packet.
import { connect, type Socket } from 'node:net';
import type { Packet, Parser } from 'mqtt-packet';
import mqttPacket from 'mqtt-packet';
import { onTestFinished } from 'vitest';

export class RawMqtt {
  readonly socket: Socket;
  readonly received: Packet[] = [];
  /** Whether the peer sent FIN or the socket closed. */
  ended = false;
  readonly #parser: Parser;
  readonly #waiting = new Set<() => void>();
  #next = 0;
  #packetIdCount = 0;

  constructor(socket: Socket, version: 3 | 4 | 5) {
    this.socket = socket;
    this.#parser = mqttPacket.parser({ protocolVersion: version });
    this.#parser.on('packet', (packet) => {
      this.received.push(packet);
      this.#wake();
    });
    this.#parser.on('error', (error: unknown) => socket.destroy(error instanceof Error ? error : undefined));
    socket.on('data', (bytes) => this.#parser.parse(bytes));
    const end = () => {
      this.ended = true;
      this.#wake();
    };
    socket.on('end', end).on('close', end);
    // Treat a reset as a close.
    socket.on('error', () => undefined);
  }

  send(...packets: (Packet | Buffer | string)[]): void {
    this.socket.write(Buffer.concat(packets.map((packet) => this.encode(packet))));
  }

  /** Counts from 1000, above the IDs that tests write by hand. */
  nextPacketId(): number {
    return 1000 + (this.#packetIdCount++ % 64_000);
  }

  /** Strings are parsed as hex, ignoring spaces. */
  encode(packet: Packet | Buffer | string): Buffer {
    if (typeof packet === 'string') return Buffer.from(packet.replaceAll(' ', ''), 'hex');
    if (Buffer.isBuffer(packet)) return packet;
    return mqttPacket.generate(packet, { protocolVersion: this.version });
  }

  version: 3 | 4 | 5 = 4;

  /** Returns the next unread packet. Rejects if the connection closes first. */
  async next(): Promise<Packet> {
    await this.until(() => this.received.length > this.#next || this.ended);
    const packet = this.received[this.#next++];
    if (packet === undefined) throw new Error('the connection ended');
    return packet;
  }

  /** Returns the next packet, which must be of type `cmd`. */
  async expect<Command extends Packet['cmd']>(cmd: Command): Promise<Extract<Packet, { cmd: Command }>> {
    const packet = await this.next();
    if (packet.cmd !== cmd) throw new Error(`expected ${cmd}, got ${JSON.stringify(packet)}`);
    return packet as Extract<Packet, { cmd: Command }>;
  }

  /** Waits for the peer to close the connection and returns the unread packets. */
  async end(): Promise<Packet[]> {
    await this.until(() => this.ended);
    const rest = this.received.slice(this.#next);
    this.#next = this.received.length;
    return rest;
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.#waiting.add(resolve));
  }

  #wake(): void {
    for (const resolve of this.#waiting) resolve();
    this.#waiting.clear();
  }
}

/** Opens a socket without sending CONNECT. It is closed when the test finishes. */
export async function rawMqtt(port: number, version: 3 | 4 | 5): Promise<RawMqtt> {
  const socket = connect(port, '127.0.0.1');
  await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject));
  socket.setNoDelay(true);
  const client = new RawMqtt(socket, version);
  client.version = version;
  onTestFinished(() => void socket.destroy());
  return client;
}
