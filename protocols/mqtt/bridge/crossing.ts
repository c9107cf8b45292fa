// One direction of a bridge: selects and renames messages, breaks loops, and counts the outcomes.
import { VIA_PROPERTY } from '../../mapping/bridge-names.ts';
import { matchesAny, matchesFilter } from '../../mapping/topic-filter.ts';
import type { BridgeDirection, BridgeOptions, Hub, LossCounts, MessageProblem } from '../../port/index.ts';
import { PROPERTY } from '../wire/packets/properties.ts';
import { loopMarkers } from './identity.ts';
import { type Message, type Property, textProperty } from './message.ts';

const TOPIC_BYTES_MAX = 65_535;
const REPORTED_TOPIC_LENGTH_MAX = 1024;

type DropReason = keyof Crossing['dropped'];

export class Crossing {
  readonly direction: BridgeDirection;
  /** The filters to subscribe to on the source broker. */
  readonly filters: readonly string[];
  forwarded = 0;
  readonly dropped = {
    loop: 0,
    unmatched: 0,
    refused: 0,
    congested: 0,
    offline: 0,
    uncertain: 0,
    retention: 0,
  };
  /** Attempts that the target refused temporarily or did not acknowledge. */
  failures = 0;
  lastFailure: MessageProblem | undefined;
  lastRefusal: MessageProblem | undefined;
  readonly #hub: Hub;
  readonly #bridge: BridgeOptions;
  readonly #sourcePrefix: string;
  readonly #targetPrefix: string;
  readonly #via: Readonly<Record<BridgeDirection, readonly Property[]>>;

  constructor(hub: Hub, bridge: BridgeOptions, direction: BridgeDirection) {
    const { filters, localPrefix, remotePrefix } = bridge;
    this.direction = direction;
    this.#hub = hub;
    this.#bridge = bridge;
    this.#sourcePrefix = direction === 'out' ? localPrefix : remotePrefix;
    this.#targetPrefix = direction === 'out' ? remotePrefix : localPrefix;
    this.filters = filters[direction].map((filter) => this.#sourcePrefix + filter);
    const via = (way: BridgeDirection) =>
      loopMarkers(hub.cluster.clusterId, bridge, way).map((marker) =>
        textProperty(PROPERTY.USER_PROPERTY, [VIA_PROPERTY, marker]),
      );
    this.#via = { in: via('in'), out: via('out') };
  }

  /** The counts of the messages that are known not to have crossed. */
  get certainDrops(): Readonly<Record<string, number>> {
    const { uncertain: _, ...certain } = this.dropped;
    return certain;
  }

  targetTopic(sourceTopic: string): string {
    return this.#targetPrefix + sourceTopic.slice(this.#sourcePrefix.length);
  }

  /** Returns the message to publish on the target broker, or undefined after counting it as dropped. */
  translate(message: Message): Message | undefined {
    const topic = this.targetTopic(message.topic);
    // A session can hold messages for filters that are no longer configured.
    if (!matchesAny(this.filters, message.topic)) {
      this.drop('unmatched');
      return undefined;
    }
    // "prefix/#" also matches "prefix", which was never meant to cross, and so is no loss.
    if (!message.topic.startsWith(this.#sourcePrefix)) {
      this.dropped.unmatched++;
      return undefined;
    }
    if (topic === '' || Buffer.byteLength(topic) > TOPIC_BYTES_MAX)
      return this.refuse(message, 'The topic is empty or too long once its prefix is replaced');
    // A copy of the state would be outdated on this hub, and would overwrite the true one on the remote broker.
    const isState = (this.direction === 'in' ? message.topic : topic) === this.#bridge.stateTopic;
    if (isState || this.#hasCrossed(message, this.direction) || this.isEcho(message)) {
      this.drop('loop');
      return undefined;
    }
    const properties = message.properties.filter(
      ({ id }) => id !== PROPERTY.SUBSCRIPTION_IDENTIFIER && id !== PROPERTY.TOPIC_ALIAS,
    );
    const [shortMarker] = this.#via[this.direction];
    return { ...message, topic, properties: [...properties, shortMarker!] };
  }

  /**
   * Whether this bridge sent the inbound message, which a broker without No Local returns. A reply that copies the
   * properties of a request is not an echo, so the topic must also be one that the bridge sends.
   */
  isEcho(message: Message): boolean {
    return (
      this.direction === 'in' &&
      this.#hasCrossed(message, 'out') &&
      this.#bridge.filters.out.some((filter) => matchesFilter(this.#sourcePrefix + filter, message.topic))
    );
  }

  /** Reports a message that the target will never accept. Retrying it would block all later messages. */
  refuse(message: Message, reason: string): undefined {
    this.drop('refused');
    this.noteRefusal(message, reason);
  }

  noteRefusal(message: Pick<Message, 'topic'>, reason: string): void {
    this.lastRefusal = this.#describe(message, reason);
    const { direction, topic } = this.lastRefusal;
    this.#hub.log.warn('mqtt-bridge-message-refused', {
      bridge: this.#bridge.name,
      direction,
      topic,
      reason,
    });
  }

  /** Counts dropped messages, and stores those that are losses. */
  drop(reason: DropReason, count = 1): void {
    this.dropped[reason] += count;
    const isInbound = this.direction === 'in';
    // The remote session can still have a subscription whose messages the owner no longer wants.
    if (reason === 'loop' || (isInbound && reason === 'unmatched')) return;
    this.lose({ [isInbound ? 'refused' : reason]: count });
  }

  lose(counts: LossCounts): void {
    this.#hub.losses.add({ kind: 'bridge', name: this.#bridge.name }, counts);
  }

  noteFailure(message: Message, reason: string): void {
    this.failures++;
    this.lastFailure = this.#describe(message, reason);
  }

  #describe({ topic }: Pick<Message, 'topic'>, reason: string): MessageProblem {
    const { direction } = this;
    return {
      direction,
      topic: topic.slice(0, REPORTED_TOPIC_LENGTH_MAX),
      reason,
      atMs: this.#hub.clock.now(),
    };
  }

  #hasCrossed({ properties }: Message, direction: BridgeDirection): boolean {
    return this.#via[direction].some((via) =>
      properties.some(({ id, value }) => id === via.id && value.equals(via.value)),
    );
  }
}
