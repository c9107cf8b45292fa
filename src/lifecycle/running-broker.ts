// The broker's lifecycle. Opens the stores, the hub, the services, the listeners and the admin API, in that order. A failed start
// cleans up through the normal shutdown path.

import { setTimeout as sleep } from 'node:timers/promises';
import type { IoThreads } from '../../protocols/net/threads/io-threads.ts';
import type {
  CertificateView,
  Clock,
  GroupAdmin,
  GroupError,
  Hub,
  ListenerView,
  Logger,
  MessagingDirectory,
  MetricSink,
  Random,
  TransactionAdmin,
} from '../../protocols/port/index.ts';
import { settledWithin } from '../../storage/base/timeout.ts';
import type { CompactionFailure, MergeFailure } from '../../storage/index.ts';
import {
  type FileSystem,
  loadGuardedClock,
  type ScrubStatus,
  type StoreCounters,
} from '../../storage/index.ts';
import type { BrokerConfig, ListenerConfig } from '../config/broker-config.ts';
import type { ReloadEffects, ReloadOptions } from '../config/configuration.ts';
import { automaticIoThreads, type IoThreadsSetting } from '../config/io-threads.ts';
import { mappingSettingsOf } from '../config/mapping-settings.ts';
import { availableMemory } from '../config/memory.ts';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../hub/clock.ts';
import type { LocalHub } from '../hub/hub.ts';
import { warnOfOpenedHistory } from '../security/rules/opened-history.ts';
import { BrokerError } from './broker-error.ts';
import type { ClusterConnections } from './cluster-member.ts';
import type { ConfigOrigin } from './last-config.ts';
import { type AdminServer, Listeners } from './listeners.ts';
import type { OnClose, OpenNode } from './node.ts';
import type { Recovery } from './recovery.ts';
import { retentionSettingsOf, warnOfShortenedRetention } from './retention-changes.ts';
import type { Admins, ServiceDefinition, ShutdownStep } from './service-definition.ts';
import { Services } from './services.ts';
import { openSingleNode } from './single-node.ts';

export interface Broker extends Admins {
  readonly config: BrokerConfig;
  readonly hub: Hub;
  readonly clusterId: string;
  readonly startedAtMs: number;
  readonly recovery: Recovery;
  readonly storeCounters: Readonly<StoreCounters>;
  scrubStatus(): ScrubStatus;
  compactionFailures(): readonly CompactionFailure[];
  mergeFailures(): readonly MergeFailure[];
  readonly groups: GroupAdmin;
  readonly transactions: TransactionAdmin;
  /** Undefined unless the MQTT front end is open. */
  readonly messaging: MessagingDirectory | undefined;
  /** Reports the services' metrics and the store's buffer usage. */
  collect(sink: MetricSink): void;
  /** Listeners in configuration order, with their bound ports. */
  listeners(): readonly ListenerView[];
  /** The listeners' certificates, including that of a cluster's peer listener. */
  certificates(): readonly CertificateView[];
  /** Reasons why the broker is not ready; empty if it is. */
  ready(): readonly string[];
  /**
   * Applies the reloadable settings (docs/reference/configuration.md).
   * @returns in a cluster, a warning if the cluster-wide settings were left out, or the pending sections that were stored
   * @throws HubError or BrokerError if nothing was changed, or PartlyAppliedError, which lists the changes made
   */
  reconfigure(next: BrokerConfig, options?: ReloadOptions): Promise<ReloadEffects | undefined>;
  /** Resolves with the reason if the broker begins to stop by itself. */
  readonly halted: Promise<string>;
  /** Resolves within 5 s of the call or of the last progress, even if a step hangs. Idempotent. */
  stop(): Promise<void>;
  /** Whether {@link stop} could not close a store. A slow client or an unreachable server does not count. */
  readonly hasStopFailed: boolean;
}

