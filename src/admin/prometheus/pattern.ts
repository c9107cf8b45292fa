// Compiles a label's pattern. Grafana expands a variable to a list such as `(a|b|c)`, which can have thousands of names.
// Long lists are therefore looked up in sets, and only the text around them is a regular expression.
import { RE2JS } from 're2js';
import { FILTERS_MAX } from '../series/schemas.ts';
import { badData } from './errors.ts';

/** These bound the time of compiling a pattern, and of one match. */
const PATTERN_LENGTH_MAX = 1024;
const PROGRAM_SIZE_MAX = 2000;
const MATCH_STEPS_MAX = 1_000_000;
const LISTS_MAX = 8;

/** Plain text, an escape, a character class or an operator. */
const PATTERN_TOKEN = /[^\\.+*?()|[{^$]+|\\.|\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]?|./gsu;
const LITERAL_TOKEN = /^(?:\\[^\w\u0080-\u{10ffff}]|[^\\.+*?()|[{^$])/u;
const QUANTIFIER_TOKEN = /^[*+?{]/;
const ASSERTION_TOKEN = /^(?:[$^]|\\[AbBz])$/;

/** The literal text with which one alternative of a pattern starts. */
export interface Prefix {
  readonly text: string;
  /** Whether the alternative has nothing else. */
  readonly isWhole: boolean;
}

export const ANY_TEXT: readonly Prefix[] = [{ text: '', isWhole: false }];

export interface Pattern {
  readonly prefixes: readonly Prefix[];
  /** Undefined if the match would take too long. */
  matches(value: string): boolean | undefined;
}

/** The pattern is `gaps[0]`, `lists[0]`, `gaps[1]` and so on. It ends with a gap. */
interface Sequence {
  readonly gaps: string[][];
  readonly lists: string[][];
}

export function literalPattern(texts: readonly string[]): Pattern {
  const names = new Set(texts);
  return {
    prefixes: [...names].map((text) => ({ text, isWhole: true })),
    matches: (value) => names.has(value),
  };
}

/** @throws AdminError invalid_request */
export function compilePattern(label: string, source: string): Pattern {
  const unsplit = { gaps: [[source]], lists: [] };
  // Flags and quoting change the meaning of what follows them.
  if (/\(\?[^:]|\\Q/.test(source)) return { prefixes: ANY_TEXT, matches: compileSequence(label, unsplit) };
  const tokens = withoutAnchors(source.match(PATTERN_TOKEN) ?? []);
  const isWrapped =
    tokens.lastIndexOf('(') === 0 && tokens.indexOf(')') === tokens.length - 1 && tokens[1] !== '?';
  const alternatives = alternativesOf(isWrapped ? tokens.slice(1, -1) : tokens);
  const sequence = alternatives.length === 1 ? splitAtLists(alternatives[0]!) : undefined;
  const prefixes = (sequence && expandFirstList(sequence)) ?? alternatives.map(prefixOf);
  if (prefixes.every(({ isWhole }) => isWhole)) return literalPattern(prefixes.map(({ text }) => text));
  const isLong = source.length > PATTERN_LENGTH_MAX;
  return { prefixes, matches: compileSequence(label, isLong && sequence ? sequence : unsplit) };
}

/** A pattern must match the whole label anyway, and a leading `^` would hide its prefix. */
function withoutAnchors(tokens: readonly string[]): string[] {
  const hasStart = tokens[0] === '^' && !QUANTIFIER_TOKEN.test(tokens[1] ?? '');
  return tokens.slice(Number(hasStart), tokens.at(-1) === '$' ? -1 : undefined);
}

function alternativesOf(tokens: readonly string[]): string[][] {
  const alternatives: string[][] = [[]];
  let depth = 0;
  for (const token of tokens) {
    depth += Number(token === '(') - Number(token === ')');
    if (token === '|' && depth === 0) alternatives.push([]);
    else alternatives.at(-1)!.push(token);
  }
  return alternatives;
}

function prefixOf(tokens: readonly string[]): Prefix {
  const end = tokens.findIndex((token) => !LITERAL_TOKEN.test(token));
  const text = (end < 0 ? tokens : tokens.slice(0, end)).map((token) => token.replace(/^\\/, '')).join('');
  const isLastOptional = end > 0 && '*?{'.includes(tokens[end]!);
  return { text: isLastOptional ? text.replace(/.$/su, '') : text, isWhole: end < 0 };
}

/** Undefined if the parts cannot be matched separately, because an assertion depends on its neighbours. */
function splitAtLists(tokens: readonly string[]): Sequence | undefined {
  if (tokens.some((token) => ASSERTION_TOKEN.test(token))) return undefined;
  const sequence: Sequence = { gaps: [], lists: [] };
  let gapStart = 0;
  let groupStart = 0;
  let depth = 0;
  for (const [at, token] of tokens.entries()) {
    if (token === '(' && depth++ === 0) groupStart = at;
    if (token !== ')' || --depth !== 0 || QUANTIFIER_TOKEN.test(tokens[at + 1] ?? '')) continue;
    const names = alternativesOf(tokens.slice(groupStart + 1, at)).map(prefixOf);
    if (!names.every(({ isWhole }) => isWhole)) continue;
    sequence.gaps.push(tokens.slice(gapStart, groupStart));
    sequence.lists.push(names.map(({ text }) => text));
    gapStart = at + 1;
    if (sequence.lists.length === LISTS_MAX) break;
  }
  sequence.gaps.push(tokens.slice(gapStart));
  return sequence;
}

/** Lets `plant/(a|b)/temp` scan two topics instead of `plant/#`. */
function expandFirstList({ gaps, lists }: Sequence): Prefix[] | undefined {
  const [names] = lists;
  if (names === undefined || names.length > FILTERS_MAX) return undefined;
  const [before, after] = [prefixOf(gaps[0]!), prefixOf(gaps[1]!)];
  if (!before.isWhole || before.text.length + after.text.length > PATTERN_LENGTH_MAX) return undefined;
  const isWhole = after.isWhole && lists.length === 1;
  return names.map((name) => ({ text: before.text + name + after.text, isWhole }));
}

function compileSequence(label: string, { gaps, lists }: Sequence): Pattern['matches'] {
  const sources = gaps.map((tokens) => tokens.join(''));
  if (sources.join('').length > PATTERN_LENGTH_MAX) throw tooComplex(label);
  const regexes = sources.map((source) => compileRegex(label, source));
  if (regexes.reduce((sum, regex) => sum + regex.programSize(), 0) > PROGRAM_SIZE_MAX)
    throw tooComplex(label);
  const sets = lists.map((names) => new Set(names));
  const lengths = lists.map((names) => new Set(names.map(({ length }) => length)));
  let stepsLeft = 0;

  function matchesGap(index: number, text: string): boolean {
    stepsLeft -= (text.length + 1) * regexes[index]!.programSize();
    return stepsLeft >= 0 && regexes[index]!.matcher(text).matches();
  }

  function matchesFrom(index: number, text: string): boolean {
    if (index === sets.length) return matchesGap(index, text);
    for (const length of lengths[index]!)
      for (let at = 0; at + length <= text.length && stepsLeft >= 0; at++) {
        stepsLeft -= length + 1;
        const isListed = sets[index]!.has(text.slice(at, at + length));
        if (
          isListed &&
          matchesGap(index, text.slice(0, at)) &&
          matchesFrom(index + 1, text.slice(at + length))
        )
          return true;
      }
    return false;
  }

  return (value) => {
    stepsLeft = MATCH_STEPS_MAX;
    return matchesFrom(0, value) || (stepsLeft < 0 ? undefined : false);
  };
}

function compileRegex(label: string, value: string): RE2JS {
  // Compiling expands counted repetitions, so they are limited beforehand. RE2 limits nested ones to 1,000 in total.
  const repetitions = [...value.matchAll(/\{(\d+)(?:,(\d+))?/g)].reduce(
    (sum, [, min, max]) => sum + Number(max ?? min),
    0,
  );
  if (value.length * repetitions > 32 * PROGRAM_SIZE_MAX) throw tooComplex(label);
  let pattern: RE2JS;
  try {
    pattern = RE2JS.compile(value, RE2JS.DOTALL);
  } catch (error) {
    throw badData(`the pattern of label "${label}" is invalid: ${(error as Error).message}`);
  }
  if (pattern.programSize() > PROGRAM_SIZE_MAX) throw tooComplex(label);
  return pattern;
}

function tooComplex(label: string): Error {
  return badData(`the pattern of label "${label}" is too long or too complex`);
}
