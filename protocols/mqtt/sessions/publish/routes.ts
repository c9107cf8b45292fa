// Resolves topic name bytes to a partition. A bounded cache, shared by all connections, serves publishers that send in bulk.

import type { LazyMap } from '../../../../storage/base/lazy-map.ts';
import { Slabs } from '../../../../storage/base/slabs.ts';
import { type Owner, ownerOf } from '../../../access/owners.ts';
import { isBridgeStateTopic } from '../../../mapping/bridge-names.ts';
import { ByteKeyedCache, keyEquals } from '../../../mapping/byte-keyed-cache.ts';
import { isReservedTopic } from '../../../mapping/default-mapping.ts';
import { mappingOf } from '../../../mapping/hub-mapping.ts';
import { MappedTopic, type Mappings } from '../../../mapping/mappings.ts';
import { OVERFLOW_TOPIC } from '../../../mapping/overflow-topic.ts';
import type { CompiledRule } from '../../../mapping/rule.ts';
import { parseSparkplugTopic } from '../../../mapping/sparkplug-topic.ts';
import { isTopicName, levelCount, QUEUE_PREFIX } from '../../../mapping/topic-filter.ts';
import { isMqttUtf8 } from '../../../mapping/utf8.ts';
import { WITHHELD_PREFIX } from '../../../mapping/withheld-topic.ts';
import type {
  Hub,
  Partition,
  PayloadBytes,
  Principal,
  Published,
  TopicError,
  TopicView,
} from '../../../port/index.ts';
import { DELAYED_PREFIX, parseDelayedName } from '../../../records/delay-topic.ts';
import { closedTopic, topicRules, type WriteRules } from '../../../writes/topic-rules.ts';
import { MqttError, malformed } from '../../errors.ts';
import type { MqttOptions } from '../../options.ts';
import { REASON } from '../../reason-codes.ts';

const CACHE_SLOTS = 16_384;
const CACHED_TOPIC_BYTES_MAX = 512;
/** A client that pauses for less, or publishes this many messages in a row, sends in bulk. */
const BULK_PAUSE_MS_MAX = 200;
const BULK_STREAK_MIN = 32;

const cachedSlabs = new Slabs();
const uncachedSlabs = new Slabs();

export interface PublishRejection {
  readonly reasonCode: number;
  readonly message: string;
  /** Distinguishes an oversized message from other causes of Quota exceeded. */
  readonly isTooLarge?: boolean;
  /** The cause is temporary, so the sender must not be given `reasonCode`. */
  readonly isRetriable?: boolean;
  /** The configuration or a limit prevents the creation of the Kafka topic. */
  readonly isTopicRefused?: boolean;
  /** The delay of a `$delayed/` topic is malformed or too long. */
  readonly isInvalidDelay?: boolean;
  /** The part of the payload that does not match the topic's schema. */
  readonly field?: string;
  /** The write to the rejects topic, which the response waits for. */
  readonly kept?: Promise<Published> | undefined;
}

interface Publisher {
  readonly clientId: string;
  readonly principal: Pick<Principal, 'name'>;
}

interface Sender {
  /** The connection's ID. */
  readonly id: number;
  /** The time since its previous input. */
  readonly pauseMs: number;
}

export interface RouteAttributes {
  readonly connectionId: number;
  readonly qos: number;
  readonly retain: boolean;
  readonly schemaId: Buffer | undefined;
  readonly bytes: Uint8Array;
}

export class Route {
  /** The MQTT topic name. */
  readonly key: Buffer;
  /** Required by ByteKeyedCache; routes need no seed. */
  readonly seed = 0;
  /** `key` as a string. */
  readonly mqttTopic: string;
  /** The mapped Kafka topic. Access rules apply to this name even if the route overflows. */
  kafkaTopic: string;
  /** The reason code for rejecting publishes to this topic; 0 if they are allowed. */
  readonly rejectionCode: number;
  /** Valid after {@link partition}, because the overflow topic is always keyed by the MQTT topic. */
  recordKey: Buffer;
  /** The mapping rule has `retain = "ignore"`. */
  readonly ignoresRetain: boolean;
  /** Set for a `$delayed/` topic, which itself takes no publishes. `invalid` if the seconds or the target are missing. */
  delay: { readonly seconds: number; readonly target: Route } | 'invalid' | undefined = undefined;
  /** The Kafka topic, if its values must match a schema. Valid after {@link partition}. */
  validatedTopic: TopicView | undefined = undefined;
  /** The rules of the Kafka topic. Valid after {@link partition}. */
  rules: WriteRules | undefined = undefined;
  /** The route is cached or has an alias, so its buffers must not share memory with short-lived ones. */
  isKept: boolean;
  /** The record attributes of the latest publish, for its publisher's next one. */
  attributes: RouteAttributes | undefined = undefined;
  /** The latest principal that may publish here. It is valid only while `access.version` is `accessVersion`. */
  allowedPrincipal: Principal | undefined = undefined;
  accessVersion = 0;
  readonly #hub: Hub;
  readonly #mappedKey: Buffer;
  /** Kept only if the record key depends on the publisher, so that callers must use {@link forClient}. */
  readonly #mapping: MappedTopic | undefined;
  /** The latest result of {@link forClient}. */
  #variant: { readonly clientId: string; readonly user: string; readonly route: Route } | undefined;
  #topic: TopicView | undefined;
  #partition: Partition | undefined;

