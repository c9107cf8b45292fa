// The MQTT front end: its listeners, connections and shared broker state.

import type { Duplex } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { FairShare } from '../../storage/base/fair-share.ts';
import { ReleasingMap } from '../../storage/base/releasing-map.ts';
import { qualifyingCustomer, warnOfCustomers } from '../access/customers.ts';
import { mappingOf } from '../mapping/hub-mapping.ts';
import { RedirectBackfill } from '../mapping/redirect-backfill.ts';
import { AddressCounts } from '../net/address-counts.ts';
import type { SocketSource } from '../net/socket-source.ts';
import type {
  FrontEnd,
  Hub,
  ListenerOptions,
  ListenerView,
  MessagingDirectory,
  MetricSink,
  Principal,
  Timer,
} from '../port/index.ts';
import { clearStatus } from './admin/clear-status.ts';
import { createMqttAdmin } from './admin/mqtt-admin.ts';
import { Bridges } from './bridge/bridges.ts';
import type { Client, Context } from './client.ts';
import { Connections } from './connections.ts';
import type { MqttCounters } from './counters.ts';
import { newCounters } from './counters.ts';
import { DeliveryReader } from './delivery/backlog/record-reader.ts';
import { Dispatchers } from './delivery/dispatch/dispatchers.ts';
import { EndedSessions } from './delivery/durable/ended-sessions.ts';
import { LastValues } from './delivery/last/last-values.ts';
import { PublishOrder } from './delivery/order/publish-order.ts';
import type { IndexingOptions, RetainedIndexing } from './delivery/retained/indexing.ts';
import { RetainedCopies } from './delivery/retained/retained-copies.ts';
import { RetainedMessages } from './delivery/retained/retained-messages.ts';
import { RetainedStandIns } from './delivery/retained/retained-stand-ins.ts';
import type { Shares, SharesOptions } from './delivery/share/shares.ts';
import { createQueueFilters } from './delivery/work-queues/queue-filters.ts';
import { QueueSubscriptions } from './delivery/work-queues/queue-subscriptions.ts';
import { AddedDevices } from './fleet/added/added-devices.ts';
import { storedCommandTopics } from './fleet/commands/command-filters.ts';
import { Forecasts } from './fleet/commands/forecast.ts';
import { StoredQueues } from './fleet/commands/stored-queues.ts';
import { Devices } from './fleet/devices/devices.ts';
import type { DeviceDirectory } from './fleet/devices/directory.ts';
import { SilenceCheck } from './fleet/silence/silence-check.ts';
import type { Hooks } from './hooks.ts';
import { ALLOW_ALL } from './hooks.ts';
import { collectCounters, collectGauges } from './metrics.ts';
import type { MqttOptions } from './options.ts';
import { DEFAULT_OPTIONS } from './options.ts';
import type { ClusterSessions } from './server/cluster/sessions/cluster-sessions.ts';
import { InputLosses } from './server/input/input-losses.ts';
import { SlowPackets } from './server/input/slow-packets.ts';
import type { SessionsOptions } from './server/sessions.ts';
import { LocalDirectory } from './server/standalone/local-directory.ts';
import { LocalSessions } from './server/standalone/local-sessions.ts';
import { LocalShares } from './server/standalone/local-shares.ts';
import { RetainedTailers } from './server/standalone/retained-tailers.ts';
import type { Wills } from './server/standalone/wills.ts';
import { subscribeLocally } from './server/system/local-subscription.ts';
import { SysTopics } from './server/system/sys-topics.ts';
import type { WillContext } from './server/system/will.ts';
import type { IncomingStream } from './server/transports/listener.ts';
import { MqttListener } from './server/transports/listener.ts';
import { PortGate } from './server/transports/port-gate.ts';
import type { Session, SessionSubscription } from './sessions/live/session.ts';
import { AddressWatch } from './sessions/outcomes/address-watch.ts';
import { Outcomes } from './sessions/outcomes/outcomes.ts';
import { SubscriptionLimits } from './sessions/persistence/subscription-limits.ts';
import { DeviceClocks } from './sessions/publish/device-clocks.ts';
import { UnstoredBytes } from './sessions/publish/publish-flow.ts';
import { Routes, reroute } from './sessions/publish/routes.ts';
import { NEVER_EXPIRES } from './sessions/state-records/session-records.ts';
import { filterByCustomer } from './sessions/subscriptions/customer-filter.ts';
import { MatchCache } from './sessions/subscriptions/deliveries.ts';
import { RecordTopics } from './sessions/subscriptions/record-topic.ts';
import { SubscriptionTree } from './sessions/subscriptions/subscription-tree.ts';
import { AdmissionProbe } from './wire/limits/admission-probe.ts';
import { Arrivals } from './wire/limits/arrivals.ts';
import { InputBudget } from './wire/limits/input-budget.ts';
import { LoginRuleLimits } from './wire/limits/login-rule-limits.ts';
import { OutputBudget } from './wire/limits/output-budget.ts';
import { RecentClients } from './wire/limits/recent-clients.ts';
import { RefusalPacer } from './wire/limits/refusal-pacer.ts';
import { WillLimits } from './wire/limits/will-limits.ts';