export interface BrokerOptions {
  /** Serves the listeners of protocol `http`; without it they stay closed. */
  readonly startAdmin?: (broker: Broker, listeners: readonly ListenerConfig[]) => Promise<AdminServer>;
  /** Names of services that are started even without a listener, for embedded use. */
  readonly alwaysOpen?: readonly string[];
  /** Applies if `server.io_threads` is unset. Defaults to 0. */
  readonly defaultIoThreads?: IoThreadsSetting;
  /** Modules to preload while the stores wait for the disk. */
  readonly imports?: readonly (() => Promise<unknown>)[];
  /** Called whenever the shutdown closes a connection or a log, or stores a session, which restarts the time limit. */
  readonly onStopProgress?: () => void;
  /** Stops the broker if its data directory is replaced, so that a supervisor can start it on the new one. */
  readonly haltsWhenFenced?: boolean;
  /** Sets disk space aside for the stop and the next start. */
  readonly keepsReserveFile?: boolean;
  readonly configOrigin?: ConfigOrigin;
  readonly clock?: Clock;
  readonly random?: Random;
  readonly fileSystem?: FileSystem;
  readonly cluster?: ClusterConnections;
}

/** Time for Kafka clients to learn the new leaders from responses. After a disconnect they would back off first. */
const REDIRECT_MS = 300;
/** Time allowed for graceful client disconnects. */
const DRAIN_MS = 2000;
/** Time allowed for closing the remaining connections. */
const CLOSE_MS = 500;
/** Time allowed for the shutdown, counted again from any progress. Must stay below 5 s. */
const STOP_MS = 4500;
/** The end of that time belongs to the stores, so that they close even if a service hangs. */
const STORES_MS = 1000;
const LAST_POLL_MS = 5;

const NO_TRANSACTIONS: TransactionAdmin = {
  list: () => [],
  get: () => undefined,
  abort: async (id) => ({ error: 'unknown-transaction', message: `transactional ID "${id}" does not exist` }),
};
const rejectUnknownGroup = async (id: string): Promise<GroupError> => {
  return { error: 'unknown-group', message: `group "${id}" does not exist` };
};
const NO_GROUPS: GroupAdmin = {
  list: () => [],
  get: () => undefined,
  offsets: () => undefined,
  delete: rejectUnknownGroup,
  deleteOffsets: rejectUnknownGroup,
  commitOffsets: rejectUnknownGroup,
};

/** @throws StorageError, HubError or BrokerError, after closing everything it opened */
export async function runBroker(
  config: BrokerConfig,
  log: Logger,
  services: readonly ServiceDefinition[],
  options: BrokerOptions = {},
): Promise<Broker> {
  const broker = new RunningBroker(config, log, services, options);
  try {
    await broker.start();
    return broker;
  } catch (error) {
    await broker.stop();
    throw error;
  }
}

class RunningBroker implements Broker {
  startedAtMs = 0;
  hasStopFailed = false;
  #config: BrokerConfig;
  readonly #log: Logger;
  readonly #options: BrokerOptions;
  readonly #clock: Clock;
  readonly #random: Random;
  /** Steps that close the stores, the security services and the hub. Shutdown runs them in reverse order. */
  readonly #closeSteps: Parameters<OnClose>[] = [];
  readonly #services: Services;
  readonly #listeners: Listeners;
  #ioThreads: IoThreads | undefined;
  /** Serializes the start and the changes of configuration. Never rejects. */
  #reconfiguring: Promise<unknown> = Promise.resolve();
  #state: 'starting' | 'started' | 'stopping' = 'starting';
  #node: OpenNode | undefined;
  #settingsFaults: readonly string[] = [];
  #recovery: Recovery | undefined;
  #stopping: Promise<void> | undefined;
  #haltReason: string | undefined;
  readonly #halting = Promise.withResolvers<string>();
  readonly halted = this.#halting.promise;

