// Validates a list of mapping rules: finds invalid rules, unreachable rules and ambiguous reverse mappings.
import type { Pattern } from './pattern.ts';
import { covers } from './pattern.ts';
import type { MappingRule, RuleProblem } from './rule.ts';
import { CompiledRule, compileRules, ruleProblems } from './rule.ts';
import type { Template } from './template.ts';
import { keyAdvice } from './unmatched-keys.ts';

interface MappingConflict extends RuleProblem {
  /** The rule's index in the list. */
  readonly index: number;
}

/** @param label names a rule by its index, for messages. */
export function mappingConflicts(
  rules: readonly MappingRule[],
  label: (index: number) => string,
): MappingConflict[] {
  const conflicts: MappingConflict[] = [];
  const validRules: { readonly index: number; readonly compiled: CompiledRule }[] = [];
  for (const [index, rule] of rules.entries()) {
    const problems = ruleProblems(rule);
    conflicts.push(...problems.map((problem) => ({ index, ...problem })));
    if (problems.length > 0) continue;
    const compiled = new CompiledRule(
      rule,
      validRules.map((earlier) => earlier.compiled),
    );
    const shadowingRule = validRules.find((earlier) => covers(earlier.compiled.pattern, compiled.pattern));
    if (shadowingRule && !compiled.isDownlink)
      conflicts.push({ index, ...unreachableRule(rule, label(shadowingRule.index)) });
    else
      conflicts.push(
        ...findAmbiguities(compiled, validRules, label).map((problem) => ({ index, ...problem })),
      );
    validRules.push({ index, compiled });
  }
  return conflicts;
}

/** Finds valid rules that probably do not do what their author meant. */
export function* doubtfulRules(rules: readonly MappingRule[]): Generator<MappingConflict> {
  for (const [index, compiled] of compileRules(rules).entries()) {
    const { rule, isReversible, namesTopic, defaultTopic } = compiled;
    if (rule.match.includes('*'))
      yield {
        index,
        key: 'match',
        message: `* is not a wildcard in MQTT, so "${rule.match}" matches only topics that contain it`,
        hint: 'use + or {name} for one level, or # for all remaining levels',
      };
    if (rule.direction === 'out' && !isReversible && namesTopic && rule.topic !== defaultTopic)
      yield {
        index,
        key: 'key',
        message: `"${rule.key}" does not give every level of "${rule.match}", so no record key reaches those MQTT topics`,
        hint: keyAdvice(compiled),
      };
  }
}

function unreachableRule({ match }: MappingRule, shadowingRule: string): RuleProblem {
  return {
    key: 'match',
    message: `"${match}" is unreachable: ${shadowingRule} comes first and matches all of its topics`,
    hint: 'the first matching rule wins; put the narrower rule first',
  };
}

/** Reports earlier rules that can produce the same Kafka topic and key as this one. */
function findAmbiguities(
  compiled: CompiledRule,
  earlier: readonly { readonly index: number; readonly compiled: CompiledRule }[],
  label: (index: number) => string,
): RuleProblem[] {
  if (!compiled.isReversible) return [];
  return earlier
    .filter((other) => other.compiled.isReversible && areAmbiguous(other.compiled, compiled))
    .map((other) => ({
      key: compiled.topicTemplate === undefined ? ('match' as const) : ('topic' as const),
      message: `ambiguous reverse mapping: this rule and ${label(other.index)} can produce the same Kafka topic and key`,
      hint: 'use a distinct topic or key, or set direction = "in" on one of the rules',
    }));
}

/** Whether a Kafka topic and key could map back to different MQTT topics. `left` is the earlier rule. */
function areAmbiguous(left: CompiledRule, right: CompiledRule): boolean {
  // A wider rule after a narrower one is a fallback: the first match also wins in reverse mapping.
  if (covers(right.pattern, left.pattern)) return false;
  // If the Kafka topic or key contains the whole MQTT topic, both rules give the same result.
  if (encodesWholeTopic(left) && encodesWholeTopic(right)) return false;
  return overlaps(topicGlob(left), topicGlob(right)) && overlaps(keyGlob(left), keyGlob(right));
}

