// The Kafka front end: its listeners, connections and coordinators.

import { BufferPool, powersOfTwoUpTo } from '../../storage/base/buffer-pool.ts';
import { thread } from '../../storage/base/scheduler.ts';
import { AddressCounts } from '../net/address-counts.ts';
import { Listener, type Peer } from '../net/listener.ts';
import type { ClientSocket, SocketSource } from '../net/socket-source.ts';
import type {
  FrontEnd,
  GroupAdmin,
  Hub,
  ListenerOptions,
  ListenerView,
  MetricSink,
  Timer,
  TransactionAdmin,
} from '../port/index.ts';
import type { KafkaContext } from './api.ts';
import { APIS } from './apis.ts';
import { AutoCreation } from './auto-creation.ts';
import { CACHE_BYTES_MAX, EncodedRangeCache } from './fetch/encoded-range-cache.ts';
import { FetchSessions } from './fetch/sessions.ts';
import { FetchThreads } from './fetch/threads.ts';
import { GroupAdministration } from './groups/administration.ts';
import { GroupCoordinator } from './groups/coordinator.ts';
import { createGroupAdmin } from './groups/group-admin.ts';
import { GroupOffsets } from './groups/offsets.ts';
import { TransactionalOffsets } from './groups/transactional-offsets.ts';
import {
  collectBuffers,
  collectCounters,
  collectFetchThreads,
  collectTransactions,
  type KafkaCounters,
  newCounters,
  RequestTimings,
} from './metrics.ts';
import { ApiIndex } from './network/api-index.ts';
import { Connection } from './network/connection.ts';
import { OldRequests } from './network/old-requests.ts';
import { BatchEncoder } from './records/batch-encoder.ts';
import { RefusedBatches } from './refused-batches.ts';
import { changeSettings, type KafkaOptions, kafkaSettings } from './settings.ts';
import { ShareSessions } from './shares/sessions.ts';
import { TransactionCoordinator } from './transactions/coordinator.ts';
import { type TransactionStatistics, transactionStatistics } from './transactions/statistics.ts';
import { createTransactionAdmin } from './transactions/transaction-admin.ts';
import { WireWriter } from './wire/writer.ts';

/** Free buffers for requests, responses and encoded ranges. */
const POOL_BYTES_MAX = 32 * 1024 * 1024;
/** A Produce request for several partitions often has several MiB. */
const POOLED_SIZES = powersOfTwoUpTo(16 * 1024 * 1024);
/** Number of idle checks per idle timeout. */
const IDLE_CHECKS_PER_TIMEOUT = 4;

/** Resolves once group and transaction state is loaded. No listener is open yet. */
export async function createKafkaFrontEnd(
  hub: Hub,
  options: KafkaOptions = {},
  source?: SocketSource,
): Promise<KafkaFrontEnd> {
  return new KafkaFrontEnd(await openKafkaContext(hub, options), source);
}

/** Creates the state that request handlers share. */
export async function openKafkaContext(
  hub: Hub,
  options: KafkaOptions,
): Promise<Omit<KafkaContext, 'listeners'>> {
  const settings = kafkaSettings(options, hub.access.enforced);
  const groups = await GroupCoordinator.open(hub, settings.groups);
  hub.queues.serveGroupIds((id) => groups.store.get(id) !== undefined);
  const offsets = new GroupOffsets(hub, groups, settings.offsets);
  const transactionalOffsets = new TransactionalOffsets(hub, groups, offsets, settings.pendingOffsets);
  const transactions = await TransactionCoordinator.open(hub, settings.transactions, transactionalOffsets);
  const pool = new BufferPool(hub.memory.scale(POOL_BYTES_MAX), { sizes: POOLED_SIZES, clock: hub.clock });
  return {
    hub,
    settings,
    groups,
    offsets,
    transactionalOffsets,
    transactions,
    groupAdministration: new GroupAdministration(groups),
    autoCreation: new AutoCreation(hub),
    refusedBatches: new RefusedBatches(hub.clock),
    fetchSessions: new FetchSessions(settings.fetchSessions, hub.clock, hub.random),
    shareSessions: new ShareSessions(),
    apis: APIS,
    encoder: new BatchEncoder(),
    rangeCache: new EncodedRangeCache(hub.clock, pool, hub.memory.scale(CACHE_BYTES_MAX), (bytes) =>
      hub.keepElsewhere(bytes),
    ),
    cursor: hub.cursor(),
    fetchThreads: options.threads && new FetchThreads(options.threads, hub),
    counters: newCounters(),
    timings: new RequestTimings(hub),
  };
}

