// A Kafka topic's name, with the present and earlier rules that give its records their MQTT topics.
import type { Partition, RecordCursor } from '../port/index.ts';
import { kafkaTopicOf, NAME_BYTES_MAX } from './default-mapping.ts';
import { type EarlierRules, UNKNOWN_END } from './history.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import {
  type EarlierMapping,
  type KafkaTopicName,
  precedes,
  type ReverseMapping,
  type RulesEnd,
} from './reverse-mapping.ts';
import { seekPublishedTopic } from './routing-headers.ts';
import type { CompiledRule } from './rule.ts';
import { unescapeTopicPart } from './topic-escape.ts';

const SLASH = 0x2f;

export type PartitionId = Pick<Partition, 'topicId' | 'partition'>;

export interface CompiledHistory extends Omit<EarlierRules, 'rules'> {
  readonly rules: readonly CompiledRule[];
}

/** The part of `Mappings` that a name reads. */
interface RuleSource {
  readonly version: number;
  readonly rules: readonly CompiledRule[];
  readonly history: readonly CompiledHistory[];
  belongsTo(mqttTopic: string, kafkaTopic: string): boolean;
  createReverseMapping(kafkaTopic: string, rules: readonly CompiledRule[]): ReverseMapping | undefined;
}

/** Whether a rule can take the MQTT topic from the Kafka topic's name alone. */
function mayIgnoreKeys({ candidates, kafkaTopic }: ReverseMapping): boolean {
  return candidates.some(
    ({ rule, topicCaptures }) => rule.readMqttTopic(kafkaTopic, topicCaptures, undefined) !== undefined,
  );
}

/** A long-lived handle that refreshes its reverse mapping when the rules change. */
export class MappedTopicName implements KafkaTopicName {
  readonly bytes: Buffer;
  readonly text: string;
  /** False if the default mapping produces this name only from an identical level. */
  readonly #isDerivedName: boolean;
  readonly #mappings: RuleSource;
  readonly #partition: PartitionId | undefined;
  readonly #isLegacy: boolean;
  #legacy: KafkaTopicName | undefined;
  #replaced: { readonly rules: readonly CompiledRule[]; readonly name: KafkaTopicName } | undefined;
  /** The replaced rules whose end is known, oldest first. */
  #knownEnds: (RulesEnd & { readonly rules: readonly CompiledRule[] })[] = [];
  #version = -1;
  #isDownlink = false;
  /** A rule may map MQTT topics under this name elsewhere, so a key can be a redirect, which the scopes must see. */
  #hasRuleUnderName = false;
  #earlierMappings: KafkaTopicName['earlierMappings'] = [];
  #reverseMapping: ReverseMapping | undefined;

  constructor(
    kafkaTopic: string,
    partition: PartitionId | undefined,
    mappings: RuleSource,
    isLegacy = false,
  ) {
    this.#isLegacy = isLegacy;
    this.bytes = Buffer.from(kafkaTopic);
    this.text = kafkaTopic;
    this.#isDerivedName = kafkaTopic === OVERFLOW_TOPIC || isEscapedName(kafkaTopic);
    this.#mappings = mappings;
    this.#partition = partition;
  }

