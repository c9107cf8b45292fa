// A minimal Kafka client for `polylog bench`: one broker, non-flexible API versions and no compression.

import { ClientConnection } from '../../../protocols/kafka/client/connection.ts';
import { FetchRequest, FetchResponse } from '../../../protocols/kafka/messages/fetch.ts';
import { ListOffsetsRequest, ListOffsetsResponse } from '../../../protocols/kafka/messages/list-offsets.ts';
import { MetadataRequest, MetadataResponse } from '../../../protocols/kafka/messages/metadata.ts';
import { ProduceRequest, ProduceResponse } from '../../../protocols/kafka/messages/produce.ts';
import { BatchEncoder } from '../../../protocols/kafka/records/batch-encoder.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_LENGTH_AT,
  LEADER_EPOCH_AT,
  readRecordBatch,
} from '../../../protocols/kafka/records/record-batch.ts';
import { RecordReader } from '../../../protocols/kafka/records/record-reader.ts';
import { kafkaLoginOf } from '../credentials/kafka-login.ts';
import type { Credentials } from '../credentials/options.ts';

const PRODUCE = { key: 0, version: 3, request: ProduceRequest, response: ProduceResponse };
const FETCH = { key: 1, version: 4, request: FetchRequest, response: FetchResponse };
const LIST_OFFSETS = { key: 2, version: 1, request: ListOffsetsRequest, response: ListOffsetsResponse };
const METADATA = { key: 3, version: 5, request: MetadataRequest, response: MetadataResponse };
const TOPIC_AUTHORIZATION_FAILED = 29;
const TIMEOUT_MS = 30_000;
const RESPONSE_BYTES_MAX = 256 << 20;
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
  readonly #connection: ClientConnection;

  private constructor(connection: ClientConnection) {
    this.#connection = connection;
  }

  static async open({ host, port, usesTls, credentials }: KafkaTarget): Promise<KafkaConnection> {
    const connection = new ClientConnection({
      host,
      port,
      tls: usesTls ? { ...credentials.tls } : undefined,
      clientId: 'polylog-bench',
      connectTimeoutMs: TIMEOUT_MS,
      responseBytesMax: RESPONSE_BYTES_MAX,
      hints: { address: '--kafka must name a Kafka listener', mechanism: 'See --mechanism.' },
    });
    try {
      await connection.connected;
      const login = kafkaLoginOf(credentials, usesTls);
      // The listener may have no SASL: in `bench bridge`, the credentials can be meant only for the MQTT listener.
      if (login !== undefined) await connection.logIn(login);
      return new KafkaConnection(connection);
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  close(): void {
    this.#connection.close();
  }

  /** Returns undefined if the topic does not exist yet. The request may auto-create it. */
  async partitions(name: string): Promise<readonly number[] | undefined> {
    const { topics } = await this.#connection.request(METADATA, { topics: [{ name }] });
    const { errorCode, partitions } = topics[0]!;
    if (RETRIABLE_ERRORS.includes(errorCode)) return undefined;
    throwOnError(errorCode, `topic ${name}`);
    return partitions.map(({ partitionIndex }) => partitionIndex);
  }

  async endOffset(name: string, partitionIndex: number): Promise<number> {
    const topics = [{ name, partitions: [{ partitionIndex, timestamp: LATEST_TIMESTAMP }] }];
    const response = await this.#connection.request(LIST_OFFSETS, { replicaId: -1, topics });
    const { errorCode, offset } = response.topics[0]!.partitions[0]!;
    throwOnError(errorCode, `${name}:${partitionIndex}`);
    return offset;
  }

  /** Produces with acks=all. */
  async produce(name: string, index: number, records: Buffer): Promise<void> {
    const topicData = [{ name, partitionData: [{ index, records }] }];
    const { responses } = await this.#connection.request(PRODUCE, {
      acks: -1,
      timeoutMs: TIMEOUT_MS,
      topicData,
    });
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
    const { responses } = await this.#connection.request(FETCH, {
      maxWaitMs,
      minBytes: 1,
      maxBytes: 16 << 20,
      topics,
    });
    for (const { partitionIndex, errorCode, records } of responses[0]?.partitions ?? []) {
      throwOnError(errorCode, `${topic}:${partitionIndex}`);
      const nextOffset = records === null ? undefined : readBatches(records, onValue);
      if (nextOffset !== undefined) offsets.set(partitionIndex, nextOffset);
    }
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
  for (let start = 0; start + BATCH_HEADER_BYTES <= bytes.length;) {
    if (start + LEADER_EPOCH_AT + bytes.readInt32BE(start + BATCH_LENGTH_AT) > bytes.length) break;
    const batch = readRecordBatch(bytes, start, bytes.length);
    records.reset(bytes, start + BATCH_HEADER_BYTES, batch.end, batch.recordCount);
    while (!batch.isControl && records.next()) onValue(bytes.subarray(records.valueStart, records.valueEnd));
    nextOffset = batch.baseOffset + batch.lastOffsetDelta + 1;
    start = batch.end;
  }
  return nextOffset;
}
