// One bridge: connects, relays until either side fails, and retries with backoff. Its durable state is the two sessions,
// local and remote, so an outage, a reload and a crash all recover in the same way.

import type { IConnackPacket } from 'mqtt-packet';
import { RetryTimer } from '../../../storage/base/retry-timer.ts';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type {
  BridgeOptions,
  BridgePosition,
  BridgeView,
  LossCounts,
  MetricSink,
  Span,
  SpanCount,
  Timer,
} from '../../port/index.ts';
import { countLost } from '../../records/losses.ts';
import { REASON } from '../reason-codes.ts';
import type { LocalClient } from '../server/system/local-client.ts';
import { NEVER_EXPIRES } from '../sessions/state-records/session-records.ts';
import { BridgeLosses } from './bridge-losses.ts';
import { Crossing } from './crossing.ts';
import type { Exchanges } from './exchanges.ts';
import { remoteClientId } from './identity.ts';
import { Inbound } from './inbound.ts';
import { type BridgeHost, type LocalLink, LocalSession } from './local-session.ts';
import { Outbound } from './outbound.ts';
import { Pacer } from './pacer.ts';
import { releaseUnknown } from './releases.ts';
import { RemoteConnection } from './remote-connection.ts';
import { describeError, RemoteError } from './remote-errors.ts';
import { type Capabilities, isHub, RemoteQos } from './remote-qos.ts';
import { announceState, stateWill } from './remote-state.ts';
import { RemoteSubscriptions } from './remote-subscriptions.ts';
import { RetainedCheck } from './retained-check.ts';
import { SendQueue } from './send-queue.ts';

const RECONNECT_DELAY_MIN_MS = 500;
/** How long a stop waits for outstanding acknowledgements, which prevent duplicates after the next start. */
const STOP_GRACE_MS = 500;
const LAG_SAMPLE_INTERVAL_MS = 5000;
/** The local session delivers at least this many messages ahead, from which the send queue chooses its probes. */
const LOCAL_WINDOW_MIN = 1024;
const TAKEOVER_WINDOW_MS = 600_000;
const TAKEOVERS_MAX = 1000;

export class Bridge {
  readonly options: BridgeOptions;
  readonly #host: BridgeHost;
  readonly #incoming: Crossing;
  readonly #outgoing: Crossing;
  readonly #session: LocalSession;
  readonly #losses: BridgeLosses;
  readonly #subscriptions: RemoteSubscriptions;
  readonly #retainedCheck: RetainedCheck;
  #queue = new SendQueue();
  readonly #pacer: Pacer;
  readonly #qos: RemoteQos;
  #status: Pick<BridgeView, 'state' | 'sinceMs' | 'error'>;
  /** The remote broker has lost its session, and so perhaps the retained messages that were sent to it. */
  #mustRepeatRetained = false;
  #hasRemoteSession = false;
  #sessionsLost = 0;
  /** Monotonic times. */
  #takeoversAtMs: number[] = [];
  #remoteExpirySeconds: number | undefined;
  #isStopped = false;
  readonly #retryTimer: RetryTimer;
  #attempt: Promise<void> | undefined;
  #endConnection: ((error: unknown) => void) | undefined;
  #backlog = { lag: 0, queued: 0, queuedIsEstimate: false };
  #lagTimer: Timer | undefined;

