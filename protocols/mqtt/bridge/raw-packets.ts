// Splits a broker's output into packets, and skips the body of an oversized PUBLISH without buffering it.
import mqttPacket, { type Packet } from 'mqtt-packet';
import { malformed } from '../errors.ts';
import { FRAME, findFrame, PACKET_TYPE } from '../wire/packets/framing.ts';
import { InputBuffer } from '../wire/packets/input-buffer.ts';

/** The longest topic name and a packet identifier. */
const PUBLISH_HEAD_BYTES = 2 + 65_535 + 2;

export interface RawPacket {
  readonly type: number;
  readonly firstByte: number;
  /** The whole packet. */
  readonly bytes: Buffer;
  /** The packet after its fixed header. */
  readonly body: Buffer;
  /** The size of an oversized PUBLISH. Its `body` is cut off somewhere after the packet identifier. */
  readonly oversizeBytes: number | undefined;
}

export class PacketSplitter {
  readonly #input = new InputBuffer();
  readonly #bytesMax: () => number;
  #bytesToSkip = 0;

  /** @param bytesMax returns the current limit, which must leave room for a topic name of the maximum length. */
  constructor(bytesMax: () => number) {
    this.#bytesMax = bytesMax;
  }

  /** Yields the packets that the chunk completes. @throws MqttError if the stream is malformed */
  *split(chunk: Buffer): Generator<RawPacket> {
    const input = this.#input;
    const bounds = { bodyStart: 0, bodyEnd: 0 };
    for (input.push(chunk); ;) {
      const skippedBytes = Math.min(this.#bytesToSkip, input.length);
      this.#bytesToSkip -= skippedBytes;
      input.start += skippedBytes;
      const { bytes, start, end } = input;
      if (findFrame(bytes, start, end, Number.POSITIVE_INFINITY, bounds) === FRAME.MALFORMED)
        throw malformed('Invalid Remaining Length');
      if (bounds.bodyEnd === 0) break;
      const firstByte = bytes[start]!;
      const type = firstByte >> 4;
      const size = bounds.bodyEnd - start;
      const isOversized = size > this.#bytesMax();
      if (isOversized && type !== PACKET_TYPE.PUBLISH) throw malformed(`A packet has ${size} bytes`);
      const keptEnd = isOversized ? bounds.bodyStart + PUBLISH_HEAD_BYTES : bounds.bodyEnd;
      if (keptEnd > end) break;
      this.#bytesToSkip = size;
      yield {
        type,
        firstByte,
        bytes: bytes.subarray(start, keptEnd),
        body: bytes.subarray(bounds.bodyStart, keptEnd),
        oversizeBytes: isOversized ? size : undefined,
      };
    }
    input.release();
  }
}

/** Decodes an infrequent packet with mqtt-packet. Throws if it is invalid. */
export function decodePacket({ bytes }: RawPacket, protocolVersion: 4 | 5): Packet {
  let decoded: Packet | undefined;
  mqttPacket
    .parser({ protocolVersion })
    .on('packet', (packet) => {
      decoded = packet;
    })
    .parse(bytes);
  if (decoded === undefined) throw malformed('A packet is truncated');
  return decoded;
}
