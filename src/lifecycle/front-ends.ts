// Opens, changes and closes listeners at startup and on reload. A front end (the server for one protocol) is created
// when its first listener opens.

import type { SocketSource } from '../../protocols/net/socket-source.ts';
import type { IoThreads } from '../../protocols/net/threads/io-threads.ts';
import { readClientTlsFiles, readTlsFiles } from '../../protocols/net/tls-files.ts';
import type {
  DelayQueue,
  FrontEnd,
  Hub,
  ListenerView,
  Logger,
  MetricSink,
} from '../../protocols/port/index.ts';
import { settledWithin } from '../../storage/base/timeout.ts';
import type { BrokerConfig, ListenerConfig } from '../config/broker-config.ts';
import { automaticIoThreads, type IoThreadsSetting } from '../config/io-threads.ts';
import { probeListen } from '../config/listen-probe.ts';
import { availableMemory } from '../config/memory.ts';
import { LazyDelays } from './delays.ts';

export interface OpenFrontEnd {
  readonly frontEnd: FrontEnd;
  /** Applies a reloaded configuration. Must not throw. */
  reconfigure?(config: BrokerConfig): void;
}

export interface FrontEndFactory {
  readonly protocol: string;
  /** See {@link FrontEnd.transports}. */
  readonly transports?: readonly string[];
  /**
   * @param source undefined without I/O threads
   * @param others returns the front ends that are open at the time of the call
   */
  create(
    hub: Hub,
    config: BrokerConfig,
    source: SocketSource | undefined,
    others: () => readonly FrontEnd[],
  ): OpenFrontEnd | Promise<OpenFrontEnd>;
}

export interface AdminServer {
  listeners(): readonly ListenerView[];
  /** @throws BrokerError `listen` */
  listen(listener: ListenerConfig): Promise<void>;
  /** Applies new limits and security settings. The address cannot change. */
  changeListener(listener: ListenerConfig): void;
  /** Stops accepting and resolves when in-flight requests have finished. */
  closeListener(name: string): Promise<void>;
  close(): Promise<void>;
}

interface FrontEndsOptions {
  readonly factories: readonly FrontEndFactory[];
  readonly ioThreads: IoThreadsSetting;
  /** If undefined, admin listeners are not opened. */
  readonly startAdmin: ((listeners: readonly ListenerConfig[]) => Promise<AdminServer>) | undefined;
  readonly log: Logger;
}

/** A startup or reload failure, with a user-facing message. */
export class BrokerError extends Error {
  readonly code: 'listen' | 'protocol' | 'stopping';

  constructor(code: BrokerError['code'], message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.name = 'BrokerError';
    this.code = code;
  }
}

const ADMIN_PROTOCOL = 'http';
const MQTT_STATE_TOPIC = '__mqtt_retained';

/** How long a reload waits for a removed listener to drain. */
const CLOSE_LISTENER_MS = 3_000;

export class FrontEnds {
  readonly #options: FrontEndsOptions;
  readonly #openFrontEnds: OpenFrontEnd[] = [];
  /** One creation per protocol, which a reload and a change in the cluster may request together. */
  readonly #creations = new Map<FrontEndFactory, Promise<OpenFrontEnd>>();
  #config!: BrokerConfig;
  #admin: AdminServer | undefined;
  #ioThreads: IoThreads | undefined;
  #isStopping = false;

  constructor(options: FrontEndsOptions) {
    this.#options = options;
  }

  get all(): readonly FrontEnd[] {
    return this.#openFrontEnds.map(({ frontEnd }) => frontEnd);
  }

  get admin(): AdminServer | undefined {
    return this.#admin;
  }

