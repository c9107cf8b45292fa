// A minimal Kafka client for `polylog bench`: one broker, non-flexible API versions and no compression.

import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { FetchRequest, FetchResponse } from '../../../protocols/kafka/messages/fetch.ts';
import { ListOffsetsRequest, ListOffsetsResponse } from '../../../protocols/kafka/messages/list-offsets.ts';
import { MetadataRequest, MetadataResponse } from '../../../protocols/kafka/messages/metadata.ts';
import { ProduceRequest, ProduceResponse } from '../../../protocols/kafka/messages/produce.ts';
import {
  SaslAuthenticateRequest,
  SaslAuthenticateResponse,
} from '../../../protocols/kafka/messages/sasl-authenticate.ts';
import {
  SaslHandshakeRequest,
  SaslHandshakeResponse,
} from '../../../protocols/kafka/messages/sasl-handshake.ts';
import { BatchEncoder } from '../../../protocols/kafka/records/batch-encoder.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_LENGTH_AT,
  LEADER_EPOCH_AT,
  readRecordBatch,
} from '../../../protocols/kafka/records/record-batch.ts';
import { RecordReader } from '../../../protocols/kafka/records/record-reader.ts';
import { FrameReader } from '../../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../../protocols/kafka/wire/writer.ts';
import type { Credentials } from '../credentials/options.ts';
import { ScramClient } from '../credentials/scram-client.ts';

const PRODUCE = { key: 0, version: 3, request: ProduceRequest, response: ProduceResponse };
const FETCH = { key: 1, version: 4, request: FetchRequest, response: FetchResponse };
const LIST_OFFSETS = { key: 2, version: 1, request: ListOffsetsRequest, response: ListOffsetsResponse };
const METADATA = { key: 3, version: 5, request: MetadataRequest, response: MetadataResponse };
const SASL_HANDSHAKE = {
  key: 17,
  version: 1,
  request: SaslHandshakeRequest,
  response: SaslHandshakeResponse,
};
const SASL_AUTHENTICATE = {
  key: 36,
  version: 1,
  request: SaslAuthenticateRequest,
  response: SaslAuthenticateResponse,
};
const TOPIC_AUTHORIZATION_FAILED = 29;
const ILLEGAL_SASL_STATE = 34;
const TIMEOUT_MS = 30_000;
const RESPONSE_BYTES_MAX = 256 << 20;
const CORRELATION_ID_BYTES = 4;
const LATEST_TIMESTAMP = -1;
/** Returned while a topic is being created: UNKNOWN_TOPIC_OR_PARTITION and LEADER_NOT_AVAILABLE. */
const RETRIABLE_ERRORS = [3, 5];

export interface KafkaTarget {
  readonly host: string;
  readonly port: number;
  readonly usesTls: boolean;
  readonly credentials: Credentials;
}

export class KafkaConnection {
  readonly #socket: Socket;
  readonly #frames = new FrameReader(RESPONSE_BYTES_MAX);
  readonly #writer = new WireWriter();
  /** In request order, which is also response order. */
  readonly #inFlight: { resolve(frame: Buffer): void; reject(error: Error): void }[] = [];
  #correlationId = 0;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    socket.on('error', (error) => this.#rejectAll(error));
    socket.on('close', () => this.#rejectAll(new Error('the hub closed the Kafka connection')));
  }