export interface MqttFrontEnd extends FrontEnd {
  /** Applies new options. Connected clients keep the higher limits that their CONNACK announced. */
  reconfigure(options: Partial<MqttOptions>): void;
  changeListener(options: ListenerOptions): void;
  closeListener(name: string): Promise<void>;
  /** Serves a connection that did not come from a listener. */
  accept(incoming: IncomingStream): Promise<void>;
  readonly counters: Readonly<MqttCounters>;
  readonly retained: RetainedView;
}

/** Retained message statistics: count, bytes in the log and estimated index memory. */
export interface RetainedView {
  readonly count: number;
  readonly byteLength: number;
  readonly heldBytes: number;
}

export function createMqttFrontEnd(
  hub: Hub,
  options: Partial<MqttOptions> = {},
  hooks: Hooks = ALLOW_ALL,
  source?: SocketSource,
): MqttFrontEnd {
  return new ListeningFrontEnd(hub, { ...DEFAULT_OPTIONS, ...options }, hooks, source);
}

/** How many connections over the per-address limit get an error CONNACK. Further ones are closed unread. */
const REJECTING_PER_ADDRESS_MAX = 8;

/**
 * The caches by topic name evict only when they are full. Until then they would keep every name that was ever used, and
 * through outdated matches the sessions, sockets and partitions of that time.
 */
const CACHE_LIFETIME_MS = 3_600_000;

const ROUTING_OPTIONS = ['delayedPublish', 'queues', 'topicLevelsMax', 'topicBytesMax'] as const;
/** The options of which each connection holds a copy. */
const CONNECTION_OPTIONS = ['inflightMax', 'publishRateMax'] as const;

class ListeningFrontEnd implements MqttFrontEnd {
  readonly counters = newCounters();
  readonly #hub: Hub;
  /** Shared by reference and updated in place on reload. */
  readonly #options: MqttOptions;
  readonly #hooks: Hooks;
  readonly #source: SocketSource | undefined;
  readonly #addresses: AddressCounts;
  #context: Context | undefined;
  #opening: Promise<Context> | undefined;
  #retained: RetainedMessages | undefined;
  #messaging: MessagingDirectory | undefined;
  readonly #listeners: MqttListener[] = [];
  readonly #connections: Connections;
  #portGate: PortGate | undefined;
  #bridges: Bridges | undefined;
  #added: AddedDevices | undefined;
  #backfill: RedirectBackfill | undefined;
  #wills: Wills | undefined;
  #stopListening: (() => void)[] | undefined;
  #cacheTimer: Timer | undefined;
  #stopCustomerFilter: (() => void) | undefined;
  #onStopProgress: (() => void) | undefined;

  constructor(hub: Hub, options: MqttOptions, hooks: Hooks, source: SocketSource | undefined) {
    this.#source = source;
    this.#hub = hub;
    this.#options = options;
    this.#hooks = hooks;
    this.#connections = new Connections(hub.cluster.multiNode !== undefined, hub.clock);
    this.#addresses = new AddressCounts(() => options.connectionsPerAddressMax, REJECTING_PER_ADDRESS_MAX);
  }

  async start(): Promise<void> {
    await this.#ensureOpen();
  }

