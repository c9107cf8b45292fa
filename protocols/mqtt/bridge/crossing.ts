// One direction of a bridge: selects and renames messages, breaks loops, and counts the outcomes.
import mqttPacket, { type IPublishPacket } from 'mqtt-packet';
import type { BridgeDirection, BridgeOptions, Hub, Logger } from '../../port/index.ts';
import { matchesFilter } from '../subscriptions/session-subscription.ts';

/** User property that lists the crossings a message has made. It breaks loops that span several connections. */
const VIA_PROPERTY = 'polylog.via';
const TOPIC_BYTES_MAX = 65_535;

export class Crossing {
  readonly direction: BridgeDirection;
  /** The filters to subscribe to on the source broker. */
  readonly filters: readonly string[];
  forwarded = 0;
  readonly dropped = { loop: 0, unmatched: 0, refused: 0 };
  readonly #bridge: string;
  readonly #sourcePrefix: string;
  readonly #targetPrefix: string;
  readonly #id: string;
  readonly #log: Logger;

  constructor(
    hub: Hub,
    { name, filters, localPrefix, remotePrefix }: BridgeOptions,
    direction: BridgeDirection,
  ) {
    this.direction = direction;
    this.#bridge = name;
    this.#sourcePrefix = direction === 'out' ? localPrefix : remotePrefix;
    this.#targetPrefix = direction === 'out' ? remotePrefix : localPrefix;
    this.filters = filters[direction].map((filter) => this.#sourcePrefix + filter);
    this.#id = `${hub.cluster.clusterId}/${name}/${direction}`;
    this.#log = hub.log;
  }

  /** Returns the message to publish on the target broker, or undefined after counting it as dropped. */
  translate(packet: IPublishPacket): IPublishPacket | undefined {
    const topic = this.#targetPrefix + packet.topic.slice(this.#sourcePrefix.length);
    // A session can hold messages for filters that are no longer configured, and "prefix/#" also matches "prefix".
    if (
      !packet.topic.startsWith(this.#sourcePrefix) ||
      !this.filters.some((filter) => matchesFilter(filter, packet.topic))
    ) {
      this.dropped.unmatched++;
      return undefined;
    }
    if (topic === '' || Buffer.byteLength(topic) > TOPIC_BYTES_MAX)
      return this.refuse(packet, 'The topic is empty or too long once its prefix is replaced');
    const {
      subscriptionIdentifier: _identifier,
      topicAlias: _alias,
      ...properties
    } = packet.properties ?? {};
    const crossings = [properties.userProperties?.[VIA_PROPERTY] ?? []].flat();
    if (crossings.includes(this.#id)) {
      this.dropped.loop++;
      return undefined;
    }
    properties.userProperties = { ...properties.userProperties, [VIA_PROPERTY]: [...crossings, this.#id] };
    return { ...packet, topic, properties };
  }

  /** Reports a message that the target will never accept. Retrying it would block all later messages. */
  refuse({ topic }: IPublishPacket, reason: string): undefined {
    this.dropped.refused++;
    this.#log.warn('mqtt-bridge-message-refused', {
      bridge: this.#bridge,
      direction: this.direction,
      topic,
      reason,
    });
  }
}

export function encodeWithoutPayload(packet: IPublishPacket, protocolVersion: 4 | 5): Buffer {
  return mqttPacket.generate({ ...packet, payload: '' }, { protocolVersion });
}
