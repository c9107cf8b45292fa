// Compiles the regular expressions of one JSON Schema. RE2, which matches in linear time, gets those that it can read
// within a limit on size. The others are matched by backtracking.

import { RE2JS } from 're2js';
import { invalidSchema, quote } from '../limits.ts';
import { compileProgram } from './backtracking-compiler.ts';
import { compileRegex, type Pattern, regexBytes } from './pattern.ts';
import { widthOf } from './pattern-width.ts';

const LENGTH_MAX = 2_000;
const PATTERNS_MAX = 200;
/** Atoms of the patterns for RE2 together, after repeats are expanded. The others have the same limit without expansion. */
const SIZE_MAX = 20_000;
/** A class such as `\p{L}` has hundreds of ranges. */
const UNICODE_CLASS_SIZE = 100;
/** The translation spells `\s` out in about 100 characters, which must all be compiled. */
const ATOM_LENGTH_MAX = 10;
const CHARACTER_STEPS_MIN = 6;
/** Steps for one instruction and one character. */
const INSTRUCTION_STEPS = 1.25;
/** The same in a pattern with a class of many ranges, which needs a binary search. */
const WIDE_INSTRUCTION_STEPS = 4;
const LONG_CLASS = /\[(?:\\.|[^\]\\]){100}/s;
/** RE2 folds the case of a range one character at a time. */
const IGNORES_CASE = /\(\?[a-zA-Z]*i/;
const WIDE_RANGE = /-(\\x\{|\\u|\\?[^ -~])/;
const TOKEN = /\\[xpP]\{\w*\}|\\.|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.|[^\]\\])*\]|\{(\d+)(?:,(\d*))?\}|./gs;
/** RE2 syntax that can hide the operand of a repeat from TOKEN: quoted text, a range up to `[`, and flags after the start. */
const HIDES_OPERAND = /\\Q|-\[:|.\(\?[a-zA-Z-]*\)/s;
const POSIX_CLASS = /\[:\^?[a-z]+:\]/;
/** RE2 refuses a higher count, also as the product of nested repeats. */
const REPEAT_MAX = 1_000;

export class Patterns {
  readonly defects: string[] = [];
  /** An upper bound on the memory that matching builds from the patterns. */
  compiledBytes = 0;
  readonly #compiled = new Map<string, Pattern>();
  #linearSize = 0;
  #backtrackingSize = 0;

  get all(): Pattern[] {
    return [...this.#compiled.values()];
  }

  compile(source: string): Pattern {
    const known = this.#compiled.get(source);
    if (known !== undefined) return known;
    const refuse = (problem: string): never => invalidSchema(`Pattern ${quote(source)} ${problem}.`);
    if (this.#compiled.size >= PATTERNS_MAX) refuse(`exceeds the limit of ${PATTERNS_MAX} patterns`);
    if (source.length > LENGTH_MAX) refuse(`is longer than ${LENGTH_MAX} characters`);
    const size = source.length + UNICODE_CLASS_SIZE * (source.split(/\\p/i).length - 1);
    let pattern = this.#linear(source, size);
    if (pattern === undefined) {
      this.#backtrackingSize += size;
      if (this.#backtrackingSize > SIZE_MAX) refuse('makes the patterns of the schema too complex');
      pattern = this.#backtracking(source);
    }
    this.#compiled.set(source, pattern);
    return pattern;
  }

  #backtracking(source: string): Pattern {
    try {
      return { source, program: compileProgram(source) };
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      const reason = error.message.slice(error.message.lastIndexOf(': ') + 2);
      this.defects.push(
        `Pattern ${quote(source)} is not valid in ECMAScript (${reason}), and is invalid or too complex for RE2.`,
      );
      return { source, program: undefined };
    }
  }

  #linear(source: string, sourceSize: number): Pattern | undefined {
    if (IGNORES_CASE.test(source) && WIDE_RANGE.test(source)) return undefined;
    const translated = unlessRefused(() => translate(source));
    if (translated === undefined) return undefined;
    const size = Math.max(expandedSize(translated), sourceSize, translated.length / ATOM_LENGTH_MAX);
    if (this.#linearSize + size > SIZE_MAX) return undefined;
    const regex = unlessRefused(() => compileRegex(translated));
    if (regex === undefined) return undefined;
    this.#linearSize += size;
    const isWide = /\\p/i.test(source) || LONG_CLASS.test(source);
    const steps = widthOf(regex) * (isWide ? WIDE_INSTRUCTION_STEPS : INSTRUCTION_STEPS);
    const stepsPerCharacter = Math.max(CHARACTER_STEPS_MIN, Math.ceil(steps));
    this.compiledBytes += regexBytes(regex);
    return { source, translated, stepsPerCharacter };
  }
}

/**
 * A pattern in RE2's own syntax keeps RE2's `\s` and `\S`. The translation would spell them out, which is wrong in quoted
 * text and after a POSIX class, and inflates the estimate of {@link expandedSize}.
 */
function translate(source: string): string {
  if (!HIDES_OPERAND.test(source) && !POSIX_CLASS.test(source)) return RE2JS.translateRegExp(source);
  const masked = source.replace(/\\(?:([sS])|.)/gs, (text, letter) => (letter ? `\\p{RE2_${letter}}` : text));
  return RE2JS.translateRegExp(masked).replace(/\\p\{RE2_([sS])\}/g, '\\$1');
}

/** RE2 refuses backreferences when it translates a pattern, and lookaround when it compiles one. */
function unlessRefused<Result>(step: () => Result): Result | undefined {
  try {
    return step();
  } catch {
    return undefined;
  }
}

/** Estimates the atoms after counted repeats are expanded, so that a huge program is refused before it is built. */
function expandedSize(source: string): number {
  if (HIDES_OPERAND.test(source)) {
    const counts = [...source.matchAll(/\{(?:\d+,)?(\d+),?\}/g)].map(([, count]) => Number(count) || 1);
    const repeats = counts.reduce((product, count) => product * count, 1);
    return source.length * Math.min(repeats, REPEAT_MAX);
  }
  const outer: number[] = [];
  let size = 0;
  let last = 0;
  for (const [token, min, max] of source.matchAll(TOKEN)) {
    if (token === '(') {
      outer.push(size);
      size = 0;
    } else if (token === ')') {
      last = size;
      size += outer.pop() ?? 0;
    } else if (min === undefined) {
      last = 1;
      size += 1;
    } else size += last * Math.max(0, Number(min) - 1, Number(max ?? 0) - 1);
  }
  return outer.reduce((sum, part) => sum + part, size);
}
