// Topic regexes (KIP-848): RE2 syntax, matched against the whole name in linear time, with limits on complexity.

import { RE2JS } from 're2js';

const LENGTH_MAX = 1_024;
/** Limit on length × repetitions. Repeats are expanded: `(a{10}){10}` compiles to 100 atoms. */
const REPEATED_LENGTH_MAX = 20_000;
/** Limit on compiled instructions, and so on the steps per input character. */
const PROGRAM_SIZE_MAX = 1_500;
/** Limit on parenthesised groups in a regex, which bounds the parser's recursion depth. */
const GROUPS_MAX = 100;

export type TopicPattern = (name: string) => boolean;

export function compileTopicRegex(regex: string): TopicPattern | { readonly problem: string } {
  if (regex.length > LENGTH_MAX) return { problem: `is longer than ${LENGTH_MAX} characters` };
  if (regex.split('(').length > GROUPS_MAX) return { problem: `has more than ${GROUPS_MAX} parentheses` };
  if (regex.length * repetitions(regex) > REPEATED_LENGTH_MAX) return { problem: 'has too many repetitions' };
  try {
    const compiled = RE2JS.compile(regex);
    if (compiled.programSize() > PROGRAM_SIZE_MAX) return { problem: 'is too complex' };
    return (name) => compiled.matches(name);
  } catch (error) {
    return { problem: error instanceof Error ? error.message : String(error) };
  }
}

/** An upper bound on the repetitions of an atom, assuming that all counts are nested. */
function repetitions(regex: string): number {
  let product = 1;
  for (const [, min, max] of regex.matchAll(/\{(\d+)(?:,(\d*))?\}/g))
    product *= Math.max(1, Number(min), Number(max ?? 0));
  return product;
}
