// A bridge's subscriptions on the remote broker. A refused filter is reported and retried; it does not affect the others.
import { backOffMs } from '../../../storage/base/retry-timer.ts';
import type { BridgeOptions, Hub, RefusedFilter } from '../../port/index.ts';
import { describeReason, isFailure } from '../reason-codes.ts';
import type { RemoteConnection } from './remote-connection.ts';
import { RemoteError } from './remote-errors.ts';
import type { RemoteQos } from './remote-qos.ts';

/** AWS IoT Core and Azure Event Grid close the connection over a longer SUBSCRIBE. */
const FILTERS_PER_PACKET = 8;
/** Some brokers refuse by disconnecting. After one such failure a filter is sent alone, and after this many refused. */
const DISCONNECTS_MAX = 3;
/** The delay before refused filters are retried doubles from `reconnect_delay_max` up to this multiple of it. */
const RETRY_GROWTH_MAX = 64;
const RETRY_DELAY_MIN_MS = 1000;

export class RemoteSubscriptions {
  readonly #hub: Hub;
  readonly #bridge: BridgeOptions;
  readonly #filters: readonly string[];
  readonly #granted = new Set<string>();
  readonly #refusals = new Map<string, string>();
  readonly #disconnects = new Map<string, number>();
  readonly #qos: RemoteQos;
  /** The maximum QoS when the granted filters were requested. */
  #grantedQos = 0;
  #retries = 0;

  constructor(hub: Hub, bridge: BridgeOptions, filters: readonly string[], qos: RemoteQos) {
    this.#qos = qos;
    this.#hub = hub;
    this.#bridge = bridge;
    this.#filters = filters;
  }

  get granted(): string[] {
    return [...this.#granted];
  }

  get refused(): RefusedFilter[] {
    return Array.from(this.#refusals, ([filter, reason]) => ({ filter, reason }));
  }

  /** The delay before the next call of {@link retryRefused}, or undefined if no filter is refused. */
  get retryDelayMs(): number | undefined {
    if (this.#refusals.size === 0) return undefined;
    const minMs = Math.max(RETRY_DELAY_MIN_MS, this.#bridge.reconnectDelayMaxMs);
    return backOffMs({ minMs, maxMs: RETRY_GROWTH_MAX * minMs }, this.#retries);
  }

  onSessionLost(): void {
    this.#granted.clear();
  }

  /** Subscribes only to filters that may be missing, because in 3.1.1 every SUBSCRIBE repeats the retained messages. */
  subscribe(remote: RemoteConnection): Promise<void> {
    if (this.#grantedQos !== this.#qos.max) this.#granted.clear();
    this.#grantedQos = this.#qos.max;
    const isSafe = (filter: string) => (this.#disconnects.get(filter) ?? 0) < DISCONNECTS_MAX;
    return this.#subscribeAll(
      remote,
      this.#filters.filter((filter) => !this.#granted.has(filter) && isSafe(filter)),
    );
  }

  retryRefused(remote: RemoteConnection): Promise<void> {
    this.#retries++;
    return this.#subscribeAll(remote, [...this.#refusals.keys()]);
  }

  async #subscribeAll(remote: RemoteConnection, filters: readonly string[]): Promise<void> {
    const together = filters.filter((filter) => !this.#disconnects.has(filter));
    const alone = filters.filter((filter) => this.#disconnects.has(filter));
    while (together.length > 0) await this.#subscribeTo(remote, together.splice(0, FILTERS_PER_PACKET));
    for (const filter of alone) await this.#subscribeTo(remote, [filter]);
  }

  async #subscribeTo(remote: RemoteConnection, filters: readonly string[]): Promise<void> {
    const { max, isProven } = this.#qos;
    // The broker may have disconnected over QoS 2, so the last attempt and the retries ask for QoS 1.
    const isDoubtful = !isProven && (this.#disconnects.get(filters[0]!) ?? 0) >= DISCONNECTS_MAX - 1;
    // Retain Handling 1 keeps a resumed MQTT 5 session from receiving the retained messages again.
    const options = { qos: isDoubtful && max === 2 ? 1 : max, nl: true, rap: true, rh: 1 };
    const codes = await remote
      .subscribe(filters.map((topic) => ({ topic, ...options })))
      .catch((error: unknown) => {
        if (error instanceof RemoteError && error.code !== 'stalled')
          for (const filter of filters) this.#noteDisconnect(filter, error);
        throw error;
      });
    for (const [index, filter] of filters.entries()) {
      const code = codes[index];
      this.#disconnects.delete(filter);
      if (code === 2) this.#qos.isProven = true;
      if (code === undefined) this.#refuse(filter, 'SUBACK has no result for this filter');
      else if (isFailure(code)) this.#refuse(filter, describeReason(code));
      else {
        this.#granted.add(filter);
        this.#refusals.delete(filter);
      }
    }
  }

  #noteDisconnect(filter: string, { message }: RemoteError): void {
    const count = (this.#disconnects.get(filter) ?? 0) + 1;
    this.#disconnects.set(filter, count);
    if (count >= DISCONNECTS_MAX) this.#refuse(filter, message);
  }

  #refuse(filter: string, reason: string): void {
    if (this.#refusals.get(filter) !== reason)
      this.#hub.log.warn('mqtt-bridge-filter-refused', { bridge: this.#bridge.name, filter, reason });
    // Last in the retry order, so that a filter that ends the connection does not keep the others from their turn.
    this.#refusals.delete(filter);
    this.#refusals.set(filter, reason);
  }
}
