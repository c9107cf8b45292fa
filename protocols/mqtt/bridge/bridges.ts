// The configured bridges. In a cluster, each runs on the node that coordinates its local session.

import { isDeepStrictEqual } from 'node:util';
import { withDeadline } from '../../../storage/base/timeout.ts';
import { BRIDGE_CLIENT_ID_PREFIX, isBridgeSession } from '../../mapping/bridge-names.ts';
import type {
  BridgeOptions,
  BridgePosition,
  BridgeView,
  LossCounts,
  MetricSink,
  MqttBridgeAdmin,
  Span,
  SpanCount,
  Timer,
} from '../../port/index.ts';
import { readBacklog } from './backlog.ts';
import { Bridge } from './bridge.ts';
import type { BridgeHost } from './local-session.ts';

/** Self-fencing raises no event, so ownership is also polled. */
const OWNERSHIP_CHECK_INTERVAL_MS = 500;

export class Bridges implements MqttBridgeAdmin {
  readonly #host: BridgeHost;
  readonly #running = new Map<string, Bridge>();
  /** Serialises changes, so that a bridge has stopped before its replacement uses the same sessions. */
  #lastChange = Promise.resolve();
  #configured: readonly BridgeOptions[] = [];
  #owned: readonly BridgeOptions[] = [];
  #configuredAtMs = 0;
  #ownershipTimer: Timer | undefined;
  #closing: Promise<unknown> | undefined;

  constructor(host: BridgeHost) {
    this.#host = host;
    host.context.sessions.onCoordinationChange?.(() => this.#checkOwnership());
  }

  /** Runs exactly these bridges. Unchanged ones stay connected, and stopped ones keep their backlog. Never rejects. */
  run(wanted: readonly BridgeOptions[]): Promise<void> {
    this.#configured = this.#closing === undefined ? wanted : [];
    this.#configuredAtMs = this.#host.context.hub.clock.now();
    this.#checkOwnership();
    return this.#lastChange;
  }

  async close(): Promise<void> {
    const { hub, sessions } = this.#host.context;
    this.#closing ??= withDeadline(hub.clock, sessions.stopWaitMs, this.#stopAll());
    await this.#closing;
  }

  async list(): Promise<readonly BridgeView[]> {
    await this.#lastChange;
    const views = await Promise.all(
      this.#configured.map(
        (options) => this.#running.get(options.name)?.view() ?? this.#standbyView(options),
      ),
    );
    return views.sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  positions(name: string): Promise<readonly BridgePosition[]> {
    return this.#exclusively(name, (bridge) => bridge.positions());
  }

  async backlog(name: string): Promise<readonly BridgePosition[] | undefined> {
    if (!this.#running.has(name)) return undefined;
    // An unreadable session also fails the bridge's next attempt, which reports it.
    return readBacklog(this.#host, BRIDGE_CLIENT_ID_PREFIX + name).catch(() => undefined);
  }

  count(name: string, spans: readonly Span[]): Promise<readonly SpanCount[]> {
    return this.#exclusively(name, (bridge) => bridge.count(spans));
  }

  reset(name: string, positions: readonly BridgePosition[]): Promise<void> {
    return this.#exclusively(name, (bridge) => bridge.reset(positions));
  }

  async dropBacklog(clientId: string): Promise<boolean> {
    if (!isBridgeSession(this.#configured, clientId)) return false;
    await this.#exclusively(clientId.slice(BRIDGE_CLIENT_ID_PREFIX.length), (bridge) => bridge.dropBacklog());
    return true;
  }

  dismiss(name: string): Promise<LossCounts> {
    return this.#exclusively(name, (bridge) => bridge.dismiss());
  }

  collect(sink: MetricSink): void {
    for (const bridge of this.#running.values()) bridge.collect(sink);
  }

  async #stopAll(): Promise<void> {
    const wasRunning = this.#running.size > 0;
    await this.run([]);
    // Like a crash, a failure forgets only the latest losses.
    if (wasRunning) await this.#host.context.hub.losses.store().catch(() => {});
  }

  #exclusively<Result>(name: string, work: (bridge: Bridge) => Promise<Result>): Promise<Result> {
    const result = this.#lastChange.then(() => {
      const bridge = this.#running.get(name);
      if (bridge === undefined) throw new Error('It is not running on this node');
      return work(bridge);
    });
    this.#lastChange = Promise.allSettled([result]).then(() => undefined);
    return result;
  }

  #checkOwnership(): void {
    const { hub, sessions } = this.#host.context;
    this.#ownershipTimer?.cancel();
    if (sessions.onCoordinationChange !== undefined && this.#configured.length > 0)
      this.#ownershipTimer = hub.clock.setTimer(OWNERSHIP_CHECK_INTERVAL_MS, () => this.#checkOwnership());
    const owned = this.#configured.filter(({ name }) => sessions.coordinates(BRIDGE_CLIENT_ID_PREFIX + name));
    if (isDeepStrictEqual(owned, this.#owned)) return;
    this.#owned = owned;
    this.#lastChange = this.#lastChange.then(() => this.#apply(this.#owned));
  }

  /** Shown if no node reports the bridge as running. */
  #standbyView({ name, url }: BridgeOptions): BridgeView {
    const session = BRIDGE_CLIENT_ID_PREFIX + name;
    const owner = this.#host.context.hub.cluster.coordinatorOf('session', session);
    const error =
      owner < 0
        ? 'The session has no coordinator'
        : `Node ${owner} should run this bridge; check that it is available and has the same [[bridge]]`;
    const counts = { lag: 0, queued: 0, queuedIsEstimate: false, sent: 0, received: 0, dropped: 0 };
    return { name, url, session, state: 'disconnected', sinceMs: this.#configuredAtMs, error, ...counts };
  }

  async #apply(wanted: readonly BridgeOptions[]): Promise<void> {
    const outdated = [...this.#running.values()].filter(
      (bridge) => !wanted.some((options) => isDeepStrictEqual(options, bridge.options)),
    );
    await Promise.all(outdated.map((bridge) => bridge.stop()));
    for (const { options } of outdated) this.#running.delete(options.name);
    const added = wanted
      .filter(({ name }) => !this.#running.has(name))
      .map((options) => new Bridge(this.#host, options));
    for (const bridge of added) this.#running.set(bridge.options.name, bridge);
    await Promise.all(added.map((bridge) => bridge.start()));
  }
}