  listeners(): readonly ListenerView[] {
    return [...this.all.flatMap((frontEnd) => frontEnd.listeners()), ...(this.#admin?.listeners() ?? [])];
  }

  collect(sink: MetricSink): void {
    for (const frontEnd of this.all) frontEnd.collect?.(sink);
    sink.add('io_threads', this.#ioThreads?.runningCount ?? 0);
    sink.add('io_thread_failures_total', this.#ioThreads?.failures ?? 0);
  }

  /**
   * Opens the client listeners in order, then the admin API. On a BrokerError, the caller must close what is open.
   * @param alwaysOpen protocols whose front ends are opened even without a listener
   */
  async start(hub: Hub, config: BrokerConfig, alwaysOpen: readonly string[] = []): Promise<void> {
    this.#config = config;
    const { ioThreads } = this.#options;
    const { totalBytes } = config.memory ?? availableMemory();
    const threadCount = ioThreads === 'auto' ? automaticIoThreads(totalBytes) : ioThreads;
    if (threadCount > 0) {
      const { IoThreads } = await import('../../protocols/net/threads/io-threads.ts');
      this.#ioThreads = new IoThreads(threadCount, hub.clock, hub.log);
    }
    const delays = new LazyDelays(hub, () => this.#openDelayQueue(hub));
    hub.delays = delays;
    for (const protocol of alwaysOpen) {
      const { frontEnd } = await this.#create({ name: 'embedded', protocol }, hub, config);
      await frontEnd.open?.();
    }
    // Before any listener, so that a new bridge or sink gets the first record.
    if (config.mqtt.bridges?.length) await this.#openMqtt(hub, config);
    await this.#openSinks(hub, config, config);
    const admin = config.listeners.filter(({ protocol }) => protocol === ADMIN_PROTOCOL);
    for (const listener of config.listeners) {
      if (listener.protocol !== ADMIN_PROTOCOL) await this.#listen(listener, hub, config);
    }
    if (hub.cluster.multiNode !== undefined) await this.#joinMqttCluster(hub);
    // Even without a listener, because the latest retained messages may be only in logs that retention will delete.
    else if (hub.topics.get(MQTT_STATE_TOPIC) !== undefined) await this.#openMqtt(hub, config);
    // After the MQTT front end, which appends the messages that are overdue.
    await delays.openIfUsed();
    // A cluster node also answers the admin requests of other nodes.
    if (admin.length > 0 || hub.cluster.multiNode !== undefined)
      this.#admin = await this.#options.startAdmin?.(admin);
  }

  /** Prevents further listeners from opening. A listener that is still opening is closed as soon as it is open. */
  stopOpening(): void {
    this.#isStopping = true;
  }

  /** Validates every listener's certificates and opens the listeners added in `next`, all or none. Throws BrokerError. */
  async openNewListeners(hub: Hub, running: BrokerConfig, next: BrokerConfig): Promise<readonly string[]> {
    for (const listener of next.listeners) checkCertificates(listener);
    checkClientCertificates(next);
    const newListeners = next.listeners.filter(({ name }) =>
      running.listeners.every((existing) => existing.name !== name),
    );
    // Probe the addresses first, because creating a front end cannot be rolled back.
    for (const listener of newListeners) {
      const problem = await probeListen(listener);
      if (problem !== undefined) throw listenError(listener, problem);
    }
    const openedNames: string[] = [];
    try {
      for (const listener of newListeners) {
        this.#throwIfStopping();
        if (listener.protocol !== ADMIN_PROTOCOL) await this.#listen(listener, hub, next);
        else await this.#listenAdmin(listener);
        openedNames.push(listener.name);
      }
      // With the running configuration, because bridges must not start before the reload is certain.
      if (next.mqtt.bridges?.length) await this.#openMqtt(hub, running);
      await this.#openSinks(hub, running, next);
      return openedNames;
    } catch (error) {
      await this.close(openedNames);
      throw error;
    }
  }

  /** Applies new settings to the front ends and their remaining listeners. */
  change(next: BrokerConfig): void {
    this.#config = next;
    for (const { reconfigure } of this.#openFrontEnds) reconfigure?.(next);
    for (const listener of next.listeners) {
      if (listener.protocol === ADMIN_PROTOCOL) this.#admin?.changeListener(listener);
      else this.#frontEndFor(listener.protocol)?.frontEnd.changeListener?.(listenerOptions(listener));
    }
  }

  /** Closes listeners and waits a limited time for them to drain. */
  async close(names: readonly string[]): Promise<void> {
    const { log } = this.#options;
    await Promise.all(
      names.map(async (listener) => {
        const closing = [this.#admin, ...this.all].map((server) => server?.closeListener?.(listener));
        const outcome = await settledWithin(Promise.all(closing), CLOSE_LISTENER_MS);
        if (outcome === 'settled') return;
        log.warn(
          'listener-not-closed',
          outcome === 'deadline' ? { listener } : { listener, error: outcome.error },
        );
      }),
    );
  }

  /** Once any node serves MQTT, every node must run the front end, because any may lead the partitions of its state. */
  async #joinMqttCluster(hub: Hub): Promise<void> {
    if (hub.topics.get(MQTT_STATE_TOPIC) !== undefined) return this.#openMqtt(hub, this.#config);
    hub.topics.onChange(({ topic }) => {
      if (topic.name !== MQTT_STATE_TOPIC || this.#isStopping) return;
      this.#openMqtt(hub, this.#config).catch((error: unknown) =>
        hub.log.warn('cluster-task-failed', { task: 'open the MQTT front end', reason: String(error) }),
      );
    });
  }

  /** Opens the MQTT front end even if it has no listener. */
  async #openMqtt(hub: Hub, config: BrokerConfig): Promise<void> {
    if (this.#frontEndFor('mqtt') !== undefined) return;
    const { frontEnd } = await this.#create({ name: 'bridge', protocol: 'mqtt' }, hub, config);
    await frontEnd.open?.();
    await this.#closeIfStopping(frontEnd);
  }

  /** Opens the front ends that the sinks of `next` need. Sinks start only once `running` has them. */
  async #openSinks(hub: Hub, running: BrokerConfig, { sinks = [] }: BrokerConfig): Promise<void> {
    // The MQTT front end derives a record's MQTT topic.
    if (sinks.some(({ mqttFilters }) => mqttFilters.length > 0)) await this.#openMqtt(hub, running);
    if (sinks.length === 0 || this.#frontEndFor('sinks') !== undefined) return;
    const { frontEnd } = await this.#create({ name: 'sink', protocol: 'sinks' }, hub, running);
    await frontEnd.open?.();
    await this.#closeIfStopping(frontEnd);
  }

  async #openDelayQueue(hub: Hub): Promise<DelayQueue> {
    this.#throwIfStopping();
    const { frontEnd, reconfigure } = await this.#create(
      { name: 'delayed', protocol: 'delayed' },
      hub,
      this.#config,
    );
    // A reload may have happened meanwhile.
    reconfigure?.(this.#config);
    return frontEnd.delayQueue!;
  }

  async #listen(listener: ListenerConfig, hub: Hub, config: BrokerConfig): Promise<void> {
    const { frontEnd } = this.#frontEndFor(listener.protocol) ?? (await this.#create(listener, hub, config));
    try {
      await frontEnd.listen(listenerOptions(listener));
    } catch (error) {
      throw listenError(listener, error);
    }
    await this.#closeIfStopping(frontEnd);
  }

  async #listenAdmin(listener: ListenerConfig): Promise<void> {
    if (this.#admin !== undefined) await this.#admin.listen(listener);
    else this.#admin = await this.#options.startAdmin?.([listener]);
    await this.#closeIfStopping(this.#admin);
  }

  /** Closes a server that finished opening after shutdown began, which shutdown would miss. */
  async #closeIfStopping(server: Pick<FrontEnd, 'close'> | undefined): Promise<void> {
    if (!this.#isStopping) return;
    await server?.close();
    this.#throwIfStopping();
  }

  #throwIfStopping(): void {
    if (this.#isStopping) throw new BrokerError('stopping', 'the hub is stopping');
  }

  async #create(
    { name, protocol }: Pick<ListenerConfig, 'name' | 'protocol'>,
    hub: Hub,
    config: BrokerConfig,
  ): Promise<OpenFrontEnd> {
    const factory = this.#options.factories.find((candidate) => servesProtocol(candidate, protocol));
    if (factory === undefined)
      throw new BrokerError('protocol', `listener "${name}": unknown protocol "${protocol}"`);
    const creation =
      this.#creations.get(factory) ??
      this.#instantiate(factory, hub, config).finally(() => this.#creations.delete(factory));
    this.#creations.set(factory, creation);
    return creation;
  }

  async #instantiate(factory: FrontEndFactory, hub: Hub, config: BrokerConfig): Promise<OpenFrontEnd> {
    const openFrontEnd = await factory.create(hub, config, this.#ioThreads, () => this.all);
    await this.#closeIfStopping(openFrontEnd.frontEnd);
    this.#openFrontEnds.push(openFrontEnd);
    return openFrontEnd;
  }

  #frontEndFor(protocol: string): OpenFrontEnd | undefined {
    return this.#openFrontEnds.find(({ frontEnd }) => servesProtocol(frontEnd, protocol));
  }
}

export function listenError({ name, host, port }: ListenerConfig, error: unknown): BrokerError {
  const reason = error instanceof Error ? error.message : String(error);
  return new BrokerError('listen', `listener "${name}" cannot listen on ${host}:${port}: ${reason}`, error);
}

function checkCertificates({ name, tls }: ListenerConfig): void {
  try {
    if (tls !== undefined) readTlsFiles(tls);
  } catch (error) {
    throw new BrokerError('listen', `listener "${name}": ${(error as Error).message}`, error);
  }
}

function checkClientCertificates({ mqtt, sinks = [] }: BrokerConfig): void {
  const clients = [
    ...(mqtt.bridges ?? []).map(({ name, tls }) => ({ subject: `bridge "${name}"`, tls })),
    ...sinks.map(({ name, target }) => ({ subject: `sink "${name}"`, tls: target.tls })),
  ];
  for (const { subject, tls } of clients) {
    try {
      if (tls !== undefined) readClientTlsFiles(tls);
    } catch (error) {
      throw new BrokerError('listen', `${subject}: ${(error as Error).message}`, error);
    }
  }
}

function listenerOptions({ advertised: _, hosts: __, ...options }: ListenerConfig) {
  return options;
}

function servesProtocol({ protocol, transports }: FrontEndFactory | FrontEnd, name: string): boolean {
  return protocol === name || transports?.includes(name) === true;
}
