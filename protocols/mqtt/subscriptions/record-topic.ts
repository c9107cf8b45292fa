// Determines a record's MQTT topic and subscribers. In order of precedence: the topic it was published to, the
// `mqtt.topic` header, a reverse mapping rule, a key that starts with `<Kafka topic>/`, and the Kafka topic name.
import type { RecordCursor, RecordMapping } from '../../port/index.ts';
import type { Mappings } from '../mapping/mappings.ts';
import { NO_MAPPINGS } from '../mapping/mappings.ts';
import type { KafkaTopicName, ReverseMapping } from '../mapping/reverse-mapping.ts';
import { isMqttUtf8 } from '../packets/utf8.ts';
import { nameIs } from '../records/message-view.ts';
import { ATTRIBUTE, isReservedTopic } from '../records/record-mapping.ts';
import { isTopicName, levelCount } from '../topic-filter.ts';
import type { Match, MatchCache } from './deliveries.ts';

const TOPIC_NAME = Buffer.from(ATTRIBUTE.TOPIC);
const TOPIC_BYTES_MAX = 65_535;

export class RecordTopics<Subscriber> {
  readonly #matches: MatchCache<Subscriber>;
  readonly #levelsMax: number;
  readonly #mappings: Mappings;

  constructor(matches: MatchCache<Subscriber>, levelsMax: number, mappings: Mappings = NO_MAPPINGS) {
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
    if (cursor.attributeCount > 0 && cursor.nextAttribute() && isTopic(cursor)) {
      return this.#matchValidTopic(cursor.bytes, cursor.itemStart, cursor.itemEnd);
    }
    return (
      (cursor.headerCount > 0 ? this.#fromHeader(cursor) : undefined) ??
      (name.reverseMapping === undefined ? undefined : this.#fromRules(cursor, name.reverseMapping)) ??
      this.#fromKey(cursor, name) ??
      this.#matchValidTopic(name.bytes, 0, name.bytes.length)
    );
  }

  isCurrent(match: Match<Subscriber>): boolean {
    return this.#matches.isCurrent(match);
  }

  /** Whether {@link match} has just found the topic among the record's attributes. */
  matchedByAttribute(cursor: RecordCursor): boolean {
    const { nameStart, attributesStart, attributesEnd } = cursor;
    return nameStart > attributesStart && nameStart < attributesEnd && isTopic(cursor);
  }

  #fromHeader(cursor: RecordCursor): Match<Subscriber> | undefined {
    cursor.rewindHeaders();
    while (cursor.nextHeader()) {
      if (isTopic(cursor)) return this.#validateAndMatch(cursor.bytes, cursor.itemStart, cursor.itemEnd);
    }
    return undefined;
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
    const prefix = name.keyPrefix;
    if (keyEnd - keyStart < prefix.length) return undefined;
    for (let at = 0; at < prefix.length; at++) {
      if (bytes[keyStart + at] !== prefix[at]) return undefined;
    }
    return this.#validateAndMatch(bytes, keyStart, keyEnd);
  }

  #matchValidTopic(bytes: Buffer, start: number, end: number): Match<Subscriber> {
    return this.#matches.getCached(bytes, start, end) ?? this.#matches.find(bytes, start, end);
  }

  /** Returns undefined if the bytes are not a publishable topic name. */
  #validateAndMatch(bytes: Buffer, start: number, end: number): Match<Subscriber> | undefined {
    const cached = this.#matches.getCached(bytes, start, end);
    if (cached) return cached;
    return this.#isTopic(bytes, start, end) ? this.#matches.find(bytes, start, end) : undefined;
  }

  #isTopic(bytes: Buffer, start: number, end: number): boolean {
    return isPublishableTopic(bytes, start, end, this.#levelsMax);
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
  const hasTopicPrefix = key?.subarray(0, name.keyPrefix.length).equals(name.keyPrefix) === true;
  if (key !== null && hasTopicPrefix && isTopic(key))
    return { messageTopic: key.toString('utf8'), by: 'key' };
  return { messageTopic: name.bytes.toString(), by: 'name' };
}

/** Whether the bytes are a topic name that a client could publish to. */
export function isPublishableTopic(bytes: Buffer, start: number, end: number, levelsMax: number): boolean {
  if (end - start > TOPIC_BYTES_MAX || !isMqttUtf8(bytes, start, end, 'refused')) return false;
  const topic = bytes.toString('utf8', start, end);
  return isTopicName(topic) && !isReservedTopic(topic) && levelCount(topic) <= levelsMax;
}

function isTopic(cursor: RecordCursor): boolean {
  return cursor.itemEnd >= 0 && nameIs(TOPIC_NAME, cursor.bytes, cursor.nameStart, cursor.nameEnd);
}
