// The `match` pattern of a mapping rule: a topic filter (section 4.7) with named captures, such as
// `plant/{site}/+/telemetry/#`. Matching takes linear time.
import { isTopicFilter, levelEnd } from './topic-filter.ts';

export type PatternLevel =
  | { readonly kind: 'literal'; readonly text: string }
  /** `+`, or `{name}`: any one level. */
  | { readonly kind: 'any'; readonly name: string | undefined };

export interface Pattern {
  readonly levels: readonly PatternLevel[];
  /** The pattern ends in `#`, which matches zero or more levels. */
  readonly hasMultiLevelWildcard: boolean;
  readonly names: ReadonlySet<string>;
}

export type Captures = ReadonlyMap<string, string>;

export const CAPTURE_NAME = /^[A-Za-z][A-Za-z0-9_]*$/;
const RESERVED_NAMES: readonly string[] = ['mqttTopic', 'clientId'];

/** Returns the pattern, or an error message. */
export function parsePattern(filter: string): Pattern | string {
  const texts = filter.split('/');
  const names = new Set<string>();
  const levels: PatternLevel[] = [];
  for (const text of texts) {
    if (!/[{}]/.test(text)) {
      levels.push(text === '+' ? { kind: 'any', name: undefined } : { kind: 'literal', text });
      continue;
    }
    const name = /^\{(.*)\}$/.exec(text)?.[1];
    if (name === undefined || !CAPTURE_NAME.test(name)) {
      return `invalid capture "${text}": {name} must occupy a whole level and use only letters, digits and _`;
    }
    if (RESERVED_NAMES.includes(name)) return `{${name}} is reserved for templates`;
    if (names.has(name)) return `duplicate capture {${name}}`;
    names.add(name);
    levels.push({ kind: 'any', name });
  }
  const hasMultiLevelWildcard = texts.at(-1) === '#';
  if (hasMultiLevelWildcard) levels.pop();
  const pattern = { levels, hasMultiLevelWildcard, names };
  return isTopicFilter(filterOf(pattern))
    ? pattern
    : '+ and # must each occupy a whole level, and # must be last';
}

/** The topic filter that matches the same topics. */
export function filterOf({ levels, hasMultiLevelWildcard }: Pattern): string {
  const texts = levels.map((level) => (level.kind === 'any' ? '+' : level.text));
  return (hasMultiLevelWildcard ? [...texts, '#'] : texts).join('/');
}

/** Whether the pattern matches topics that start with `$`, which a leading wildcard does not [MQTT-4.7.2-1]. */
export function isDollarPattern({ levels: [first] }: Pattern): boolean {
  return first?.kind === 'literal' && first.text.startsWith('$');
}

/** Returns the captures, or undefined if the topic name does not match. A publish can need this, so it splits nothing. */
export function matchPattern(pattern: Pattern, topic: string): Captures | undefined {
  if (topic.startsWith('$') && !isDollarPattern(pattern)) return undefined;
  let start = 0;
  for (const level of pattern.levels) {
    if (start > topic.length) return undefined;
    const end = levelEnd(topic, start);
    if (
      level.kind === 'literal' &&
      (end - start !== level.text.length || !topic.startsWith(level.text, start))
    )
      return undefined;
    start = end + 1;
  }
  if (start <= topic.length && !pattern.hasMultiLevelWildcard) return undefined;
  return pattern.names.size === 0 ? NO_CAPTURES : capturesOf(pattern, topic);
}

function capturesOf({ levels }: Pattern, topic: string): Captures {
  const captures = new Map<string, string>();
  let start = 0;
  for (const level of levels) {
    const end = levelEnd(topic, start);
    if (level.kind === 'any' && level.name !== undefined) captures.set(level.name, topic.slice(start, end));
    start = end + 1;
  }
  return captures;
}

const NO_CAPTURES: Captures = new Map();

/** Rebuilds a topic name from captures. Returns undefined if they do not determine every level. */
export function topicOfCaptures(pattern: Pattern, captures: Captures): string | undefined {
  if (pattern.hasMultiLevelWildcard) return undefined;
  const texts: string[] = [];
  for (const level of pattern.levels) {
    const text = level.kind === 'literal' ? level.text : captures.get(level.name ?? '');
    if (text === undefined) return undefined;
    texts.push(text);
  }
  return texts.join('/');
}

/** Whether every topic that `inner` matches is one that `outer` matches. */
export function covers(outer: Pattern, inner: Pattern): boolean {
  if (isDollarPattern(outer) !== isDollarPattern(inner)) return false;
  if (inner.hasMultiLevelWildcard && !outer.hasMultiLevelWildcard) return false;
  if (inner.levels.length < outer.levels.length) return false;
  if (!outer.hasMultiLevelWildcard && inner.levels.length > outer.levels.length) return false;
  return outer.levels.every((level, depth) => {
    const other = inner.levels[depth]!;
    return level.kind === 'any' || (other.kind === 'literal' && other.text === level.text);
  });
}

/** Whether some topic matches both. */
export function intersects(left: Pattern, right: Pattern): boolean {
  if (isDollarPattern(left) !== isDollarPattern(right)) return false;
  if (!left.hasMultiLevelWildcard && right.levels.length > left.levels.length) return false;
  if (!right.hasMultiLevelWildcard && left.levels.length > right.levels.length) return false;
  const commonDepth = Math.min(left.levels.length, right.levels.length);
  for (let depth = 0; depth < commonDepth; depth++) {
    const leftLevel = left.levels[depth]!;
    const rightLevel = right.levels[depth]!;
    if (leftLevel.kind === 'literal' && rightLevel.kind === 'literal' && leftLevel.text !== rightLevel.text)
      return false;
  }
  return true;
}

/** Returns the pattern of the topics that match both, without captures. */
export function intersection(left: Pattern, right: Pattern): Pattern | undefined {
  if (!intersects(left, right)) return undefined;
  const [longer, shorter] = left.levels.length > right.levels.length ? [left, right] : [right, left];
  const levels = longer.levels.map((level, depth) =>
    level.kind === 'any' ? (shorter.levels[depth] ?? level) : level,
  );
  return {
    levels,
    hasMultiLevelWildcard: left.hasMultiLevelWildcard && right.hasMultiLevelWildcard,
    names: new Set(),
  };
}