function encodesWholeTopic({ rule, keyTemplate }: CompiledRule): boolean {
  const [firstPart, ...otherParts] = keyTemplate;
  return (
    rule.preset === 'dotted' ||
    (otherParts.length === 0 && firstPart?.kind === 'value' && firstPart.name === 'mqttTopic')
  );
}

/** A glob for topic names or keys: a sequence of single characters and wildcards. */
type Glob = readonly string[];

/** Glob wildcards for one topic level and for any text. All other glob elements are single characters. */
const ANY_LEVEL = 'level';
const ANY_TEXT = 'anything';

function topicGlob({ pattern, topicTemplate, rule, defaultTopic }: CompiledRule): Glob {
  if (rule.preset === 'dotted') return patternGlob(pattern, '.');
  if (topicTemplate === undefined) return defaultTopic === undefined ? [ANY_TEXT] : [...defaultTopic];
  return templateGlob(topicTemplate, pattern, [ANY_TEXT]);
}

function keyGlob({ pattern, keyTemplate }: CompiledRule): Glob {
  return templateGlob(keyTemplate, pattern, patternGlob(pattern, '/'));
}

function templateGlob(template: Template, { names }: Pattern, mqttTopicGlob: Glob): Glob {
  return template.flatMap((part) => {
    if (part.kind === 'text') return [...part.text];
    if (part.name === 'mqttTopic') return mqttTopicGlob;
    return names.has(part.name) ? [ANY_LEVEL] : [ANY_TEXT];
  });
}

function patternGlob({ levels, hasMultiLevelWildcard }: Pattern, separator: string): Glob {
  const glob = levels.flatMap((level, depth) => [
    ...(depth > 0 ? [separator] : []),
    ...(level.kind === 'literal' ? level.text : [ANY_LEVEL]),
  ]);
  return hasMultiLevelWildcard ? [...glob, ANY_TEXT] : glob;
}

/** Whether any string matches both globs, by dynamic programming over pairs of positions. */
function overlaps(left: Glob, right: Glob): boolean {
  let row = nextOverlapRow(new Array<boolean>(right.length + 1).fill(false), undefined, right, true);
  for (const element of left) row = nextOverlapRow(row, element, right, false);
  return row[right.length]!;
}

/** Computes the next row from `previousRow` by consuming `element` of the left glob (undefined for the first row). */
function nextOverlapRow(
  previousRow: readonly boolean[],
  element: string | undefined,
  right: Glob,
  isStart: boolean,
): boolean[] {
  const row: boolean[] = [isStart || (isWildcard(element) && previousRow[0]!)];
  for (let at = 0; at < right.length; at++) {
    const other = right[at]!;
    const bothMove =
      element !== undefined && !isWildcard(element) && canMatch(other, element) && previousRow[at]!;
    const leftEnds = isWildcard(element) && previousRow[at + 1]!;
    const leftGrows = isWildcard(element) && canMatch(element, other) && row[at]!;
    const rightEnds = isWildcard(other) && row[at]!;
    const rightGrows =
      element !== undefined && isWildcard(other) && canMatch(other, element) && previousRow[at + 1]!;
    row.push(bothMove || leftEnds || leftGrows || rightEnds || rightGrows);
  }
  return row;
}

function isWildcard(element: string | undefined): boolean {
  return element === ANY_LEVEL || element === ANY_TEXT;
}

/** Whether two glob elements can match the same character. */
function canMatch(element: string | undefined, other: string): boolean {
  if (element === ANY_TEXT || element === other) return true;
  return element === ANY_LEVEL
    ? other !== '/'
    : other === ANY_TEXT || (other === ANY_LEVEL && element !== '/');
}
