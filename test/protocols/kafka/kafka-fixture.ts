// A Kafka front end with a real hub and store on a free port, and a minimal client built on the message schemas.

import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { onTestFinished } from 'vitest';
import { createKafkaFrontEnd, type KafkaFrontEnd } from '../../../protocols/kafka/front-end.ts';
import type { KafkaOptions } from '../../../protocols/kafka/settings.ts';
import { FrameReader } from '../../../protocols/kafka/wire/framing.ts';
import { writeRequestFrame } from '../../../protocols/kafka/wire/headers.ts';
import type { Message } from '../../../protocols/kafka/wire/message.ts';
import { WireReader } from '../../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../../protocols/kafka/wire/writer.ts';
import type { Clock, Partition } from '../../../protocols/port/index.ts';
import type { TopicDefaults } from '../../../src/config/broker-config.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../src/hub/clock.ts';
import { type LocalHub, openHub } from '../../../src/hub/hub.ts';
import type { FileSystem } from '../../../storage/files/file-system.ts';
import { type LogStore, openLogStore, openMetaStore } from '../../../storage/index.ts';
import { TOPIC_DEFAULTS } from '../../src/hub/hub-fixture.ts';
import { TestLog } from '../../src/hub/test-log.ts';

export interface KafkaFixtureOptions extends KafkaOptions {
  readonly topics?: Partial<TopicDefaults>;
  readonly fileSystem?: FileSystem;
  readonly clock?: Clock;
  /** A data directory that is kept after closing. */
  readonly directory?: string;
}

export interface TestKafka {
  readonly hub: LocalHub;
  readonly store: LogStore;
  readonly log: TestLog;
  readonly frontEnd: KafkaFrontEnd;
  readonly port: number;
  readonly directory: string;
  connect(): Promise<KafkaSocket>;
  createTopic(
    name: string,
    config?: Readonly<Record<string, string>>,
    partitions?: number,
  ): Promise<Partition>;
  close(): Promise<void>;
}

/** The caller must close it. Use this to share a broker between tests. */
export async function openKafka(options: KafkaFixtureOptions = {}): Promise<TestKafka> {
  const { topics, fileSystem, clock = SYSTEM_CLOCK, ...kafkaOptions } = options;
  const directory = options.directory ?? mkdtempSync(path.join(tmpdir(), 'polylog-kafka-'));
  const log = new TestLog();
  const context = { clock, random: SYSTEM_RANDOM, log };
  const store = await openLogStore({
    directory,
    nodeId: 7,
    ...context,
    ...(fileSystem === undefined ? {} : { fileSystem }),
  });
  const metaStore = await openMetaStore(path.join(directory, 'meta'));
  const hub = await openHub({
    store,
    metaStore,
    nodeId: 7,
    rack: undefined,
    declaredTopics: [],
    advertised: new Map(),
    topics: { ...TOPIC_DEFAULTS, ...topics },
    ...context,
  });
  const quick = { groupInitialRebalanceDelayMs: 0, groupMinSessionTimeoutMs: 50 };
  const frontEnd = await createKafkaFrontEnd(hub, { ...quick, ...kafkaOptions });
  const { port } = await frontEnd.listen({ name: 'kafka', host: '127.0.0.1', port: 0, connectionsMax: 50 });
  let closing: Promise<void> | undefined;
  const close = async (): Promise<void> => {
    await frontEnd.close();
    hub.close();
    await metaStore.close();
    await store.close();
    if (options.directory === undefined) rmSync(directory, { recursive: true, force: true });
  };
  return {
    hub,
    store,
    log,
    frontEnd,
    port,
    directory,
    connect: () => KafkaSocket.connect(port),
    async createTopic(name, config = {}, partitions = 1) {
      const created = await hub.topics.create({ name, partitions, replicationFactor: -1, config });
      if ('error' in created) throw new Error(`${created.error}: ${created.message}`);
      return hub.topics.partition(name, 0)!;
    },
    close: () => {
      closing ??= close();
      return closing;
    },
  };
}

/** Closed when the test is over. */
export async function openTestKafka(options: KafkaFixtureOptions = {}): Promise<TestKafka> {
  const kafka = await openKafka(options);
  onTestFinished(() => kafka.close());
  return kafka;
}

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

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => this.#take(chunk));
    this.closed = new Promise((resolve) => {
      socket.once('close', () => {
        for (const { reject } of this.#waiting.splice(0)) reject(new Error('the hub closed the connection'));
        resolve();
      });
    });
    onTestFinished(() => void socket.destroy());
  }

  static connect(port: number): Promise<KafkaSocket> {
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

/** Resolves on the next call of a method, without changing its behaviour. */
export function whenCalled<Name extends string>(
  target: Readonly<Record<Name, unknown>>,
  name: Name,
): Promise<void> {
  return new Promise((resolve) => {
    const method = target[name] as (...args: unknown[]) => unknown;
    Object.defineProperty(target, name, {
      configurable: true,
      value: (...args: unknown[]) => {
        Object.defineProperty(target, name, { configurable: true, value: method });
        resolve();
        return method.apply(target, args);
      },
    });
  });
}