  async #ensureOpen(): Promise<Context> {
    this.#opening ??= this.#openContext(this.#hub, this.#options);
    const context = await this.#opening;
    this.#context = context;
    this.#stopListening ??= this.#followSecurity(context);
    if (this.#messaging === undefined) await this.#openLocalClients(context);
    return context;
  }

  /** Creates the admin interface and starts the bridges. */
  #openLocalClients(context: Context): Promise<void> {
    const serve = (principal: Principal, stream: Duplex) => this.#serveLocally(context, principal, stream);
    this.#added = new AddedDevices(context, (name) => clearStatus(context, name));
    const admin = createMqttAdmin(context, this.#added, (principal, filter, from) =>
      subscribeLocally((stream) => serve(principal, stream), filter, from),
    );
    this.#bridges = new Bridges({ context, subscribers: admin.subscribers, serve });
    this.#messaging = { ...admin, bridges: this.#bridges };
    return this.#bridges.run(this.#options.bridges);
  }

  async listen(options: ListenerOptions): Promise<ListenerView> {
    const context = await this.#ensureOpen();
    const listener = new MqttListener(options, {
      log: this.#hub.log,
      clock: this.#hub.clock,
      counters: this.counters,
      options: this.#options,
      source: this.#source,
      addresses: this.#addresses,
      onAccepted: () => context.arrivals.noteAccepted(),
      pressure: this.#hub.memory.pressure,
      serve: (incoming) => this.#connections.serve(context, incoming),
    });
    await listener.tcp.bind();
    this.#listeners.push(listener);
    const { cluster, clock, log } = this.#hub;
    const { multiNode } = cluster;
    const listeners = () => this.#listeners.map(({ tcp }) => tcp);
    this.#portGate ??= multiNode && new PortGate({ multiNode, clock, log, listeners });
    return listener.tcp.view;
  }

  async accept(incoming: IncomingStream): Promise<void> {
    this.#connections.serve(await this.#ensureOpen(), incoming);
  }

  reconfigure(options: Partial<MqttOptions>): void {
    const newOptions = { ...DEFAULT_OPTIONS, ...options };
    const changesRouting = ROUTING_OPTIONS.some(
      (key) => !isDeepStrictEqual(newOptions[key], this.#options[key]),
    );
    const changesSysInterval = newOptions.sysIntervalMs !== this.#options.sysIntervalMs;
    const changesConnections = CONNECTION_OPTIONS.some((key) => newOptions[key] !== this.#options[key]);
    Object.assign(this.#options, newOptions);
    if (changesRouting && this.#context !== undefined) this.#reroute(this.#context.routes);
    this.#context?.lastValues.reconfigure();
    this.#context?.devices.reconfigure();
    this.#context?.silence.wake();
    this.#context?.addresses.update();
    if (newOptions.keptLifetimeMs === undefined) void this.#hub.commandCutoffs.noteUpgrade();
    if (changesSysInterval) this.#context?.sys.intervalChanged();
    if (changesConnections) for (const connection of this.#connections) connection.optionsChanged();
    void this.#bridges?.run(this.#options.bridges);
  }

  #reroute(routes: Routes): void {
    routes.clear();
    for (const connection of this.#connections) reroute(connection, routes);
  }

  changeListener(options: ListenerOptions): void {
    this.#listeners.find(({ tcp }) => tcp.name === options.name)?.change(options);
  }

  /** Applies changes of users and rules to connections and stored state. Returns the functions that unsubscribe. */
  #followSecurity({ sessions, shared, directory }: Context): (() => void)[] {
    const { authenticator, access, users, rules } = this.#hub;
    const onUserDeleted = (names?: readonly string[]) => {
      sessions.onUserDeleted(names);
      shared.onUserDeleted();
    };
    // A user may have been deleted while the state was loading.
    if (access.enforced) onUserDeleted();
    return [
      authenticator.onRevocation((names) => {
        const clients = names === undefined ? 'all' : { users: names, idPrefixes: [] };
        for (const { authentication } of this.#connections.select(clients)) authentication.revalidate();
      }),
      access.onClientIdChange((clients) => {
        for (const { authentication } of this.#connections.select(clients))
          authentication.revalidateClientId();
      }),
      users.onDeletion(onUserDeleted),
      rules.denialLog?.follow((clientId, denials) => directory.denied(clientId, denials)) ?? (() => {}),
      // The security service cannot name the users of certificates and tokens.
      access.customers.onStart(() => {
        const names = [...this.#connections].flatMap(({ authentication: { principal } }) =>
          principal && qualifyingCustomer(this.#hub, principal) && !users.get(principal.name)
            ? principal.name
            : [],
        );
        warnOfCustomers(this.#hub.log, names);
      }),
    ];
  }

  async closeListener(name: string): Promise<void> {
    const listener = this.#listeners.find(({ tcp }) => tcp.name === name);
    if (listener === undefined) return;
    this.#listeners.splice(this.#listeners.indexOf(listener), 1);
    await Promise.all([listener.tcp.stop(), this.#connections.drainListener(name)]);
  }

  /** Clients inside the process do not log in or send PINGREQ, so hooks and the limits on idle time do not apply. */
  #serveLocally(context: Context, principal: Principal, stream: Duplex): void {
    const exemptions = { keepaliveMaxSeconds: 0, sessionExpiryMaxSeconds: NEVER_EXPIRES };
    // The other options are inherited, because a copy would miss reloads.
    const options: MqttOptions = Object.assign(Object.create(context.options), exemptions);
    const { listener, remoteAddress } = principal;
    const security = { settings: {}, localPrincipal: principal };
    this.#connections.serve(
      { ...context, hooks: ALLOW_ALL, options },
      { stream, listener, remoteAddress, isWebSocket: false, rejection: undefined, security },
    );
  }

  collect(sink: MetricSink): void {
    collectCounters(this.counters, sink);
    this.#bridges?.collect(sink);
    sink.add('mqtt_device_changes_pending', this.#added?.pendingCount ?? 0);
    if (this.#context !== undefined) collectGauges(this.#context, sink);
  }

  get messaging(): MessagingDirectory | undefined {
    return this.#messaging;
  }

  get retained(): RetainedView {
    return this.#retained ?? NOTHING_RETAINED;
  }

  listeners(): readonly ListenerView[] {
    return this.#listeners.map(({ tcp }) => tcp.view);
  }

  async drain(onProgress?: () => void): Promise<void> {
    await this.#stop('drain', onProgress);
  }

  async close(onProgress?: () => void): Promise<void> {
    await this.#stop('destroy', onProgress);
    this.#listeners.length = 0;
    for (const stop of this.#stopListening ?? []) stop();
    // If the context never opened, there is nothing more to close.
    const context = await this.#opening?.catch(() => undefined);
    this.#cacheTimer?.cancel();
    this.#stopCustomerFilter?.();
    this.#connections.buffers.pool.close();
    this.#backfill?.close();
    this.#added?.close();
    await this.#bridges?.close();
    context?.silence.close();
    context?.addresses.close();
    context?.sys.close();
    context?.directory.close();
    await context?.shared.close();
    await Promise.all([context?.outcomes.close(), context?.sessions.close()]);
    onProgress?.();
    await this.#wills?.close();
    context?.dispatchers.close();
    await context?.lastValues.close();
    onProgress?.();
    await context?.retained.close();
  }

  /** Resolves when all connections are closed and their wills are published. */
  async #stop(how: 'drain' | 'destroy', onProgress?: () => void): Promise<void> {
    this.#onStopProgress = onProgress;
    this.#context?.silence.close();
    this.#portGate?.close();
    const stopped = this.#listeners.map((listener) => listener.tcp.stop());
    if (this.#options.bridges.length > 0) await this.#bridges?.close();
    await Promise.all([...stopped, this.#connections.endAll(how, onProgress)]);
    await this.#wills?.settled();
  }

  /** Loads retained messages and persistent sessions. */
  async #openContext(hub: Hub, options: MqttOptions): Promise<Context> {
    const { counters } = this;
    const tree = new SubscriptionTree<SessionSubscription>(({ owner }) => owner);
    if (hub.access.enforced) this.#stopCustomerFilter = filterByCustomer(tree, hub.access);
    const { mappings, scopes } = mappingOf(hub);
    this.#backfill = new RedirectBackfill(hub);
    scopes.onUnindexed = () => this.#backfill?.start();
    const matches = new MatchCache<Session>(tree, mappings, options.cachedMatchesMax);
    const topics = new RecordTopics(matches, mappings, hub.log, scopes);
    const nameCache = new MatchCache<Session>(new SubscriptionTree(), mappings);
    const names = new RecordTopics(nameCache, mappings);
    const createReader = () => new DeliveryReader({ cursor: hub.cursor(), clock: hub.clock, topics, names });
    const routes = new Routes(hub, options, mappings);
    const clearCaches = () => {
      routes.clear();
      matches.clear();
      nameCache.clear();
      mappings.clearCachedKeys();
      scopes.clearCache();
    };
    hub.memory.pressure.caches.add(clearCaches);
    hub.memory.pressure.caches.add(() => this.#connections.buffers.pool.clear());
    const clearCachesLater = () => {
      this.#cacheTimer = hub.clock.setTimer(CACHE_LIFETIME_MS, () => {
        clearCaches();
        clearCachesLater();
      });
    };
    clearCachesLater();
    hub.queues.serveFilters(createQueueFilters(mappingOf(hub), topics));
    mappings.onReplaced(() => this.#reroute(routes));
    const retained = await RetainedMessages.open({ hub, counters, topics, limits: options, openIndexing });
    this.#retained = retained;
    const order = new PublishOrder(hub);
    const dispatchers = new Dispatchers({
      hub,
      tree,
      order,
      topics,
      createReader,
      counters,
      mappings,
      settings: options,
      commandsOf: (clientId, owner) => storedCommandTopics(hub, options, clientId, owner),
      followBytesMax: options.followBytesMax,
      qos0LagMaxMs: () => options.qos0LagMaxMs,
    });
    const clients = new ReleasingMap<string, Client>();
    const catchUpReader = createReader();
    const deviceClocks = new DeviceClocks(hub.clock);
    const willContext = { hub, routes, retained, counters, deviceClocks, hooks: this.#hooks };
    const devices = new Devices(hub, options);
    const usesName = async (name: string): Promise<boolean> =>
      (await sessions.peek(name))?.hasUsedName === true;
    const outcomes = new Outcomes(hub, counters, options, usesName);
    if (options.keptLifetimeMs === undefined) await hub.commandCutoffs.noteUpgrade();
    const commandLog = { hub, settings: options, queues: dispatchers.queues, retained };
    const forecasts = new Forecasts(commandLog);
    const ended = new EndedSessions({
      hub,
      forecasts,
      queues: dispatchers.queues,
      outcomes,
      devices,
      settings: options,
    });
    const oversized = new RecentClients<number>(hub.clock);
    const expiredByDefault = new RecentClients(hub.clock);
    const commands = new StoredQueues({ ...commandLog, dispatchers, ended, oversized, expiredByDefault });
    let shared: Shares | undefined;
    const sessions = await openSessions(willContext, {
      onEnded: (clientId) => {
        shared?.removeClient(clientId);
        retained.pending.take(clientId);
      },
      onProgress: () => this.#onStopProgress?.(),
      ended,
      commands,
      forgetRetained: (clientId) => void retained.pending.take(clientId),
      hub,
      clients,
      dispatchers,
      devices,
      counters,
      resumption: {
        hub,
        reader: catchUpReader,
        copiesOf: (session, inFlight) => new RetainedCopies(session, inFlight, { hub, retained, routes }),
      },
      settings: options,
    });
    shared = await openShares(sessions, {
      hub,
      dispatchers,
      counters,
      reader: catchUpReader,
      outcomes,
      groupsMax: () => options.sharedGroupsMax,
      groupsByOwner: new FairShare(Number.POSITIVE_INFINITY),
    });
    if (sessions instanceof LocalSessions) {
      this.#wills = sessions.wills;
      hub.arrivals.observe(sessions.store.stampCeiling);
      devices.load(0, sessions.store, [], 'hub-restarted').start();
      await sessions.recover();
    }
    const directory = await openDirectory(hub, sessions, devices);
    const lastValues = new LastValues({
      hub,
      options,
      mappings,
      topics,
      retained: new RetainedStandIns(retained, hub),
      userOf: (id) =>
        clients.get(id)?.session?.owner ?? devices.history.records.get(id)?.lastConnection?.user,
      refreshOffsets: (scope) => hub.cluster.multiNode?.dataPlane.refreshScope(scope),
    });
    return {
      hub,
      options,
      lastValues,
      silence: new SilenceCheck(hub, sessions, devices, lastValues),
      deviceClocks,
      oversized,
      addresses: new AddressWatch(hub, outcomes),
      expiredByDefault,
      deferredQueues: commands.deferred,
      forecasts,
      inputLosses: new InputLosses(hub.clock),
      slowPackets: new SlowPackets(hub.clock, options.inputBytesTotalMax),
      shared,
      queues: new QueueSubscriptions(
        { hub, dispatchers, counters, clients, reader: createReader() },
        options,
      ),
      counters,
      routes,
      retained,
      mappings,
      hooks: this.#hooks,
      sys: new SysTopics({
        clock: hub.clock,
        counters,
        tree,
        connected: () => clients.size,
        clients: () => clients.values(),
        offlineSessions: () => sessions.offlineCount,
        retained: () => retained.count,
        bytesSent: () => this.#connections.flushQueue.bytesSent,
        get intervalMs() {
          return options.sysIntervalMs;
        },
      }),
      tree,
      dispatchers,
      devices,
      directory,
      outcomes,
      ended,
      order,
      budgets: {
        input: new InputBudget(options.inputBytesTotalMax),
        output: new OutputBudget(hub.clock, options.outputBytesTotalMax),
      },
      unstored: new UnstoredBytes(options.unstoredBytesTotalMax, hub.cluster.multiNode !== undefined),
      waitingMemory: new FairShare(options.unstoredBytesTotalMax / 2),
      clients,
      sessions,
      forwarders: new Map(),
      loginRuleLimits: new LoginRuleLimits(options.loginRuleBytesTotalMax),
      arrivals: new Arrivals(
        hub.clock,
        hub.cluster.multiNode && new AdmissionProbe(hub.clock, async () => retained.settled(scopes.of([]))),
      ),
      willLimits: new WillLimits(hub, options),
      refusalPacer: new RefusalPacer(hub),
      subscriptionLimits: new SubscriptionLimits({
        pressure: hub.memory.pressure,
        quotas: hub.quotas,
        options,
        tree,
        sessions: sessions.limits,
      }),
    };
  }
}

async function openIndexing(options: IndexingOptions): Promise<RetainedIndexing> {
  const { multiNode } = options.hub.cluster;
  if (multiNode === undefined) return new RetainedTailers(options);
  const { ClusterIndexing } = await import('./server/cluster/retained/cluster-indexing.ts');
  return new ClusterIndexing(multiNode, options);
}

async function openSessions(
  willContext: WillContext,
  options: SessionsOptions,
): Promise<LocalSessions | ClusterSessions> {
  const { multiNode } = options.hub.cluster;
  if (multiNode === undefined) return LocalSessions.open(options, willContext);
  const { ClusterSessions } = await import('./server/cluster/sessions/cluster-sessions.ts');
  return ClusterSessions.open(multiNode, options, willContext);
}

async function openShares(
  sessions: LocalSessions | ClusterSessions,
  options: SharesOptions,
): Promise<Shares> {
  if (sessions instanceof LocalSessions)
    return new LocalShares(
      { ...options, records: sessions.store.groups, ownerOf: (id) => sessions.store.index.get(id)?.owner },
      (id) => sessions.hasEnded(id),
    );
  const { ClusterShares } = await import('./server/cluster/shares/cluster-shares.ts');
  return new ClusterShares(sessions, options);
}

async function openDirectory(
  hub: Hub,
  sessions: LocalSessions | ClusterSessions,
  devices: Devices,
): Promise<DeviceDirectory> {
  if (sessions instanceof LocalSessions) return new LocalDirectory(devices);
  const { ClusterDirectory } = await import('./server/cluster/devices/cluster-directory.ts');
  return new ClusterDirectory(hub, sessions.multiNode, sessions.table, devices);
}

const NOTHING_RETAINED: RetainedView = { count: 0, byteLength: 0, heldBytes: 0 };
