// Relates MQTT filters to Kafka topics for access control. Unlike reach.ts, it includes messages that are stored but
// never delivered, and it reports an overlap whenever it cannot rule one out.

import { kafkaTopicOf } from './default-mapping.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import { covers, intersection, intersects, isDollarPattern, type Pattern } from './pattern.ts';
import { filterPattern, patternMappedTo } from './reach.ts';
import { type CompiledRule, ruleProblems } from './rule.ts';
import { isSystemTopic } from './topic-filter.ts';

/** A Kafka topic name of this length may have been truncated and hashed, so it cannot be mapped back. */
const TRUNCATED_NAME_LENGTH = 249;
/** Truncation leaves this much of a name unchanged. */
const PREFIX_LENGTH_MAX = 200;
/** Covers the only system topics that are stored. A bridge's name may span several levels. */
const BRIDGE_STATE_TOPICS = filterPattern('$SYS/broker/connection/+/+/#');

/** Whether a publish, or a record without an `mqtt.topic` header, can put a matching message in the Kafka topic. */
export function mayStore(kafkaTopic: string, filter: Pattern, rules: readonly CompiledRule[]): boolean {
  const [first] = filter.levels;
  // A record can take its MQTT topic from the Kafka topic's name, or from a key that starts with it.
  if (first?.kind !== 'literal' || first.text === kafkaTopic) return true;
  if (isSystemTopic(first.text) && !intersects(filter, BRIDGE_STATE_TOPICS)) return false;
  return kafkaTopic === OVERFLOW_TOPIC || mapsTo(kafkaTopic, filter, rules);
}

/** Whether the mapping can assign a message that matches the filter to the Kafka topic. */
export function mapsTo(kafkaTopic: string, filter: Pattern, rules: readonly CompiledRule[]): boolean {
  let isCovered = false;
  for (const rule of rules) {
    const commonPattern = isCovered && !rule.isDownlink ? undefined : intersection(rule.pattern, filter);
    if (commonPattern === undefined) continue;
    if (ruleMayStore(kafkaTopic, commonPattern, rule)) return true;
    if (covers(rule.pattern, filter)) isCovered = true;
  }
  return !isCovered && defaultMayStore(kafkaTopic, filter);
}

/** Lists the Kafka topics for a filter's messages, unless they overflow. Undefined if that depends on a wildcard. */
export function kafkaTopicsOf(filter: Pattern, rules: readonly CompiledRule[]): string[] | undefined {
  const [first] = filter.levels;
  if (first?.kind !== 'literal') return undefined;
  const rule = rules.find(({ pattern }) => intersects(pattern, filter));
  const topic = rule === undefined ? singleDefaultTopic(filter) : singleMappedTopic(filter, rule);
  if (topic === undefined) return undefined;
  const topics = new Set(rule === undefined ? [topic] : [topic, first.text]);
  for (const other of rules) {
    const commonPattern = other.isDownlink ? intersection(other.pattern, filter) : undefined;
    if (commonPattern === undefined) continue;
    const downlink = singleMappedTopic(commonPattern, other);
    if (downlink === undefined) return undefined;
    topics.add(downlink);
  }
  return [...topics];
}

/** Undefined unless the rule maps every topic that matches the filter to the same Kafka topic. */
function singleMappedTopic(filter: Pattern, rule: CompiledRule): string | undefined {
  if (!covers(rule.pattern, filter)) return undefined;
  // A name that depends on a wildcard changes when the wildcards are filled in differently.
  const topic = sampleMappedTopic(filter, rule, 'x');
  return topic === sampleMappedTopic(filter, rule, 'y') ? topic : undefined;
}

/** A prefix, which may be empty, of all the Kafka topics that the rules assign a filter's messages to. */
export function kafkaTopicPrefixOf(filter: Pattern, rules: readonly CompiledRule[]): string {
  const [rule, ...others] = rules.filter(({ pattern }) => intersects(pattern, filter));
  if (!rule?.namesTopic || !covers(rule.pattern, filter) || others.some(({ isDownlink }) => isDownlink))
    return '';
  const [first = '', ...names] = [
    sampleMappedTopic(filter, rule, 'x'),
    sampleMappedTopic(filter, rule, 'y'),
    sampleMappedTopic({ ...filter, hasMultiLevelWildcard: false }, rule, ''),
  ];
  let length = 0;
  while (length < PREFIX_LENGTH_MAX && names.every((name) => name?.[length] === first[length])) length++;
  return first.slice(0, length);
}

/** The Kafka topic of the match that has `filler` for each wildcard. */
function sampleMappedTopic(filter: Pattern, rule: CompiledRule, filler: string): string | undefined {
  const levels = filter.levels.map((level) => (level.kind === 'literal' ? level.text : filler));
  if (filter.hasMultiLevelWildcard) levels.push(filler);
  const topic = levels.join('/');
  const captures = rule.captures(topic);
  return captures && rule.kafkaTopicOf(topic, captures);
}

function ruleMayStore(kafkaTopic: string, filter: Pattern, compiled: CompiledRule): boolean {
  const { rule, topicTemplate } = compiled;
  if (rule.preset === undefined && topicTemplate === undefined) return defaultMayStore(kafkaTopic, filter);
  // Only inbound rules may have a template without delimiters between its variables.
  const isAmbiguous = rule.direction === 'in' && ruleProblems({ ...rule, direction: 'both' }).length > 0;
  if (isAmbiguous) {
    const start = topicTemplate?.[0];
    if (start?.kind !== 'text' || kafkaTopic.startsWith(start.text)) return true;
  }
  if (kafkaTopic.length === TRUNCATED_NAME_LENGTH) return true;
  const storedPattern = patternMappedTo(compiled, kafkaTopic);
  return (
    storedPattern !== undefined && intersects(storedPattern, filter) && compiled.mayName(kafkaTopic, filter)
  );
}

function defaultMayStore(kafkaTopic: string, filter: Pattern): boolean {
  return (singleDefaultTopic(filter) ?? kafkaTopic) === kafkaTopic;
}

/** The filter's Kafka topic under the default mapping; undefined if its first non-empty level is a wildcard. */
function singleDefaultTopic(filter: Pattern): string | undefined {
  if (isDollarPattern(filter)) return OVERFLOW_TOPIC;
  const { levels, hasMultiLevelWildcard } = filter;
  const first = levels.find((level) => level.kind === 'any' || level.text !== '');
  if (first === undefined) return hasMultiLevelWildcard ? undefined : kafkaTopicOf('/');
  return first.kind === 'literal' ? kafkaTopicOf(first.text) : undefined;
}
