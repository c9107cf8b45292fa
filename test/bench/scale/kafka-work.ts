// Kafka clients that perform a fixed amount of work with pre-encoded, pipelined requests.
import { connect, type Socket } from 'node:net';
import {
  CreateTopicsRequest,
  CreateTopicsResponse,
} from '../../../protocols/kafka/messages/create-topics.ts';
import { FetchRequest, FetchResponse } from '../../../protocols/kafka/messages/fetch.ts';
import { ProduceRequest, ProduceResponse } from '../../../protocols/kafka/messages/produce.ts';
import { FrameReader } from '../../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../../protocols/kafka/wire/writer.ts';

const PRODUCE = { key: 0, version: 9, request: ProduceRequest, response: ProduceResponse } as const;
const FETCH = { key: 1, version: 12, request: FetchRequest, response: FetchResponse } as const;
const CREATE_TOPICS = {
  key: 19,
  version: 5,
  request: CreateTopicsRequest,
  response: CreateTopicsResponse,
} as const;
const RESPONSE_BYTES_MAX = 1 << 30;
const ADDRESSES = 8;

/** The request and response schemas of one API version. */
export interface Api<Req extends Fields, Res extends Fields> {
  readonly key: number;
  readonly version: number;
  readonly request: Message<Req>;
  readonly response: Message<Res>;
}

export class KafkaConnection {
  readonly #socket: Socket;
  readonly #frames = new FrameReader(RESPONSE_BYTES_MAX);
  /** Called for each response in request order. The frame is valid only during the call. */
  onResponse: (frame: Buffer) => void = () => undefined;
  onLost: (error: Error) => void = () => undefined;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.on('data', (bytes: Buffer) => {
      socket.cork();
      this.#frames.push(bytes);
      for (let frame = this.#frames.next(); frame !== undefined; frame = this.#frames.next())
        this.onResponse(frame);
      socket.uncork();
    });
    socket.on('error', () => undefined);
    socket.once('close', () => this.onLost(new Error('the hub closed the connection')));
  }

  /** @param number selects a loopback source address, to avoid exhausting ephemeral ports */
  static open(port: number, number = 0): Promise<KafkaConnection> {
    return new Promise((resolve, reject) => {
      const socket = connect({ port, host: '127.0.0.1', localAddress: addressOf(number), noDelay: true });
      socket.once('error', reject);
      socket.once('connect', () => resolve(new KafkaConnection(socket)));
    });
  }

  send(bytes: Buffer): void {
    this.#socket.write(bytes);
  }

  /** Sends one request. Calls must not overlap. */
  async call<Req extends Fields, Res extends Fields>(
    api: Api<Req, Res>,
    body: StructInput<Req>,
  ): Promise<StructValue<Res>> {
    const response = new Promise<StructValue<Res>>((resolve, reject) => {
      this.onResponse = (frame) => resolve(decodeResponse(api, Buffer.from(frame)));
      this.onLost = reject;
    });
    this.send(requestFrame(api, body));
    return response;
  }

  close(): void {
    this.onLost = () => undefined;
    this.#socket.destroy();
  }
}

export function addressOf(number: number): string {
  return `127.0.0.${1 + (number % ADDRESSES)}`;
}

export function requestFrame<Req extends Fields, Res extends Fields>(
  { key, version, request }: Api<Req, Res>,
  body: StructInput<Req>,
): Buffer {
  const writer = new WireWriter();
  writeRequestFrame(
    writer,
    { apiKey: key, apiVersion: version, correlationId: 1, clientId: 'scale' },
    request,
    body,
  );
  return writer.take();
}

export function decodeResponse<Req extends Fields, Res extends Fields>(
  { version, response }: Api<Req, Res>,
  frame: Buffer,
): StructValue<Res> {
  // Responses can list very many partitions, so the request size limits do not apply.
  const reader = new WireReader(frame).fork(4, frame.length);
  if (response.hasFlexibleHeader(version)) reader.skipTaggedFields();
  return response.read(reader, version);
}

/** Runs `work` on a temporary connection. */
export async function withKafka<Result>(
  port: number,
  work: (connection: KafkaConnection) => Promise<Result>,
): Promise<Result> {
  const connection = await KafkaConnection.open(port);
  try {
    return await work(connection);
  } finally {
    connection.close();
  }
}

export async function createTopic(port: number, name: string, numPartitions: number): Promise<void> {
  const topic = { name, numPartitions, replicationFactor: -1, assignments: [], configs: [] };
  const body = { topics: [topic], timeoutMs: 120_000, validateOnly: false };
  const { topics } = await withKafka(port, (connection) => connection.call(CREATE_TOPICS, body));
  const [created] = topics;
  if (created === undefined || created.errorCode !== 0)
    throw new Error(`failed to create topic ${name}: ${created?.errorMessage}`);
}

export interface ClosedLoop {
  readonly requests: number;
  /** Requests in flight per connection. */
  readonly inFlight: number;
  readonly request: (index: number) => Buffer;
  /** Throws if the response reports an error. */
  readonly check: (frame: Buffer) => void;
}

