// The ordered mapping rules. Only the first rule that matches an MQTT topic applies. Results are cached in routes.ts
// (publish), deliveries.ts (delivery) and here (reverse mapping); replacing the rules invalidates all three caches.

import { isDeepStrictEqual } from 'node:util';
import type { Partition } from '../port/index.ts';
import { ByteKeyedCache } from './byte-keyed-cache.ts';
import { kafkaTopicOf, NAME_BYTES_MAX } from './default-mapping.ts';
import { type EarlierRules, UNKNOWN_END } from './history.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import type { Captures } from './pattern.ts';
import { intersects, parsePattern } from './pattern.ts';
import type { EarlierMapping, KafkaTopicName, ReverseMapping, RulesEnd } from './reverse-mapping.ts';
import type { MappingRule } from './rule.ts';
import { type CompiledRule, compileRules } from './rule.ts';
import { unescapeTopicPart } from './topic-escape.ts';

/** Whether a record that was copied to another Kafka topic with its headers is delivered on its original MQTT topic. */
export type CopiedHeaders = 'follow' | 'ignore';

/** Where an MQTT topic is stored. */
export interface MappedTopic {
  readonly rule: CompiledRule | undefined;
  /** The overflow topic if there is no valid name. A `Route` also overflows if this topic cannot be created. */
  readonly kafkaTopic: string;
  /** Returns the record key for a publisher. */
  keyOf(clientId: string, user?: string): string;
}

interface CachedKey {
  readonly key: Buffer;
  readonly seed: number;
  /** Undefined if no rule maps the key. */
  readonly topic: Buffer | undefined;
}

/** Raise it when the same rules give a stored record another MQTT topic, so that caches on disk are rebuilt. */
const REVERSE_MAPPING_REVISION = 2;
const CACHE_SLOTS = 16_384;
const KEY_BYTES_MAX = 512;
const SLASH = 0x2f;

/** Everything that determines a record's MQTT topic. It survives JSON, for worker threads and other nodes. */
export interface MappingSettings {
  /** In priority order, and validated by conflicts.ts. */
  readonly rules: readonly MappingRule[];
  /** Newest first. */
  readonly history: readonly EarlierRules[];
  readonly copiedHeaders: CopiedHeaders;
  /** `mqtt.portable_messages`. */
  readonly portableMessages: boolean;
  readonly topicLevelsMax: number;
  readonly topicBytesMax: number;
  readonly clientEventsTopic: string | undefined;
  readonly receiptsTopic?: string | undefined;
}

const DEFAULT_SETTINGS: MappingSettings = {
  rules: [],
  history: [],
  copiedHeaders: 'follow',
  portableMessages: true,
  topicLevelsMax: 128,
  topicBytesMax: 65_535,
  clientEventsTopic: undefined,
  receiptsTopic: undefined,
};

export type PartitionId = Pick<Partition, 'topicId' | 'partition'>;

interface CompiledHistory extends Omit<EarlierRules, 'rules'> {
  readonly rules: readonly CompiledRule[];
}

function isInTree(mqttTopic: string, root: string | undefined): boolean {
  if (root === undefined || !mqttTopic.startsWith(root)) return false;
  return mqttTopic.length === root.length || mqttTopic.charCodeAt(root.length) === SLASH;
}

export class Mappings {
  #settings = DEFAULT_SETTINGS;
  #rules: readonly CompiledRule[] = [];
  #downlinks: readonly CompiledRule[] = [];
  #history: readonly CompiledHistory[] = [];
  #version = 0;
  readonly #listeners = new Set<() => void>();
  readonly #keyCache = new ByteKeyedCache<CachedKey>(CACHE_SLOTS, KEY_BYTES_MAX);
  #seed = 0;

  /** @throws TypeError if a rule cannot be parsed. */
  constructor(settings: Partial<MappingSettings> = {}) {
    this.configure(settings);
  }

  get settings(): MappingSettings {
    return this.#settings;
  }