  isTopicKey(bytes: Buffer, start: number, end: number): boolean {
    if (end <= start) return false;
    if (this.#startsWithName(bytes, start, end)) return true;
    // Ordinary Kafka keys are ruled out without being decoded.
    if (!this.#isDerivedName && bytes[start] !== SLASH) return false;
    return this.#mappings.belongsTo(bytes.toString('utf8', start, end), this.text);
  }

  isFirstLevelOf(record: RecordCursor): boolean {
    if (this.#isDerivedName || this.reverseMapping !== undefined) return false;
    if (this.#earlierMappings.length > 0 || this.#hasRuleUnderName) return false;
    const { bytes, keyStart, keyEnd } = record;
    if (record.attributeCount === 0)
      return record.headerCount === 0 && (keyEnd <= keyStart || bytes[keyStart] !== SLASH);
    const isNamed =
      seekPublishedTopic(record) && this.#startsWithName(bytes, record.itemStart, record.itemEnd);
    record.rewindAttributes();
    return isNamed;
  }

  #startsWithName(bytes: Buffer, start: number, end: number): boolean {
    const name = this.bytes;
    if (end - start <= name.length || bytes[start + name.length] !== SLASH) return false;
    for (let at = 0; at < name.length; at++) if (bytes[start + at] !== name[at]) return false;
    return true;
  }

  get reverseMapping(): ReverseMapping | undefined {
    if (this.#version !== this.#mappings.version) this.#refresh();
    return this.#reverseMapping;
  }

  get earlierMappings(): KafkaTopicName['earlierMappings'] {
    if (this.#version !== this.#mappings.version) this.#refresh();
    return this.#earlierMappings;
  }

  get legacy(): KafkaTopicName | undefined {
    if (this.#version !== this.#mappings.version) this.#refresh();
    return this.#legacy;
  }

  get isDownlink(): boolean {
    if (this.#version !== this.#mappings.version) this.#refresh();
    return this.#isDownlink;
  }

  onArrival(record: RecordCursor): KafkaTopicName {
    if (this.#version !== this.#mappings.version) this.#refresh();
    const rules = this.#knownEnds.find((end) => precedes(record, end))?.rules;
    if (rules === undefined) return this;
    if (this.#replaced?.rules === rules) return this.#replaced.name;
    const name: KafkaTopicName = {
      text: this.text,
      bytes: this.bytes,
      isTopicKey: this.isTopicKey.bind(this),
      isFirstLevelOf: () => false,
      reverseMapping: this.#createReverse(rules),
      earlierMappings: [],
      legacy: undefined,
      onArrival: this.onArrival.bind(this),
      isDownlink: this.isDownlink,
    };
    this.#replaced = { rules, name };
    return name;
  }

  #refresh(): void {
    const mappings = this.#mappings;
    const id = this.#partition;
    this.#hasRuleUnderName = mappings.rules.some(({ pattern }) => {
      const [first] = pattern.levels;
      return first?.kind !== 'literal' || first.text === this.text;
    });
    this.#version = mappings.version;
    this.#reverseMapping = this.#createReverse(mappings.rules);
    this.#isDownlink = mappings.rules.some(
      (rule) => rule.isDownlink && rule.readKafkaTopic(this.text) !== undefined,
    );
    const earlierMappings: EarlierMapping[] = [];
    let differs = false;
    this.#knownEnds = [];
    for (const { rules, endOffsets, leaderEpochs, hasStart } of mappings.history.toReversed()) {
      const endOffset = (id && endOffsets[id.topicId]?.[id.partition]) ?? 0;
      if (endOffset === 0) continue;
      const lastEpoch = (id && leaderEpochs?.[id.topicId]?.[id.partition]) ?? Number.POSITIVE_INFINITY;
      const reverse = this.#createReverse(rules);
      if (reverse !== undefined) {
        const start = hasStart || !this.#isLegacy ? this.#knownEnds.at(-1) : undefined;
        earlierMappings.unshift({ ...reverse, endOffset, lastEpoch, start });
        differs ||= (!hasStart && start !== undefined) || mayIgnoreKeys(reverse);
      }
      if (endOffset !== UNKNOWN_END) this.#knownEnds.push({ endOffset, lastEpoch, rules });
    }
    this.#earlierMappings = earlierMappings;
    differs ||= this.#reverseMapping !== undefined && mayIgnoreKeys(this.#reverseMapping);
    this.#legacy =
      differs && !this.#isLegacy ? new MappedTopicName(this.text, id, mappings, true) : undefined;
  }

  #createReverse(rules: readonly CompiledRule[]): ReverseMapping | undefined {
    const reverse = this.#mappings.createReverseMapping(this.text, rules);
    return reverse && { ...reverse, isLegacy: this.#isLegacy };
  }
}

/** Whether the name may result from escaping or truncating a topic level. */
function isEscapedName(kafkaTopic: string): boolean {
  if (kafkaTopic.length === NAME_BYTES_MAX) return true;
  const level = unescapeTopicPart(kafkaTopic) ?? kafkaTopic;
  return level !== kafkaTopic && kafkaTopicOf(level) === kafkaTopic;
}
