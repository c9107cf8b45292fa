// Parses the supported subset of PromQL, and refuses the rest by name.
import type { AdminError } from '../http/errors.ts';
import { badData } from './errors.ts';
import { COMPARISON, OPERATORS, POWER, UNLESS } from './operators.ts';

export const METRIC = 'mqtt_value';
export const AGE_METRIC = 'mqtt_age_seconds';
export const SELECTORS_MAX = 8;
const MATCHERS_MAX = 16;
/** Bounds the depth of recursion, and the work per sample. */
const TERMS_MAX = 64;
const AGGREGATES = ['sum', 'avg', 'min', 'max', 'count'] as const;
const FUNCTIONS = [
  'rate',
  'increase',
  'avg_over_time',
  'min_over_time',
  'max_over_time',
  'sum_over_time',
  'count_over_time',
  'last_over_time',
] as const;

export type Aggregate = (typeof AGGREGATES)[number];
export type WindowFunction = (typeof FUNCTIONS)[number];

export interface Matcher {
  readonly label: string;
  readonly operator: '=' | '!=' | '=~' | '!~';
  readonly value: string;
}

/** `on (labels)` or `ignoring (labels)`. */
export interface Matching {
  readonly isOn: boolean;
  readonly labels: readonly string[];
}

export type Expression =
  | { readonly kind: 'scalar'; readonly value: number }
  | { readonly kind: 'selector'; readonly matchers: readonly Matcher[] }
  | {
      readonly kind: 'window';
      readonly matchers: readonly Matcher[];
      readonly name: WindowFunction;
      readonly rangeMs: number;
    }
  | {
      readonly kind: 'aggregate';
      readonly name: Aggregate;
      readonly by: readonly string[];
      readonly operand: Expression;
    }
  | {
      readonly kind: 'map';
      readonly operand: Expression;
      readonly keepsName: boolean;
      /** Returns undefined to drop the sample. */
      readonly apply: (value: number) => number | undefined;
    }
  | {
      readonly kind: 'binary';
      readonly symbol: string;
      readonly left: Expression;
      readonly right: Expression;
      readonly matching: Matching;
      readonly keepsName: boolean;
      /** Returns undefined to drop the sample. */
      readonly apply: (left: number, right: number) => number | undefined;
    }
  | { readonly kind: 'unless'; readonly left: Expression; readonly right: Expression };

const SUPPORTED = `use ${METRIC}{topic="…",field="…"} with ${[...FUNCTIONS, ...AGGREGATES].join(', ')}, by, unless, arithmetic, comparisons, on and ignoring`;
const TOKEN =
  /#.*|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`[^`]*`|[a-z_][\w:]*|\.?\d[\d.]*(?:e[+-]\d)?[\w.]*|[=!]~|[=!<>]=|\S/giu;
const TOKENS_MAX = 2048;
const NAME = /^[a-z_]/i;
const STRING = /^["'`]./s;
const NUMBER = /^(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?|0x[\da-f]+|inf|nan)$/;
const UNITS_MS: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 7 * 86_400_000,
  y: 365 * 86_400_000,
};
const ESCAPES: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  '\\': '\\',
  '"': '"',
  "'": "'",
};

/** @throws AdminError invalid_request, which names what is not supported */
export function parseExpression(text: string): Expression {
  const tokens = new Tokens(text);
  const expression = parseBinary(tokens, UNLESS);
  tokens.expect('');
  return expression;
}

/** Ages come from an index that slows writes once it is in use, so only their exact name selects them. */
export function metricOf(matchers: readonly Matcher[]): typeof METRIC | typeof AGE_METRIC {
  const isAge = ({ label, operator, value }: Matcher) =>
    label === '__name__' && operator === '=' && value === AGE_METRIC;
  return matchers.some(isAge) ? AGE_METRIC : METRIC;
}

/** Parses `1h30m`, or seconds, to whole milliseconds. Undefined unless the result is positive. */
export function parsePrometheusDuration(text: string): number | undefined {
  let durationMs = /^\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text) ? Math.round(Number(text) * 1000) : 0;
  if (/^(?:\d+(?:ms|[smhdwy]))+$/.test(text))
    for (const [, amount, unit] of text.matchAll(/(\d+)(\D+)/g))
      durationMs += Number(amount) * UNITS_MS[unit!]!;
  return durationMs > 0 && Number.isSafeInteger(durationMs) ? durationMs : undefined;
}