  constructor(host: BridgeHost, options: BridgeOptions) {
    const { context } = host;
    const { hub } = context;
    this.options = options;
    this.#host = host;
    this.#incoming = new Crossing(hub, options, 'in');
    this.#outgoing = new Crossing(hub, options, 'out');
    this.#session = new LocalSession(host, options, this.#outgoing);
    this.#losses = new BridgeLosses(context, options, this.#session.clientId, this.#outgoing);
    this.#qos = new RemoteQos(hub, options);
    this.#subscriptions = new RemoteSubscriptions(hub, options, this.#incoming.filters, this.#qos);
    this.#retainedCheck = new RetainedCheck({
      context,
      bridge: options,
      crossing: this.#incoming,
      author: this.#session,
      clientId: () => this.#remoteClientId,
    });
    this.#pacer = new Pacer(options.rateMax);
    const backOff = { minMs: RECONNECT_DELAY_MIN_MS, maxMs: options.reconnectDelayMaxMs, random: hub.random };
    this.#retryTimer = new RetryTimer(hub.clock, backOff);
    this.#status = { state: 'connecting', sinceMs: hub.clock.now(), error: undefined };
  }

  /** Resolves once outbound messages are being queued, without waiting for the remote broker. Never rejects. */
  async start(): Promise<void> {
    // The first attempt repeats a failed preparation and reports the error.
    await this.#session.prepare().catch(() => undefined);
    this.#losses.start();
    await this.#sampleLag();
    this.#beginAttempt();
  }

  /** Disconnects and keeps both sessions. Call it after {@link start} has resolved. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#retryTimer.cancel();
    this.#losses.stop();
    this.#lagTimer?.cancel();
    this.#endConnection?.(new Error('The bridge was stopped'));
    await this.#attempt;
  }

  /** Calls of this method, {@link reset} and {@link stop} must not overlap. */
  async positions(): Promise<readonly BridgePosition[]> {
    return (await this.#session.positions()) ?? this.#whileStopped(() => this.#session.move([]));
  }

  count(spans: readonly Span[]): Promise<SpanCount[]> {
    return this.#session.count(spans);
  }

  async reset(positions: readonly BridgePosition[]): Promise<void> {
    await this.#whileStopped(() => {
      this.#queue = new SendQueue();
      return this.#session.move(positions);
    });
  }

  /** Drops the queued messages. The session stays, so that it misses no later one. */
  async dropBacklog(): Promise<void> {
    const positions = await this.positions();
    await this.reset(positions.map(({ partition }) => ({ partition, offset: partition.lastStableOffset })));
  }

  /** Durably forgets the losses so far, and returns them. */
  async dismiss(): Promise<LossCounts> {
    if (this.#status.state === 'connected') await this.#sampleLag();
    else await this.#whileStopped(() => this.#session.skipDeleted());
    return this.#losses.dismiss();
  }

  async view(): Promise<BridgeView> {
    await this.#sampleLag();
    const { cluster } = this.#host.context.hub;
    const drops = [this.#incoming, this.#outgoing].flatMap(({ certainDrops }) => Object.values(certainDrops));
    const [lastRefusal] = [this.#incoming, this.#outgoing]
      .flatMap((crossing) => crossing.lastRefusal ?? [])
      .sort((left, right) => right.atMs - left.atMs);
    const { heldCount } = this.#queue;
    return {
      name: this.options.name,
      url: this.options.url,
      ...(cluster.multiNode && { nodeId: cluster.nodeId }),
      ...this.#status,
      session: this.#session.clientId,
      ...this.#backlog,
      sent: this.#outgoing.forwarded,
      received: this.#incoming.forwarded,
      dropped: drops.reduce((sum, count) => sum + count, this.#losses.pendingCount('offline')),
      losses: this.#losses.counts,
      lastRefusal,
      failures: this.#outgoing.failures,
      retrying: this.#queue.hasSuspects ? this.#outgoing.lastFailure : undefined,
      held: heldCount > 0 ? { count: heldCount, ...this.#outgoing.lastFailure! } : undefined,
      takeovers: this.#recentTakeovers().length,
      droppedOffline: this.#outgoing.dropped.offline + this.#losses.pendingCount('offline'),
      qosLimit: this.#qos.limit,
      throttledRate: this.#pacer.throttledRate,
      refusedFilters: this.#subscriptions.refused,
      sessionsLost: this.#sessionsLost,
      remoteSessionExpirySeconds: this.#remoteExpirySeconds,
      retainedCheck: this.#retainedCheck.view,
    };
  }

  collect(sink: MetricSink): void {
    const bridge = this.options.name;
    sink.add('mqtt_bridge_connected', Number(this.#status.state === 'connected'), { bridge });
    sink.add('mqtt_bridge_held', this.#queue.heldCount, { bridge });
    sink.add('mqtt_bridge_takeovers', this.#recentTakeovers().length, { bridge });
    sink.add('mqtt_bridge_lag', this.#backlog.lag, { bridge });
    sink.add('mqtt_bridge_lost', countLost(this.#losses.counts), { bridge });
    sink.add('mqtt_bridge_queued', this.#backlog.queued, { bridge });
    sink.add('mqtt_bridge_send_failures_total', this.#outgoing.failures, { bridge });
    sink.add('mqtt_bridge_throttled', Number(this.#pacer.throttledRate !== undefined), { bridge });
    sink.add('mqtt_bridge_filters_refused', this.#subscriptions.refused.length, { bridge });
    sink.add('mqtt_bridge_sessions_lost_total', this.#sessionsLost, { bridge });
    sink.add('mqtt_bridge_retained_incomplete', Number(this.#retainedCheck.view?.state === 'incomplete'), {
      bridge,
    });
    for (const { direction, forwarded, certainDrops } of [this.#incoming, this.#outgoing]) {
      sink.add('mqtt_bridge_messages_total', forwarded, { bridge, direction });
      for (const [reason, count] of Object.entries(certainDrops))
        sink.add('mqtt_bridge_dropped_total', count, { bridge, direction, reason });
    }
  }

  get #remoteClientId(): string {
    return remoteClientId(
      this.#host.context.hub.cluster.clusterId,
      this.options,
      this.#session.hasPrefixedId,
    );
  }

  #recentTakeovers(): number[] {
    const sinceMs = this.#host.context.hub.clock.monotonic() - TAKEOVER_WINDOW_MS;
    return this.#takeoversAtMs.filter((atMs) => atMs > sinceMs).slice(-TAKEOVERS_MAX);
  }

  async #whileStopped<Result>(work: () => Promise<Result>): Promise<Result> {
    await this.stop();
    if (this.#status.state === 'connected')
      this.#status = { state: 'connecting', sinceMs: this.#host.context.hub.clock.now(), error: undefined };
    try {
      return await work();
    } finally {
      this.#isStopped = false;
      await this.start();
    }
  }

  #beginAttempt(): void {
    this.#attempt = this.#connectAndRelay().catch((error: unknown) => {
      if (error instanceof RemoteError && error.code === REASON.SESSION_TAKEN_OVER)
        this.#takeoversAtMs = [...this.#recentTakeovers(), this.#host.context.hub.clock.monotonic()];
      if (!this.#isStopped) this.#scheduleRetry(describeError(error));
    });
  }

  #scheduleRetry(reason: string): void {
    const { clock, log } = this.#host.context.hub;
    const { name, url, reconnectDelayMaxMs } = this.options;
    const { state, sinceMs, error } = this.#status;
    if (reason !== error) log.warn('mqtt-bridge-disconnected', { bridge: name, url, reason });
    // A connection that fails soon after CONNACK keeps backing off.
    if (state === 'connected' && clock.now() - sinceMs >= reconnectDelayMaxMs) this.#retryTimer.reset();
    this.#status = {
      state: 'disconnected',
      sinceMs: state === 'disconnected' ? sinceMs : clock.now(),
      error: reason,
    };
    this.#retryTimer.schedule(() => this.#beginAttempt());
  }

  /** Runs one connection, and rejects with the reason why it ended. */
  async #connectAndRelay(): Promise<void> {
    const { context } = this.#host;
    await this.#session.prepare();
    if (this.#isStopped) return;
    const remote = new RemoteConnection(context, this.options, this.#queue.cuts);
    this.#endConnection = remote.fail;
    const connack = remote.connect(this.#remoteClientId, this.options.cleanSession, stateWill(this.options));
    // A message can follow CONNACK at once, and at QoS 2 it needs the local session.
    const linking = connack.then(() =>
      this.#session.resume(Math.max(this.options.inflightMax, LOCAL_WINDOW_MIN)),
    );
    const exchanges = linking.then(async (link) => {
      const state = await link.exchanges;
      if (!(await connack).sessionPresent) await state.releaseInherited();
      return state;
    });
    exchanges.catch(remote.fail);
    const inbound = new Inbound({
      context,
      author: this.#session,
      crossing: this.#incoming,
      remote,
      exchanges,
      isHub: connack.then(
        ({ properties = {} }) => isHub(properties),
        () => false,
      ),
      onQos0Lost: () => this.#incoming.drop('offline'),
    });
    remote.onMessage = (message, oversizeBytes) => {
      this.#retainedCheck.note(message);
      return inbound.receive(message, oversizeBytes);
    };
    remote.onRelease = (packetId) => inbound.release(packetId);
    let link: LocalLink | undefined;
    try {
      link = await linking;
      const accepted = await connack;
      const { sessionPresent, properties = {} } = accepted;
      this.#qos.onConnected(accepted);
      this.#noteRemoteSession(accepted);
      this.#retainedCheck.begin(!sessionPresent);
      const state = await Promise.race([exchanges, remote.ended]);
      await Promise.all([this.#subscriptions.subscribe(remote), releaseUnknown(remote, state, properties)]);
      await announceState({
        hub: context.hub,
        bridge: this.options,
        crossing: this.#outgoing,
        remote,
        exchanges: state,
        qosMax: this.#qos.max,
      });
      await this.#relay(remote, inbound, link, state, properties);
    } finally {
      void inbound.stop();
      remote.close();
      if (link !== undefined) await this.#session.disconnect(link.client);
    }
  }

  async #relay(
    remote: RemoteConnection,
    inbound: Inbound,
    link: LocalLink,
    exchanges: Exchanges,
    capabilities: Capabilities,
  ): Promise<void> {
    const { hub } = this.#host.context;
    const { name, url, storeAndForward = false } = this.options;
    const receivedBefore = this.#incoming.forwarded;
    const local = link.client;
    this.#session.startDelivery(link, this.#qos.max, storeAndForward || isHub(capabilities));
    const outbound = new Outbound({
      hub,
      bridge: this.options,
      crossing: this.#outgoing,
      queue: this.#queue,
      pacer: this.#pacer,
      local: link,
      exchanges,
      remote,
      capabilities,
      qos: this.#qos,
      onQos0Read: () => this.#session.onQos0Read(),
      onFinished: ({ isSkipped, isSuspect }) => {
        // This message caused the reconnections, and repeating the retained messages might include it again.
        if (isSkipped && isSuspect) this.#mustRepeatRetained = false;
        this.#repeatRetained(local);
      },
    });
    this.#repeatRetained(local);
    this.#status = { state: 'connected', sinceMs: hub.clock.now(), error: undefined };
    hub.log.info('mqtt-bridge-connected', { bridge: name, url });
    const checks = this.#completeSubscriptions(remote, local);
    const cause = await remote.ended.catch((error: unknown) => error);
    const acknowledged = Promise.all([inbound.stop(), outbound.stop()]);
    if (this.#isStopped)
      await withDeadline(
        hub.clock,
        STOP_GRACE_MS,
        acknowledged.then(() => remote.disconnect()),
      );
    remote.close();
    outbound.close(cause);
    if (outbound.hasAccepted || (cause instanceof RemoteError && this.#incoming.forwarded > receivedBefore))
      this.#retryTimer.reset();
    await checks;
    throw cause;
  }

  #noteRemoteSession({ sessionPresent, properties }: IConnackPacket): void {
    const { log } = this.#host.context.hub;
    const { name: bridge, cleanSession, outgoingRetain } = this.options;
    const hadSession = this.#hasRemoteSession || this.#session.hasBeenConnected;
    this.#hasRemoteSession = true;
    if (!sessionPresent) {
      this.#subscriptions.onSessionLost();
      // Without their retain flag, repeated messages would look like new ones.
      this.#mustRepeatRetained = outgoingRetain;
    }
    if (cleanSession) return;
    if (!sessionPresent && hadSession) {
      this.#sessionsLost++;
      this.#retainedCheck.onSessionLost();
      log.warn('mqtt-bridge-session-lost', { bridge });
    }
    const granted = properties?.sessionExpiryInterval;
    const expirySeconds = granted === NEVER_EXPIRES ? undefined : granted;
    if (expirySeconds !== undefined && expirySeconds !== this.#remoteExpirySeconds)
      log.warn('mqtt-bridge-session-shortened', { bridge, expirySeconds });
    this.#remoteExpirySeconds = expirySeconds;
  }

  /** Waits until the messages of the last failure are through, because one of them may have caused it. */
  #repeatRetained(local: LocalClient): void {
    if (!this.#mustRepeatRetained || this.#queue.hasInterrupted) return;
    this.#mustRepeatRetained = false;
    this.#session.repeatRetained(local);
  }

  #checkRetained(remote: RemoteConnection, local: LocalClient): Promise<void> {
    return this.#retainedCheck.run({
      main: remote,
      filters: this.#subscriptions.granted,
      isDue: this.#session.isRetainedCheckDue,
      setDue: (isDue) => this.#session.setRetainedCheckDue(local, isDue),
    });
  }

  /** Checks the retained messages, and retries refused filters for as long as the connection lasts. Never rejects. */
  async #completeSubscriptions(remote: RemoteConnection, local: LocalClient): Promise<void> {
    const { clock } = this.#host.context.hub;
    const subscriptions = this.#subscriptions;
    let check = this.#checkRetained(remote, local);
    try {
      for (let delayMs = subscriptions.retryDelayMs; delayMs; delayMs = subscriptions.retryDelayMs) {
        await withDeadline(clock, delayMs, remote.ended);
        const isChecking = this.#retainedCheck.isActive;
        if (!isChecking) this.#retainedCheck.begin(false);
        await subscriptions.retryRefused(remote);
        if (!isChecking) check = this.#checkRetained(remote, local);
      }
    } catch (error) {
      remote.fail(error);
    }
    await check;
  }

  /** Metrics are collected synchronously, but the position of an offline session is on disk. */
  async #sampleLag(): Promise<void> {
    // An unreadable session also fails the next attempt, which reports it.
    this.#backlog = await this.#session
      .measureLag((view) => this.#losses.noteQueue(view))
      .catch(() => this.#backlog);
    await this.#losses.refresh();
    this.#lagTimer?.cancel();
    if (this.#isStopped) return;
    this.#lagTimer = this.#host.context.hub.clock.setTimer(
      LAG_SAMPLE_INTERVAL_MS,
      () => void this.#sampleLag(),
    );
  }
}