  constructor(
    config: BrokerConfig,
    log: Logger,
    definitions: readonly ServiceDefinition[],
    options: BrokerOptions,
  ) {
    this.#config = config;
    this.#log = log;
    this.#options = options;
    this.#clock = options.clock ?? SYSTEM_CLOCK;
    this.#random = options.random ?? SYSTEM_RANDOM;
    const { startAdmin, alwaysOpen = [] } = options;
    this.#services = new Services({
      definitions,
      alwaysOpen,
      onAdmins: (admins) => Object.assign(this, admins),
    });
    this.#listeners = new Listeners({
      services: this.#services,
      startAdmin: startAdmin && ((listeners) => startAdmin(this, listeners)),
      log,
    });
  }

  start(): Promise<void> {
    return this.#serialize(async () => {
      await this.#openNode();
      const { node } = this.#components;
      const { fence, reserveFile } = node.store.context;
      if (this.#options.haltsWhenFenced) void fence.restartable.then(({ message }) => this.#halt(message));
      this.#requireNotHalted();
      await this.#createIoThreads();
      await this.#services.startBeforeListeners(node, this.#config, this.#ioThreads);
      await this.#listeners.openForClients(this.#config);
      await this.#services.startAfterListeners();
      await this.#listeners.openAdmin(this.#config);
      await node.onListening(this.listeners());
      await this.#services.startNeeded(this.#config);
      this.#requireNotHalted();
      this.#state = 'started';
      if (this.#options.keepsReserveFile) reserveFile?.keep();
      this.#log.info('started', { ...this.recovery, faults: node.hub.faults().length });
    });
  }

  get config(): BrokerConfig {
    return this.#config;
  }

  reconfigure(next: BrokerConfig, { force = false }: ReloadOptions = {}): Promise<ReloadEffects | undefined> {
    return this.#serialize(async () => {
      const file = this.#node?.restrict?.(next) ?? next;
      const outdated = force ? undefined : this.#node?.findOutdated?.(file);
      const pending = this.#node?.pendingSections?.(file) ?? [];
      await this.#reconfigure(file, outdated?.effective);
      if (outdated === undefined) return pending.length > 0 ? { sections: pending } : undefined;
      const { sections } = outdated;
      this.#log.warn('cluster-settings-kept', { sections });
      const warning =
        `the cluster has newer settings than this file (${sections.join(', ')}), so only this node's own settings were reloaded; ` +
        'update the file, or replace them with "polylog reload --force"';
      return { warning };
    });
  }

  #serialize<Result>(work: () => Promise<Result>): Promise<Result> {
    const done = this.#reconfiguring.then(work);
    this.#reconfiguring = done.catch(() => undefined); // the caller handles the error
    return done;
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop();
    return this.#stopping;
  }

  get hub(): LocalHub {
    return this.#components.node.hub;
  }

  get clusterId(): string {
    return this.#components.node.store.identity.clusterId;
  }

  scrubStatus(): ScrubStatus {
    return this.#components.node.store.scrubStatus;
  }

  compactionFailures(): readonly CompactionFailure[] {
    return this.#components.node.store.compactionFailures;
  }

  mergeFailures(): readonly MergeFailure[] {
    return this.#components.node.store.mergeFailures;
  }

  get storeCounters(): StoreCounters {
    return this.#components.node.store.counters;
  }

  get recovery(): Recovery {
    return this.#components.recovery;
  }

  get groups(): GroupAdmin {
    return this.#services.frontEnds.find((frontEnd) => frontEnd.groups !== undefined)?.groups ?? NO_GROUPS;
  }

  get transactions(): TransactionAdmin {
    const coordinator = this.#services.frontEnds.find((frontEnd) => frontEnd.transactions !== undefined);
    return coordinator?.transactions ?? NO_TRANSACTIONS;
  }

  get messaging(): MessagingDirectory | undefined {
    return this.#services.frontEnds.find((frontEnd) => frontEnd.messaging !== undefined)?.messaging;
  }

  collect(sink: MetricSink): void {
    this.#services.collect(sink);
    sink.add('io_threads', this.#ioThreads?.runningCount ?? 0);
    sink.add('io_thread_failures_total', this.#ioThreads?.failures ?? 0);
    this.#node?.security.collect(sink);
    this.#node?.collect?.(sink);
    for (const { use, bytes, bytesMax } of this.#components.node.store.buffers) {
      sink.add('buffer_bytes', bytes, { use });
      sink.add('buffer_bytes_max', bytesMax, { use });
    }
    const { buffers, work } = this.hub.memory;
    sink.add('buffer_bytes', work.byteLength, { use: 'request_work' });
    sink.add('buffer_bytes_max', work.bytesMax, { use: 'request_work' });
    sink.add('memory_budget_actions_total', work.waits + buffers.delays, { action: 'delayed' });
    sink.add('memory_budget_actions_total', buffers.pauses, { action: 'paused' });
    sink.add('memory_budget_actions_total', buffers.evictions, { action: 'closed' });
  }

  listeners(): readonly ListenerView[] {
    const byName = new Map(this.#listeners.views().map((view) => [view.name, view]));
    return this.#config.listeners.flatMap(({ name }) => byName.get(name) ?? []);
  }

  certificates(): readonly CertificateView[] {
    const peer = this.#components.node.peerCertificate?.();
    return peer === undefined ? this.listeners() : [...this.listeners(), peer];
  }

  ready(): readonly string[] {
    return this.#state === 'started'
      ? [...this.#settingsFaults, ...this.#components.node.faults()]
      : [this.#haltReason ?? `the hub is ${this.#state}`];
  }

  get #components(): { readonly node: OpenNode; readonly recovery: Recovery } {
    if (this.#node === undefined || this.#recovery === undefined) {
      throw new Error('the broker has not opened its hub yet');
    }
    return { node: this.#node, recovery: this.#recovery };
  }

  async #openNode(): Promise<void> {
    const { cluster } = this.#config;
    const { fileSystem } = this.#options;
    const directory = this.#config.dataDirectory;
    const clock = this.#config.storage.checksClock
      ? await loadGuardedClock({ clock: this.#clock, directory, log: this.#log, fileSystem })
      : this.#clock;
    this.startedAtMs = clock.now();
    const environment = {
      clock,
      random: this.#random,
      log: this.#log,
      ...(fileSystem && { fileSystem }),
    };
    const onClose: OnClose = (...step) => this.#closeSteps.push(step);
    const beganAtMs = this.#clock.monotonic();
    if (cluster === undefined) {
      this.#node = await openSingleNode(this.#config, environment, onClose, this.#options.configOrigin);
    } else {
      const { openClusterMember } = await import('./cluster-member.ts');
      this.#node = await openClusterMember({ ...this.#config, cluster }, environment, onClose, {
        ...this.#options.cluster,
        onSettingsChanged: () => void this.#serialize(() => this.#adoptClusterSettings()),
        onUnsecured: (problem) => this.#halt(problem),
      });
    }
    const { store, hub, config = this.#config } = this.#node;
    this.#config = config;
    // A cluster's settings can have changed while the node was opening.
    hub.mapping.mappings.configure({ ...mappingSettingsOf(config), history: this.#node.mappingHistory() });
    this.#recovery = {
      durationMs: Math.round(this.#clock.monotonic() - beganAtMs),
      partitions: hub.topics.list().reduce((count, topic) => count + topic.partitions.length, 0),
      recoveredBytes: store.counters.recoveredBytes,
      cutBytes: store.counters.cutBytes,
      previousStopWasClean: store.identity.previousStopWasClean,
    };
  }

  async #createIoThreads(): Promise<void> {
    const { ioThreads = this.#options.defaultIoThreads ?? 0, memory = availableMemory() } = this.#config;
    const count = ioThreads === 'auto' ? automaticIoThreads(memory.totalBytes) : ioThreads;
    if (count === 0) return;
    const { IoThreads } = await import('../../protocols/net/threads/io-threads.ts');
    // Without TLS, relaying a message costs the main thread nearly as much as its socket calls.
    this.#ioThreads = new IoThreads(count, this.#clock, this.#log, { isTlsOnly: ioThreads === 'auto' });
  }

  /** Applies the cluster-wide settings that a reload on any node has stored. Never rejects. */
  async #adoptClusterSettings(): Promise<void> {
    if (this.#state !== 'started') return;
    const { security, config = this.#config } = this.#components.node;
    try {
      const applySecurity = await security.prepare(config);
      applySecurity();
      this.#applyMapping(config);
      this.#services.reconfigure(config);
      this.#listeners.change(config);
      this.#config = config;
      this.#settingsFaults = [];
    } catch (error) {
      this.#log.error('cluster-settings-not-applied', { error });
      this.#settingsFaults = ['the cluster-wide settings could not be applied; see the log'];
    }
  }

  /**
   * Steps that can fail run first, so that they can be rolled back.
   * @param next the configuration to run, if the file's cluster-wide settings do not apply
   */
  async #reconfigure(file: BrokerConfig, next = file): Promise<void> {
    this.#requireStarted();
    const { node } = this.#components;
    const currentConfig = this.#config;
    const applySecurity = await node.security.prepare(next);
    const applyServices = this.#services.prepare(next);
    const openedListeners = await this.#listeners.openNew(currentConfig, next);
    try {
      // First, because a declared topic may name a new volume.
      await node.store.logDirs.configure(next.logDirs ?? []);
      await node.reconfigure(file, next === file ? 'all' : 'node');
      this.#requireStarted();
    } catch (error) {
      // This fails only if a new volume has partitions by now, and it must then stay.
      await node.store.logDirs.configure(currentConfig.logDirs ?? []).catch(() => {});
      await this.#listeners.close(openedListeners);
      throw error;
    }
    applySecurity();
    this.#applyMapping(next);
    this.#services.reconfigure(next);
    this.#listeners.change(next);
    this.#config = next;
    warnOfShortenedRetention(retentionSettingsOf(currentConfig), retentionSettingsOf(next), this.#log);
    this.#settingsFaults = [];
    await applyServices();
    // Not awaited: it lasts as long as etcd is unreachable.
    void node.onListening(this.listeners());
    const nextListenerNames = new Set(next.listeners.map(({ name }) => name));
    const removedListeners = currentConfig.listeners.filter(({ name }) => !nextListenerNames.has(name));
    const adminNames = new Set(this.#listeners.admin?.listeners().map(({ name }) => name));
    // Not awaited: the reload request itself may be in flight on a removed admin listener.
    void this.#listeners.close(removedListeners.flatMap(({ name }) => (adminNames.has(name) ? [name] : [])));
    await this.#listeners.close(removedListeners.flatMap(({ name }) => (adminNames.has(name) ? [] : [name])));
  }

  #applyMapping(next: BrokerConfig): void {
    const { node } = this.#components;
    node.hub.mapping.mappings.configure({ ...mappingSettingsOf(next), history: node.mappingHistory() });
    warnOfOpenedHistory(node.hub, this.#config.mqtt.mappings, next.mqtt.mappings);
  }

  #requireStarted(): void {
    if (this.#state !== 'started') throw new BrokerError('stopping', `the hub is ${this.#state}`);
  }

  #requireNotHalted(): void {
    if (this.#haltReason !== undefined) throw new BrokerError('stopping', this.#haltReason);
  }

  /** Stops the broker, or fails its start. Unlike a normal shutdown, it serves no clients during the handover. */
  #halt(reason: string): void {
    if (this.#haltReason !== undefined) return;
    this.#haltReason = reason;
    this.#log.error('node-halted', { reason });
    void this.#listeners.close(this.#listeners.views().map(({ name }) => name));
    if (this.#state === 'started') void this.stop();
    this.#halting.resolve(reason);
  }

  async #stop(): Promise<void> {
    const wasStarted = this.#state === 'started';
    this.#state = 'stopping';
    const beganAtMs = performance.now();
    let progressAtMs = beganAtMs;
    const onProgress = (): void => {
      progressAtMs = performance.now();
      this.#options.onStopProgress?.();
    };
    this.#services.stopOpening();
    const makingRoom = this.#options.keepsReserveFile && this.#node?.store.makeRoomToStop();
    // A reload in progress may still open listeners that must be closed.
    await settledWithin(Promise.all([this.#reconfiguring, makingRoom]), CLOSE_MS);
    /** A step may run for `ownMs`, and until the whole stop has made no progress for `sharedMs`. Returns whether it succeeded. */
    const close = async (
      step: string,
      ownMs: number,
      work: () => unknown,
      sharedMs = 0,
    ): Promise<boolean> => {
      const working = (async () => work())();
      const startedAtMs = performance.now();
      let outcome: Awaited<ReturnType<typeof settledWithin>>;
      let countedFromMs: number;
      do {
        countedFromMs = progressAtMs;
        const ownDeadlineMs = Math.max(startedAtMs, countedFromMs) + ownMs;
        const deadlineMs = Math.min(
          countedFromMs + STOP_MS,
          Math.max(ownDeadlineMs, countedFromMs + sharedMs),
        );
        outcome = await settledWithin(working, deadlineMs - LAST_POLL_MS - performance.now());
        // After a long turn of the event loop, the timer fires before the I/O that has completed meanwhile.
        if (outcome === 'deadline') outcome = await settledWithin(working, LAST_POLL_MS);
      } while (outcome === 'deadline' && progressAtMs > countedFromMs);
      // The end of a slow step is progress, or it would leave the stores too little time.
      if (outcome === 'settled' && performance.now() - startedAtMs > CLOSE_MS) onProgress();
      if (outcome === 'settled') return true;
      this.#log.error(
        'stop-incomplete',
        outcome === 'deadline'
          ? { what: step, limitMs: Math.max(ownMs, sharedMs) }
          : { what: step, error: outcome.error },
      );
      return false;
    };
    const closeServicesAfter = (step: ShutdownStep) =>
      Promise.all(
        this.#services.all
          .filter(({ closesAfter }) => closesAfter === step)
          .map(async ({ name, service, extraCloseMs }) => {
            if (extraCloseMs > 0) onProgress();
            await close(name, CLOSE_MS + extraCloseMs, () => service.close(onProgress), STOP_MS - STORES_MS);
            if (extraCloseMs > 0) onProgress();
          }),
      );
    await closeServicesAfter('request');
    const hasHandedOver = await this.#node?.handOver?.();
    if (
      hasHandedOver &&
      this.listeners().some(({ protocol, connections }) => protocol === 'kafka' && connections > 0)
    )
      await sleep(REDIRECT_MS);
    const services = this.#services.all;
    await Promise.all(
      services.map(({ name, service }) =>
        close(`drain ${name}`, DRAIN_MS, () => service.drain?.(onProgress)),
      ),
    );
    await closeServicesAfter('drain');
    await closeServicesAfter('front-ends');
    // The admin API closes after the front ends, so health checks report "not ready" during the drain.
    const { admin } = this.#listeners;
    if (admin !== undefined) await close('admin', CLOSE_MS, () => admin.close());
    await closeServicesAfter('admin');
    if (this.#node !== undefined) this.#node.store.onLogClosed = onProgress;
    for (const [name, work, kind] of this.#closeSteps.toReversed()) {
      const isClosed = await close(name, STOP_MS, work);
      if (!isClosed && kind === 'store') this.hasStopFailed = true;
    }
    if (wasStarted) this.#log.info('stopped', { durationMs: Math.round(performance.now() - beganAtMs) });
  }
}
