// One bridge: connects, relays until either side fails, and retries with backoff. Its durable state is the two sessions,
// local and remote, so an outage, a reload and a crash all recover in the same way.
import { Socket } from 'node:net';
import type { IConnackPacket, MqttClient } from 'mqtt';
import { withDeadline } from '../../../storage/base/timeout.ts';
import type { BridgeOptions, BridgeView, MetricSink, Timer } from '../../port/index.ts';
import { Crossing } from './crossing.ts';
import { Inbound } from './inbound.ts';
import { type BridgeHost, LocalSession } from './local-session.ts';
import { Outbound } from './outbound.ts';
import { createRemoteClient, subscribeRemotely } from './remote-client.ts';

const RECONNECT_DELAY_MIN_MS = 500;
/** How long a stop waits for outstanding acknowledgements, which prevent duplicates after the next start. */
const STOP_GRACE_MS = 500;
const LAG_SAMPLE_INTERVAL_MS = 5000;

export class Bridge {
  readonly options: BridgeOptions;
  readonly #host: BridgeHost;
  readonly #incoming: Crossing;
  readonly #outgoing: Crossing;
  readonly #session: LocalSession;
  #status: Pick<BridgeView, 'state' | 'sinceMs' | 'error'>;
  #isSubscribedRemotely = false;
  #isRemoteSessionNew = false;
  #isStopped = false;
  #retryDelayMs = RECONNECT_DELAY_MIN_MS;
  #retryTimer: Timer | undefined;
  #attempt: Promise<void> | undefined;
  #endConnection: ((error?: unknown) => void) | undefined;
  #lag = 0;
  #lagTimer: Timer | undefined;

  constructor(host: BridgeHost, options: BridgeOptions) {
    const { hub } = host.context;
    this.options = options;
    this.#host = host;
    this.#incoming = new Crossing(hub, options, 'in');
    this.#outgoing = new Crossing(hub, options, 'out');
    this.#session = new LocalSession(host, options, this.#outgoing.filters);
    this.#status = { state: 'connecting', sinceMs: hub.clock.now(), error: undefined };
  }

  /** Resolves once outbound messages are being queued, without waiting for the remote broker. Never rejects. */
  async start(): Promise<void> {
    // The first attempt repeats a failed preparation and reports the error.
    await this.#session.prepare().catch(() => undefined);
    await this.#sampleLag();
    this.#beginAttempt();
  }

