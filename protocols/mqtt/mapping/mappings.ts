// The ordered mapping rules. Only the first rule that matches an MQTT topic applies. Results are cached in routes.ts
// (publish), deliveries.ts (delivery) and here (reverse mapping); replacing the rules invalidates all three caches.
import { ByteKeyedCache } from '../byte-keyed-cache.ts';
import { kafkaTopicOf } from '../records/record-mapping.ts';
import type { Captures } from './pattern.ts';
import { intersects, parsePattern } from './pattern.ts';
import type { KafkaTopicName, ReverseMapping } from './reverse-mapping.ts';
import type { MappingRule } from './rule.ts';
import { CompiledRule } from './rule.ts';

/** Where an MQTT topic is stored. */
export interface MappedTopic {
  readonly rule: CompiledRule | undefined;
  /** Undefined if the rule produces an invalid Kafka topic name. */
  readonly kafkaTopic: string | undefined;
  /** Returns the record key for a publisher. */
  keyOf(clientId: string): string;
}

interface CachedKey {
  readonly key: Buffer;
  readonly seed: number;
  /** Undefined if no rule maps the key. */
  readonly topic: Buffer | undefined;
}

const CACHE_SLOTS = 16_384;
const KEY_BYTES_MAX = 512;

export class Mappings {
  #rules: readonly CompiledRule[];
  #version = 0;
  readonly #listeners: (() => void)[] = [];
  readonly #keyCache = new ByteKeyedCache<CachedKey>(CACHE_SLOTS, KEY_BYTES_MAX);
  #seed = 0;

  /** @throws TypeError if a rule cannot be parsed. */
  constructor(rules: readonly MappingRule[] = []) {
    this.#rules = rules.map((rule) => new CompiledRule(rule));
  }

  get rules(): readonly CompiledRule[] {
    return this.#rules;
  }

  /** Incremented each time the rules are replaced. */
  get version(): number {
    return this.#version;
  }

  /** Replaces the rules with immediate effect. If a rule cannot be parsed, throws and changes nothing. */
  replace(rules: readonly MappingRule[]): void {
    this.#rules = rules.map((rule) => new CompiledRule(rule));
    this.#version++;
    this.#keyCache.clear();
    for (const listener of this.#listeners) listener();
  }

  onReplaced(listener: () => void): void {
    this.#listeners.push(listener);
  }

  findRule(mqttTopic: string): MappingRule | undefined {
    return this.#rules.length === 0 ? undefined : this.#find(mqttTopic)?.rule.rule;
  }

  /** @param mqttTopic a topic name that clients may publish to. */
  map(mqttTopic: string): MappedTopic {
    const ruleMatch = this.#rules.length === 0 ? undefined : this.#find(mqttTopic);
    if (ruleMatch === undefined) {
      return { rule: undefined, kafkaTopic: kafkaTopicOf(mqttTopic), keyOf: () => mqttTopic };
    }
    const { rule, captures } = ruleMatch;
    return {
      rule,
      kafkaTopic: rule.kafkaTopicOf(mqttTopic, captures),
      keyOf: (clientId) => rule.keyOf(mqttTopic, captures, clientId),
    };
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
    const topic = this.#readTopic(reverse, keyEnd < 0 ? undefined : key);
    this.#keyCache.set({ key, seed, topic });
    return topic;
  }

  createTopicName(kafkaTopic: string): KafkaTopicName {
    return new MappedTopicName(kafkaTopic, this);
  }

  /** The read limit for a Kafka topic, from the isolation level of the first rule that can map to it. */
  visibilityOf(kafkaTopic: string): 'lastStable' | 'highWatermark' {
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

  createReverseMapping(kafkaTopic: string): ReverseMapping | undefined {
    const candidates = this.#rules.flatMap((rule): ReverseMapping['candidates'] => {
      const topicCaptures = rule.isReversible ? rule.readKafkaTopic(kafkaTopic) : undefined;
      return topicCaptures === undefined ? [] : [{ rule, topicCaptures }];
    });
    if (candidates.length === 0) return undefined;
    this.#seed += 2;
    return { seed: this.#seed, kafkaTopic, candidates };
  }

  #find(mqttTopic: string): { readonly rule: CompiledRule; readonly captures: Captures } | undefined {
    const levels = mqttTopic.split('/');
    for (const rule of this.#rules) {
      const captures = rule.captures(levels);
      if (captures !== undefined) return { rule, captures };
    }
    return undefined;
  }

  /** Accepts a candidate only if it round-trips: the same rule must map it to the same Kafka topic. */
  #readTopic({ candidates, kafkaTopic }: ReverseMapping, key: Buffer | undefined): Buffer | undefined {
    const text = key?.toString('utf8');
    for (const { rule, topicCaptures } of candidates) {
      const mqttTopic = rule.readMqttTopic(topicCaptures, text);
      if (mqttTopic === undefined) continue;
      const mapped = this.map(mqttTopic);
      if (mapped.rule === rule && mapped.kafkaTopic === kafkaTopic) return Buffer.from(mqttTopic);
    }
    return undefined;
  }
}

/** A long-lived handle that refreshes its reverse mapping when the rules change. */
class MappedTopicName implements KafkaTopicName {
  readonly bytes: Buffer;
  readonly keyPrefix: Buffer;
  readonly #kafkaTopic: string;
  readonly #mappings: Mappings;
  #version: number;
  #reverseMapping: ReverseMapping | undefined;

  constructor(kafkaTopic: string, mappings: Mappings) {
    this.bytes = Buffer.from(kafkaTopic);
    this.keyPrefix = Buffer.from(`${kafkaTopic}/`);
    this.#kafkaTopic = kafkaTopic;
    this.#mappings = mappings;
    this.#version = mappings.version;
    this.#reverseMapping = mappings.createReverseMapping(kafkaTopic);
  }

  get reverseMapping(): ReverseMapping | undefined {
    if (this.#version !== this.#mappings.version) {
      this.#version = this.#mappings.version;
      this.#reverseMapping = this.#mappings.createReverseMapping(this.#kafkaTopic);
    }
    return this.#reverseMapping;
  }
}

export const NO_MAPPINGS = new Mappings();
