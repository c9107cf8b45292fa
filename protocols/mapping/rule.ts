// Definition, validation and compilation of a single mapping rule.

import { isReservedTopic, kafkaTopicOf, truncateTopicName } from './default-mapping.ts';
import { MinimalNames } from './minimal-names.ts';
import { OVERFLOW_TOPIC } from './overflow-topic.ts';
import type { Captures, Pattern } from './pattern.ts';
import {
  covers,
  intersection,
  isDollarPattern,
  matchPattern,
  parsePattern,
  topicOfCaptures,
} from './pattern.ts';
import type { Template } from './template.ts';
import { fillTemplate, parseTemplate, readTemplate, templateVariables } from './template.ts';
import { dottedName, escapeTopicPart, topicOfDottedName, unescapeTopicPart } from './topic-escape.ts';

export interface MappingRule {
  /** A topic filter with optional `{name}` captures. */
  readonly match: string;
  /** `dotted` maps `a/b/c` to `a.b.c`. Mutually exclusive with `topic`. */
  readonly preset?: 'dotted';
  /** Kafka topic template. If absent, the default mapping applies. */
  readonly topic?: string;
  /** Keeps the legal characters of the values in a Kafka topic name. If absent, escaping is reversible. */
  readonly escape?: 'minimal';
  /** Record key template. */
  readonly key: string;
  /** QoS of records that were not published over MQTT. */
  readonly qos: 0 | 1 | 2;
  /** `ignore` clears the RETAIN flag of publishes. */
  readonly retain: 'store' | 'ignore';
  /** `in` accepts publishes but delivers nothing. `out` delivers but rejects publishes. */
  readonly direction: 'both' | 'in' | 'out';
  /** Whether records of open and aborted transactions are delivered. */
  readonly isolation: 'read_committed' | 'read_uncommitted';
  /** Whether subscribers may request a replay. */
  readonly replay: boolean;
  /** Location in the configuration, as `file:line`. */
  readonly declaredAt?: string;
}

export interface RuleProblem {
  readonly key: 'match' | 'preset' | 'topic' | 'key';
  readonly message: string;
  readonly hint?: string;
}

/** Variables available in every key template. A capture that is named `user` takes precedence. */
const BUILT_IN = { TOPIC: 'mqttTopic', CLIENT_ID: 'clientId', USER: 'user' } as const;

export class CompiledRule {
  readonly rule: MappingRule;
  readonly pattern: Pattern;
  /** Undefined for a preset or the default mapping. */
  readonly topicTemplate: Template | undefined;
  readonly keyTemplate: Template;
  /** Whether the key depends on the publisher, by its client ID or its user. */
  readonly keyUsesClientId: boolean;
  readonly keyUsesUser: boolean;
  /** Whether the rule sets the Kafka topic, instead of leaving it to the default mapping. */
  readonly namesTopic: boolean;
  /**
   * An `out` rule whose MQTT topics a preceding rule stores in another Kafka topic. It never applies to a publish, and
   * governs the delivery of the records in its own Kafka topics.
   */
  readonly isDownlink: boolean;
  readonly #minimalNames: MinimalNames | undefined;

  /** @param rule must have passed {@link ruleProblems}. */
  constructor(rule: MappingRule, preceding: readonly CompiledRule[]) {
    this.rule = rule;
    this.pattern = expectValid(parsePattern(rule.match));
    this.topicTemplate = rule.topic === undefined ? undefined : expectValid(parseTemplate(rule.topic));
    this.keyTemplate = expectValid(parseTemplate(rule.key));
    const keyVariables = templateVariables(this.keyTemplate);
    this.keyUsesUser = keyVariables.includes(BUILT_IN.USER) && !this.pattern.names.has(BUILT_IN.USER);
    this.keyUsesClientId = this.keyUsesUser || keyVariables.includes(BUILT_IN.CLIENT_ID);
    this.namesTopic = rule.topic !== undefined || rule.preset !== undefined;
    if (rule.escape === 'minimal' && this.namesTopic)
      this.#minimalNames = new MinimalNames(this.pattern, this.topicTemplate);
    const covering =
      rule.direction === 'out' ? preceding.filter(({ pattern }) => covers(pattern, this.pattern)) : [];
    this.isDownlink =
      rule.topic !== undefined &&
      covering.length > 0 &&
      covering[0]!.rule.direction !== 'out' &&
      covering.every((other) => other.rule.topic !== rule.topic);
  }

