// Determines a record's MQTT topic and subscribers. In order of precedence: the topic it was published to, the
// last `mqtt.topic` header, a reverse mapping rule, a key that maps to the Kafka topic, and the Kafka topic name.
import { isConfinedCopy } from '../../confined-copy.ts';
import type { Logger, RecordCursor, RecordMapping } from '../../port/index.ts';
import type { Mappings } from '../mapping/mappings.ts';
import { NO_MAPPINGS } from '../mapping/mappings.ts';
import type { KafkaTopicName, ReverseMapping } from '../mapping/reverse-mapping.ts';
import { isMqttUtf8 } from '../packets/utf8.ts';
import { isReservedTopic } from '../records/record-mapping.ts';
import { isTopicField, RoutingHeaders } from '../records/routing-headers.ts';
import { isTopicName, levelCount } from '../topic-filter.ts';
import type { Match, MatchCache } from './deliveries.ts';

const TOPIC_BYTES_MAX = 65_535;

export class RecordTopics<Subscriber> {
  readonly #matches: MatchCache<Subscriber>;
  readonly #levelsMax: () => number;
  readonly #mappings: Mappings;
  readonly #log: Logger | undefined;
  readonly #headers = new RoutingHeaders();
  /** Variants of cached matches for copied records, which are never retained. */
  readonly #copyMatches = new WeakMap<Match<Subscriber>, Match<Subscriber>>();
  #hasReportedCopy = false;

  constructor(
    matches: MatchCache<Subscriber>,
    levelsMax: () => number,
    mappings: Mappings = NO_MAPPINGS,
    log?: Logger,
  ) {
    this.#log = log;
    this.#matches = matches;
    this.#levelsMax = levelsMax;
    this.#mappings = mappings;
  }

  nameOf(kafkaTopic: string): KafkaTopicName {
    return this.#mappings.createTopicName(kafkaTopic);
  }

  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark' {
    return this.#mappings.visibilityOf(kafkaTopic);
  }

  match(cursor: RecordCursor, name: KafkaTopicName): Match<Subscriber> {
    if (cursor.attributeCount > 0 && cursor.nextAttribute() && isTopicField(cursor)) {
      return this.matchValidTopic(cursor.bytes, cursor.itemStart, cursor.itemEnd);
    }
    return (
      (cursor.headerCount > 0 ? this.#fromHeaders(cursor, name) : undefined) ??
      this.#withoutHeaders(cursor, name)
    );
  }

  #withoutHeaders(cursor: RecordCursor, name: KafkaTopicName): Match<Subscriber> {
    return (
      (name.reverseMapping === undefined ? undefined : this.#fromRules(cursor, name.reverseMapping)) ??
      this.#fromKey(cursor, name) ??
      this.matchValidTopic(name.bytes, 0, name.bytes.length)
    );
  }

  isCurrent(match: Match<Subscriber>): boolean {
    return this.#matches.isCurrent(match);
  }

  /** Whether {@link match} has just found the topic among the record's attributes. */
  matchedByAttribute(cursor: RecordCursor): boolean {
    const { nameStart, attributesStart, attributesEnd } = cursor;
    return nameStart > attributesStart && nameStart < attributesEnd && isTopicField(cursor);
  }

  #fromHeaders(cursor: RecordCursor, name: KafkaTopicName): Match<Subscriber> | undefined {
    if (isConfinedCopy(cursor)) return this.#withoutRetain(this.#withoutHeaders(cursor, name));
    const { topicStart, topicEnd, looksCopied } = this.#headers.read(cursor);
    const match = topicEnd < 0 ? undefined : this.#validateAndMatch(cursor.bytes, topicStart, topicEnd);
    if (match === undefined || !looksCopied || this.#mappings.belongsTo(match.topic, name.text)) return match;
    if (this.#mappings.ignoresCopiedHeaders) return this.#withoutRetain(this.#withoutHeaders(cursor, name));
    if (!this.#hasReportedCopy) {
      this.#hasReportedCopy = true;
      this.#log?.warn('mqtt-copied-headers-followed', {
        topic: name.text,
        mqttTopic: match.topic,
        hint: 'set mqtt.copied_headers = "ignore" unless copies should reach the original subscribers',
      });
    }
    return match;
  }

  #withoutRetain(match: Match<Subscriber>): Match<Subscriber> {
    const copyMatch = this.#copyMatches.get(match) ?? { ...match, ignoresRetain: true };
    this.#copyMatches.set(match, copyMatch);
    return copyMatch;
  }

  #fromRules(
    { bytes, keyStart, keyEnd }: RecordCursor,
    reverseMapping: ReverseMapping,
  ): Match<Subscriber> | undefined {
    const topic = this.#mappings.reverseMapKey(reverseMapping, bytes, keyStart, keyEnd);
    return topic === undefined ? undefined : this.#validateAndMatch(topic, 0, topic.length);
  }

  #fromKey(cursor: RecordCursor, name: KafkaTopicName): Match<Subscriber> | undefined {
    const { bytes, keyStart, keyEnd } = cursor;
    return name.isTopicKey(bytes, keyStart, keyEnd)
      ? this.#validateAndMatch(bytes, keyStart, keyEnd)
      : undefined;
  }

  matchValidTopic(bytes: Buffer, start: number, end: number): Match<Subscriber> {
    return this.#matches.getCached(bytes, start, end) ?? this.#matches.find(bytes, start, end);
  }

  /** Returns undefined if the bytes are not a publishable topic name. */
  #validateAndMatch(bytes: Buffer, start: number, end: number): Match<Subscriber> | undefined {
    const match =
      this.#matches.getCached(bytes, start, end) ??
      (this.#isTopic(bytes, start, end) ? this.#matches.find(bytes, start, end) : undefined);
    if (match === undefined || !this.#mappings.isClientEvent(match.topic)) return match;
    // The hub's own events have the topic as an attribute, so this header or key imitates one.
    return { ...match, delivers: false, deliveries: [], deferred: undefined, bySubscriber: undefined };
  }

  #isTopic(bytes: Buffer, start: number, end: number): boolean {
    return isPublishableTopic(bytes, start, end, this.#levelsMax());
  }
}