  /** The settings without the earlier rules that affect no record's MQTT topic. Older rules mark where newer ones start. */
  get routing(): MappingSettings & { readonly revision?: number } {
    const first = this.#history.findIndex(({ rules }) => rules.some((rule) => rule.isReversible));
    const history = first < 0 ? [] : this.#settings.history.slice(first);
    const usesRules = history.length > 0 || this.#rules.some((rule) => rule.namesTopic);
    return { ...this.#settings, history, ...(usesRules && { revision: REVERSE_MAPPING_REVISION }) };
  }

  get rules(): readonly CompiledRule[] {
    return this.#rules;
  }

  get history(): readonly CompiledHistory[] {
    return this.#history;
  }

  get ignoresCopiedHeaders(): boolean {
    return this.#settings.copiedHeaders === 'ignore';
  }

  /** Incremented each time the settings change. */
  get version(): number {
    return this.#version;
  }

  /** Applies changed settings with immediate effect. If a rule cannot be parsed, throws and changes nothing. */
  configure(changes: Partial<MappingSettings>): void {
    const settings = { ...this.#settings, ...changes };
    if (isDeepStrictEqual(settings, this.#settings)) return;
    const history = settings.history.map((earlier) => ({ ...earlier, rules: compileRules(earlier.rules) }));
    this.#rules = compileRules(settings.rules);
    this.#downlinks = this.#rules.filter((rule) => rule.isDownlink);
    this.#history = history;
    this.#settings = settings;
    this.#version++;
    this.#keyCache.clear();
    for (const listener of this.#listeners) listener();
  }

  /** Returns a function that unsubscribes. */
  onReplaced(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Whether the MQTT topic is in a tree that carries only the hub's client events or receipts. */
  isClientEvent(mqttTopic: string): boolean {
    const { clientEventsTopic, receiptsTopic } = this.#settings;
    return isInTree(mqttTopic, clientEventsTopic) || isInTree(mqttTopic, receiptsTopic);
  }

  /** The rule that governs delivery. @param kafkaTopic holds the record, unless that was published over MQTT */
  findRule(mqttTopic: string, kafkaTopic?: string): CompiledRule | undefined {
    const downlink = kafkaTopic === undefined ? undefined : this.findDownlink(mqttTopic, kafkaTopic);
    return downlink ?? firstMatch(this.#rules, mqttTopic)?.rule;
  }

  findDownlink(mqttTopic: string, kafkaTopic: string): CompiledRule | undefined {
    return this.#downlinks.find((rule) => rule.assigns(mqttTopic, kafkaTopic));
  }

  /** Whether subscribers can receive any record on the MQTT topic. */
  mayDeliver(mqttTopic: string): boolean {
    return (
      this.findRule(mqttTopic)?.rule.direction !== 'in' ||
      firstMatch(this.#downlinks, mqttTopic) !== undefined
    );
  }

  /** @param mqttTopic a topic name that clients may publish to. */
  map(mqttTopic: string): MappedTopic {
    const ruleMatch = firstMatch(this.#rules, mqttTopic);
    if (ruleMatch === undefined) {
      const kafkaTopic = mqttTopic.startsWith('$') ? OVERFLOW_TOPIC : kafkaTopicOf(mqttTopic);
      return { rule: undefined, kafkaTopic, keyOf: () => mqttTopic };
    }
    const { rule, captures } = ruleMatch;
    const kafkaTopic = rule.kafkaTopicOf(mqttTopic, captures) ?? OVERFLOW_TOPIC;
    if (kafkaTopic === OVERFLOW_TOPIC) return { rule, kafkaTopic, keyOf: () => mqttTopic };
    return { rule, kafkaTopic, keyOf: (clientId, user) => rule.keyOf(mqttTopic, captures, clientId, user) };
  }

  /** Whether the mapping assigns the MQTT topic to the Kafka topic. Any name can overflow. */
  belongsTo(mqttTopic: string, kafkaTopic: string): boolean {
    return (
      kafkaTopic === OVERFLOW_TOPIC ||
      this.map(mqttTopic).kafkaTopic === kafkaTopic ||
      this.findDownlink(mqttTopic, kafkaTopic) !== undefined
    );
  }

  /** Reverse-maps a record key (bounds −1 for null) to its MQTT topic. Returns undefined if no rule applies. */
  reverseMapKey(
    reverse: ReverseMapping,
    bytes: Buffer,
    keyStart: number,
    keyEnd: number,
  ): Buffer | undefined {
    // Null keys use the odd seed, to distinguish them from empty keys.
    const seed = keyEnd < 0 ? reverse.seed + 1 : reverse.seed;
    const start = Math.max(keyStart, 0);
    const end = Math.max(keyEnd, 0);
    const cached = this.#keyCache.get(bytes, start, end, seed);
    if (cached !== undefined) return cached.topic;
    const key = Buffer.from(bytes.subarray(start, end));
    const topic = readTopic(reverse, keyEnd < 0 ? undefined : key);
    this.#keyCache.set({ key, seed, topic });
    return topic;
  }

  clearCachedKeys(): void {
    this.#keyCache.clear();
  }

  /** @param partition needed for stored records, to which earlier rules can apply */
  createTopicName(kafkaTopic: string, partition?: PartitionId): KafkaTopicName {
    return new MappedTopicName(kafkaTopic, partition, this);
  }

  /** The read limit for a Kafka topic, from the isolation level of the first rule that can map to it. */
  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark' {
    // The overflow topic is shared, so one rule must not lower its isolation level.
    if (kafkaTopic === OVERFLOW_TOPIC) return 'lastStable';
    const rule = this.#rules.find((candidate) => candidate.readKafkaTopic(kafkaTopic) !== undefined);
    return rule?.rule.isolation === 'read_uncommitted' ? 'highWatermark' : 'lastStable';
  }

  /** Returns false if the filter overlaps any rule that disables replay. */
  allowsReplay(filter: string): boolean {
    if (this.#rules.length === 0) return true;
    // Braces are ordinary characters in a subscription filter.
    const pattern = parsePattern(filter.replaceAll(/[{}]/g, '_'));
    if (typeof pattern === 'string') return true;
    return !this.#rules.some(
      ({ rule, pattern: rulePattern }) => !rule.replay && intersects(rulePattern, pattern),
    );
  }

  createReverseMapping(kafkaTopic: string, rules: readonly CompiledRule[]): ReverseMapping | undefined {
    if (kafkaTopic === OVERFLOW_TOPIC) return undefined;
    const candidates = rules.flatMap((rule): ReverseMapping['candidates'] => {
      const topicCaptures = rule.isReversible ? rule.readKafkaTopic(kafkaTopic) : undefined;
      return topicCaptures === undefined ? [] : [{ rule, topicCaptures }];
    });
    if (candidates.length === 0) return undefined;
    this.#seed += 2;
    return { seed: this.#seed, kafkaTopic, rules, candidates };
  }
}

function firstMatch(
  rules: readonly CompiledRule[],
  mqttTopic: string,
): { readonly rule: CompiledRule; readonly captures: Captures } | undefined {
  if (rules.length === 0) return undefined;
  const levels = mqttTopic.split('/');
  for (const rule of rules) {
    const captures = rule.captures(levels);
    if (captures !== undefined) return { rule, captures };
  }
  return undefined;
}

/**
 * Accepts a candidate only if it round-trips: the same rule must map it to the same Kafka topic. A rule that has to ignore
 * the key comes after those that can use it.
 */
function readTopic(
  { rules, candidates, kafkaTopic, isLegacy }: ReverseMapping,
  key: Buffer | undefined,
): Buffer | undefined {
  const text = key?.toString('utf8');
  let fallback: Buffer | undefined;
  for (const { rule, topicCaptures } of candidates) {
    const mqttTopic = rule.readMqttTopic(kafkaTopic, topicCaptures, text);
    if (mqttTopic === undefined || !rule.assigns(mqttTopic, kafkaTopic)) continue;
    if (!rule.isDownlink && firstMatch(rules, mqttTopic)?.rule !== rule) continue;
    if (topicCaptures.has('mqttTopic') || !rule.ignoresKey(text, mqttTopic)) return Buffer.from(mqttTopic);
    const isMinimal = rule.rule.escape === 'minimal';
    if (isLegacy && isMinimal) return Buffer.from(mqttTopic);
    // Producers address devices with such keys, which the default mapping reads.
    const isTopicKey = text!.includes('/') && kafkaTopicOf(text!) === kafkaTopic;
    if (!isLegacy && (isMinimal || !isTopicKey)) fallback ??= Buffer.from(mqttTopic);
  }
  return fallback;
}

/** Whether a rule can take the MQTT topic from the Kafka topic's name alone. */
function mayIgnoreKeys({ candidates, kafkaTopic }: ReverseMapping): boolean {
  return candidates.some(
    ({ rule, topicCaptures }) => rule.readMqttTopic(kafkaTopic, topicCaptures, undefined) !== undefined,
  );
}

/** A long-lived handle that refreshes its reverse mapping when the rules change. */
class MappedTopicName implements KafkaTopicName {
  readonly bytes: Buffer;
  readonly text: string;
  /** False if the default mapping produces this name only from an identical level. */
  readonly #isDerivedName: boolean;
  readonly #mappings: Mappings;
  readonly #partition: PartitionId | undefined;
  readonly #isLegacy: boolean;
  #legacy: KafkaTopicName | undefined;
  #replaced: { readonly rules: readonly CompiledRule[]; readonly name: KafkaTopicName } | undefined;
  #version = -1;
  #isDownlink = false;
  #earlierMappings: KafkaTopicName['earlierMappings'] = [];
  #reverseMapping: ReverseMapping | undefined;

  constructor(kafkaTopic: string, partition: PartitionId | undefined, mappings: Mappings, isLegacy = false) {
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

  onArrival(offset: number): KafkaTopicName {
    const id = this.#partition;
    const rules = this.#mappings.history.findLast(({ endOffsets }) => {
      const endOffset = (id && endOffsets[id.topicId]?.[id.partition]) ?? 0;
      return offset < endOffset && endOffset !== UNKNOWN_END;
    })?.rules;
    if (rules === undefined) return this;
    if (this.#replaced?.rules === rules) return this.#replaced.name;
    const name: KafkaTopicName = {
      text: this.text,
      bytes: this.bytes,
      isTopicKey: this.isTopicKey.bind(this),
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
    this.#version = mappings.version;
    this.#reverseMapping = this.#createReverse(mappings.rules);
    this.#isDownlink = mappings.rules.some(
      (rule) => rule.isDownlink && rule.readKafkaTopic(this.text) !== undefined,
    );
    const earlierMappings: EarlierMapping[] = [];
    let differs = false;
    let previousEnd: RulesEnd | undefined;
    for (const { rules, endOffsets, leaderEpochs, hasStart } of mappings.history.toReversed()) {
      const endOffset = (id && endOffsets[id.topicId]?.[id.partition]) ?? 0;
      if (endOffset === 0) continue;
      const lastEpoch = (id && leaderEpochs?.[id.topicId]?.[id.partition]) ?? Number.POSITIVE_INFINITY;
      const reverse = this.#createReverse(rules);
      if (reverse !== undefined) {
        const start = hasStart || !this.#isLegacy ? previousEnd : undefined;
        earlierMappings.unshift({ ...reverse, endOffset, lastEpoch, start });
        differs ||= (!hasStart && start !== undefined) || mayIgnoreKeys(reverse);
      }
      if (endOffset !== UNKNOWN_END) previousEnd = { endOffset, lastEpoch };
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

export const NO_MAPPINGS = new Mappings();