  static async open(target: KafkaTarget): Promise<KafkaConnection> {
    const connection = await KafkaConnection.#connect(target);
    try {
      await connection.#logIn(target);
      return connection;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  static #connect({ host, port, usesTls, credentials }: KafkaTarget): Promise<KafkaConnection> {
    return new Promise((resolve, reject) => {
      const options = { host, port, timeout: TIMEOUT_MS };
      const socket: Socket = usesTls ? connectTls({ ...options, ...credentials.tls }) : connect(options);
      socket.setNoDelay();
      socket.once('error', reject);
      socket.once('timeout', () => socket.destroy(new Error('connection timed out')));
      socket.once(usesTls ? 'secureConnect' : 'connect', () => {
        socket.off('error', reject).setTimeout(0);
        resolve(new KafkaConnection(socket));
      });
    });
  }

  close(): void {
    this.#socket.destroy();
  }

  /** Returns undefined if the topic does not exist yet. The request may auto-create it. */
  async partitions(name: string): Promise<readonly number[] | undefined> {
    const { topics } = await this.#request(METADATA, { topics: [{ name }] });
    const { errorCode, partitions } = topics[0]!;
    if (RETRIABLE_ERRORS.includes(errorCode)) return undefined;
    throwOnError(errorCode, `topic ${name}`);
    return partitions.map(({ partitionIndex }) => partitionIndex);
  }

  async endOffset(name: string, partitionIndex: number): Promise<number> {
    const topics = [{ name, partitions: [{ partitionIndex, timestamp: LATEST_TIMESTAMP }] }];
    const response = await this.#request(LIST_OFFSETS, { replicaId: -1, topics });
    const { errorCode, offset } = response.topics[0]!.partitions[0]!;
    throwOnError(errorCode, `${name}:${partitionIndex}`);
    return offset;
  }

  /** Produces with acks=all. */
  async produce(name: string, index: number, records: Buffer): Promise<void> {
    const topicData = [{ name, partitionData: [{ index, records }] }];
    const { responses } = await this.#request(PRODUCE, { acks: -1, timeoutMs: TIMEOUT_MS, topicData });
    throwOnError(responses[0]!.partitionResponses[0]!.errorCode, `${name}:${index}`);
  }

  /** Fetches once from `offsets` (by partition) and advances them. */
  async fetch(
    topic: string,
    offsets: Map<number, number>,
    maxWaitMs: number,
    onValue: (value: Uint8Array) => void,
  ): Promise<void> {
    const partitionMaxBytes = 4 << 20;
    const partitions = [...offsets].map(([partition, fetchOffset]) => ({
      partition,
      fetchOffset,
      partitionMaxBytes,
    }));
    const topics = [{ topic, partitions }];
    const { responses } = await this.#request(FETCH, { maxWaitMs, minBytes: 1, maxBytes: 16 << 20, topics });
    for (const { partitionIndex, errorCode, records } of responses[0]?.partitions ?? []) {
      throwOnError(errorCode, `${topic}:${partitionIndex}`);
      const nextOffset = records === null ? undefined : readBatches(records, onValue);
      if (nextOffset !== undefined) offsets.set(partitionIndex, nextOffset);
    }
  }

  async #logIn({ credentials, usesTls }: KafkaTarget): Promise<void> {
    // By default, the password is never sent unencrypted.
    const { user = '', password, token, mechanism = usesTls ? 'plain' : 'scram-sha-256' } = credentials;
    if (password === undefined && token === undefined) return;
    const name = token === undefined ? mechanism.toUpperCase() : 'OAUTHBEARER';
    const { errorCode, mechanisms } = await this.#request(SASL_HANDSHAKE, { mechanism: name });
    // The listener has no SASL. In `bench bridge`, the credentials may be meant only for the MQTT listener.
    if (errorCode === ILLEGAL_SASL_STATE) return;
    if (errorCode !== 0)
      throw new Error(
        `The Kafka listener accepts [${mechanisms.join(', ')}], but not ${name}. See --mechanism.`,
      );
    if (password === undefined) {
      const failure = await this.#saslStep(`n,,\x01auth=Bearer ${token}\x01\x01`);
      if (failure !== '') throw new Error(`Kafka login failed: ${failure}`);
    } else if (mechanism === 'plain') {
      await this.#saslStep(`\0${user}\0${password}`);
    } else {
      const scram = new ScramClient(mechanism, user, password);
      const challenge = await this.#saslStep(scram.clientFirstMessage());
      scram.verify(await this.#saslStep(scram.clientFinalMessage(challenge)));
    }
  }

  async #saslStep(message: Buffer | string): Promise<string> {
    const response = await this.#request(SASL_AUTHENTICATE, { authBytes: Buffer.from(message) });
    if (response.errorCode !== 0) throw new Error(`Kafka login failed: ${response.errorMessage}`);
    return response.authBytes.toString();
  }

  async #request<Request extends Fields, Response extends Fields>(
    api: { key: number; version: number; request: Message<Request>; response: Message<Response> },
    body: StructInput<Request>,
  ): Promise<StructValue<Response>> {
    if (this.#socket.destroyed) throw new Error('the hub closed the Kafka connection');
    const correlationId = this.#correlationId++;
    const header = { apiKey: api.key, apiVersion: api.version, correlationId, clientId: 'polylog-bench' };
    writeRequestFrame(this.#writer, header, api.request, body);
    this.#writer.writeTo(this.#socket);
    const frame = await new Promise<Buffer>((resolve, reject) => this.#inFlight.push({ resolve, reject }));
    return api.response.read(new WireReader(frame, CORRELATION_ID_BYTES), api.version);
  }

  #onData(chunk: Buffer): void {
    const frames = this.#frames;
    frames.push(chunk);
    for (let frame = frames.next(); frame; frame = frames.next()) this.#inFlight.shift()?.resolve(frame);
    if (frames.error) this.#socket.destroy(new Error('invalid response: --kafka must name a Kafka listener'));
  }

  #rejectAll(error: Error): void {
    for (const { reject } of this.#inFlight.splice(0)) reject(error);
  }
}

function throwOnError(errorCode: number, resource: string): void {
  if (errorCode === TOPIC_AUTHORIZATION_FAILED) throw new Error(`${resource}: not authorized`);
  if (errorCode !== 0) throw new Error(`${resource}: Kafka error ${errorCode}`);
}

const encoder = new BatchEncoder();

/** Encodes records without keys or headers. The result is valid until the next call. */
export function encodeValueBatch(values: readonly Buffer[], timestampMs: number): Buffer {
  encoder.reset();
  encoder.startBatch(0);
  values.forEach((value, offset) => {
    const record = { offset, timestampMs, keyStart: -1, keyEnd: -1, valueStart: 0, valueEnd: value.length };
    encoder.borrow(value);
    encoder.record(record, 0, 0);
  });
  encoder.endBatch(values.length - 1, {
    leaderEpoch: -1,
    isLogAppendTime: false,
    isTransactional: false,
    isControl: false,
    producerId: -1,
    producerEpoch: -1,
    baseSequence: -1,
  });
  return encoder.slice(0);
}

/** Returns the next offset to fetch, or undefined if `bytes` contains no complete batch. */
function readBatches(bytes: Buffer, onValue: (value: Uint8Array) => void): number | undefined {
  const records = new RecordReader();
  let nextOffset: number | undefined;
  for (let start = 0; start + BATCH_HEADER_BYTES <= bytes.length; ) {
    if (start + LEADER_EPOCH_AT + bytes.readInt32BE(start + BATCH_LENGTH_AT) > bytes.length) break;
    const batch = readRecordBatch(bytes, start, bytes.length);
    records.reset(bytes, start + BATCH_HEADER_BYTES, batch.end, batch.recordCount);
    while (!batch.isControl && records.next()) onValue(bytes.subarray(records.valueStart, records.valueEnd));
    nextOffset = batch.baseOffset + batch.lastOffsetDelta + 1;
    start = batch.end;
  }
  return nextOffset;
}
