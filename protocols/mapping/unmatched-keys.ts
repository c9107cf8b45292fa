// Notes the records that fit no `out` rule of their Kafka topic. They are delivered on the topic's bare name, which
// the device that they were meant for does not subscribe to.
import type { Clock, TopicView, ValueHeader } from '../port/index.ts';
import type { Mappings } from './mappings.ts';
import { RecordTopic } from './record-topic.ts';
import type { KafkaTopicName } from './reverse-mapping.ts';
import { routingOf } from './routing-headers.ts';
import type { CompiledRule } from './rule.ts';
import { templateVariables } from './template.ts';

const KEY_BYTES_MAX = 128;

export interface UnmatchedKey {
  /** Truncated. */
  readonly key: string | undefined;
  readonly atMs: number;
  readonly rule: CompiledRule;
}

interface WatchedTopic {
  readonly name: KafkaTopicName;
  readonly rule: CompiledRule;
  last?: UnmatchedKey;
}

export class UnmatchedKeys {
  readonly #mappings: Mappings;
  readonly #clock: Clock;
  readonly #record: RecordTopic;
  /** Null for a topic without such a rule. */
  #topics = new WeakMap<TopicView, WatchedTopic | null>();

  constructor(mappings: Mappings, clock: Clock) {
    this.#mappings = mappings;
    this.#clock = clock;
    this.#record = new RecordTopic(mappings);
    mappings.onReplaced(() => {
      this.#topics = new WeakMap();
    });
  }

  watches(topic: TopicView): boolean {
    return this.#watched(topic) !== null;
  }

  /** Checks a record that is being written. */
  check(topic: TopicView, key: Buffer | null, headers: readonly ValueHeader[]): void {
    const watched = this.#watched(topic);
    if (watched === null) return;
    const header = headers.length === 0 ? undefined : routingOf(headers).topics.at(-1);
    if (this.#record.readUnstored(watched.name, key, header).by !== 'name') return;
    watched.last = {
      key: key?.toString('utf8', 0, KEY_BYTES_MAX),
      atMs: this.#clock.now(),
      rule: watched.rule,
    };
  }

  /** The last unmatched record that this node has written under the current rules. */
  last(topic: TopicView): UnmatchedKey | undefined {
    return this.#topics.get(topic)?.last;
  }

  #watched(topic: TopicView): WatchedTopic | null {
    let watched = this.#topics.get(topic);
    if (watched === undefined) {
      const rule = this.#mappings.rules.find((candidate) => expectsKeys(candidate, topic.name));
      watched = rule === undefined ? null : { rule, name: this.#mappings.createTopicName(topic.name) };
      this.#topics.set(topic, watched);
    }
    return watched;
  }
}

function expectsKeys(compiled: CompiledRule, kafkaTopic: string): boolean {
  if (compiled.rule.direction !== 'out') return false;
  if (compiled.namesTopic) return compiled.readKafkaTopic(kafkaTopic) !== undefined;
  return compiled.defaultTopic === kafkaTopic && !compiled.assigns(kafkaTopic, kafkaTopic);
}

/** Tells a producer how to address the MQTT topics of a rule. */
export function keyAdvice({ rule, pattern, topicTemplate, isReversible }: CompiledRule): string {
  const inTopic = templateVariables(topicTemplate ?? []);
  const template = [...pattern.names]
    .flatMap((name) => (inTopic.includes(name) ? [] : `{${name}}`))
    .join('/');
  const isNamed =
    !pattern.hasMultiLevelWildcard && pattern.levels.every((level) => level.kind === 'literal' || level.name);
  const suggested = isNamed && template !== '' ? template : '{mqttTopic}';
  return [
    ...(suggested === rule.key ? [] : [`set key = "${suggested}" on the rule`]),
    isReversible
      ? `use a key of the form "${rule.key.replace('{mqttTopic}', () => rule.match)}"`
      : 'send the header mqtt.topic',
  ].join(', or ');
}