  constructor(
    hub: Hub,
    key: Buffer,
    mqttTopic: string,
    isKept: boolean,
    mapping: MappedTopic,
    rejection: number,
    publisher?: Publisher,
  ) {
    this.#hub = hub;
    this.isKept = isKept;
    this.key = key;
    this.mqttTopic = mqttTopic;
    this.kafkaTopic = mapping.kafkaTopic;
    this.rejectionCode = rejection;
    this.#mapping = publisher === undefined && mapping.rule?.keyUsesClientId ? mapping : undefined;
    this.ignoresRetain = mapping.rule?.rule.retain === 'ignore';
    const recordKey = mapping.keyOf(publisher?.clientId ?? '', publisher?.principal.name);
    this.#mappedKey =
      recordKey === this.mqttTopic
        ? key
        : (isKept ? cachedSlabs : uncachedSlabs).keep(Buffer.from(recordKey));
    this.recordKey = this.#mappedKey;
  }

  /** The route whose rules apply to a publish. */
  get target(): Route {
    return typeof this.delay === 'object' ? this.delay.target : this;
  }

  /** Returns this route with the record key for one client. */
  forClient(publisher: Publisher): Route {
    if (this.#mapping === undefined) return this;
    const { clientId, principal } = publisher;
    if (this.#variant?.clientId === clientId && this.#variant.user === principal.name)
      return this.#variant.route;
    const { key, mqttTopic, isKept, rejectionCode } = this;
    const route = new Route(this.#hub, key, mqttTopic, isKept, this.#mapping, rejectionCode, publisher);
    // A client ID can have 64 KiB.
    if (clientId.length <= CACHED_TOPIC_BYTES_MAX) this.#variant = { clientId, user: principal.name, route };
    return route;
  }

  /**
   * The topic that stores the messages: the overflow topic while the mapped one cannot be created. This needs no state
   * per name: it depends only on the existing topics, the configuration and the owner's share of the topic limit.
   */
  storageTopic(owner?: Owner): string {
    return this.#hub.topics.autoCreateObstacle(this.kafkaTopic, owner) === undefined
      ? this.kafkaTopic
      : OVERFLOW_TOPIC;
  }

  /** Auto-creates the storage topic. */
  async ensureTopic(actor: Principal): Promise<TopicView | TopicError> {
    const { topics } = this.#hub;
    const owner = ownerOf(this.#hub.access, actor);
    const name = this.storageTopic(owner);
    const result = await topics.ensure(name, actor, owner, true);
    // A colliding topic may have been created in the meantime.
    return name === this.storageTopic(owner)
      ? result
      : topics.ensure(this.storageTopic(owner), actor, owner, true);
  }

  /** Returns undefined if the Kafka topic does not exist. Stable as long as the partition count is unchanged. */
  partition(owner?: Owner): Partition | undefined {
    const { topics } = this.#hub;
    const topic = topics.get(this.kafkaTopic) ?? topics.get(this.storageTopic(owner));
    if (topic !== this.#topic) {
      this.#topic = topic;
      // With the topic's own string, the lookup above compares only pointers.
      if (topic?.name === this.kafkaTopic) this.kafkaTopic = topic.name;
      this.rules = topic && topicRules(this.#hub.settings, topic, 'client');
      this.validatedTopic = this.rules?.isValidated ? topic : undefined;
      if (topic !== undefined && parseSparkplugTopic(this.mqttTopic) !== undefined)
        this.#hub.schemas.noteSparkplug(topic.name);
      this.recordKey = topic?.name === OVERFLOW_TOPIC ? this.key : this.#mappedKey;
      this.#partition = topic?.partitions[this.#hub.partitionFor(this.recordKey, topic.partitions.length)];
    }
    return this.#partition;
  }

  /** Drops references to a deleted topic. */
  invalidate(topicId: string): void {
    this.#variant = undefined;
    if (this.#topic?.topicId !== topicId) return;
    this.#topic = undefined;
    this.rules = undefined;
    this.validatedTopic = undefined;
    this.#partition = undefined;
  }
}

type TopicLimits = Pick<MqttOptions, 'topicLevelsMax' | 'topicBytesMax' | 'delayedPublish' | 'queues'>;

export class Routes {
  readonly #hub: Hub;
  readonly #limits: TopicLimits;
  readonly #mappings: Mappings;
  readonly #cache = new ByteKeyedCache<Route>(CACHE_SLOTS, CACHED_TOPIC_BYTES_MAX);
  /** The most recent route. Consecutive publishes usually have the same topic. */
  #lastRoute: Route | undefined;
  #lastSenderId = 0;
  #streak = 0;
  readonly #reportedRenamings = new WeakSet<CompiledRule>();
  readonly #reportedOverflowCauses = new Set<string>();

  constructor(hub: Hub, limits: TopicLimits, mappings: Mappings) {
    this.#hub = hub;
    this.#limits = limits;
    this.#mappings = mappings;
    hub.topics.onChange(({ kind, topic }) => {
      if (kind !== 'deleted') return;
      this.#lastRoute = undefined;
      for (const route of this.#cache.values()) route.target.invalidate(topic.topicId);
    });
  }

  clear(): void {
    this.#cache.clear();
    this.#lastRoute = undefined;
  }

  /**
   * A client uses the cache only while it sends in bulk. For a device's lone message, a lookup saves less than it costs.
   * @throws MqttError if the bytes are not a valid topic name.
   */
  find(bytes: Buffer, start: number, end: number, client?: Sender): Route {
    if (this.#lastRoute !== undefined && keyEquals(this.#lastRoute.key, bytes, start, end))
      return this.#lastRoute;
    const isStream = client === undefined || this.#extendStreak(client) >= BULK_STREAK_MIN;
    // Chance puts some of a fleet's readings close together, and those must not fill the cache.
    this.#lastRoute =
      isStream || client.pauseMs < BULK_PAUSE_MS_MAX
        ? (this.#cache.get(bytes, start, end, 0) ?? this.#add(bytes, start, end, !isStream))
        : this.#create(uncachedSlabs.copyRange(bytes, start, end), false);
    return this.#lastRoute;
  }

  #extendStreak({ id }: Sender): number {
    this.#streak = id === this.#lastSenderId ? this.#streak + 1 : 1;
    this.#lastSenderId = id;
    return this.#streak;
  }

  /** Like {@link find}, for a name that is not expected again soon. */
  resolve(topic: string): Route {
    return this.#create(Buffer.from(topic), false);
  }

  /** The route that replaces this one, if the message's own times require that; see `Erasures.withholds`. */
  withheld({ mqttTopic }: Route, timestampMs: number | undefined, payload: PayloadBytes): Route | undefined {
    if (!this.#hub.erasures.withholds(mqttTopic, timestampMs, payload)) return undefined;
    const topic = WITHHELD_PREFIX + mqttTopic;
    return new Route(this.#hub, Buffer.from(topic), topic, false, new MappedTopic(topic, OVERFLOW_TOPIC), 0);
  }

  /** Indexes a publish to the overflow topic, and warns about the first one for each cause. */
  reportOverflow({ mqttTopic, kafkaTopic }: Route, owner: Owner): void {
    // Readers need the entry only once the message's own topic exists, so the publish does not wait for it.
    const overflow = this.#hub.topics.get(OVERFLOW_TOPIC);
    if (overflow !== undefined)
      void mappingOf(this.#hub).redirects.add(overflow.topicId, 'record', mqttTopic);
    const cause = this.#hub.topics.autoCreateObstacle(kafkaTopic, owner) ?? 'name';
    if (this.#reportedOverflowCauses.has(cause)) return;
    // These are expected there, and no rule can move them.
    if (isBridgeStateTopic(mqttTopic) || mqttTopic.startsWith(WITHHELD_PREFIX)) return;
    this.#reportedOverflowCauses.add(cause);
    const [firstLevel, ...otherLevels] = mqttTopic.split('/');
    const isPerDevice = cause === 'limit' && firstLevel !== '';
    const match = isPerDevice ? ['+', ...otherLevels].join('/') : `${firstLevel}/#`;
    this.#hub.log.warn('mqtt-topic-overflow', {
      mqttTopic,
      topic: OVERFLOW_TOPIC,
      cause,
      hint: `to choose the Kafka topic, add a [[mapping]] rule such as match = ${JSON.stringify(match)}, topic = "devices"`,
    });
  }

  /** Warns once for each rule that escapes a character which is legal in a Kafka topic name. */
  #reportRenaming(mqttTopic: string, { rule, kafkaTopic }: MappedTopic): void {
    if (rule === undefined || !kafkaTopic.includes('_') || this.#reportedRenamings.has(rule)) return;
    const unescaped = rule.unescapedName(mqttTopic);
    if (unescaped === undefined) return;
    this.#reportedRenamings.add(rule);
    this.#hub.log.warn('mapping-value-escaped', {
      match: rule.rule.match,
      mqttTopic,
      topic: kafkaTopic,
      hint: `to store new messages in "${unescaped}", set escape = "minimal" on the rule`,
    });
  }

  #add(bytes: Buffer, start: number, end: number, mustRepeat: boolean): Route {
    const isKept = this.#cache.admits(bytes, start, end, 0, mustRepeat);
    const key = (isKept ? cachedSlabs : uncachedSlabs).copyRange(bytes, start, end);
    const route = this.#create(key, isKept);
    if (isKept) this.#cache.set(route);
    return route;
  }

  #create(key: Buffer, isKept: boolean): Route {
    if (!isMqttUtf8(key, 0, key.length, 'refused'))
      throw malformed('Topic Name is not a valid MQTT UTF-8 string');
    const topic = key.toString('utf8');
    // An empty name is valid only with a topic alias (section 3.3.2.3.4).
    if (topic === '')
      throw new MqttError('topic-name', REASON.PROTOCOL_ERROR, 'Topic name must not be empty');
    if (!isTopicName(topic)) {
      throw new MqttError(
        'topic-name',
        REASON.TOPIC_NAME_INVALID,
        'Topic name must not contain wildcards [MQTT-3.3.2-2]',
      );
    }
    if (topic.startsWith(DELAYED_PREFIX)) {
      if (this.#limits.delayedPublish) return this.#createDelayed(key, isKept, topic);
      this.#hub.log.warn('mqtt-prefix-disabled', { prefix: DELAYED_PREFIX, key: 'mqtt.delayed_publish' });
    }
    const mapping = this.#mappings.map(topic);
    const isAllowed =
      !isReservedTopic(topic) &&
      !this.#mappings.isClientEvent(topic) &&
      closedTopic(this.#hub.settings, mapping.kafkaTopic, undefined, 'client') === undefined &&
      !(this.#limits.queues && topic.startsWith(QUEUE_PREFIX)) &&
      levelCount(topic) <= this.#limits.topicLevelsMax &&
      key.length <= this.#limits.topicBytesMax &&
      mapping.rule?.rule.direction !== 'out';
    if (isAllowed) this.#reportRenaming(topic, mapping);
    return new Route(this.#hub, key, topic, isKept, mapping, isAllowed ? 0 : REASON.TOPIC_NAME_INVALID);
  }

  #createDelayed(key: Buffer, isKept: boolean, topic: string): Route {
    const route = new Route(
      this.#hub,
      key,
      topic,
      isKept,
      new MappedTopic(topic, OVERFLOW_TOPIC),
      REASON.TOPIC_NAME_INVALID,
    );
    const delayed = parseDelayedName(topic);
    route.delay =
      delayed === undefined
        ? 'invalid'
        : { seconds: delayed.seconds, target: this.#create(Buffer.from(delayed.target), isKept) };
    return route;
  }
}

interface Aliasing {
  readonly session: Publisher | undefined;
  readonly aliases: LazyMap<number, Route>;
}

/** Refreshes a connection's topic aliases after the mapping rules change. They keep their MQTT topics. */
export function reroute({ session, aliases }: Aliasing, routes: Routes): void {
  if (session === undefined) return;
  for (const [alias, { key }] of aliases) {
    const route = routes.find(key, 0, key.length).forClient(session);
    route.isKept = true;
    aliases.set(alias, route);
  }
}
