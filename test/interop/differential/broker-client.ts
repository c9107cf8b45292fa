// Sends any request in any version and decodes the full response with this project's codecs, so that every field can be
// compared between brokers.
import { connect, type Socket } from 'node:net';
import { FrameReader } from '../../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../../protocols/kafka/wire/reader.ts';
import type { Fields } from '../../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../../protocols/kafka/wire/writer.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';

export type ApiName = Exclude<keyof typeof api, 'legacyProduce'>;

const RESPONSE_TIMEOUT_MS = 20_000;
const RESPONSE_BYTES_MAX = 64 * 1024 * 1024;

/** A decoded response, or 'closed' if the broker closed the connection. */
export type BrokerResponse = Readonly<Record<string, unknown>> | 'closed';

export class BrokerClient {
  readonly #socket: Socket;
  readonly #frames = new FrameReader(RESPONSE_BYTES_MAX);
  readonly #waiting: ((frame: Buffer | undefined) => void)[] = [];
  readonly #writer = new WireWriter();
  #closed = false;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => {
      this.#frames.push(bytes);
      for (let frame = this.#frames.next(); frame !== undefined; frame = this.#frames.next())
        this.#waiting.shift()?.(Buffer.from(frame));
    });
    socket.once('close', () => {
      this.#closed = true;
      for (const resolve of this.#waiting.splice(0)) resolve(undefined);
    });
  }

  static connect(port: number): Promise<BrokerClient> {
    return new Promise((resolve, reject) => {
      const socket = connect({ port, host: '127.0.0.1', noDelay: true }, () =>
        resolve(new BrokerClient(socket)),
      );
      socket.once('error', reject);
    });
  }

  get closed(): boolean {
    return this.#closed;
  }

  async call(
    name: ApiName,
    version: number,
    request: Readonly<Record<string, unknown>>,
  ): Promise<BrokerResponse> {
    const { key } = api[name];
    // Requests are untyped; the writer rejects values that do not fit the schema.
    const messages = api[name] as unknown as { request: Message<Fields>; response: Message<Fields> };
    const header = { apiKey: key, apiVersion: version, correlationId: 1, clientId: 'differential' };
    writeRequestFrame(this.#writer, header, messages.request, request);
    const frame = await new Promise<Buffer | undefined>((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`${name} v${version} timed out`)), RESPONSE_TIMEOUT_MS);
      this.#waiting.push((response) => {
        clearTimeout(timer);
        resolve(response);
      });
      this.#socket.write(this.#writer.take());
    });
    if (frame === undefined) return 'closed';
    const reader = new WireReader(frame, 4);
    if (messages.response.hasFlexibleHeader(version)) reader.skipTaggedFields();
    return messages.response.read(reader, version);
  }

  close(): void {
    this.#socket.destroy();
  }
}