/** Parses operands that are joined by operators of at least this precedence. */
function parseBinary(tokens: Tokens, precedenceMin: number): Expression {
  let left = parseOperand(tokens);
  for (;;) {
    const symbol = tokens.peek().toLowerCase();
    const precedence = symbol === 'unless' ? UNLESS : OPERATORS.get(symbol)?.precedence;
    if (precedence === undefined || precedence < precedenceMin) return left;
    tokens.take();
    const isBool = tokens.accept('bool');
    if (isBool && precedence !== COMPARISON) throw badData('"bool" must follow a comparison operator');
    const matching = parseMatching(tokens);
    if (matching !== undefined && symbol === 'unless')
      throw badData(
        '"unless" does not support "on" or "ignoring"; aggregate both sides, as in count by (topic) (…)',
      );
    // Only ^ associates to the right.
    const right = parseBinary(tokens, Math.min(POWER, precedence + 1));
    left =
      symbol === 'unless'
        ? { kind: 'unless', left: requireSeries(left, symbol), right: requireSeries(right, symbol) }
        : operation(left, symbol, right, isBool, matching);
  }
}

function parseMatching(tokens: Tokens): Matching | undefined {
  const isOn = tokens.accept('on');
  if (!isOn && !tokens.accept('ignoring')) return undefined;
  const labels = parseLabels(tokens);
  for (const word of ['group_left', 'group_right'])
    if (tokens.accept(word))
      throw badData(`modifier "${word}" is not supported; each series may match only one on the other side`);
  return { isOn, labels };
}

function operation(
  left: Expression,
  symbol: string,
  right: Expression,
  isBool: boolean,
  matching?: Matching,
): Expression {
  if (matching?.labels.length && (left.kind === 'scalar' || right.kind === 'scalar'))
    throw badData(`"on" and "ignoring" need series on both sides of "${symbol}", not a number`);
  const { apply, precedence } = OPERATORS.get(symbol)!;
  const isFilter = precedence === COMPARISON && !isBool;
  const map = (operand: Expression, resultOf: (value: number) => number | boolean): Expression => ({
    kind: 'map',
    operand,
    keepsName: isFilter,
    apply: isFilter ? (value) => (resultOf(value) ? value : undefined) : (value) => Number(resultOf(value)),
  });
  if (left.kind === 'scalar' && right.kind === 'scalar') {
    if (isFilter) throw badData(`a comparison of two numbers must be written "${symbol} bool"`);
    return { kind: 'scalar', value: Number(apply(left.value, right.value)) };
  }
  if (right.kind === 'scalar') return map(left, (value) => apply(value, right.value));
  if (left.kind === 'scalar') return map(right, (value) => apply(left.value, value));
  return {
    kind: 'binary',
    symbol,
    left,
    right,
    matching: matching ?? { isOn: false, labels: [] },
    keepsName: isFilter,
    apply: isFilter
      ? (value, other) => (apply(value, other) ? value : undefined)
      : (value, other) => Number(apply(value, other)),
  };
}

function requireSeries(operand: Expression, name: string): Expression {
  if (operand.kind === 'scalar') throw badData(`"${name}" takes series, not a number`);
  return operand;
}

