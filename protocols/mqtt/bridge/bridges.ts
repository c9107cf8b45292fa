// The bridges that run on this node.
import { isDeepStrictEqual } from 'node:util';
import type { BridgeOptions, BridgeView, MetricSink, MqttBridgeAdmin } from '../../port/index.ts';
import { Bridge } from './bridge.ts';
import type { BridgeHost } from './local-session.ts';

export class Bridges implements MqttBridgeAdmin {
  readonly #host: BridgeHost;
  readonly #running = new Map<string, Bridge>();
  /** Serialises changes, so that a bridge has stopped before its replacement uses the same sessions. */
  #lastChange = Promise.resolve();
  #isClosed = false;

  constructor(host: BridgeHost) {
    this.#host = host;
  }

  /** Runs exactly these bridges. Unchanged ones stay connected, and stopped ones keep their backlog. Never rejects. */
  run(wanted: readonly BridgeOptions[]): Promise<void> {
    this.#lastChange = this.#lastChange.then(() => this.#apply(this.#isClosed ? [] : wanted));
    return this.#lastChange;
  }

  close(): Promise<void> {
    this.#isClosed = true;
    return this.run([]);
  }

  async list(): Promise<readonly BridgeView[]> {
    await this.#lastChange;
    const views = await Promise.all([...this.#running.values()].map((bridge) => bridge.view()));
    return views.sort((left, right) => (left.name < right.name ? -1 : 1));
  }

  collect(sink: MetricSink): void {
    for (const bridge of this.#running.values()) bridge.collect(sink);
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
