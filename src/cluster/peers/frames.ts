// The peer protocol's framing. Lengths are big-endian.
//
//   u32 message length | u32 payload length | message (MessagePack) | payload (raw bytes)
import { Packr, RESERVE_START_SPACE, RESET_BUFFER_MODE } from 'msgpackr/pack';

const HEADER_BYTES = 8;
const MIB = 1024 ** 2;
const EMPTY = Buffer.alloc(0);
/** Holds any ordinary replication frame. A larger input buffer is freed once it is mostly unused. */
const RETAINED_BYTES_MAX = 4 * MIB;

export interface FrameLimits {
  readonly messageBytesMax: number;
  readonly payloadBytesMax: number;
}

export const HANDSHAKE_LIMITS: FrameLimits = { messageBytesMax: 1024, payloadBytesMax: 0 };
/** A message can carry the largest MQTT packet (256 MiB), and a payload the largest stored batch (1 GiB). */
export const CHANNEL_LIMITS: FrameLimits = { messageBytesMax: 272 * MIB, payloadBytesMax: 1040 * MIB };

export interface Frame {
  readonly message: unknown;
  /** Valid until the next `push`. */
  readonly payload: Buffer;
}

export function byteLengthOf(chunks: readonly Buffer[]): number {
  return chunks.reduce((total, chunk) => total + chunk.length, 0);
}

/** Encodes and decodes the frames of one connection. It allocates only for bytes that have arrived. */
export class FrameCodec {
  readonly #packr = new Packr({ useRecords: false, variableMapSize: true });
  /** Unread input is `#input[#start, #end)`. Reusing the buffer spares a follower most of its garbage collection. */
  #input: Buffer = EMPTY;
  #start = 0;
  #end = 0;

  get bufferedBytes(): number {
    return this.#end - this.#start;
  }

  /** The payload is referenced, not copied. @throws Error if the message would make the receiver close the connection */
  encode(message: unknown, payload: readonly Buffer[] = []): Buffer[] {
    // msgpackr reuses its buffer in this mode. Otherwise it would fill one after another, and each would outlive the
    // young generation. A copy does not.
    const head = Buffer.from(
      this.#packr.pack(message, RESET_BUFFER_MODE | RESERVE_START_SPACE | HEADER_BYTES),
    );
    const messageBytes = head.length - HEADER_BYTES;
    if (messageBytes > CHANNEL_LIMITS.messageBytesMax)
      throw new Error(`message length ${messageBytes} exceeds ${CHANNEL_LIMITS.messageBytesMax}`);
    head.writeUInt32BE(messageBytes, 0);
    head.writeUInt32BE(byteLengthOf(payload), 4);
    return [head, ...payload];
  }

  /** Copies the chunk. */
  push(chunk: Buffer): void {
    const neededBytes = this.bufferedBytes + chunk.length;
    if (neededBytes > this.#input.length) this.#moveInputTo(Buffer.allocUnsafeSlow(2 * neededBytes));
    else if (this.#start > 0) this.#moveInputTo(this.#input);
    this.#input.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Returns the next frame if it is complete. @throws Error if it is malformed */
  next({ messageBytesMax, payloadBytesMax }: FrameLimits): Frame | undefined {
    if (this.bufferedBytes < HEADER_BYTES) return undefined;
    const input = this.#input;
    const messageBytes = input.readUInt32BE(this.#start);
    const payloadBytes = input.readUInt32BE(this.#start + 4);
    if (messageBytes === 0 || messageBytes > messageBytesMax)
      throw new Error(`malformed frame: message length ${messageBytes} is not from 1 to ${messageBytesMax}`);
    if (payloadBytes > payloadBytesMax)
      throw new Error(`malformed frame: payload length ${payloadBytes} exceeds ${payloadBytesMax}`);
    if (this.bufferedBytes < HEADER_BYTES + messageBytes + payloadBytes) return undefined;
    const messageStart = this.#start + HEADER_BYTES;
    const payloadStart = messageStart + messageBytes;
    this.#start = payloadStart + payloadBytes;
    const payload = payloadBytes === 0 ? EMPTY : input.subarray(payloadStart, this.#start);
    if (input.length > Math.max(RETAINED_BYTES_MAX, 4 * this.bufferedBytes))
      this.#moveInputTo(Buffer.allocUnsafeSlow(this.bufferedBytes));
    // Binary fields of the message are views of these bytes, and may be kept.
    return { message: this.#unpack(Buffer.from(input.subarray(messageStart, payloadStart))), payload };
  }

  #unpack(bytes: Buffer): unknown {
    try {
      return this.#packr.unpack(bytes);
    } catch {
      // msgpackr's error quotes the message, which can contain users' data.
      throw new Error('malformed frame: the message is not valid MessagePack');
    }
  }

  #moveInputTo(buffer: Buffer): void {
    if (this.#end > this.#start) this.#input.copy(buffer, 0, this.#start, this.#end);
    this.#input = buffer;
    this.#end -= this.#start;
    this.#start = 0;
  }
}