/** Applies the precedence of {@link RecordTopics.match} to a record that has not been stored. */
export function resolveMessageTopic(
  mappings: Mappings,
  name: KafkaTopicName,
  key: Buffer | null,
  topicHeader: Buffer | undefined,
  levelsMax: number,
): Pick<RecordMapping, 'messageTopic' | 'by'> {
  const isTopic = (bytes: Buffer): boolean => isPublishableTopic(bytes, 0, bytes.length, levelsMax);
  if (topicHeader !== undefined && isTopic(topicHeader))
    return { messageTopic: topicHeader.toString('utf8'), by: 'header' };
  const bytes = key ?? Buffer.alloc(0);
  const end = key === null ? -1 : bytes.length;
  const fromRule =
    name.reverseMapping && mappings.reverseMapKey(name.reverseMapping, bytes, key === null ? -1 : 0, end);
  if (fromRule !== undefined && isTopic(fromRule))
    return { messageTopic: fromRule.toString('utf8'), by: 'rule' };
  if (key !== null && name.isTopicKey(key, 0, key.length) && isTopic(key))
    return { messageTopic: key.toString('utf8'), by: 'key' };
  return { messageTopic: name.text, by: 'name' };
}

/** Whether the bytes are a topic name that a client could publish to. */
export function isPublishableTopic(bytes: Buffer, start: number, end: number, levelsMax: number): boolean {
  if (end - start > TOPIC_BYTES_MAX || !isMqttUtf8(bytes, start, end, 'refused')) return false;
  const topic = bytes.toString('utf8', start, end);
  return isTopicName(topic) && !isReservedTopic(topic) && levelCount(topic) <= levelsMax;
}

/** Whether `mqtt.copied_headers` discards the topic header of a record whose headers look copied. */
export function isIgnoredCopy(
  mappings: Mappings,
  kafkaTopic: string,
  topicHeader: Buffer,
  levelsMax: number,
): boolean {
  return (
    mappings.ignoresCopiedHeaders &&
    isPublishableTopic(topicHeader, 0, topicHeader.length, levelsMax) &&
    !mappings.belongsTo(topicHeader.toString('utf8'), kafkaTopic)
  );
}
