// Parses the supported subset of PromQL: a selector, a function over time of one, and Grafana's health check.
import { AdminError } from '../http/errors.ts';

export const METRIC = 'mqtt_value';
const AGGREGATES = ['avg', 'min', 'max', 'sum', 'count', 'last'] as const;
const MATCHERS_MAX = 16;

export type Aggregate = (typeof AGGREGATES)[number];

export interface Matcher {
  readonly label: string;
  readonly operator: '=' | '!=' | '=~' | '!~';
  readonly value: string;
}

export type Expression =
  | { readonly kind: 'scalar'; readonly value: number }
  | { readonly kind: 'selector'; readonly matchers: readonly Matcher[] }
  | {
      readonly kind: 'over-time';
      readonly matchers: readonly Matcher[];
      readonly aggregate: Aggregate;
      readonly rangeMs: number;
    };

const SUPPORTED = `use ${METRIC}{topic="…",field="…"}, or F_over_time(${METRIC}{…}[5m]) with F one of ${AGGREGATES.join(', ')}`;
const TOKEN = /#.*|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`[^`]*`|[a-z_][\w:]*|\d[\w.]*|[=!]~|[=!<>]=|\S/giu;
const NAME = /^[a-z_]/i;
const STRING = /^["'`]./s;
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
  if (tokens.rest() === '1+1') return { kind: 'scalar', value: 2 };
  const isCall = NAME.test(tokens.peek()) && ['(', 'by', 'without'].includes(tokens.peek(1));
  const expression: Expression = isCall
    ? parseCall(tokens)
    : { kind: 'selector', matchers: parseSelector(tokens) };
  tokens.expect('');
  return expression;
}

/** Parses `1h30m`, or seconds, to whole milliseconds. Undefined unless the result is positive. */
export function parsePrometheusDuration(text: string): number | undefined {
  let durationMs = /^\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text) ? Math.round(Number(text) * 1000) : 0;
  if (/^(?:\d+(?:ms|[smhdwy]))+$/.test(text))
    for (const [, amount, unit] of text.matchAll(/(\d+)(\D+)/g))
      durationMs += Number(amount) * UNITS_MS[unit!]!;
  return durationMs > 0 && Number.isSafeInteger(durationMs) ? durationMs : undefined;
}

export function badData(message: string): AdminError {
  return new AdminError('invalid_request', message);
}

function parseCall(tokens: Tokens): Expression {
  const name = tokens.take();
  const aggregate = AGGREGATES.find((candidate) => name === `${candidate}_over_time`);
  if (aggregate === undefined) throw unsupported(`function "${name}"`);
  tokens.expect('(');
  if (NAME.test(tokens.peek()) && tokens.peek(1) === '(')
    throw unsupported(`nested function "${tokens.peek()}"`);
  const matchers = parseSelector(tokens);
  tokens.expect('[');
  const range = tokens.take();
  const rangeMs = parsePrometheusDuration(range);
  if (rangeMs === undefined) throw badData(`"${range}" is not a duration; write a range such as [5m]`);
  tokens.expect(']');
  tokens.expect(')');
  return { kind: 'over-time', matchers, aggregate, rangeMs };
}

function parseSelector(tokens: Tokens): Matcher[] {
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

function parseMatcher(tokens: Tokens): Matcher {
  const name = tokens.take();
  if (!NAME.test(name) && !STRING.test(name)) throw badData(`expected a label name instead of "${name}"`);
  const label = NAME.test(name) ? name : unquote(name);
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
  readonly #tokens: readonly string[];
  #at = 0;

  constructor(text: string) {
    this.#tokens = (text.match(TOKEN) ?? []).filter((token) => !token.startsWith('#'));
  }

  peek(ahead = 0): string {
    return this.#tokens[this.#at + ahead] ?? '';
  }

  take(): string {
    return this.#tokens[this.#at++] ?? '';
  }

  rest(): string {
    return this.#tokens.slice(this.#at).join('');
  }

  expect(wanted: string): void {
    const token = this.take();
    if (token === wanted) return;
    if (token === '[') throw unsupported('a range selector or subquery outside a function');
    if (token === ':') throw unsupported('a subquery');
    if (token === 'offset' || token === '@') throw unsupported(`modifier "${token}"`);
    if (/^(?:[-+*/%^<>]|[=!<>]=|and|or|unless|atan2)$/.test(token)) throw unsupported(`operator "${token}"`);
    const describe = (text: string): string =>
      text === '' ? 'the end of the query' : `"${text.slice(0, 100)}"`;
    throw badData(`expected ${describe(wanted)} instead of ${describe(token)}; ${SUPPORTED}`);
  }
}