/** Runs a closed loop: a connection sends its next request when it receives a response. */
export function runClosedLoop(
  connections: readonly KafkaConnection[],
  { requests, inFlight, request, check }: ClosedLoop,
): Promise<void> {
  let sent = 0;
  let completed = 0;
  return new Promise((resolve, reject) => {
    for (const connection of connections) {
      const sendNext = (): void => {
        if (sent < requests) connection.send(request(sent++));
      };
      connection.onLost = reject;
      connection.onResponse = (frame) => {
        try {
          check(frame);
        } catch (error) {
          reject(error);
        }
        if (++completed === requests) resolve();
        sendNext();
      };
    }
    for (let depth = 0; depth < inFlight; depth++) {
      for (const connection of connections) {
        if (sent < requests) connection.send(request(sent++));
      }
    }
  });
}

export function produceFrame(topic: string, partition: number, records: Buffer): Buffer {
  return requestFrame(PRODUCE, {
    ...{ transactionalId: null, acks: -1, timeoutMs: 30_000 },
    topicData: [{ name: topic, partitionData: [{ index: partition, records }] }],
  });
}

export function checkProduced(frame: Buffer): void {
  const error = decodeResponse(PRODUCE, frame).responses[0]?.partitionResponses[0]?.errorCode;
  if (error !== 0) throw new Error(`Produce failed: error ${error}`);
}

/** Sends the same Produce frame repeatedly. */
export function produce(
  connections: readonly KafkaConnection[],
  frame: Buffer,
  { requests, inFlight }: { readonly requests: number; readonly inFlight: number },
): Promise<void> {
  return runClosedLoop(connections, { requests, inFlight, request: () => frame, check: checkProduced });
}

export interface FetchPosition {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
}

interface FetchLimits {
  /** The first batch is returned whole even if it exceeds this limit. */
  readonly bytesMax: number;
  readonly waitMs?: number;
}

export interface Fetched {
  readonly nextOffset: number;
  readonly highWatermark: number;
  readonly sessionId: number;
}

/** Fetches one partition without a session. */
export async function fetchOnce(
  connection: KafkaConnection,
  position: FetchPosition,
  { bytesMax, waitMs = 0 }: FetchLimits,
): Promise<Fetched> {
  return fetchInSession(connection, [position], { bytesMax, waitMs, sessionId: 0, sessionEpoch: -1 });
}

/** KIP-227: epoch 0 creates a session for the listed partitions; later epochs list only changes. */
export async function fetchInSession(
  connection: KafkaConnection,
  positions: readonly FetchPosition[],
  {
    bytesMax,
    waitMs = 0,
    sessionId,
    sessionEpoch,
  }: FetchLimits & { readonly sessionId: number; readonly sessionEpoch: number },
): Promise<Fetched> {
  const topic = positions[0]?.topic;
  const partitions = positions.map(({ partition, offset }) => ({
    partition,
    fetchOffset: offset,
    partitionMaxBytes: bytesMax,
  }));
  const response = await connection.call(FETCH, {
    ...{
      maxWaitMs: waitMs,
      minBytes: 1,
      maxBytes: bytesMax,
      sessionId,
      sessionEpoch,
      forgottenTopicsData: [],
    },
    topics: topic === undefined ? [] : [{ topic, partitions }],
  });
  const [first] = response.responses[0]?.partitions ?? [];
  const error = response.errorCode !== 0 ? response.errorCode : (first?.errorCode ?? 0);
  if (error !== 0) throw new Error(`Fetch: error ${error}`);
  return {
    nextOffset: endOf(first?.records ?? Buffer.alloc(0), positions[0]?.offset ?? 0),
    highWatermark: first?.highWatermark ?? -1,
    sessionId: response.sessionId,
  };
}

/** Returns the offset after the last complete batch. */
function endOf(records: Buffer, offset: number): number {
  let end = offset;
  for (let at = 0; at + 27 <= records.length && at + 12 + records.readInt32BE(at + 8) <= records.length; ) {
    end = Number(records.readBigInt64BE(at)) + records.readInt32BE(at + 23) + 1;
    at += 12 + records.readInt32BE(at + 8);
  }
  return end;
}

export async function fetchUntil(
  connection: KafkaConnection,
  position: FetchPosition,
  { untilOffset, bytesMax }: { readonly untilOffset: number; readonly bytesMax: number },
): Promise<void> {
  for (let offset = position.offset; offset < untilOffset; ) {
    const { nextOffset } = await fetchOnce(connection, { ...position, offset }, { bytesMax });
    if (nextOffset <= offset) throw new Error(`no records at offset ${offset}`);
    offset = nextOffset;
  }
}

export async function endOffset(connection: KafkaConnection, topic: string, partition = 0): Promise<number> {
  return (await fetchOnce(connection, { topic, partition, offset: 0 }, { bytesMax: 1 })).highWatermark;
}
