// Determines a record's MQTT topic. In order of precedence: the topic it was published to, the last `mqtt.topic` header,
// a rule in reverse, an earlier rule in reverse, a key that maps to the Kafka topic, and the Kafka topic's name.
import type { RecordCursor, RecordMapping } from '../port/index.ts';
import { isConfinedCopy } from '../records/confined-copy.ts';
import { isReservedTopic } from './default-mapping.ts';
import type { Mappings } from './mappings.ts';
import type { KafkaTopicName, ReverseMapping } from './reverse-mapping.ts';
import { precedes } from './reverse-mapping.ts';
import { RoutingHeaders, seekPublishedTopic } from './routing-headers.ts';
import { HASH, PLUS, SLASH } from './topic-filter.ts';
import { hasNoncharacter, isMqttUtf8 } from './utf8.ts';

/** QoS of records not published over MQTT, unless a mapping rule sets one. */
export const DEFAULT_QOS = 1;
const TOPIC_BYTES_MAX = 65_535;
const [SPACE, DOLLAR, UNDERSCORE, TILDE] = [0x20, 0x24, 0x5f, 0x7e];
const EMPTY = Buffer.alloc(0);

/** Reusable, so that delivery allocates nothing per record. The topic is `bytes[start, end)`. */
export class RecordTopic {
  bytes: Buffer = EMPTY;
  start = 0;
  end = 0;
  by: RecordMapping['by'] | 'publish' = 'name';
  /** Set if the record was copied from another Kafka topic. It says what became of its `mqtt.topic` header. */
  copy: 'followed' | 'ignored' | undefined = undefined;
  readonly #mappings: Mappings;
  readonly #headers = new RoutingHeaders();

  constructor(mappings: Mappings) {
    this.#mappings = mappings;
  }

  get text(): string {
    return this.bytes.toString('utf8', this.start, this.end);
  }

  /** Finds the topic of the cursor's record. */
  read(cursor: RecordCursor, name: KafkaTopicName): this {
    const { bytes } = cursor;
    this.copy = undefined;
    if (seekPublishedTopic(cursor)) return this.#set('publish', bytes, cursor.itemStart, cursor.itemEnd);
    if (cursor.headerCount > 0 && isConfinedCopy(cursor)) this.copy = 'ignored';
    else if (cursor.headerCount > 0) {
      const { topicStart, topicEnd, looksCopied } = this.#headers.read(cursor);
      if (this.#tryHeader(name, bytes, topicStart, topicEnd, looksCopied)) return this;
    }
    return this.#readKey(name, bytes, cursor.keyStart, cursor.keyEnd, cursor);
  }

  /**
   * Finds the topic of a record without headers and attributes, to which no replaced rule applies.
   * @param keyLength −1 for a null key
   */
  readPlain(name: KafkaTopicName, bytes: Buffer, keyStart: number, keyLength: number): this {
    this.copy = undefined;
    if (keyLength < 0) return this.#readKey(name, bytes, -1, -1, undefined);
    return this.#readKey(name, bytes, keyStart, keyStart + keyLength, undefined);
  }

  /** Finds the topic that a record would have if it were written now. */
  readUnstored(name: KafkaTopicName, key: Buffer | null, header?: Buffer, looksCopied = false): this {
    this.copy = undefined;
    if (header !== undefined && this.#tryHeader(name, header, 0, header.length, looksCopied)) return this;
    return this.#readKey(name, key ?? EMPTY, key ? 0 : -1, key?.length ?? -1, undefined);
  }

  /** Whether a header or key imitates a client event. The hub's own events are publishes. @param text the topic */
  isImitation(text: string): boolean {
    return this.by !== 'publish' && this.by !== 'name' && this.#mappings.isClientEvent(text);
  }

  /** Adds how the record is delivered. */
  describe(kafkaTopic: string): RecordMapping {
    const { text, by } = this;
    const compiled = this.#mappings.findRule(text, by === 'publish' ? undefined : kafkaTopic);
    const rule = compiled?.rule;
    return {
      messageTopic: text,
      by: by === 'publish' ? 'header' : by,
      ignoresRetain: this.copy === 'ignored' || rule?.retain === 'ignore',
      rule: compiled === undefined ? -1 : this.#mappings.rules.indexOf(compiled),
      delivers: rule?.direction !== 'in' && !this.isImitation(text),
      qos: rule?.qos ?? DEFAULT_QOS,
    };
  }

  #tryHeader(name: KafkaTopicName, bytes: Buffer, start: number, end: number, looksCopied: boolean): boolean {
    if (!this.#try('header', bytes, start, end)) return false;
    if (looksCopied && !this.#mappings.belongsTo(this.text, name.text))
      this.copy = this.#mappings.ignoresCopiedHeaders ? 'ignored' : 'followed';
    return this.copy !== 'ignored';
  }

  #readKey(
    name: KafkaTopicName,
    bytes: Buffer,
    start: number,
    end: number,
    stored: RecordCursor | undefined,
  ): this {
    const { reverseMapping } = name;
    if (reverseMapping !== undefined && this.#tryRules(reverseMapping, bytes, start, end)) return this;
    for (const earlier of name.earlierMappings) {
      const applies = stored && precedes(stored, earlier) && !precedes(stored, earlier.start);
      if (applies && this.#tryRules(earlier, bytes, start, end)) return this;
    }
    if (name.isTopicKey(bytes, start, end) && this.#try('key', bytes, start, end)) return this;
    return this.#set('name', name.bytes, 0, name.bytes.length);
  }

  #tryRules(reverse: ReverseMapping, bytes: Buffer, keyStart: number, keyEnd: number): boolean {
    const topic = this.#mappings.reverseMapKey(reverse, bytes, keyStart, keyEnd);
    return topic !== undefined && this.#try('rule', topic, 0, topic.length);
  }

  #try(by: RecordTopic['by'], bytes: Buffer, start: number, end: number): boolean {
    this.#set(by, bytes, start, end);
    return isPublishableTopic(this.#mappings, bytes, start, end);
  }

  #set(by: RecordTopic['by'], bytes: Buffer, start: number, end: number): this {
    this.by = by;
    this.bytes = bytes;
    this.start = start;
    this.end = end;
    return this;
  }
}

/** Whether the bytes are a topic name that a client could publish to, and that subscribers accept. */
export function isPublishableTopic(
  { settings }: Mappings,
  bytes: Buffer,
  start: number,
  end: number,
): boolean {
  if (end <= start || end - start > TOPIC_BYTES_MAX) return false;
  let levels = 1;
  let isPrintableAscii = true;
  for (let at = start; at < end; at++) {
    const byte = bytes[at]!;
    if (byte === SLASH) levels++;
    else if (byte === PLUS || byte === HASH) return false;
    else if (byte < SPACE || byte > TILDE) isPrintableAscii = false;
  }
  if (levels > settings.topicLevelsMax) return false;
  if (!isPrintableAscii && !isMqttUtf8(bytes, start, end, 'refused')) return false;
  if (!isPrintableAscii && settings.portableMessages && hasNoncharacter(bytes, start, end)) return false;
  const first = bytes[start];
  const mayBeReserved = first === DOLLAR || first === UNDERSCORE || first === SLASH;
  return !mayBeReserved || !isReservedTopic(bytes.toString('utf8', start, end));
}
