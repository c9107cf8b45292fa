// Implements the port's `Mapping`, and keeps the index of redirects for the writers.
import type {
  FilterMapping,
  Hub,
  Mapping,
  Partition,
  RecordCursor,
  RecordMapping,
  TopicSearch,
  TopicView,
  ValueHeader,
} from '../port/index.ts';
import type { Mappings } from './mappings.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import { intersects } from './pattern.ts';
import { filterPattern, rulesAffecting } from './reach.ts';
import { isPublishableTopic, RecordTopic } from './record-topic.ts';
import type { RedirectStore } from './redirect-writer.ts';
import { Redirects, type WritePosition } from './redirects.ts';
import type { KafkaTopicName } from './reverse-mapping.ts';
import { looksCopied, routingOf } from './routing-headers.ts';
import { Scopes } from './scopes.ts';
import { isShared, isTopicFilter, isValidSharedFilter, stripSharePrefix } from './topic-filter.ts';
import { searchTopics } from './topic-search.ts';
import { UnmatchedKeys } from './unmatched-keys.ts';

interface WrittenRecord {
  readonly key: Buffer | null;
  readonly headers: readonly ValueHeader[];
}

/** Which records of a Kafka topic may be redirects without a header: none, any, or those whose key has this prefix. */
type KeyRedirects = boolean | Buffer;

export class HubMapping implements Mapping {
  readonly mappings: Mappings;
  readonly redirects: Redirects;
  readonly unmatchedKeys: UnmatchedKeys;
  readonly scopes: Scopes;
  readonly #topics: Hub['topics'];
  readonly #record: RecordTopic;
  readonly #listeners = new Set<() => void>();
  /** By partition or topic. */
  readonly #names = new WeakMap<object, KafkaTopicName>();
  #keyRedirects = new WeakMap<TopicView, KeyRedirects>();

