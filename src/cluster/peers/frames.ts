// The peer protocol's framing. Lengths are big-endian.
//
//   u32 message length | u32 payload length | message (MessagePack) | payload (raw bytes)
import { Packr } from 'msgpackr/pack';

const HEADER_BYTES = 8;
const MIB = 1024 ** 2;
const EMPTY = Buffer.alloc(0);

export interface FrameLimits {
  readonly messageBytesMax: number;
  readonly payloadBytesMax: number;
}

export const HANDSHAKE_LIMITS: FrameLimits = { messageBytesMax: 1024, payloadBytesMax: 0 };
/** A message can carry the largest MQTT packet (256 MiB), and a payload the largest stored batch (1 GiB). */
export const CHANNEL_LIMITS: FrameLimits = { messageBytesMax: 272 * MIB, payloadBytesMax: 1040 * MIB };

export interface Frame {
  readonly message: unknown;
  readonly payload: Buffer;
}

export function byteLengthOf(chunks: readonly Buffer[]): number {
  return chunks.reduce((total, chunk) => total + chunk.length, 0);
}

/** Encodes and decodes the frames of one connection. It allocates only for bytes that have arrived. */
export class FrameCodec {
  readonly #packr = new Packr({ useRecords: false, variableMapSize: true });
  readonly #chunks: Buffer[] = [];
  #bufferedBytes = 0;
  /** The header of an incomplete frame. */
  #header: Buffer | undefined;

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** The payload is referenced, not copied. @throws Error if the message would make the receiver close the connection */
  encode(message: unknown, payload: readonly Buffer[] = []): Buffer[] {
    const packed = this.#packr.pack(message);
    if (packed.length > CHANNEL_LIMITS.messageBytesMax)
      throw new Error(`message length ${packed.length} exceeds ${CHANNEL_LIMITS.messageBytesMax}`);
    const header = Buffer.allocUnsafe(HEADER_BYTES);
    header.writeUInt32BE(packed.length, 0);
    header.writeUInt32BE(byteLengthOf(payload), 4);
    return [header, packed, ...payload];
  }

  push(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
  }

  /** Returns the next frame if it is complete. @throws Error if it is malformed */
  next({ messageBytesMax, payloadBytesMax }: FrameLimits): Frame | undefined {
    if (this.#header === undefined && this.#bufferedBytes < HEADER_BYTES) return undefined;
    this.#header ??= this.#take(HEADER_BYTES);
    const messageBytes = this.#header.readUInt32BE(0);
    const payloadBytes = this.#header.readUInt32BE(4);
    if (messageBytes === 0 || messageBytes > messageBytesMax)
      throw new Error(`malformed frame: message length ${messageBytes} is not from 1 to ${messageBytesMax}`);
    if (payloadBytes > payloadBytesMax)
      throw new Error(`malformed frame: payload length ${payloadBytes} exceeds ${payloadBytesMax}`);
    if (this.#bufferedBytes < messageBytes + payloadBytes) return undefined;
    this.#header = undefined;
    return { message: this.#unpack(this.#take(messageBytes)), payload: this.#take(payloadBytes) };
  }

  #unpack(bytes: Buffer): unknown {
    try {
      return this.#packr.unpack(bytes);
    } catch {
      // msgpackr's error quotes the message, which can contain users' data.
      throw new Error('malformed frame: the message is not valid MessagePack');
    }
  }

  /** Copies only if the bytes span several chunks. */
  #take(length: number): Buffer {
    if (length === 0) return EMPTY;
    let count = 0;
    let covered = 0;
    while (covered < length) covered += this.#chunks[count++]!.length;
    const parts = this.#chunks.splice(0, count);
    if (covered > length) this.#chunks.unshift(parts.at(-1)!.subarray(length - covered));
    this.#bufferedBytes -= length;
    return count === 1 ? parts[0]!.subarray(0, length) : Buffer.concat(parts, length);
  }
}
