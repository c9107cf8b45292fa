// A minimal Kafka client. It never retries, and it exposes the nulls, offset gaps and errors that full clients hide. It
// shares no code with the Kafka front end.
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { crc32c } from '@node-rs/crc32';
import type { PlainRecord } from './kafka-clients.ts';

export const api = { produce: 0, fetch: 1, listOffsets: 2, metadata: 3, apiVersions: 18 } as const;

export interface FetchedRecord extends PlainRecord {
  readonly offset: number;
  readonly timestampMs: number;
}

export interface RawProduceResponse {
  readonly error: number;
  readonly baseOffset: number;
}

export interface RawFetchResponse {
  readonly error: number;
  readonly highWatermark: number;
  readonly records: readonly FetchedRecord[];
}

/** A single connection that supports pipelined requests. */
export class RawKafka {
  readonly #socket: Socket;
  readonly #waiting: { resolve(response: Buffer): void; reject(error: Error): void }[] = [];
  /** Resolves when the broker has closed the connection. */
  readonly closed: Promise<void>;
  #received: Buffer = Buffer.alloc(0);
  /** Follows `#received`. Joining a large response only once avoids quadratic copying. */
  readonly #chunks: Buffer[] = [];
  #missingBytes = 0;
  #correlationId = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.closed = new Promise((resolve) => {
      socket.once('close', () => {
        for (const { reject } of this.#waiting.splice(0))
          reject(new Error('the broker closed the connection'));
        resolve();
      });
    });
    socket.on('error', () => undefined);
    socket.on('data', (bytes) => this.#onData(bytes));
  }

  /** @param ca the authority of a TLS listener, as PEM text */
  static connect(port: number, ca?: string): Promise<RawKafka> {
    return new Promise((resolve, reject) => {
      const options = { port, host: '127.0.0.1', noDelay: true };
      const onOpen = (): void => resolve(new RawKafka(socket));
      const socket = ca === undefined ? connect(options, onOpen) : connectTls({ ...options, ca }, onOpen);
      socket.once('error', reject);
    });
  }

  /** Writes bytes without framing. */
  write(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  /** Stops reading responses. */
  pause(): void {
    this.#socket.pause();
  }

  /**
   * Returns the response after its correlation ID. Rejects if the connection closes first.
   * @param tail follows the body without being copied. Copying gigabytes in one turn would stall the requests already begun
   */
  request(apiKey: number, version: number, body: Buffer, tail: Buffer = Buffer.alloc(0)): Promise<Buffer> {
    this.#correlationId += 1;
    const header = new Bytes().i16(apiKey).i16(version).i32(this.#correlationId).string('raw').done();
    const response = new Promise<Buffer>((resolve, reject) => this.#waiting.push({ resolve, reject }));
    this.#socket.cork();
    this.write(
      new Bytes()
        .i32(header.length + body.length + tail.length)
        .raw(header)
        .raw(body)
        .done(),
    );
    if (tail.length > 0) this.write(tail);
    this.#socket.uncork();
    return response;
  }

  async produce(topic: string, partition: number, batch: Buffer, acks = -1): Promise<RawProduceResponse> {
    const body = new Bytes().string(null).i16(acks).i32(10_000);
    body.i32(1).string(topic).i32(1).i32(partition).i32(batch.length);
    const response = new Cursor(await this.request(api.produce, 7, body.done(), batch));
    response.skip(4).string();
    response.skip(4 + 4);
    return { error: response.i16(), baseOffset: response.i64() };
  }

  /** Fetches the available records, waiting up to `maxWaitMs` if there are none. */
  async fetch(topic: string, partition: number, offset: number, maxWaitMs = 0): Promise<RawFetchResponse> {
    const body = new Bytes()
      .i32(-1)
      .i32(maxWaitMs)
      .i32(1)
      .i32(64 << 20)
      .i8(0)
      .i32(0)
      .i32(-1);
    body
      .i32(1)
      .string(topic)
      .i32(1)
      .i32(partition)
      .i32(-1)
      .i64(offset)
      .i64(-1)
      .i32(64 << 20)
      .i32(0)
      .string('');
    const response = new Cursor(await this.request(api.fetch, 11, body.done()));
    response.skip(4 + 2 + 4 + 4).string();
    response.skip(4 + 4);
    const error = response.i16();
    const highWatermark = response.i64();
    response.skip(8 + 8 + 4 + 4);
    return { error, highWatermark, records: readBatches(response.bytes() ?? Buffer.alloc(0), offset) };
  }

  /** Every record from `offset` to the high watermark. */
  async fetchAll(topic: string, partition: number, offset = 0): Promise<FetchedRecord[]> {
    const records: FetchedRecord[] = [];
    for (let next = offset; ;) {
      const response = await this.fetch(topic, partition, next);
      if (response.error !== 0) throw new Error(`fetch at ${next}: error ${response.error}`);
      records.push(...response.records);
      const last = response.records.at(-1);
      if (last !== undefined) next = last.offset + 1;
      if (last === undefined || next >= response.highWatermark) return records;
    }
  }

  /** `timestampMs` −1 = latest, −2 = earliest, −3 = max timestamp. */
  async listOffset(topic: string, timestampMs: number): Promise<{ offset: number; timestampMs: number }> {
    const body = new Bytes().i32(-1).i8(0).i32(1).string(topic).i32(1).i32(0).i32(-1).i64(timestampMs).done();
    const response = new Cursor(await this.request(api.listOffsets, 5, body));
    response.skip(4 + 4).string();
    response.skip(4 + 4);
    const error = response.i16();
    if (error !== 0) throw new Error(`ListOffsets: error ${error}`);
    const found = response.i64();
    return { timestampMs: found, offset: response.i64() };
  }

  /** Auto-creates the topic with a Metadata request and waits until it has a leader. */
  async ensureTopic(topic: string): Promise<void> {
    const body = new Bytes().i32(1).string(topic).i8(1).done();
    for (let attempt = 0; attempt < 100; attempt += 1) {
      const response = new Cursor(await this.request(api.metadata, 5, body));
      response.skip(4);
      for (let brokers = response.i32(); brokers > 0; brokers -= 1) {
        response.skip(4).string();
        response.skip(4).string();
      }
      response.string();
      response.skip(4 + 4);
      if (response.i16() === 0) return;
    }
    throw new Error(`${topic} never became ready`);
  }

  close(): void {
    this.#socket.destroy();
  }

  #onData(bytes: Buffer): void {
    this.#chunks.push(bytes);
    this.#missingBytes -= bytes.length;
    if (this.#missingBytes > 0) return;
    this.#received = Buffer.concat([this.#received, ...this.#chunks.splice(0)]);
    while (this.#received.length >= 4 && this.#received.length >= 4 + this.#received.readInt32BE(0)) {
      const end = 4 + this.#received.readInt32BE(0);
      const response = this.#received.subarray(8, end);
      this.#received = this.#received.subarray(end);
      this.#waiting.shift()?.resolve(response);
    }
    const { length } = this.#received;
    this.#missingBytes = length < 4 ? 0 : 4 + this.#received.readInt32BE(0) - length;
  }
}

/** Adds the length prefix. */
export function framed(request: Buffer): Buffer {
  return Buffer.concat([new Bytes().i32(request.length).done(), request]);
}

/** Encodes an uncompressed v2 RecordBatch without a producer ID. `crcFault` corrupts its checksum. */
export function recordBatch(
  records: readonly PlainRecord[],
  options: {
    readonly timestampsMs?: readonly number[];
    readonly crcFault?: boolean;
    readonly producer?: { readonly id: number; readonly epoch: number; readonly sequence: number };
  } = {},
): Buffer {
  const timestamps = records.map((_record, index) => options.timestampsMs?.[index] ?? 1_700_000_000_000);
  const first = timestamps[0] ?? 0;
  const covered = new Bytes()
    .i16(0)
    .i32(records.length - 1)
    .i64(first)
    .i64(Math.max(...timestamps));
  const { id = -1, epoch = -1, sequence = -1 } = options.producer ?? {};
  covered.i64(id).i16(epoch).i32(sequence).i32(records.length);
  records.forEach((record, index) => {
    const body = new Bytes()
      .i8(0)
      .varint((timestamps[index] ?? 0) - first)
      .varint(index);
    body.varintBytes(record.key).varintBytes(record.value).varint(record.headers.length);
    for (const [name, value] of record.headers) body.varintBytes(Buffer.from(name)).varintBytes(value);
    const encoded = body.done();
    covered.varint(encoded.length).raw(encoded);
  });
  const bytes = covered.done();
  const crc = crc32c(bytes) ^ (options.crcFault === true ? 1 : 0);
  const tail = new Bytes()
    .i32(-1)
    .i8(2)
    .i32(crc | 0)
    .raw(bytes)
    .done();
  return new Bytes().i64(0).i32(tail.length).raw(tail).done();
}

function readBatches(bytes: Buffer, fromOffset: number): FetchedRecord[] {
  const records: FetchedRecord[] = [];
  for (let start = 0; start + 61 <= bytes.length;) {
    const end = start + 12 + bytes.readInt32BE(start + 8);
    if (end > bytes.length) break;
    const expected = bytes.readUInt32BE(start + 17);
    if (crc32c(bytes.subarray(start + 21, end)) !== expected)
      throw new Error('CRC mismatch in a fetched batch');
    const baseOffset = Number(bytes.readBigInt64BE(start));
    const firstTimestampMs = Number(bytes.readBigInt64BE(start + 27));
    const cursor = new Cursor(bytes.subarray(start + 57, end));
    for (let count = cursor.i32(); count > 0; count -= 1) {
      cursor.varint();
      cursor.skip(1);
      const timestampMs = firstTimestampMs + cursor.varint();
      const offset = baseOffset + cursor.varint();
      const key = cursor.varintBytes();
      const value = cursor.varintBytes();
      const headers = Array.from({ length: cursor.varint() }, () => {
        const name = `${cursor.varintBytes()}`;
        return [name, cursor.varintBytes()] as const;
      });
      if (offset >= fromOffset) records.push({ offset, timestampMs, key, value, headers });
    }
    start = end;
  }
  return records;
}

/** Writes the primitive types of the Kafka protocol. */
export class Bytes {
  readonly #chunks: Buffer[] = [];

  raw(bytes: Buffer): this {
    this.#chunks.push(bytes);
    return this;
  }

  i8(value: number): this {
    return this.raw(Buffer.from([value & 0xff]));
  }

  i16(value: number): this {
    const bytes = Buffer.alloc(2);
    bytes.writeInt16BE(value);
    return this.raw(bytes);
  }

  i32(value: number): this {
    const bytes = Buffer.alloc(4);
    bytes.writeInt32BE(value);
    return this.raw(bytes);
  }

  i64(value: number): this {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64BE(BigInt(value));
    return this.raw(bytes);
  }

  string(text: string | null): this {
    if (text === null) return this.i16(-1);
    return this.i16(Buffer.byteLength(text)).raw(Buffer.from(text));
  }

  bytes(bytes: Buffer): this {
    return this.i32(bytes.length).raw(bytes);
  }

  varint(value: number): this {
    let zigzag = (BigInt(value) << 1n) ^ (BigInt(value) >> 63n);
    const bytes: number[] = [];
    for (; zigzag >= 128n; zigzag >>= 7n) bytes.push(Number(zigzag & 127n) | 128);
    return this.raw(Buffer.from([...bytes, Number(zigzag)]));
  }

  varintBytes(bytes: Buffer | null): this {
    return bytes === null ? this.varint(-1) : this.varint(bytes.length).raw(bytes);
  }

  done(): Buffer {
    return Buffer.concat(this.#chunks);
  }
}

/** Reads the primitive types of the Kafka protocol. */
export class Cursor {
  readonly #bytes: Buffer;
  #position = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  skip(count: number): this {
    this.#position += count;
    return this;
  }

  i16(): number {
    return this.#bytes.readInt16BE(this.skip(2).#position - 2);
  }

  i32(): number {
    return this.#bytes.readInt32BE(this.skip(4).#position - 4);
  }

  i64(): number {
    return Number(this.#bytes.readBigInt64BE(this.skip(8).#position - 8));
  }

  string(): string | null {
    const length = this.i16();
    return length < 0 ? null : `${this.#take(length)}`;
  }

  bytes(): Buffer | null {
    const length = this.i32();
    return length < 0 ? null : this.#take(length);
  }

  varint(): number {
    let zigzag = 0n;
    for (let shift = 0n; ; shift += 7n) {
      const byte = this.#bytes.readUInt8(this.skip(1).#position - 1);
      zigzag |= BigInt(byte & 127) << shift;
      if (byte < 128) return Number((zigzag >> 1n) ^ -(zigzag & 1n));
    }
  }

  varintBytes(): Buffer | null {
    const length = this.varint();
    return length < 0 ? null : this.#take(length);
  }

  #take(length: number): Buffer {
    return Buffer.from(this.#bytes.subarray(this.#position, this.skip(length).#position));
  }
}
