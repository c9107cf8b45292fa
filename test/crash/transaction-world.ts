// A simulated hub: encoded Kafka requests go straight to the handlers, on a file system that loses unsynced writes. The
// process can crash at any event-loop iteration; its pending operations then have no effect and never settle.
import type { Api, KafkaContext } from '../../protocols/kafka/api.ts';
import { APIS } from '../../protocols/kafka/apis.ts';
import { openKafkaContext } from '../../protocols/kafka/front-end.ts';
import { ApiIndex } from '../../protocols/kafka/network/api-index.ts';
import { Throttle } from '../../protocols/kafka/quotas/throttle.ts';
import { readRequestHeader, writeRequestFrame } from '../../protocols/kafka/wire/headers.ts';
import { WireReader } from '../../protocols/kafka/wire/reader.ts';
import type { Fields, StructInput, StructValue } from '../../protocols/kafka/wire/schema.ts';
import { WireWriter } from '../../protocols/kafka/wire/writer.ts';
import type { Clock, Random } from '../../protocols/port/index.ts';
import { type LocalHub, openHub } from '../../src/hub/hub.ts';
import { type LogStore, type MetaStore, openLogStore } from '../../storage/index.ts';
import { TestClock } from '../helpers/clocks.ts';
import {
  type CrashMode,
  type Fault,
  FaultyFileSystem,
  type RandomSource,
} from '../helpers/faulty-file-system.ts';
import { type ApiMessages, readResponse } from '../helpers/kafka-socket.ts';
import { MemoryIndex, TestLogger } from '../helpers/store-fixture.ts';
import { turns } from '../helpers/turns.ts';
import { TOPIC_DEFAULTS } from '../src/hub/hub-fixture.ts';
import { MemoryMetaStore } from './memory-meta-store.ts';

/** Event-loop iterations before a wait times out. */
const TICKS_MAX = 20_000;

export const ABORT_CHECK_MS = 10_000;
export const ID_EXPIRATION_MS = 2 * 3_600_000;

const NEVER = new Promise<never>(() => {});
const WRITER = new WireWriter();
const SERVED = new ApiIndex(APIS);

interface Process {
  readonly hub: LocalHub;
  readonly store: LogStore;
  readonly kafka: KafkaContext;
  readonly metaStore: MetaStore;
  readonly log: TestLogger;
}

export class TransactionWorld {
  readonly clock = new TestClock();
  readonly #random: RandomSource;
  readonly #files = new FaultyFileSystem(['/']);
  readonly #index = new MemoryIndex();
  readonly #metaStore = new MemoryMetaStore();
  #process: Process | undefined;
  #generation = 0;

  readonly #statePartitions: number;

  constructor(random: RandomSource, statePartitions: number) {
    this.#random = random;
    this.#statePartitions = statePartitions;
    this.#files.random = random;
    this.#files.now = () => this.clock.now();
    if (random() < 0.3) this.#files.latencyTicks = () => 1 + Math.floor(random() * 4);
    this.#files.hasSynchronousFiles = random() < 0.5;
  }

