// An MQTT connection that sends arbitrary bytes and returns undecoded packets, for comparing brokers byte by byte.
import { connect, type Socket } from 'node:net';

/** Generous for a local broker; it elapses only when no packet is sent. */
const RESPONSE_TIMEOUT_MS = 3_000;

export class RawConnection {
  readonly #socket: Socket;
  #bytes = Buffer.alloc(0);
  #ended = false;
  #wake: () => void = () => undefined;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on('data', (bytes) => {
      this.#bytes = Buffer.concat([this.#bytes, bytes]);
      this.#wake();
    });
    const end = (): void => {
      this.#ended = true;
      this.#wake();
    };
    // Treat a reset as a close.
    socket.on('end', end).on('close', end).on('error', end);
  }

  static async open(port: number): Promise<RawConnection> {
    const socket = connect(port, '127.0.0.1');
    await new Promise<void>((resolve, reject) => socket.once('connect', resolve).once('error', reject));
    return new RawConnection(socket);
  }

  send(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  /** Returns the next packet, 'end' if the connection closed, or 'nothing' on timeout. */
  async next(waitMs = RESPONSE_TIMEOUT_MS): Promise<Buffer | 'end' | 'nothing'> {
    const deadlineMs = performance.now() + waitMs;
    for (;;) {
      const length = packetLength(this.#bytes);
      if (length !== undefined && length <= this.#bytes.length) {
        const packet = Buffer.from(this.#bytes.subarray(0, length));
        this.#bytes = this.#bytes.subarray(length);
        return packet;
      }
      if (this.#ended) return 'end';
      const remainingMs = deadlineMs - performance.now();
      if (remainingMs <= 0) return 'nothing';
      await this.#waitForActivity(remainingMs);
    }
  }

  #waitForActivity(waitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, waitMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  /** Drops the connection without sending DISCONNECT. */
  destroy(): void {
    this.#socket.destroy();
  }
}

/** Total length of the first packet in `bytes`, or undefined if its fixed header is incomplete. */
function packetLength(bytes: Buffer): number | undefined {
  let length = 0;
  for (let index = 1; index < 5; index++) {
    const byte = bytes[index];
    if (byte === undefined) return undefined;
    length += (byte & 127) * 128 ** (index - 1);
    if ((byte & 128) === 0) return index + 1 + length;
  }
  return undefined;
}

/** Encodes a Variable Byte Integer (MQTT 5.0, section 1.5.5). */
export function variableByteInteger(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  do {
    bytes.push((rest % 128) + (rest >= 128 ? 128 : 0));
    rest = Math.floor(rest / 128);
  } while (rest > 0);
  return Buffer.from(bytes);
}