function parseOperand(tokens: Tokens): Expression {
  if (++tokens.terms > TERMS_MAX) throw badData(`a query may have at most ${TERMS_MAX} terms`);
  if (tokens.accept('+')) return parseBinary(tokens, POWER);
  if (tokens.accept('-'))
    return operation({ kind: 'scalar', value: -1 }, '*', parseBinary(tokens, POWER), false);
  const word = tokens.peek().toLowerCase();
  if (word === '(') return parseParentheses(tokens);
  if (NUMBER.test(word)) return { kind: 'scalar', value: parseNumber(tokens.take()) };
  if (!NAME.test(word) || !/^(?:\(|by|without)$/i.test(tokens.peek(1)))
    return { kind: 'selector', matchers: parseSelector(tokens) };
  const name = AGGREGATES.find((candidate) => tokens.accept(candidate));
  if (name === undefined) return parseCall(tokens);
  const by = parseGrouping(tokens);
  const operand = requireSeries(parseParentheses(tokens), name);
  return { kind: 'aggregate', name, by: by ?? parseGrouping(tokens) ?? [], operand };
}

function parseNumber(token: string): number {
  if (/^0[0-7]+$/.test(token)) return Number.parseInt(token, 8);
  return token.toLowerCase() === 'inf' ? Infinity : Number(token);
}

function parseParentheses(tokens: Tokens): Expression {
  tokens.expect('(');
  const expression = parseBinary(tokens, UNLESS);
  tokens.expect(')');
  return expression;
}

function parseGrouping(tokens: Tokens): string[] | undefined {
  if (tokens.accept('without'))
    throw badData('modifier "without" is not supported; write by (topic) or by (field)');
  return tokens.accept('by') ? parseLabels(tokens) : undefined;
}

function parseLabels(tokens: Tokens): string[] {
  const labels: string[] = [];
  tokens.expect('(');
  while (!tokens.accept(')')) {
    labels.push(parseLabel(tokens));
    if (tokens.peek() !== ')') tokens.expect(',');
  }
  return labels;
}

function parseCall(tokens: Tokens): Expression {
  const word = tokens.take();
  const name = FUNCTIONS.find((candidate) => candidate === word);
  if (name === undefined) throw unsupported(`function "${word}"`);
  tokens.expect('(');
  if (NAME.test(tokens.peek()) && tokens.peek(1) === '(')
    throw unsupported(`nested function "${tokens.peek()}"`);
  const matchers = parseSelector(tokens);
  if (metricOf(matchers) === AGE_METRIC)
    throw badData(`${AGE_METRIC} has no history, so "${name}" cannot take it`);
  tokens.expect('[');
  const range = tokens.take();
  const rangeMs = parsePrometheusDuration(range);
  if (rangeMs === undefined) throw badData(`"${range}" is not a duration; write a range such as [5m]`);
  tokens.expect(']');
  tokens.expect(')');
  return { kind: 'window', matchers, name, rangeMs };
}

function parseSelector(tokens: Tokens): Matcher[] {
  if (++tokens.selectors > SELECTORS_MAX)
    throw badData(`a query may have at most ${SELECTORS_MAX} selectors`);
  const matchers: Matcher[] = [];
  if (NAME.test(tokens.peek())) matchers.push({ label: '__name__', operator: '=', value: tokens.take() });
  if (matchers.length > 0 && tokens.peek() !== '{') return matchers;
  tokens.expect('{');
  while (tokens.peek() !== '}') {
    if (matchers.length > MATCHERS_MAX) throw badData(`a selector may have at most ${MATCHERS_MAX} matchers`);
    matchers.push(parseMatcher(tokens));
    if (tokens.peek() !== '}') tokens.expect(',');
  }
  tokens.take();
  if (matchers.length === 0) throw badData(`the selector is empty; ${SUPPORTED}`);
  return matchers;
}

function parseLabel(tokens: Tokens): string {
  const name = tokens.take();
  if (!NAME.test(name) && !STRING.test(name)) throw badData(`expected a label name instead of "${name}"`);
  return NAME.test(name) ? name : unquote(name);
}

function parseMatcher(tokens: Tokens): Matcher {
  const label = parseLabel(tokens);
  const operator = tokens.take();
  if (operator !== '=' && operator !== '!=' && operator !== '=~' && operator !== '!~')
    throw badData(`expected =, !=, =~ or !~ after label "${label}"`);
  const value = tokens.take();
  if (!STRING.test(value)) throw badData(`the value of label "${label}" must be in quotes`);
  return { label, operator, value: unquote(value) };
}

/** Applies the escapes of Go's string literals. */
function unquote(token: string): string {
  const text = token.slice(1, -1);
  if (token.startsWith('`')) return text;
  return text.replace(/\\(x[\da-fA-F]{2}|u[\da-fA-F]{4}|U000[\da-fA-F]{5}|.)/g, (_, code: string) => {
    const character =
      code.length > 1 ? String.fromCodePoint(Number.parseInt(code.slice(1), 16)) : ESCAPES[code];
    if (character === undefined) throw badData(`unknown escape \\${code}; in a pattern, write \\\\${code}`);
    return character;
  });
}

function unsupported(construct: string): AdminError {
  return badData(`${construct} is not supported; ${SUPPORTED}`);
}

/** The empty token is the end of the query. */
class Tokens {
  terms = 0;
  selectors = 0;
  readonly #tokens: string[] = [];
  #at = 0;

  constructor(text: string) {
    for (const [token] of text.matchAll(TOKEN)) {
      if (!token.startsWith('#')) this.#tokens.push(token);
      if (this.#tokens.length > TOKENS_MAX) throw badData(`a query may have at most ${TOKENS_MAX} tokens`);
      // No rule accepts an unclosed quote, and each further one would search to the end again.
      if (token === '"' || token === "'") break;
    }
  }

  peek(ahead = 0): string {
    return this.#tokens[this.#at + ahead] ?? '';
  }

  take(): string {
    return this.#tokens[this.#at++] ?? '';
  }

  /** Takes the next token if it is this symbol or keyword. */
  accept(wanted: string): boolean {
    const isNext = this.peek().toLowerCase() === wanted;
    if (isNext) this.#at++;
    return isNext;
  }

  expect(wanted: string): void {
    const token = this.take();
    if (token === wanted) return;
    if (token === '[') throw unsupported('a range selector or subquery outside a function');
    if (token === ':') throw unsupported('a subquery');
    if (token === 'offset' || token === '@') throw unsupported(`modifier "${token}"`);
    if (/^(?:and|or|atan2)$/i.test(token)) throw unsupported(`operator "${token}"`);
    const describe = (text: string): string =>
      text === '' ? 'the end of the query' : `"${text.slice(0, 100)}"`;
    throw badData(`expected ${describe(wanted)} instead of ${describe(token)}; ${SUPPORTED}`);
  }
}