  constructor(host: Pick<Hub, 'topics' | 'clock' | 'log'>, mappings: Mappings, store: RedirectStore) {
    const notify = (): void => {
      for (const listener of this.#listeners) listener();
    };
    this.mappings = mappings;
    this.redirects = new Redirects(host, store, notify);
    this.scopes = new Scopes(host.topics, mappings, this.redirects);
    this.unmatchedKeys = new UnmatchedKeys(mappings, host.clock);
    this.#topics = host.topics;
    this.#record = new RecordTopic(mappings);
    mappings.onReplaced(() => {
      this.#keyRedirects = new WeakMap();
      notify();
    });
  }

  get routing(): string {
    const { routing } = this.mappings;
    return JSON.stringify({ ...routing, rules: routing.rules.map(({ declaredAt: _, ...rule }) => rule) });
  }

  /** Like {@link routing}, but without the rules if none of them has ever affected the topic. */
  routingFor({ topic, topicId }: Partition): string {
    const { rules, history, settings } = this.mappings;
    const isAffected =
      topic === OVERFLOW_TOPIC ||
      history.some(({ endOffsets }) => Object.hasOwn(endOffsets, topicId)) ||
      rulesAffecting(filterPattern(`${topic}/#`), topic, rules).length > 0;
    return isAffected ? this.routing : JSON.stringify({ ...settings, rules: [], history: [] });
  }

  topicOf(cursor: RecordCursor, kafkaTopic: string, partition?: number): RecordMapping {
    return this.#record.read(cursor, this.nameOf(kafkaTopic, partition)).describe(kafkaTopic);
  }

  topicsFor(filter: string, search: TopicSearch = {}): FilterMapping['topics'] {
    return searchTopics(this.#topics, this, isShared(filter) ? stripSharePrefix(filter) : filter, search);
  }

  redirectStarts(filter: string, withIgnoredCopies = false): Map<Partition, number> {
    const { redirects } = this;
    const pattern = filterPattern(filter);
    const withCopies = withIgnoredCopies || !this.mappings.ignoresCopiedHeaders;
    const starts = new Map<Partition, number>();
    for (const { topicId, partitions } of this.#topics.list()) {
      const hasCopies = withCopies && redirects.mayMatch(topicId, 'copy', pattern);
      if (!hasCopies && !redirects.mayMatch(topicId, 'record', pattern)) continue;
      for (const partition of partitions) {
        const offset = redirects.startOffset(partition);
        if (offset !== undefined) starts.set(partition, Math.max(offset, partition.logStartOffset));
      }
    }
    return starts;
  }

  illegalFilter(filter: string): string | undefined {
    const { topicBytesMax } = this.mappings.settings;
    if (!(isShared(filter) ? isValidSharedFilter(filter) : isTopicFilter(filter)))
      return '+ and # must each occupy a whole level, and # must be last';
    return Buffer.byteLength(filter) > topicBytesMax
      ? `exceeds the limit of ${topicBytesMax} bytes`
      : undefined;
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  nameOf(kafkaTopic: string, index?: number): KafkaTopicName {
    const topic = this.#topics.get(kafkaTopic);
    if (topic === undefined) return this.mappings.createTopicName(kafkaTopic);
    const partition = index === undefined ? undefined : topic.partitions[index];
    let name = this.#names.get(partition ?? topic);
    if (name === undefined) {
      name = this.mappings.createTopicName(kafkaTopic, partition);
      this.#names.set(partition ?? topic, name);
    }
    return name;
  }

  /** The MQTT topic that a record gets if it is written now. */
  topicOfUnstored(kafkaTopic: string, { key, headers }: WrittenRecord): string {
    const routing = routingOf(headers);
    return this.#record.readUnstored(
      this.nameOf(kafkaTopic),
      key,
      routing.topics.at(-1),
      looksCopied(routing),
    ).text;
  }

  /**
   * Adds a record that is about to be written to the index of redirects. If this returns a promise, which never rejects, the
   * append must wait for it.
   */
  indexRecord(
    topic: TopicView,
    partition: Partition,
    { key, headers }: WrittenRecord,
  ): Promise<void> | undefined {
    this.unmatchedKeys.check(topic, key, headers);
    const at = { partition, offset: partition.highWatermark };
    const byKey = this.indexKeys(topic, at, key);
    const byHeader = headers.length === 0 ? undefined : this.indexHeaders(topic, at, headers);
    return byKey?.then(() => byHeader) ?? byHeader;
  }

  /** The part of {@link indexRecord} for the headers of one record. */
  indexHeaders(
    { name }: TopicView,
    at: WritePosition,
    headers: readonly ValueHeader[],
  ): Promise<void> | undefined {
    const { mappings } = this;
    const routing = routingOf(headers);
    const header = routing.topics.at(-1);
    if (header === undefined || !isPublishableTopic(mappings, header, 0, header.length)) return undefined;
    const mqttTopic = header.toString();
    if (mappings.belongsTo(mqttTopic, name) || mappings.isClientEvent(mqttTopic)) return undefined;
    return this.redirects.addAt(at, looksCopied(routing) ? 'copy' : 'record', mqttTopic);
  }

  /** The part of {@link indexRecord} for keys. @param bytes a key, or encoded and uncompressed records */
  indexKeys(topic: TopicView, at: WritePosition, bytes: Buffer | null): Promise<void> | undefined {
    if (!this.mayRedirectByKey(topic, bytes)) return undefined;
    return this.redirects.addAt(at, 'record', topic.name === OVERFLOW_TOPIC ? '#' : topic.name);
  }

  /** Whether a key in the bytes, or the topic's name, may select an MQTT topic that a rule stores elsewhere. */
  mayRedirectByKey(topic: TopicView, bytes: Buffer | null): boolean {
    let redirects = this.#keyRedirects.get(topic);
    if (redirects === undefined) {
      redirects = this.#findKeyRedirects(topic.name);
      this.#keyRedirects.set(topic, redirects);
    }
    return typeof redirects === 'boolean' ? redirects : bytes?.includes(redirects) === true;
  }

  #findKeyRedirects(name: string): KeyRedirects {
    if (name === OVERFLOW_TOPIC) return true;
    const keyTopics = filterPattern(`${name}/#`);
    const isOverridden = this.mappings.rules.some(
      ({ namesTopic, rule, pattern }) => namesTopic && rule.topic !== name && intersects(pattern, keyTopics),
    );
    if (!isOverridden) return false;
    const withoutKey = this.#record.readUnstored(this.nameOf(name), null).text;
    return !this.mappings.belongsTo(withoutKey, name) || Buffer.from(`${name}/`);
  }
}

/** The implementation of `hub.mapping`, for the writers and for MQTT delivery. */
export function mappingOf({ mapping }: Pick<Hub, 'mapping'>): HubMapping {
  return mapping as HubMapping;
}
