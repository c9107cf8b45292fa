// Widens a filter by the levels that do not select a Kafka topic, so that the devices of a fleet share one scope.
import type { CompiledRule } from './rule.ts';
import { templateVariables } from './template.ts';

/** The result matches all that the filter matches, so it remains a safe substitute under any other rules. */
export function widenFilter(filter: string, rules: readonly CompiledRule[]): string {
  const levels = filter.split('/');
  const [first] = levels;
  const namingDepth = levels.findIndex((level) => level !== '');
  if (namingDepth < 0 || levels[namingDepth] === '#') return filter;
  const related = rules.filter((rule) => first === '+' || mayMatchFirstLevel(rule, first!));
  if (related.length === 0) return `${'/'.repeat(namingDepth)}${levels[namingDepth]}/#`;
  const isKept = (level: string, depth: number): boolean =>
    depth <= namingDepth || level === '#' || related.some((rule) => dependsOnLevel(rule, depth));
  return levels.map((level, depth) => (isKept(level, depth) ? level : '+')).join('/');
}

export function mayMatchFirstLevel({ pattern }: CompiledRule, text: string): boolean {
  const level = pattern.levels[0];
  return level?.kind !== 'literal' || level.text === text;
}

/** Whether the level decides if the rule applies, or which Kafka topic it names. */
function dependsOnLevel({ rule, pattern, topicTemplate }: CompiledRule, depth: number): boolean {
  const level = pattern.levels[depth];
  if (level?.kind === 'literal' || rule.preset !== undefined) return true;
  return templateVariables(topicTemplate ?? []).some((name) => name === 'mqttTopic' || name === level?.name);
}
