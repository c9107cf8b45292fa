// Finds the Kafka topics that can hold messages matching a filter. Delivery does not use it.
import { kafkaTopicOf, NAME_BYTES_MAX } from './default-mapping.ts';
import type { Pattern, PatternLevel } from './pattern.ts';
import { covers, intersects } from './pattern.ts';
import type { CompiledRule } from './rule.ts';
import { unescapeTopicPart } from './topic-escape.ts';

/** Returns the indexes of the rules that map matching messages to `kafkaTopic`; −1 stands for the default mapping. */
export function rulesReaching(
  filter: Pattern,
  kafkaTopic: string,
  rules: readonly CompiledRule[],
  deliveredOnly = true,
): readonly number[] {
  const ruleIndexes: number[] = [];
  for (const [index, rule] of rules.entries()) {
    if (deliveredOnly && rule.rule.direction === 'in') continue;
    const rulePattern = patternMappedTo(rule, kafkaTopic);
    if (rulePattern === undefined || !intersects(rulePattern, filter)) continue;
    if (!rule.mayName(kafkaTopic, filter)) continue;
    // Skip the rule if an earlier one shadows it for this filter.
    const narrower = covers(rulePattern, filter) ? filter : rulePattern;
    if (rule.isDownlink || !rules.slice(0, index).some((earlier) => covers(earlier.pattern, narrower)))
      ruleIndexes.push(index);
  }
  if (patternsWithoutRule(kafkaTopic).some((pattern) => reachesWithoutRule(pattern, filter, rules))) {
    ruleIndexes.push(-1);
  }
  return ruleIndexes;
}

/** Returns a cheap test that is false only for Kafka topics for which `rulesReaching` would find nothing. */
export function reachPrefilter(
  filter: Pattern,
  rules: readonly CompiledRule[],
): (kafkaTopic: string) => boolean {
  const [first] = filter.levels;
  if (first?.kind !== 'literal' || first.text === '') return () => true;
  const defaultTopic = kafkaTopicOf(first.text);
  const overlappingRules = rules.filter(({ pattern }) => intersects(pattern, filter));
  return (name) =>
    name === defaultTopic || overlappingRules.some((rule) => rule.readKafkaTopic(name) !== undefined);
}

/** Returns the Kafka topics that follow from a filter's literal levels, without visiting any. Some may not exist. */
export function namedTopicsOf(filter: string, rules: readonly CompiledRule[]): string[] {
  const names = [kafkaTopicOf(filter)];
  if (rules.length === 0) return names;
  const pattern = filterPattern(filter);
  for (const rule of rules) {
    if (!intersects(rule.pattern, pattern)) continue;
    const name = rule.kafkaTopicOf(filter, rule.captures(filter) ?? new Map());
    if (name !== undefined) names.push(name);
  }
  return names;
}

/** Returns at least the rules that can decide whether a record of `kafkaTopic` is delivered to the filter. */
export function rulesAffecting(
  filter: Pattern,
  kafkaTopic: string,
  rules: readonly CompiledRule[],
): readonly CompiledRule[] {
  // A truncated name does not show which rules produce it.
  if (kafkaTopic.length === NAME_BYTES_MAX) return rules;
  const storing = rules.filter((rule) => rule.readKafkaTopic(kafkaTopic) !== undefined);
  const patterns = [filter, ...storing.map(({ pattern }) => pattern)];
  return rules.filter(({ pattern }) => {
    const [first] = pattern.levels;
    const mayOverrideDefault =
      first?.kind !== 'literal' || first.text === '' || kafkaTopicOf(first.text) === kafkaTopic;
    return mayOverrideDefault || patterns.some((other) => intersects(pattern, other));
  });
}

/** Returns the pattern of MQTT topics that a rule maps to `kafkaTopic`, if any. */
export function patternMappedTo(rule: CompiledRule, kafkaTopic: string): Pattern | undefined {
  const captures = rule.readKafkaTopic(kafkaTopic);
  if (captures === undefined) return undefined;
  const mqttTopic = captures.get('mqttTopic');
  if (mqttTopic !== undefined) {
    const exact = exactPattern(mqttTopic);
    return intersects(exact, rule.pattern) ? exact : undefined;
  }
  const { pattern } = rule;
  const levels = pattern.levels.map((level): PatternLevel => {
    const text = level.kind === 'any' && level.name !== undefined ? captures.get(level.name) : undefined;
    return text === undefined ? level : { kind: 'literal', text };
  });
  return { ...pattern, levels };
}

function reachesWithoutRule(pattern: Pattern, filter: Pattern, rules: readonly CompiledRule[]): boolean {
  if (!intersects(pattern, filter)) return false;
  const narrower = covers(pattern, filter) ? filter : pattern;
  return !rules.some((rule) => covers(rule.pattern, narrower));
}

/**
 * Returns the patterns of the MQTT topics that the default mapping (first non-empty level) stores in `kafkaTopic`. The
 * pattern with one leading empty level stands for any number of them.
 */
function patternsWithoutRule(kafkaTopic: string): Pattern[] {
  const firstLevels = new Set([kafkaTopic, unescapeTopicPart(kafkaTopic) ?? kafkaTopic]);
  return [...firstLevels]
    .filter((level) => !level.includes('/') && kafkaTopicOf(level) === kafkaTopic)
    .flatMap((text) => {
      const level: PatternLevel = { kind: 'literal', text };
      const empty: PatternLevel = { kind: 'literal', text: '' };
      const afterEmptyLevel = openPattern([empty, level]);
      return text.startsWith('$') ? [afterEmptyLevel] : [openPattern([level]), afterEmptyLevel];
    });
}

function openPattern(levels: readonly PatternLevel[]): Pattern {
  return { levels, hasMultiLevelWildcard: true, names: NO_NAMES };
}

function exactPattern(topic: string): Pattern {
  const levels = topic.split('/').map((text): PatternLevel => ({ kind: 'literal', text }));
  return { levels, hasMultiLevelWildcard: false, names: NO_NAMES };
}

/** Converts a valid subscription filter to a pattern. Braces are ordinary characters. */
export function filterPattern(filter: string): Pattern {
  const texts = filter.split('/');
  const hasMultiLevelWildcard = texts.at(-1) === '#';
  if (hasMultiLevelWildcard) texts.pop();
  const levels = texts.map(
    (text): PatternLevel => (text === '+' ? { kind: 'any', name: undefined } : { kind: 'literal', text }),
  );
  return { levels, hasMultiLevelWildcard, names: NO_NAMES };
}

/** Whether every topic that `inner` matches is one that `outer` matches. */
export function coversFilter(outer: string, inner: string): boolean {
  return covers(filterPattern(outer), filterPattern(inner));
}

const NO_NAMES: ReadonlySet<string> = new Set();