  /** Disconnects and keeps both sessions. Call it after {@link start} has resolved. Never rejects. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#retryTimer?.cancel();
    this.#lagTimer?.cancel();
    this.#endConnection?.();
    await this.#attempt;
  }

  async view(): Promise<BridgeView> {
    await this.#sampleLag();
    const { cluster } = this.#host.context.hub;
    const drops = [this.#incoming, this.#outgoing].flatMap(({ dropped }) => Object.values(dropped));
    return {
      name: this.options.name,
      url: this.options.url,
      ...(cluster.peers && { nodeId: cluster.nodeId }),
      ...this.#status,
      session: this.#session.clientId,
      lag: this.#lag,
      sent: this.#outgoing.forwarded,
      received: this.#incoming.forwarded,
      dropped: drops.reduce((sum, count) => sum + count),
    };
  }

  collect(sink: MetricSink): void {
    const bridge = this.options.name;
    sink.add('mqtt_bridge_connected', Number(this.#status.state === 'connected'), { bridge });
    sink.add('mqtt_bridge_lag', this.#lag, { bridge });
    for (const { direction, forwarded, dropped } of [this.#incoming, this.#outgoing]) {
      sink.add('mqtt_bridge_messages_total', forwarded, { bridge, direction });
      for (const [reason, count] of Object.entries(dropped))
        sink.add('mqtt_bridge_dropped_total', count, { bridge, direction, reason });
    }
  }

  #beginAttempt(): void {
    this.#attempt = this.#connectAndRelay().catch((error: unknown) => {
      if (!this.#isStopped) this.#scheduleRetry(describeError(error));
    });
  }

  #scheduleRetry(reason: string): void {
    const { clock, log, random } = this.#host.context.hub;
    const { name, url, reconnectDelayMaxMs } = this.options;
    const { state, sinceMs, error } = this.#status;
    if (reason !== error) log.warn('mqtt-bridge-disconnected', { bridge: name, url, reason });
    // A connection that fails soon after CONNACK keeps backing off.
    if (state === 'connected' && clock.now() - sinceMs >= reconnectDelayMaxMs)
      this.#retryDelayMs = RECONNECT_DELAY_MIN_MS;
    this.#status = {
      state: 'disconnected',
      sinceMs: state === 'disconnected' ? sinceMs : clock.now(),
      error: reason,
    };
    const delayMs = Math.min(this.#retryDelayMs, reconnectDelayMaxMs);
    this.#retryDelayMs = delayMs * 2;
    this.#retryTimer = clock.setTimer(delayMs - random.below(Math.ceil(delayMs / 2)), () =>
      this.#beginAttempt(),
    );
  }

  /** Runs one connection, and rejects with the reason why it ended. */
  async #connectAndRelay(): Promise<void> {
    const { context } = this.#host;
    await this.#session.prepare();
    const remote = await createRemoteClient(context, this.options);
    if (this.#isStopped) return;
    remote.connect();
    if (remote.stream instanceof Socket) remote.stream.setNoDelay();
    const { ended, fail } = watchConnection(remote);
    this.#endConnection = fail;
    const inbound = new Inbound({ context, author: this.#session, crossing: this.#incoming, remote, fail });
    try {
      const { properties: capabilities = {} } = await Promise.race([ended, this.#handshake(remote)]);
      const { name, url, inflightMax } = this.options;
      const window = Math.min(inflightMax, capabilities.receiveMaximum ?? inflightMax);
      const local = this.#session.resume(window, this.#isRemoteSessionNew);
      this.#isRemoteSessionNew = false;
      const outbound = new Outbound({
        bridge: this.options,
        crossing: this.#outgoing,
        local,
        remote,
        capabilities,
        fail,
      });
      this.#status = { state: 'connected', sinceMs: context.hub.clock.now(), error: undefined };
      context.hub.log.info('mqtt-bridge-connected', { bridge: name, url });
      await ended.finally(async () => {
        const acknowledged = Promise.all([inbound.stop(), outbound.stop()]);
        if (this.#isStopped) {
          const closed = acknowledged.then(() => remote.endAsync()).catch(() => undefined);
          await withDeadline(context.hub.clock, STOP_GRACE_MS, closed);
        }
        await this.#session.disconnect(local);
      });
    } finally {
      void inbound.stop();
      remote.stream.destroy();
    }
  }

  async #handshake(remote: MqttClient): Promise<IConnackPacket> {
    const connack = await new Promise<IConnackPacket>((resolve) => remote.once('connect', resolve));
    if (!connack.sessionPresent) {
      this.#isRemoteSessionNew = true;
      this.#isSubscribedRemotely = false;
    }
    // In 3.1.1 every SUBSCRIBE repeats the retained messages, so it is sent only when the filters may be missing.
    if (!this.#isSubscribedRemotely)
      await subscribeRemotely(remote, this.#incoming.filters, this.options.qos);
    this.#isSubscribedRemotely = true;
    return connack;
  }

  /** Metrics are collected synchronously, but the position of an offline session is on disk. */
  async #sampleLag(): Promise<void> {
    // An unreadable session also fails the next attempt, which reports it.
    this.#lag = await this.#session.measureLag().catch(() => this.#lag);
    this.#lagTimer?.cancel();
    if (this.#isStopped) return;
    this.#lagTimer = this.#host.context.hub.clock.setTimer(
      LAG_SAMPLE_INTERVAL_MS,
      () => void this.#sampleLag(),
    );
  }
}

/** `ended` rejects when the connection fails or closes, or when `fail` is called. */
function watchConnection(remote: MqttClient) {
  let fail: (error?: unknown) => void = () => undefined;
  const ended = new Promise<never>((_resolve, reject) => {
    fail = reject;
  });
  remote.on('error', fail);
  remote.on('disconnect', ({ reasonCode = 0 }) =>
    fail(new Error(`The remote broker disconnected with reason code 0x${reasonCode.toString(16)}`)),
  );
  remote.on('close', () => fail(new Error('The connection was closed')));
  return { ended, fail };
}

/** Connecting to a host with several addresses fails with an AggregateError that has no message. */
function describeError(error: unknown): string {
  if (error instanceof AggregateError) return error.errors.map(describeError).join('; ');
  return error instanceof Error ? error.message : String(error);
}
