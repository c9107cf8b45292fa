// Finds the `[[schema_binding]]` entries of a Kafka topic, and the entry that applies to one of its records.
import { Mappings } from '../../../protocols/mapping/mappings.ts';
import { OVERFLOW_TOPIC } from '../../../protocols/mapping/overflow-topic.ts';
import { mapsTo } from '../../../protocols/mapping/overlap.ts';
import { matchPattern, type Pattern } from '../../../protocols/mapping/pattern.ts';
import { filterPattern } from '../../../protocols/mapping/reach.ts';
import { RecordTopic } from '../../../protocols/mapping/record-topic.ts';
import type { KafkaTopicName } from '../../../protocols/mapping/reverse-mapping.ts';
import { routingOf } from '../../../protocols/mapping/routing-headers.ts';
import type { SchemaBinding, TopicBindings, ValueOrigin } from '../../../protocols/port/index.ts';
import type { SchemaBindingsConfig } from '../../config/schema-bindings.ts';

const CACHED_TOPICS_MAX = 16_384;
const CACHED_TOPIC_LENGTH_MAX = 256;

/** The bindings of one configuration, shared by all topics. */
class CompiledBindings {
  readonly mappings: Mappings;
  readonly entries: readonly { readonly binding: SchemaBinding; readonly pattern: Pattern }[];
  /** By MQTT topic; null if no binding matches. Cleared when full. */
  readonly #matches = new Map<string, SchemaBinding | null>();

  constructor({ bindings, mappings }: SchemaBindingsConfig) {
    // Topic configs are resolved before a reload applies its rules, and must not depend on one node's limits.
    this.mappings = new Mappings({
      rules: mappings,
      topicLevelsMax: Number.POSITIVE_INFINITY,
      portableMessages: false,
    });
    this.entries = bindings.map((binding) => ({ binding, pattern: filterPattern(binding.mqtt) }));
  }

  match(mqttTopic: string): SchemaBinding | undefined {
    const cached = this.#matches.get(mqttTopic);
    if (cached !== undefined) return cached ?? undefined;
    const binding = this.entries.find(
      ({ pattern }) => matchPattern(pattern, mqttTopic) !== undefined,
    )?.binding;
    if (this.#matches.size >= CACHED_TOPICS_MAX) this.#matches.clear();
    if (mqttTopic.length <= CACHED_TOPIC_LENGTH_MAX) this.#matches.set(mqttTopic, binding ?? null);
    return binding;
  }
}

class BoundTopic implements TopicBindings {
  readonly list: readonly SchemaBinding[];
  /** Public, so that a reload finds a change by comparing two topic configs. */
  readonly config: SchemaBindingsConfig;
  readonly #compiled: CompiledBindings;
  readonly #name: KafkaTopicName;

  constructor(
    name: string,
    list: readonly SchemaBinding[],
    config: SchemaBindingsConfig,
    all: CompiledBindings,
  ) {
    this.list = list;
    this.config = config;
    this.#compiled = all;
    this.#name = all.mappings.createTopicName(name);
  }

  select(origin: ValueOrigin): SchemaBinding | undefined {
    if (origin.mqttTopic !== undefined) return this.#compiled.match(origin.mqttTopic);
    const { mappings } = this.#compiled;
    const record = new RecordTopic(mappings);
    const { key } = origin;
    const { text, by } = record.readUnstored(this.#name, key, routingOf(origin.headers).topics.at(-1));
    if (by !== 'header') return this.#compiled.match(text);
    const byHeader = mappings.belongsTo(text, this.#name.text) ? this.#compiled.match(text) : undefined;
    // Delivery may ignore the header, and Kafka consumers go by the key, so a header cannot exempt a record.
    return byHeader ?? this.#compiled.match(record.readUnstored(this.#name, key).text);
  }
}

const compiled = new WeakMap<SchemaBindingsConfig, CompiledBindings>();

function compile(config: SchemaBindingsConfig): CompiledBindings {
  if (!compiled.has(config)) compiled.set(config, new CompiledBindings(config));
  return compiled.get(config)!;
}

export function bindingOfMqttTopic(
  mqttTopic: string,
  config: SchemaBindingsConfig | undefined,
): SchemaBinding | undefined {
  return config && compile(config).match(mqttTopic);
}

/** Returns undefined if no binding applies to the topic. Any message can overflow, so the overflow topic has them all. */
export function bindingsOf(
  name: string,
  config: SchemaBindingsConfig | undefined,
): TopicBindings | undefined {
  if (config === undefined) return undefined;
  const all = compile(config);
  const list = all.entries
    .filter(({ pattern }) => name === OVERFLOW_TOPIC || mapsTo(name, pattern, all.mappings.rules))
    .map(({ binding }) => binding);
  return list.length === 0 ? undefined : new BoundTopic(name, list, config, all);
}
