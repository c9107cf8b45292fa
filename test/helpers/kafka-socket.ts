// A minimal Kafka client built on this project's message schemas. raw-kafka.ts is the one that is independent of them.
import { connect, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';
import { FrameReader } from '../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../protocols/kafka/wire/writer.ts';

interface Waiting {
  readonly correlationId: number;
  resolve(nextResponse: Buffer): void;
  reject(error: Error): void;
}

/** A client connection that supports pipelining and checks response order. */
export class KafkaSocket {
  readonly socket: Socket;
  /** Resolves when the hub has closed the connection. */
  readonly closed: Promise<void>;
  readonly #frames = new FrameReader(1 << 30);
  readonly #waiting: Waiting[] = [];
  readonly #raw: Waiting[] = [];
  /** Correlation ids of the responses, in arrival order. */
  readonly responseIds: number[] = [];
  #correlationId = 0;

  constructor(socket: Socket) {
    this.socket = socket;
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => this.#take(chunk));
    this.closed = new Promise((resolve) => {
      socket.once('close', () => {
        for (const { reject } of this.#waiting.splice(0)) reject(new Error('the hub closed the connection'));
        resolve();
      });
    });
  }

  /** The connection is closed when the test finishes. */
  static async connect(port: number): Promise<KafkaSocket> {
    const client = await KafkaSocket.open(port);
    onTestFinished(() => void client.socket.destroy());
    return client;
  }

  /** For use outside a test. The caller must destroy the socket. */
  static open(port: number): Promise<KafkaSocket> {
    return new Promise((resolve, reject) => {
      const socket = connect({ port, host: '127.0.0.1', noDelay: true });
      socket.once('error', reject);
      socket.once('connect', () => resolve(new KafkaSocket(socket)));
    });
  }

  /** Encodes a request frame. Await its response with {@link nextResponse}. */
  frame<Req extends Fields>(
    api: ApiMessages<Req, Fields>,
    version: number,
    request: StructInput<Req>,
  ): Buffer {
    const writer = new WireWriter();
    const header = {
      apiKey: api.key,
      apiVersion: version,
      correlationId: ++this.#correlationId,
      clientId: 'test',
    };
    writeRequestFrame(writer, header, api.request, request);
    return writer.take();
  }

  /** Sends a request and returns its response. Rejects if the connection closes first. */
  async request<Req extends Fields, Res extends Fields>(
    api: ApiMessages<Req, Res>,
    version: number,
    request: StructInput<Req>,
  ): Promise<StructValue<Res>> {
    const frame = this.frame(api, version, request);
    const nextResponse = this.nextResponse();
    this.socket.write(frame);
    return readResponse(api.response, version, await nextResponse);
  }

  /** Sends requests in one write. */
  async pipeline<Req extends Fields, Res extends Fields>(
    requests: readonly (readonly [ApiMessages<Req, Res>, number, StructInput<Req>])[],
  ): Promise<StructValue<Res>[]> {
    const frames: Buffer[] = [];
    const responses = requests.map(async ([api, version, request]) => {
      frames.push(this.frame(api, version, request));
      return readResponse(api.response, version, await this.nextResponse());
    });
    this.socket.write(Buffer.concat(frames));
    return Promise.all(responses);
  }

  /** Sends a request that has no response. */
  sendOneWay<Req extends Fields>(
    api: ApiMessages<Req, Fields>,
    version: number,
    request: StructInput<Req>,
  ): void {
    this.socket.write(this.frame(api, version, request));
  }

  /** Awaits and decodes the next unclaimed response. */
  nextResponse(): Promise<Buffer> {
    const nextResponse = new Promise<Buffer>((resolve, reject) => {
      this.#waiting.push({ correlationId: this.#correlationId, resolve, reject });
    });
    nextResponse.catch(() => undefined); // avoid an unhandled rejection
    return nextResponse;
  }

  /** Awaits the next raw response, including its correlation id. */
  nextRawResponse(): Promise<Buffer> {
    return new Promise((resolve, reject) => this.#raw.push({ correlationId: -1, resolve, reject }));
  }

  #take(chunk: Buffer): void {
    this.#frames.push(chunk);
    for (let frame = this.#frames.next(); frame !== undefined; frame = this.#frames.next()) {
      const raw = this.#raw.shift();
      if (raw !== undefined) {
        raw.resolve(Buffer.from(frame));
        continue;
      }
      const correlationId = frame.readInt32BE(0);
      this.responseIds.push(correlationId);
      const waiting = this.#waiting.shift();
      if (waiting === undefined) throw new Error(`unexpected response ${correlationId}`);
      if (waiting.correlationId !== correlationId)
        waiting.reject(new Error(`expected response ${waiting.correlationId}, got ${correlationId}`));
      else waiting.resolve(Buffer.from(frame.subarray(4)));
    }
  }
}

export interface ApiMessages<Req extends Fields, Res extends Fields> {
  readonly key: number;
  readonly request: Message<Req>;
  readonly response: Message<Res>;
}

export function readResponse<Res extends Fields>(
  response: Message<Res>,
  version: number,
  body: Buffer,
): StructValue<Res> {
  const reader = new WireReader(body);
  if (response.hasFlexibleHeader(version)) reader.skipTaggedFields();
  const value = response.read(reader, version);
  if (reader.remaining > 0) throw new Error(`${reader.remaining} trailing bytes in ${response.name}`);
  return value;
}
