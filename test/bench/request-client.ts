// A minimal Kafka client that sends any request, given its schema.
import { connect, type Socket } from 'node:net';
import { FrameReader } from '../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../protocols/kafka/wire/writer.ts';

export function requestFrame<F extends Fields>(
  apiKey: number,
  apiVersion: number,
  message: Message<F>,
  request: StructInput<F>,
): Buffer {
  const writer = new WireWriter();
  writeRequestFrame(writer, { apiKey, apiVersion, correlationId: 1, clientId: 'bench' }, message, request);
  return writer.take();
}

export class ConnectionClosedError extends Error {}

export class RequestClient {
  readonly #socket: Socket;
  readonly #frames = new FrameReader(1 << 30);
  /** Each receives its response, or undefined if the connection closes first. */
  readonly #waiting: ((frame?: Buffer) => void)[] = [];

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.#frames.push(chunk);
      for (let frame = this.#frames.next(); frame !== undefined; frame = this.#frames.next())
        this.#waiting.shift()?.(Buffer.from(frame));
    });
    socket.on('close', () => {
      for (const respond of this.#waiting.splice(0)) respond();
    });
  }

  static open(port: number): Promise<RequestClient> {
    return new Promise((resolve, reject) => {
      const socket = connect({ port, host: '127.0.0.1', noDelay: true });
      socket.once('error', reject);
      socket.once('connect', () => resolve(new RequestClient(socket)));
    });
  }

  async call<Req extends Fields, Res extends Fields>(
    key: number,
    version: number,
    messages: readonly [Message<Req>, Message<Res>],
    request: StructInput<Req>,
  ): Promise<StructValue<Res>> {
    const response = await new Promise<Buffer | undefined>((resolve) => {
      if (this.#socket.destroyed) return resolve(undefined);
      this.#waiting.push(resolve);
      this.#socket.write(requestFrame(key, version, messages[0], request));
    });
    if (response === undefined) throw new ConnectionClosedError('the connection closed before the response');
    const reader = new WireReader(response.subarray(4));
    if (messages[1].hasFlexibleHeader(version)) reader.skipTaggedFields();
    return messages[1].read(reader, version);
  }

  close(): void {
    this.#socket.destroy();
  }
}
