// Turns label matchers into the filters and fields to scan, and into a test of each series found.
import { RE2JS } from 're2js';
import { ALL_FIELDS, FIELD_LENGTH_MAX, parseField } from '../../series/fields.ts';
import { FILTERS_MAX } from '../series/schemas.ts';
import { badData, type Matcher, METRIC } from './promql.ts';

/** These bound the time of compiling a pattern, and of one match. A list of literal names needs neither. */
const PATTERN_LENGTH_MAX = 1024;
const PROGRAM_SIZE_MAX = 2000;
const MATCH_STEPS_MAX = 1_000_000;
const CACHED_MATCHES_MAX = 4096;
const CACHED_LENGTH_MAX = 256;

/** An escape, a character class or one character. */
const PATTERN_TOKEN = /\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]?|./gsu;
const LITERAL_TOKEN = /^(?:\\[^\w\u0080-\u{10ffff}]|[^\\.+*?()|[{^$])$/u;

/** The literal text with which one alternative of a pattern starts. */
interface Prefix {
  readonly text: string;
  /** Whether the alternative has nothing else. */
  readonly isWhole: boolean;
}

const ANY_TEXT: readonly Prefix[] = [{ text: '', isWhole: false }];

export class Selector {
  readonly filters: readonly string[];
  readonly fields: readonly string[];
  /** Whether the matchers of labels other than `topic` and `field` exclude every series. */
  readonly isEmpty: boolean;
  /** Set when a label was left out because matching it would take too long. */
  hasSkipped = false;
  readonly #topicTests: readonly ((value: string) => boolean)[];
  readonly #fieldTests: readonly ((value: string) => boolean)[];

  /** @throws AdminError invalid_request */
  constructor(matchers: readonly Matcher[]) {
    const of = (label: string): Matcher[] => matchers.filter((matcher) => matcher.label === label);
    this.#topicTests = of('topic').map((matcher) => this.#compile(matcher));
    this.#fieldTests = of('field').map((matcher) => this.#compile(matcher));
    this.isEmpty = matchers
      .filter(({ label }) => label !== 'topic' && label !== 'field')
      .some((matcher) => !this.#compile(matcher)(matcher.label === '__name__' ? METRIC : ''));
    const wildcard = of('topic').find(({ operator, value }) => operator === '=' && /[+#]/.test(value));
    if (wildcard !== undefined)
      throw badData(
        'MQTT wildcards are not supported in labels; write a pattern, such as topic=~"plant/[^/]+/temp"',
      );
    this.filters = filtersOf(narrowest(of('topic')));
    const fields = narrowest(of('field'));
    const areListed =
      fields.length <= FILTERS_MAX &&
      fields.every(
        ({ text, isWhole }) => isWhole && text.length <= FIELD_LENGTH_MAX && parseField(text) !== undefined,
      );
    this.fields = areListed ? [...new Set(fields.map(({ text }) => text))].sort() : [ALL_FIELDS];
  }

  get restrictsFields(): boolean {
    return this.#fieldTests.length > 0;
  }

  accepts(topic: string, field: string): boolean {
    return this.#topicTests.every((test) => test(topic)) && this.#fieldTests.every((test) => test(field));
  }

  #compile(matcher: Matcher): (value: string) => boolean {
    const isNegated = matcher.operator.startsWith('!');
    const prefixes = prefixesOf(matcher);
    if (prefixes.every(({ isWhole }) => isWhole)) {
      const names = new Set(prefixes.map(({ text }) => text));
      return (value) => names.has(value) !== isNegated;
    }
    const pattern = compilePattern(matcher);
    const results = new Map<string, boolean>();
    return (value) => {
      const isTooLong = value.length * pattern.programSize() > MATCH_STEPS_MAX;
      this.hasSkipped ||= isTooLong;
      const result = results.get(value) ?? (!isTooLong && pattern.matcher(value).matches() !== isNegated);
      if (results.size < CACHED_MATCHES_MAX && value.length <= CACHED_LENGTH_MAX) results.set(value, result);
      return result;
    };
  }
}

function compilePattern({ label, value }: Matcher): RE2JS {
  const tooComplex = (): Error => badData(`the pattern of label "${label}" is too long or too complex`);
  // Compiling expands counted repetitions, so they are limited beforehand. RE2 limits nested ones to 1,000 in total.
  const repetitions = [...value.matchAll(/\{(\d+)(?:,(\d+))?/g)].reduce(
    (sum, [, min, max]) => sum + Number(max ?? min),
    0,
  );
  if (value.length > PATTERN_LENGTH_MAX || value.length * repetitions > 32 * PROGRAM_SIZE_MAX)
    throw tooComplex();
  let pattern: RE2JS;
  try {
    pattern = RE2JS.compile(value, RE2JS.DOTALL);
  } catch (error) {
    throw badData(`the pattern of label "${label}" is invalid: ${(error as Error).message}`);
  }
  if (pattern.programSize() > PROGRAM_SIZE_MAX) throw tooComplex();
  return pattern;
}

/** Every value that the matchers accept starts with one of the result's texts. */
function narrowest(matchers: readonly Matcher[]): readonly Prefix[] {
  const candidates = matchers.filter(({ operator }) => !operator.startsWith('!')).map(prefixesOf);
  return candidates.find((prefixes) => prefixes.every(({ isWhole }) => isWhole)) ?? candidates[0] ?? ANY_TEXT;
}

function prefixesOf({ operator, value }: Matcher): readonly Prefix[] {
  if (!operator.endsWith('~')) return [{ text: value, isWhole: true }];
  // Flags and quoting change the meaning of what follows them.
  if (/\(\?[^:]|\\Q/.test(value)) return ANY_TEXT;
  // Grafana puts parentheses around the values of a variable.
  const tokens: string[] = value.match(PATTERN_TOKEN) ?? [];
  const isWrapped =
    tokens.lastIndexOf('(') === 0 && tokens.indexOf(')') === tokens.length - 1 && tokens[1] !== '?';
  const alternatives: string[][] = [[]];
  let depth = 0;
  for (const token of isWrapped ? tokens.slice(1, -1) : tokens) {
    depth += Number(token === '(') - Number(token === ')');
    if (token === '|' && depth === 0) alternatives.push([]);
    else alternatives.at(-1)!.push(token);
  }
  return alternatives.map((alternative) => {
    const end = alternative.findIndex((token) => !LITERAL_TOKEN.test(token));
    const isLastOptional = end > 0 && '*?{'.includes(alternative[end]!);
    const literals = end < 0 ? alternative : alternative.slice(0, end - Number(isLastOptional));
    return { text: literals.map((token) => token.replace(/^\\/, '')).join(''), isWhole: end < 0 };
  });
}

/** Widens the filters if there are too many. */
function filtersOf(prefixes: readonly Prefix[]): string[] {
  const subtree = (text: string): string =>
    `${text.slice(0, text.replace(/[+#].*/s, '').lastIndexOf('/') + 1)}#`;
  const isTopic = ({ text, isWhole }: Prefix): boolean => isWhole && text !== '' && !/[+#]/.test(text);
  const forms = [
    (prefix: Prefix) => (isTopic(prefix) ? prefix.text : subtree(prefix.text)),
    ({ text }: Prefix) => subtree(text.slice(0, text.indexOf('/') + 1)),
  ];
  const lists = forms.map((form) => [...new Set(prefixes.map(form))].sort());
  return lists.find((filters) => filters.length <= FILTERS_MAX) ?? ['#'];
}