  /** Returns undefined if the rule does not match the topic. */
  captures(mqttTopic: string): Captures | undefined {
    return matchPattern(this.pattern, mqttTopic);
  }

  /** Returns undefined if the resulting name is invalid. */
  kafkaTopicOf(mqttTopic: string, captures: Captures): string | undefined {
    const name = this.#kafkaName(mqttTopic, captures);
    const isValid = name !== '' && name !== '.' && name !== '..' && !name.startsWith('__');
    return isValid ? truncateTopicName(name, mqttTopic) : undefined;
  }

  /** Returns the name under `escape = "minimal"`, if this rule gives the MQTT topic another one. */
  unescapedName(mqttTopic: string): string | undefined {
    const captures = this.namesTopic ? this.captures(mqttTopic) : undefined;
    if (captures === undefined) return undefined;
    const name = new MinimalNames(this.pattern, this.topicTemplate).nameOf(mqttTopic, captures);
    return name === this.#kafkaName(mqttTopic, captures) ? undefined : name;
  }

  /** Narrows {@link readKafkaTopic}, which extracts nothing from a minimally escaped name, to the topics of a filter. */
  mayName(name: string, filter: Pattern): boolean {
    if (this.#minimalNames === undefined) return true;
    const common = intersection(this.pattern, filter);
    return common !== undefined && this.#minimalNames.mayName(name, common);
  }

  #kafkaName(mqttTopic: string, captures: Captures): string {
    if (this.#minimalNames !== undefined) return this.#minimalNames.nameOf(mqttTopic, captures);
    if (this.rule.preset === 'dotted') return dottedName(mqttTopic);
    if (this.topicTemplate === undefined)
      return mqttTopic.startsWith('$') ? OVERFLOW_TOPIC : kafkaTopicOf(mqttTopic);
    return fillTemplate(this.topicTemplate, (name, next) => {
      const value = name === BUILT_IN.TOPIC ? mqttTopic : (captures.get(name) ?? '');
      return escapeTopicPart(value, leadingDelimiter(next));
    });
  }

  keyOf(mqttTopic: string, captures: Captures, clientId: string, user = ''): string {
    return fillTemplate(this.keyTemplate, (name) => {
      if (name === BUILT_IN.TOPIC) return mqttTopic;
      if (name === BUILT_IN.USER && this.keyUsesUser) return user;
      return name === BUILT_IN.CLIENT_ID ? clientId : (captures.get(name) ?? '');
    });
  }

  /** Extracts captures from a Kafka topic name. Returns undefined if this rule cannot produce the name. */
  readKafkaTopic(name: string): Captures | undefined {
    if (this.#minimalNames !== undefined) return this.mayName(name, this.pattern) ? NO_CAPTURES : undefined;
    if (this.rule.preset === 'dotted') {
      const topic = topicOfDottedName(name);
      return topic === undefined ? undefined : new Map([[BUILT_IN.TOPIC as string, topic]]);
    }
    if (this.topicTemplate === undefined) {
      const defaultTopic = this.defaultTopic;
      return defaultTopic === undefined || defaultTopic === name ? NO_CAPTURES : undefined;
    }
    const escaped = readTemplate(this.topicTemplate, name);
    if (escaped === undefined) return undefined;
    const captures = new Map<string, string>();
    for (const [capture, text] of escaped) {
      const value = unescapeTopicPart(text);
      if (value === undefined) return undefined;
      captures.set(capture, value);
    }
    return captures;
  }

  /** The Kafka topic under the default mapping, if the pattern's first non-empty level is a literal. */
  get defaultTopic(): string | undefined {
    if (isDollarPattern(this.pattern)) return OVERFLOW_TOPIC;
    const first = this.pattern.levels.find((level) => level.kind === 'any' || level.text !== '');
    return first?.kind === 'literal' ? kafkaTopicOf(first.text) : undefined;
  }

  /** Whether the rule matches the MQTT topic and gives it this Kafka topic. */
  assigns(mqttTopic: string, kafkaTopic: string): boolean {
    const captures = this.captures(mqttTopic);
    return captures !== undefined && this.kafkaTopicOf(mqttTopic, captures) === kafkaTopic;
  }

  /** Rebuilds the MQTT topic from the Kafka topic, its captures and the key. The caller must check that it round-trips. */
  readMqttTopic(kafkaTopic: string, topicCaptures: Captures, key: string | undefined): string | undefined {
    const keyCaptures = key === undefined ? undefined : readTemplate(this.keyTemplate, key);
    const keyTopic = keyCaptures?.get(BUILT_IN.TOPIC);
    if (keyTopic !== undefined && this.assigns(keyTopic, kafkaTopic)) return keyTopic;
    // Under the default mapping, the Kafka topic also holds the MQTT topics that this rule does not match.
    if (keyTopic !== undefined && !this.namesTopic) return undefined;
    const known = (keyTopic === undefined && keyCaptures) || NO_CAPTURES;
    const named = this.#minimalNames ? this.#minimalNames.read(kafkaTopic, known) : topicCaptures;
    if (named === undefined || named.has(BUILT_IN.TOPIC)) return named?.get(BUILT_IN.TOPIC);
    for (const [name, value] of known) if ((named.get(name) ?? value) !== value) return undefined;
    return topicOfCaptures(this.pattern, new Map([...named, ...known]));
  }

  /** Whether the key stands where the rule expects the MQTT topic, but is another text. */
  ignoresKey(key: string | undefined, mqttTopic: string): boolean {
    const keyTopic = key === undefined ? undefined : readTemplate(this.keyTemplate, key)?.get(BUILT_IN.TOPIC);
    return keyTopic !== undefined && keyTopic !== mqttTopic;
  }

  /** Whether the Kafka topic and key together determine the MQTT topic. */
  get isReversible(): boolean {
    if (this.rule.direction === 'in') return false;
    if (this.rule.preset === 'dotted') return true;
    const variables = new Set([
      ...templateVariables(this.topicTemplate ?? []),
      ...templateVariables(this.keyTemplate),
    ]);
    if (variables.has(BUILT_IN.TOPIC)) return true;
    const { pattern } = this;
    return (
      !pattern.hasMultiLevelWildcard &&
      pattern.levels.every((level) => level.kind === 'literal' || variables.has(level.name ?? ''))
    );
  }
}

const NO_CAPTURES: Captures = new Map();

/** @throws TypeError if a rule cannot be parsed. */
export function compileRules(rules: readonly MappingRule[]): CompiledRule[] {
  const compiled: CompiledRule[] = [];
  for (const rule of rules) compiled.push(new CompiledRule(rule, compiled));
  return compiled;
}

/** The fields that decide where a rule's records are stored and whether they are delivered. Queues store their hash. */
export function layoutOf({ rule }: CompiledRule): unknown[] {
  const fields = [rule.match, rule.preset, rule.topic, rule.key, rule.direction === 'in'];
  return rule.escape === undefined ? fields : [...fields, rule.escape];
}

function expectValid<T>(parsed: T | string): T {
  if (typeof parsed === 'string') throw new TypeError(`Invalid mapping rule: ${parsed}`);
  return parsed;
}

/**
 * Returns the delimiter after a variable: the next literal's first character. It is escaped in the variable's value.
 * Characters used in escape sequences cannot be delimiters; see {@link delimiterProblems}.
 */
function leadingDelimiter(next: string): string {
  return /^[.\-A-Zg-z]/.test(next) ? next.charAt(0) : '';
}

/** Validates a rule in isolation. */
export function ruleProblems(rule: MappingRule): RuleProblem[] {
  const pattern = parsePattern(rule.match);
  if (typeof pattern === 'string') return [{ key: 'match', message: pattern }];
  const first = pattern.levels[0];
  if (first?.kind === 'literal' && isReservedTopic(rule.match)) {
    return [{ key: 'match', message: `"${first.text}" is reserved`, hint: 'clients cannot publish to it' }];
  }
  return [...presetProblems(rule), ...topicProblems(rule, pattern), ...keyProblems(rule, pattern)];
}

function* presetProblems(rule: MappingRule): Generator<RuleProblem> {
  if (rule.preset === undefined || rule.topic === undefined) return;
  yield {
    key: 'topic',
    message: `cannot be combined with preset "${rule.preset}"`,
    hint: 'remove topic or preset',
  };
}

function* topicProblems(rule: MappingRule, pattern: Pattern): Generator<RuleProblem> {
  if (rule.topic === undefined) return;
  const template = parseTemplate(rule.topic);
  if (typeof template === 'string') {
    yield { key: 'topic', message: template };
    return;
  }
  yield* unknownNames('topic', template, pattern, [BUILT_IN.TOPIC]);
  const literals = template.flatMap((part) => (part.kind === 'text' ? [part.text] : [])).join('');
  const sample = fillTemplate(template, () => 'x');
  if (!/^[A-Za-z0-9._-]*$/.test(literals) || sample === '' || sample === '.' || sample === '..') {
    yield { key: 'topic', message: `"${rule.topic}" is not a valid topic name`, hint: 'A-Z a-z 0-9 . _ -' };
  } else if (literals.length > NAME_LENGTH_MAX) {
    yield { key: 'topic', message: `exceeds the topic name limit of ${NAME_LENGTH_MAX} characters` };
  } else if (sample.startsWith('__')) {
    yield {
      key: 'topic',
      message: 'names starting with __ are reserved',
      hint: 'choose another name',
    };
  }
  if (rule.direction !== 'in' && rule.escape !== 'minimal') yield* delimiterProblems(template);
}

const NAME_LENGTH_MAX = 249;

/** Reports variables that are not followed by a usable delimiter. The last variable needs none. */
function* delimiterProblems(template: Template): Generator<RuleProblem> {
  for (const [index, part] of template.entries()) {
    const next = template[index + 1];
    if (part.kind === 'text' || next === undefined) continue;
    const isLast = next.kind === 'text' && index + 2 === template.length;
    if (isLast || (next.kind === 'text' && leadingDelimiter(next.text) !== '')) continue;
    yield {
      key: 'topic',
      message: `{${part.name}} needs a delimiter for reverse mapping`,
      hint: 'add . or - after it, or set escape = "minimal" or direction = "in"',
    };
  }
}

function* keyProblems(rule: MappingRule, pattern: Pattern): Generator<RuleProblem> {
  const template = parseTemplate(rule.key);
  if (typeof template === 'string') yield { key: 'key', message: template };
  else yield* unknownNames('key', template, pattern, Object.values(BUILT_IN));
}

function* unknownNames(
  key: 'topic' | 'key',
  template: Template,
  pattern: Pattern,
  builtInNames: readonly string[],
): Generator<RuleProblem> {
  const availableNames = [...pattern.names, ...builtInNames];
  for (const name of templateVariables(template)) {
    if (availableNames.includes(name)) continue;
    const isPublisher = name === BUILT_IN.CLIENT_ID || name === BUILT_IN.USER;
    yield {
      key,
      message: isPublisher ? `{${name}} is allowed only in key` : `{${name}} is not captured by match`,
      hint: isPublisher
        ? 'an MQTT topic must map to the same Kafka topic for every publisher'
        : `available: ${availableNames.map((variable) => `{${variable}}`).join(', ')}`,
    };
  }
}
