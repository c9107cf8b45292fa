// Topic filters as the index uses them. Topics and filters are in Latin-1 form: one character for each UTF-8 byte.
import { HASH, PLUS, SLASH } from '../../protocols/mapping/topic-filter.ts';
import { abridge } from './abridged.ts';

/** Deeper levels have no term, so they are only tested. */
const TERM_LEVELS_MAX = 12;
const DOLLAR = 0x24;

/** Starts the keys of excerpt tables. The byte is not UTF-8, so they sort after every topic. */
export const TABLE_PREFIX = '\xff';

/** A lookup scans the log instead of making more comparisons of a filter with a topic or a page. */
export const COMPARISONS_MAX = 1_000_000;
/** A search can pause after this many comparisons. */
const COMPARISONS_PER_CHECK = 1024;
const CHARACTERS_PER_COMPARISON = 64;

/** A long topic counts as several comparisons, because a filter can read all of it. */
export const comparisonsOf = (topicLength: number): number =>
  1 + Math.floor(topicLength / CHARACTERS_PER_COMPARISON);

/** Counts the work of one search. */
export class Comparisons {
  #count = 0;
  #checkAt = COMPARISONS_PER_CHECK;

  get isExcessive(): boolean {
    return this.#count > COMPARISONS_MAX;
  }

  /** Returns whether the search should offer to pause. */
  add(count: number): boolean {
    this.#count += count;
    if (this.#count < this.#checkAt) return false;
    this.#checkAt = this.#count + COMPARISONS_PER_CHECK;
    return true;
  }
}

/** A term is a hash of a literal level and its depth. A matching topic has all terms of its filter. Terms are stored. */
export function termsOf(text: string): number[] {
  const terms: number[] = [];
  forEachTerm(text, (term) => terms.push(term));
  return terms;
}

export function forEachTerm(text: string, visit: (term: number) => unknown): void {
  for (let at = 0, depth = 0; at <= text.length && depth < TERM_LEVELS_MAX; at++, depth++) {
    const first = at < text.length ? text.charCodeAt(at) : SLASH;
    let hash = Math.imul(depth + 1, 0x811c9dc5);
    for (; at < text.length && text.charCodeAt(at) !== SLASH; at++)
      hash = Math.imul(hash ^ text.charCodeAt(at), 0x01000193);
    if (first !== PLUS && first !== HASH) visit(Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) >>> 2);
  }
}

export class IndexFilter {
  readonly text: string;
  /** Every matching topic starts with this. */
  readonly prefix: string;
  readonly isLiteral: boolean;
  #terms: readonly number[] | undefined;

  constructor(filter: string, isLatin1 = false) {
    this.text =
      isLatin1 || Buffer.byteLength(filter) === filter.length
        ? filter
        : Buffer.from(filter).toString('latin1');
    const wildcardAt = this.text.search(/[+#]/);
    this.isLiteral = wildcardAt < 0;
    this.prefix = this.isLiteral ? this.text : this.text.slice(0, Math.max(0, wildcardAt - 1));
  }

  get terms(): readonly number[] {
    this.#terms ??= termsOf(this.text);
    return this.#terms;
  }

  /** Whether every matching topic sorts before `key`. */
  endsBefore(key: string): boolean {
    const { prefix } = this;
    if (this.isLiteral || key[0] === TABLE_PREFIX) return prefix < key;
    return (
      prefix !== '' && prefix < key && !(key.startsWith(prefix) && key.charCodeAt(prefix.length) <= SLASH)
    );
  }

  /** Whether the filter names nothing but the Kafka topic, so that it probably matches most of its records. */
  isBroadIn(kafkaTopic: string): boolean {
    return this.terms.length === 0 || (this.terms.length === 1 && this.prefix === kafkaTopic);
  }

  /** Whether every topic with this first level matches. */
  matchesAllOf(level: string | undefined): boolean {
    if (level === undefined || level === ANY_LEVEL) return false;
    return this.text === '#' ? level[0] !== '$' : this.prefix === level && this.text === `${level}/#`;
  }

  mayStartWith(level: string | undefined): boolean {
    const own = firstLevelOf(this.text);
    return own === level || own === ANY_LEVEL || level === ANY_LEVEL;
  }

  /** Tests the topic in `source[start, end)` without allocating (MQTT section 4.7). */
  matches(source: string, start: number, end: number): boolean {
    const { text } = this;
    if (this.prefix === '' && source.charCodeAt(start) === DOLLAR) return false;
    let at = start;
    for (let index = 0; index < text.length; index++) {
      const code = text.charCodeAt(index);
      if (code === HASH) return true;
      if (code === PLUS) {
        const slashAt = source.indexOf('/', at);
        at = slashAt < 0 || slashAt > end ? end : slashAt;
      } else if (at === end) return code === SLASH && text.charCodeAt(index + 1) === HASH;
      else if (source.charCodeAt(at++) !== code) return false;
    }
    return at === end;
  }
}

/** Includes the abridged forms that differ. */
export function compileFilters(texts: readonly string[]): IndexFilter[] {
  const filters = texts.map((text) => new IndexFilter(text));
  const abridged = new Set(filters.map(({ text }) => abridge(text)));
  for (const { text } of filters) abridged.delete(text);
  for (const text of abridged) filters.push(new IndexFilter(text, true));
  return filters;
}

/** The empty topic, which stands for gaps, always matches. */
export function matchesAny(
  filters: readonly IndexFilter[],
  source: string,
  start = 0,
  end = source.length,
): boolean {
  for (const filter of filters) if (filter.matches(source, start, end)) return true;
  return start === end;
}

/** Stands for different first levels. */
export const ANY_LEVEL = '+';
const LEVEL_LENGTH_MAX = 255;

export function firstLevelOf(text: string): string {
  const slashAt = text.indexOf('/');
  const level = slashAt < 0 ? text : text.slice(0, slashAt);
  return text === '' || level === '#' || level.length > LEVEL_LENGTH_MAX ? ANY_LEVEL : level;
}

/** Undefined stands for a span without records. */
export function commonLevel(left: string | undefined, right: string | undefined): string | undefined {
  return left === undefined || right === undefined || left === right ? (left ?? right) : ANY_LEVEL;
}