  get process(): Process {
    if (this.#process === undefined) throw new Error('the simulated hub is not running');
    return this.#process;
  }

  /** Starts a process. Never resolves if the process crashes during startup. */
  async open(): Promise<void> {
    const generation = this.#generation;
    const isAlive = (): boolean => generation === this.#generation;
    const log = new TestLogger();
    const environment = { clock: this.#clockOf(isAlive), random: this.#randomness(), log };
    const store = await openLogStore({
      directory: '/data',
      nodeId: 7,
      ...environment,
      fileSystem: this.#files.process(),
      index: this.#index,
      checkIntervalMs: 0,
      tailCacheBytes: 256 * 1024,
      compactionMapBytes: 64 * 1024,
    });
    const metaStore = this.#metaStore.process(isAlive);
    const hub = await openHub({
      store,
      metaStore,
      nodeId: 7,
      rack: undefined,
      declaredTopics: [],
      advertised: new Map(),
      topics: { ...TOPIC_DEFAULTS, statePartitions: this.#statePartitions },
      ...environment,
    });
    const kafka = await openKafkaContext(hub, {
      transactionAbortCheckMs: ABORT_CHECK_MS,
      transactionalIdExpirationMs: ID_EXPIRATION_MS,
    });
    this.#process = { hub, store, metaStore, log, kafka: { ...kafka, listeners: () => [] } };
  }

  /** Waits for pending I/O, so that advancing the clock does not time out a flush. */
  async waitForDiskIdle(): Promise<void> {
    await this.until(
      () => this.#files.isIdle,
      () => 'pending disk I/O',
    );
  }

  /** Injects faults into the next matching file operations of this process. */
  arm(...faults: Fault[]): void {
    this.#files.arm(...faults);
  }

  /** Simulates a kill, or a power failure that keeps the given amount of unsynced data. */
  end(mode: 'kill' | CrashMode): void {
    this.#generation++;
    this.#process = undefined;
    if (mode === 'kill') this.#files.kill();
    else {
      this.#files.crash(mode, this.#random);
      this.#index.crash(this.#random);
    }
  }

  async close(): Promise<void> {
    const { hub, kafka, store } = this.process;
    kafka.groups.drain();
    kafka.transactions.drain();
    kafka.offsets.close();
    kafka.groups.close();
    kafka.transactions.close();
    hub.close();
    await store.close();
    this.end('kill');
  }

  /** Sends a request. Never resolves if the process crashes before it responds. */
  async request<Req extends Fields, Res extends Fields>(
    api: ApiMessages<Req, Res>,
    version: number,
    request: StructInput<Req>,
  ): Promise<StructValue<Res>> {
    const generation = this.#generation;
    const { kafka } = this.process;
    // The writer can be shared because there is no await between a write and its take().
    const writer = WRITER;
    const header = { apiKey: api.key, apiVersion: version, correlationId: 1, clientId: 'test' };
    writeRequestFrame(writer, header, api.request, request);
    const reader = new WireReader(writer.take().subarray(4));
    readRequestHeader(reader);
    const served = SERVED.find(api.key, version) as Api;
    const { deferred, write } = await served.handle(reader, {
      kafka,
      version,
      clientId: 'test',
      authentication: { mechanisms: [], handshake: () => 0, step: async () => undefined },
      owner: 'test',
      resources: { hold() {}, room: () => Infinity, yieldIfDue: () => undefined },
      throttle: new Throttle(kafka.hub, () => {}),
      localEndpoint: { host: 'localhost', port: 1 },
      principal: { name: 'ANONYMOUS', listener: 'kafka', remoteAddress: '127.0.0.1' },
      onCancel: () => () => {},
    });
    const result = await deferred?.ready;
    if (generation !== this.#generation) return NEVER;
    write(writer, 1, result);
    return readResponse(api.response, version, writer.take().subarray(8));
  }

  /** Yields to the event loop until the condition holds. */
  async until(condition: () => boolean, describe: () => string): Promise<void> {
    for (let ticks = 0; !condition(); ticks++) {
      if (ticks === TICKS_MAX) throw new Error(`timed out waiting for: ${describe()}`);
      await turns(1);
    }
  }

  #clockOf(isAlive: () => boolean): Clock {
    const { clock } = this;
    return {
      now: () => clock.now(),
      monotonic: () => clock.monotonic(),
      setTimer: (delayMs, callback) => clock.setTimer(delayMs, () => isAlive() && callback()),
    };
  }

  #randomness(): Random {
    const below = (bound: number): number => Math.floor(this.#random() * bound);
    const digits = (count: number): string =>
      Array.from({ length: count }, () => below(16).toString(16)).join('');
    return { below, uuid: () => `${digits(8)}-${digits(4)}-4${digits(3)}-8${digits(3)}-${digits(12)}` };
  }
}
