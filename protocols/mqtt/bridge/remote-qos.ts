// Chooses the maximum QoS of each connection. Some hosted brokers disconnect at QoS 2 without announcing a maximum, so
// only a hub gets QoS 2 by default, and a broker that never answers it gets QoS 1.
import type { IConnackPacket } from 'mqtt-packet';
import type { BridgeOptions, Hub } from '../../port/index.ts';
import { REFUSALS_PROPERTY } from '../reason-codes.ts';
import type { QoS } from '../wire/packets/publish.ts';

export type Capabilities = NonNullable<IConnackPacket['properties']>;

export const QOS_NOT_SUPPORTED = 0x9b;
/** The connections that may end over an unanswered QoS 2 packet before the bridge uses QoS 1. */
const FAILURES_MAX = 6;

export const isHub = ({ userProperties }: Capabilities): boolean =>
  userProperties?.[REFUSALS_PROPERTY] === 'explicit';

export class RemoteQos {
  /** The maximum on the current connection. */
  max: QoS = 0;
  /** Set if the last connection's maximum was below the configured or default one. */
  limit: QoS | undefined;
  /** Whether the broker may hold packet identifiers of earlier connections, and accepts their PUBREL. */
  acceptsReleases = false;
  /** The broker is known to support QoS 2, so a failure has another cause. */
  isProven = false;
  readonly #hub: Hub;
  readonly #bridge: BridgeOptions;
  #failures = 0;

  constructor(hub: Hub, bridge: BridgeOptions) {
    this.#hub = hub;
    this.#bridge = bridge;
  }

  onConnected({ sessionPresent, properties = {} }: IConnackPacket): void {
    const { cleanSession, qos = isHub(properties) && !cleanSession ? 2 : 1 } = this.#bridge;
    const supported = this.#failures < FAILURES_MAX ? (properties.maximumQoS ?? 2) : 1;
    // A broker may deliver a message only at PUBREL, so a session that ends with its connection could lose it.
    const allowed = properties.sessionExpiryInterval === 0 ? 1 : 2;
    this.max = Math.min(qos, supported, allowed, properties.maximumQoS ?? 2) as QoS;
    this.limit = this.max < qos ? this.max : undefined;
    this.acceptsReleases = this.max === 2 || (sessionPresent && supported === 2);
    this.isProven ||= isHub(properties);
  }

  /** Call when a connection has ended over an unanswered QoS 2 packet. */
  onFailed(reason: string, reasonCode: unknown): void {
    if (reasonCode === QOS_NOT_SUPPORTED) this.#failures = FAILURES_MAX;
    else if (!this.isProven) this.#failures++;
    if (this.#failures === FAILURES_MAX)
      this.#hub.log.warn('mqtt-bridge-qos-lowered', { bridge: this.#bridge.name, reason });
  }

  /** Call when the broker has refused a message at QoS 1 too, so that its QoS was not the cause. */
  onRefusedAtQos1(): void {
    this.#failures = 0;
  }
}
