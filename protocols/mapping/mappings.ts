// The ordered mapping rules. Only the first rule that matches an MQTT topic applies. Results are cached in routes.ts
// (publish), deliveries.ts (delivery) and here (reverse mapping); replacing the rules invalidates all three caches.

import { isDeepStrictEqual } from 'node:util';
import { ByteKeyedCache } from './byte-keyed-cache.ts';
import { kafkaTopicOf } from './default-mapping.ts';
import type { EarlierRules } from './history.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import type { Captures } from './pattern.ts';
import { intersects, parsePattern } from './pattern.ts';
import type { KafkaTopicName, ReverseMapping } from './reverse-mapping.ts';
import type { MappingRule } from './rule.ts';
import { type CompiledRule, compileRules } from './rule.ts';
import { type CompiledHistory, MappedTopicName, type PartitionId } from './topic-name.ts';

/** Whether a record that was copied to another Kafka topic with its headers is delivered on its original MQTT topic. */
export type CopiedHeaders = 'follow' | 'ignore';

/** Where an MQTT topic is stored. */
export class MappedTopic {
  readonly rule: CompiledRule | undefined;
  /** The overflow topic if there is no valid name. A `Route` also overflows if this topic cannot be created. */
  readonly kafkaTopic: string;
  readonly #mqttTopic: string;
  readonly #captures: Captures | undefined;

  constructor(mqttTopic: string, kafkaTopic: string, match?: RuleMatch) {
    this.rule = match?.rule;
    this.kafkaTopic = kafkaTopic;
    this.#mqttTopic = mqttTopic;
    this.#captures = match?.captures;
  }

  /** Returns the record key for a publisher. */
  keyOf(clientId: string, user?: string): string {
    if (this.rule === undefined || this.kafkaTopic === OVERFLOW_TOPIC) return this.#mqttTopic;
    return this.rule.keyOf(this.#mqttTopic, this.#captures!, clientId, user);
  }
}

interface RuleMatch {
  readonly rule: CompiledRule;
  readonly captures: Captures;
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
  copiedHeaders: 'ignore',
  portableMessages: true,
  topicLevelsMax: 128,
  topicBytesMax: 65_535,
  clientEventsTopic: undefined,
  receiptsTopic: undefined,
};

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
    return isInTree(mqttTopic, this.#settings.clientEventsTopic) || this.isReceipt(mqttTopic);
  }

  isReceipt(mqttTopic: string): boolean {
    return isInTree(mqttTopic, this.#settings.receiptsTopic);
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
    const match = firstMatch(this.#rules, mqttTopic);
    if (match === undefined)
      return new MappedTopic(mqttTopic, mqttTopic.startsWith('$') ? OVERFLOW_TOPIC : kafkaTopicOf(mqttTopic));
    const kafkaTopic = match.rule.kafkaTopicOf(mqttTopic, match.captures) ?? OVERFLOW_TOPIC;
    return new MappedTopic(mqttTopic, kafkaTopic, match);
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
    if (this.#keyCache.admits(bytes, start, end, seed)) this.#keyCache.set({ key, seed, topic });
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

function firstMatch(rules: readonly CompiledRule[], mqttTopic: string): RuleMatch | undefined {
  for (const rule of rules) {
    const captures = rule.captures(mqttTopic);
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

export const NO_MAPPINGS = new Mappings();
