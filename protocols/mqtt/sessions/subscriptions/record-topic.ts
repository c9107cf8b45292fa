// Finds the subscribers of a record's MQTT topic.

import type { Mappings } from '../../../mapping/mappings.ts';
import { NO_MAPPINGS } from '../../../mapping/mappings.ts';
import { RecordTopic } from '../../../mapping/record-topic.ts';
import type { KafkaTopicName } from '../../../mapping/reverse-mapping.ts';
import { isTopicField } from '../../../mapping/routing-headers.ts';
import type { Scopes } from '../../../mapping/scopes.ts';
import type { PartitionId } from '../../../mapping/topic-name.ts';
import type { Logger, RecordCursor } from '../../../port/index.ts';
import type { Match, MatchCache } from './deliveries.ts';

export class RecordTopics<Subscriber> {
  readonly #matches: MatchCache<Subscriber>;
  readonly #mappings: Mappings;
  readonly #log: Logger | undefined;
  readonly #scopes: Scopes | undefined;
  readonly #record: RecordTopic;
  /** Variants of cached matches for copied records, which are never retained. */
  readonly #copyMatches = new WeakMap<Match<Subscriber>, Match<Subscriber>>();
  #hasReportedCopy = false;

  constructor(
    matches: MatchCache<Subscriber>,
    mappings: Mappings = NO_MAPPINGS,
    log?: Logger,
    scopes?: Scopes,
  ) {
    this.#scopes = scopes;
    this.#log = log;
    this.#matches = matches;
    this.#record = new RecordTopic(mappings);
    this.#mappings = mappings;
  }

  nameOf(kafkaTopic: string, partition?: PartitionId): KafkaTopicName {
    return this.#mappings.createTopicName(kafkaTopic, partition);
  }

  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark' {
    return this.#mappings.visibilityOf(kafkaTopic);
  }

  /** @param isLone see {@link MatchCache.find} */
  match(cursor: RecordCursor, name: KafkaTopicName, isLone = false): Match<Subscriber> {
    const record = this.#record.read(cursor, name);
    const { bytes, start, end, copy } = record;
    if (record.by === 'publish')
      return this.#observe(this.matchValidTopic(bytes, start, end, 0, isLone), name);
    const downlink = name.isDownlink ? this.#mappings.findDownlink(record.text, name.text) : undefined;
    const match = this.matchValidTopic(
      bytes,
      start,
      end,
      downlink && this.#mappings.rules.indexOf(downlink),
      isLone,
    );
    if (record.isImitation(match.topic))
      return { ...match, delivers: false, deliveries: [], deferred: undefined };
    this.#observe(match, name);
    if (copy === 'followed' && !this.#hasReportedCopy) this.#reportCopy(name.text, match.topic);
    return copy === 'ignored' ? this.#withoutRetain(match) : match;
  }

  isCurrent(match: Match<Subscriber>): boolean {
    return this.#matches.isCurrent(match);
  }

  /** Whether {@link match} has just found the topic among the record's attributes. */
  matchedByAttribute(cursor: RecordCursor): boolean {
    const { nameStart, attributesStart, attributesEnd } = cursor;
    return nameStart > attributesStart && nameStart < attributesEnd && isTopicField(cursor);
  }

  #observe(match: Match<Subscriber>, name: KafkaTopicName): Match<Subscriber> {
    const { text } = name;
    if (match.observedIn === text || match.observedIn === name) return match;
    const kind = this.#record.copy === 'followed' ? 'copy' : 'record';
    // A re-created topic has the same text, but has lost its redirects.
    match.observedIn = this.#scopes?.observe(text, match.topic, kind) === false ? name : text;
    return match;
  }

  #reportCopy(topic: string, mqttTopic: string): void {
    this.#hasReportedCopy = true;
    this.#log?.warn('mqtt-copied-headers-followed', {
      topic,
      mqttTopic,
      hint: 'set mqtt.copied_headers = "ignore" unless copies should reach the original subscribers',
    });
  }

  #withoutRetain(match: Match<Subscriber>): Match<Subscriber> {
    const copyMatch = this.#copyMatches.get(match) ?? { ...match, ignoresRetain: true };
    this.#copyMatches.set(match, copyMatch);
    return copyMatch;
  }

  /** @param downlink see {@link Match.seed} */
  matchValidTopic(
    bytes: Buffer,
    start: number,
    end: number,
    downlink = 0,
    isLone = false,
  ): Match<Subscriber> {
    return (
      this.#matches.getCached(bytes, start, end, downlink) ??
      this.#matches.find(bytes, start, end, downlink, isLone)
    );
  }
}
