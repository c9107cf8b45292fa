// A packet-level MQTT 5 client that reaches the broker over an in-memory stream.
import { Duplex, PassThrough } from 'node:stream';
import mqttPacket, { type Packet } from 'mqtt-packet';

export const MQTT_5 = { protocolVersion: 5 } as const;

export class LocalClient {
  /** Read only on demand, so a slow application applies backpressure as a full socket does. */
  readonly #input = new PassThrough();
  readonly #packets = parsePackets(this.#input);

  readonly brokerStream = new Duplex({
    read() {},
    // Copied because the broker reuses its output buffers.
    write: (chunk: Buffer, _encoding, callback) => void this.#input.write(Buffer.from(chunk), callback),
    // Closes with the broker's side, so that the broker does not wait for its close timeout.
    final: () => this.close(),
    destroy: (error, callback) => {
      this.#input.end();
      callback(error);
    },
  });

  send(packet: Packet): void {
    if (!this.brokerStream.destroyed) this.brokerStream.push(mqttPacket.generate(packet, MQTT_5));
  }

  /** Resolves with undefined once the connection is closed. */
  async receive(): Promise<Packet | undefined> {
    return (await this.#packets.next()).value;
  }

  /** The undecoded output of the broker, for a client that never calls {@link receive}. */
  get chunks(): AsyncIterable<Buffer> {
    return this.#input.iterator({ destroyOnReturn: false });
  }

  close(): void {
    this.brokerStream.destroy();
  }
}

async function* parsePackets(chunks: AsyncIterable<Buffer>): AsyncGenerator<Packet, undefined> {
  const packets: Packet[] = [];
  const parser = mqttPacket.parser(MQTT_5).on('packet', (packet) => packets.push(packet));
  for await (const chunk of chunks) {
    parser.parse(chunk);
    yield* packets.splice(0);
  }
}

export function failureReason(packet: Packet | undefined): string {
  const hasReason = packet?.cmd === 'connack' || packet?.cmd === 'suback' || packet?.cmd === 'disconnect';
  return (hasReason ? packet.properties?.reasonString : undefined) ?? 'The connection was closed';
}
