// Validates a list of mapping rules: finds invalid rules, unreachable rules and ambiguous reverse mappings.
import type { Pattern } from './pattern.ts';
import { covers } from './pattern.ts';
import type { MappingRule, RuleProblem } from './rule.ts';
import { CompiledRule, ruleProblems } from './rule.ts';
import type { Template } from './template.ts';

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
  const valid: { readonly index: number; readonly compiled: CompiledRule }[] = [];
  for (const [index, rule] of rules.entries()) {
    const problems = ruleProblems(rule);
    conflicts.push(...problems.map((problem) => ({ index, ...problem })));
    if (problems.length > 0) continue;
    const compiled = new CompiledRule(rule);
    const shadowing = valid.find((earlier) => covers(earlier.compiled.pattern, compiled.pattern));
    if (shadowing) conflicts.push({ index, ...unreachableRule(rule, label(shadowing.index)) });
    else conflicts.push(...ambiguitiesOf(compiled, valid, label).map((problem) => ({ index, ...problem })));
    valid.push({ index, compiled });
  }
  return conflicts;
}

function unreachableRule({ match }: MappingRule, shadowing: string): RuleProblem {
  return {
    key: 'match',
    message: `"${match}" is unreachable: ${shadowing} comes first and matches all of its topics`,
    hint: 'the first matching rule wins; put the narrower rule first',
  };
}

/** Reports earlier rules that can produce the same Kafka topic and key as this one. */
function ambiguitiesOf(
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

/** @param left the earlier rule. */
function areAmbiguous(left: CompiledRule, right: CompiledRule): boolean {
  // A wider rule after a narrower one is a fallback: the first match also wins in reverse mapping.
  if (covers(right.pattern, left.pattern)) return false;
  // If the Kafka topic or key contains the whole MQTT topic, both rules give the same result.
  if (encodesWholeTopic(left) && encodesWholeTopic(right)) return false;
  return overlaps(topicGlob(left), topicGlob(right)) && overlaps(keyGlob(left), keyGlob(right));
}

function encodesWholeTopic({ rule, keyTemplate }: CompiledRule): boolean {
  const [only, ...more] = keyTemplate;
  return (
    rule.preset === 'dotted' || (more.length === 0 && only?.kind === 'value' && only.name === 'mqttTopic')
  );
}

/** A glob for topic names or keys: a sequence of single characters and wildcards. */
type Glob = readonly string[];

/** Wildcards for one level and for any text. They cannot collide with a single character. */
const LEVEL = 'level';
const ANYTHING = 'anything';

function topicGlob({ pattern, topicTemplate, rule, defaultTopic }: CompiledRule): Glob {
  if (rule.preset === 'dotted') return globOf(pattern, '.');
  if (topicTemplate === undefined) return defaultTopic === undefined ? [ANYTHING] : [...defaultTopic];
  return templateGlob(topicTemplate, [ANYTHING]);
}

function keyGlob({ pattern, keyTemplate }: CompiledRule): Glob {
  return templateGlob(keyTemplate, globOf(pattern, '/'));
}

function templateGlob(template: Template, whole: Glob): Glob {
  return template.flatMap((part) => {
    if (part.kind === 'text') return [...part.text];
    if (part.name === 'mqttTopic') return whole;
    return part.name === 'clientId' ? [ANYTHING] : [LEVEL];
  });
}

function globOf({ levels, isOpen }: Pattern, separator: string): Glob {
  const glob = levels.flatMap((level, depth) => [
    ...(depth > 0 ? [separator] : []),
    ...(level.kind === 'literal' ? level.text : [LEVEL]),
  ]);
  return isOpen ? [...glob, ANYTHING] : glob;
}

/** Whether any string matches both globs, by dynamic programming over pairs of positions. */
function overlaps(left: Glob, right: Glob): boolean {
  let row = reachable(new Array<boolean>(right.length + 1).fill(false), undefined, right, true);
  for (const element of left) row = reachable(row, element, right, false);
  return row[right.length]!;
}

/** Computes the next row from `above` by consuming `element` of the left glob (undefined for the first row). */
function reachable(
  above: readonly boolean[],
  element: string | undefined,
  right: Glob,
  isStart: boolean,
): boolean[] {
  const row: boolean[] = [isStart || (isWildcard(element) && above[0]!)];
  for (let at = 0; at < right.length; at++) {
    const other = right[at]!;
    const bothMove = element !== undefined && !isWildcard(element) && canMatch(other, element) && above[at]!;
    const leftEnds = isWildcard(element) && above[at + 1]!;
    const leftGrows = isWildcard(element) && canMatch(element, other) && row[at]!;
    const rightEnds = isWildcard(other) && row[at]!;
    const rightGrows =
      element !== undefined && isWildcard(other) && canMatch(other, element) && above[at + 1]!;
    row.push(bothMove || leftEnds || leftGrows || rightEnds || rightGrows);
  }
  return row;
}

function isWildcard(element: string | undefined): boolean {
  return element === LEVEL || element === ANYTHING;
}

/** Whether two glob elements can match the same character. */
function canMatch(element: string | undefined, other: string): boolean {
  if (element === ANYTHING || element === other) return true;
  return element === LEVEL ? other !== '/' : other === ANYTHING || (other === LEVEL && element !== '/');
}