/** Time that in-flight requests get to finish when their listener is removed. */
const LISTENER_DRAIN_MS = 2_000;

export class KafkaFrontEnd implements FrontEnd {
  readonly counters: KafkaCounters;
  readonly groups: GroupAdmin;
  readonly transactions: TransactionAdmin;
  readonly #kafka: KafkaContext;
  readonly #apis: ApiIndex;
  readonly #pool: BufferPool;
  readonly #writer: WireWriter;
  readonly #addresses: AddressCounts;
  readonly #source: SocketSource | undefined;
  readonly #listeners = new Map<string, Listener>();
  readonly #listenerOptions = new Map<string, ListenerOptions>();
  readonly #oldRequests = new WeakMap<Listener, OldRequests>();
  /** Includes removed listeners that are still draining. */
  readonly #connectionsByListener = new Map<Listener, Set<Connection>>();
  readonly #stopWatchingLogins: () => void;
  readonly #stopWatchingRules: () => void;
  #idleTimer: Timer | undefined;

  constructor(kafka: Omit<KafkaContext, 'listeners'>, source?: SocketSource) {
    this.#source = source;
    this.#kafka = { ...kafka, listeners: () => this.listeners() };
    this.counters = kafka.counters;
    this.#apis = new ApiIndex(kafka.apis);
    kafka.hub.memory.buffers.requestBytesMax = kafka.settings.requestBytesMax;
    this.#pool = kafka.rangeCache.pool;
    this.#writer = new WireWriter(this.#pool);
    kafka.hub.memory.pressure.caches.add(() => {
      kafka.rangeCache.clear();
      this.#pool.clear();
    });
    this.#addresses = new AddressCounts(() => kafka.settings.connectionsPerAddressMax);
    this.groups = createGroupAdmin({
      store: kafka.groups.store,
      offsets: kafka.offsets,
      administration: kafka.groupAdministration,
      topics: kafka.hub.topics,
    });
    this.transactions = createTransactionAdmin(kafka.transactions);
    this.#stopWatchingLogins = kafka.hub.authenticator.onRevocation(() => {
      for (const connection of this.#connections()) connection.closeIfRevoked();
    });
    this.#stopWatchingRules = kafka.hub.access.onChange(() => kafka.fetchSessions.markAllDue());
    this.#scheduleIdleCheck();
  }

  /** Applies new settings. Unchanged timers keep running, or frequent reloads would postpone them indefinitely. */
  reconfigure(options: KafkaOptions): void {
    const { hub, settings, transactions } = this.#kafka;
    const { idleTimeoutMs } = settings;
    const { abortCheckMs } = settings.transactions;
    changeSettings(settings, kafkaSettings(options, hub.access.enforced));
    hub.memory.buffers.requestBytesMax = settings.requestBytesMax;
    if (settings.transactions.abortCheckMs !== abortCheckMs) transactions.settingsChanged();
    if (settings.idleTimeoutMs === idleTimeoutMs) return;
    this.#idleTimer?.cancel();
    this.#scheduleIdleCheck();
  }

  async listen(options: ListenerOptions): Promise<ListenerView> {
    const { name } = options;
    const connections = new Set<Connection>();
    const { clock, log } = this.#kafka.hub;
    const oldRequests = new OldRequests(clock);
    const listener = new Listener(options, {
      protocol: 'kafka',
      clock,
      log,
      source: this.#source,
      addresses: this.#addresses,
      pressure: this.#kafka.hub.memory.pressure,
      onConnection: (socket, peer) =>
        this.#accept(this.#listenerOptions.get(name) ?? options, connections, oldRequests, socket, peer),
      onDropped: (limit, remote, detail) => {
        this.counters.connectionsRefused++;
        if (limit === 'tls-handshake') return;
        if (limit === 'address-limit') this.counters.addressLimitRefused++;
        const reason =
          detail ?? `too many connections${limit === 'address-limit' ? ' from this address' : ''}`;
        log.warn('kafka-connection-refused', { listener: name, remote, reason });
      },
      onError: (error) => log.error('kafka-listener-failed', { listener: name, error }),
    });
    await listener.bind();
    this.#listeners.set(name, listener);
    this.#listenerOptions.set(name, options);
    this.#oldRequests.set(listener, oldRequests);
    this.#connectionsByListener.set(listener, connections);
    return listener.view;
  }

  listeners(): readonly ListenerView[] {
    return [...this.#listeners.values()].map((listener) => {
      const oldRequests = this.#oldRequests.get(listener)!.recent();
      return oldRequests.length === 0 ? listener.view : { ...listener.view, oldRequests };
    });
  }

  changeListener(options: ListenerOptions): void {
    this.#listenerOptions.set(options.name, options);
    this.#listeners.get(options.name)?.change(options);
  }

  async closeListener(name: string): Promise<void> {
    const listener = this.#listeners.get(name);
    if (listener === undefined) return;
    this.#listeners.delete(name);
    this.#listenerOptions.delete(name);
    const connections = this.#connectionsByListener.get(listener) ?? [];
    for (const connection of connections) connection.drain();
    await listener.drain(LISTENER_DRAIN_MS, () => {
      for (const connection of connections) connection.abort('listener removed');
    });
    this.#connectionsByListener.delete(listener);
  }

  collect(sink: MetricSink): void {
    collectCounters(this.counters, sink);
    this.#kafka.timings.collect(sink);
    collectFetchThreads(this.#kafka.fetchThreads?.statistics, sink);
    collectBuffers(
      {
        kafka_encoded: this.#kafka.rangeCache,
        kafka_connections: this.#kafka.hub.memory.buffers,
        kafka_free: { byteLength: this.#pool.bytes, bytesMax: this.#pool.bytesMax },
      },
      sink,
    );
    collectTransactions(this.transactionStatistics(), sink);
  }

  transactionStatistics(): TransactionStatistics {
    const { transactions, transactionalOffsets, hub } = this.#kafka;
    return transactionStatistics(transactions, transactionalOffsets, hub.clock.now());
  }

  async drain(): Promise<void> {
    const listenersStopped = this.#stopListeners();
    this.#kafka.groups.drain();
    this.#kafka.transactions.drain();
    for (const connection of this.#connections()) connection.drain();
    await Promise.all([listenersStopped, this.#kafka.autoCreation.stop()]);
  }

  async close(): Promise<void> {
    this.#stopWatchingLogins();
    this.#stopWatchingRules();
    this.#idleTimer?.cancel();
    void this.#kafka.autoCreation.stop();
    this.#kafka.offsets.close();
    this.#kafka.groups.close();
    this.#kafka.transactions.close();
    for (const connection of this.#connections()) connection.abort('broker shutting down');
    this.#kafka.fetchSessions.close();
    this.#kafka.fetchThreads?.close();
    this.#kafka.rangeCache.close();
    await this.#stopListeners();
  }

  #stopListeners(): Promise<unknown> {
    return Promise.all([...this.#connectionsByListener.keys()].map((listener) => listener.stop()));
  }

  #accept(
    listener: ListenerOptions,
    connections: Set<Connection>,
    oldRequests: OldRequests,
    socket: ClientSocket,
    peer: Peer,
  ): void {
    const connection = new Connection({
      socket,
      listener: listener.name,
      security: listener,
      peer,
      kafka: this.#kafka,
      apis: this.#apis,
      oldRequests,
      writer: this.#writer,
      framePool: this.#pool,
      onClosed: (closed) => connections.delete(closed),
    });
    connections.add(connection);
    thread.scheduler.noteAccepted();
    this.counters.connectionsAccepted++;
  }

  #connections(): Connection[] {
    return [...this.#connectionsByListener.values()].flatMap((connections) => [...connections]);
  }

  #scheduleIdleCheck(): void {
    const { hub, settings } = this.#kafka;
    if (settings.idleTimeoutMs <= 0) return;
    this.#idleTimer = hub.clock.setTimer(settings.idleTimeoutMs / IDLE_CHECKS_PER_TIMEOUT, () => {
      const cutoffMs = hub.clock.monotonic() - settings.idleTimeoutMs;
      for (const connection of this.#connections()) {
        const { idleSinceMs } = connection;
        if (idleSinceMs !== undefined && idleSinceMs <= cutoffMs) connection.abort('idle');
      }
      this.#scheduleIdleCheck();
    });
  }
}
