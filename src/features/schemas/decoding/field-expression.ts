// Tests the fields of a JSON or decoded record, with an expression such as `battery < 20 and site.name = "Lyon"`.
import type { RecordPart } from '../../../../protocols/port/index.ts';
import { decimalNumber } from '../../../../protocols/records/reading-number.ts';
import { countJsonValues } from '../../../../storage/base/json-count.ts';
import { memberOf } from '../formats/decoded-output.ts';

const COMPARISONS_MAX = 16;
/** Parsing a larger value would stall other clients. */
const VALUE_BYTES_MAX = 1024 * 1024;

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const NAME = String.raw`${QUOTED}|[^\s.="!<>~]+`;
const COMPARISON = String.raw`\s*((?:${NAME})(?:\.(?:${NAME}))*)(?:\s*(==?|!=|<=?|>=?|~)\s*(${QUOTED}|[^\s"=<>][^\s"]*))?(?:\s+and\s+(?=\S)|\s*$)`;
const JSON_CONTAINER = /^\s*[{[]/;

const INTEGER = /^\s*[+-]?\d+\s*$/;
/** With decoding, a path that starts with this unquoted name refers to the key. */
const KEY_PATH = /^\$key(\.|$)/;

/** A string or number in valid JSON. The group is an integer that may exceed the precision of a double. */
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d{16,})(?![\d.eE])|[-+.\deE]+/g;

type FieldTest = (field: unknown) => boolean;

interface Comparison {
  readonly path: readonly string[];
  readonly isKeyPath: boolean;
  readonly test: FieldTest;
}

interface Document {
  readonly root: unknown;
  readonly text: string;
  /** Like `root`, with long integers as strings. Parsed on first use. */
  exactRoot?: unknown;
}

export class InvalidCondition extends Error {
  readonly code = 'invalid-condition';
  readonly hint = 'write conditions such as battery < 20 and site.name = "New York"';
}

/** Comparisons that must all hold, on the value and the key of a record. */
export class FieldExpression {
  /** The fields to select from a decoded part. */
  readonly paths: Readonly<Record<RecordPart, readonly (readonly string[])[]>>;
  readonly #comparisons: Readonly<Record<RecordPart, readonly Comparison[]>>;

  /**
   * @param hasKeyPaths whether `$key` names the key, instead of a field of the value
   * @throws InvalidCondition
   */
  constructor(expression: string, hasKeyPaths = true) {
    const comparisons = parse(expression);
    const value = comparisons.filter(({ isKeyPath }) => !(hasKeyPaths && isKeyPath));
    const key = comparisons
      .filter(({ isKeyPath }) => hasKeyPaths && isKeyPath)
      .map((comparison) => ({ ...comparison, path: comparison.path.slice(1) }));
    this.#comparisons = { key, value };
    this.paths = { key: key.map(({ path }) => path), value: value.map(({ path }) => path) };
  }

  /** @param fields the decoded field at each of the part's {@link paths} */
  holdsForFields(part: RecordPart, fields: readonly unknown[]): boolean {
    return this.#comparisons[part].every(({ test }, at) => fields[at] !== undefined && test(fields[at]));
  }

  /** Reads the part as JSON. Other bytes have no fields. Returns undefined if the JSON is too large or too deep to parse. */
  holdsForBytes(part: RecordPart, bytes: Buffer | null): boolean | undefined {
    const comparisons = this.#comparisons[part];
    if (comparisons.length === 0) return true;
    if (bytes !== null && bytes.length > VALUE_BYTES_MAX) return undefined;
    const text = bytes?.toString() ?? '';
    let root: unknown;
    if (JSON_CONTAINER.test(text)) {
      if (typeof countJsonValues(text) !== 'number') return undefined;
      try {
        root = JSON.parse(text);
      } catch {} // not JSON
    }
    const document = { root, text };
    return comparisons.every((comparison) => holds(comparison, document));
  }
}

function holds({ path, test }: Comparison, document: Document): boolean {
  const field = path.reduce(memberOf, document.root);
  if (!Number.isInteger(field) || Number.isSafeInteger(field)) return field !== undefined && test(field);
  // Parsing has rounded this integer, which is usual for IDs and times in nanoseconds.
  document.exactRoot ??= JSON.parse(
    document.text.replace(JSON_TOKEN, (token, digits) => (digits === undefined ? token : `"${digits}"`)),
  );
  const exact = path.reduce(memberOf, document.exactRoot);
  return test(typeof exact === 'string' ? BigInt(exact) : field);
}

function parse(expression: string): Comparison[] {
  const pattern = new RegExp(COMPARISON, 'iy');
  const comparisons = [];
  do {
    const rest = expression.slice(pattern.lastIndex);
    const [, path, operator, literal] = pattern.exec(expression) ?? [];
    if (path === undefined) throw new InvalidCondition(`"${rest}" is not a comparison`);
    if (comparisons.length === COMPARISONS_MAX)
      throw new InvalidCondition(`has more than ${COMPARISONS_MAX} comparisons`);
    comparisons.push({
      path: path.match(new RegExp(NAME, 'g'))!.map(unquote),
      isKeyPath: KEY_PATH.test(path),
      test: operator === undefined ? () => true : fieldTest(operator, literal!),
    });
  } while (pattern.lastIndex < expression.length);
  return comparisons;
}

/**
 * A quoted literal is a string. An unquoted one also stands for the number, boolean or null that it spells.
 * A number is compared in the same way with a field that is a number and with one that is a quoted number.
 */
function fieldTest(operator: string, literal: string): FieldTest {
  const string = unquote(literal);
  const number = decimalNumber(literal);
  const isRounded = INTEGER.test(literal) && !Number.isSafeInteger(number);
  /** Comparisons between a bigint and a number are exact. */
  const exact = isRounded ? BigInt(literal) : number;
  const equals: FieldTest = (field) => {
    if (typeof field === 'string') return field === string || order(field) === 0;
    if (typeof field === 'bigint' || typeof field === 'number') return order(field) === 0;
    return (field === null || typeof field === 'boolean') && String(field) === literal;
  };
  /** NaN if the field and the literal have different types. */
  const order = (source: unknown): number => {
    const field = number !== undefined && typeof source === 'string' ? quotedNumber(source) : source;
    if (exact !== undefined && typeof field === 'bigint')
      return Number(field > exact) - Number(field < exact);
    if (number !== undefined) return typeof field === 'number' ? field - number : Number.NaN;
    return typeof field === 'string' ? Number(field > string) - Number(field < string) : Number.NaN;
  };
  switch (operator) {
    case '!=':
      return (field) => !equals(field);
    case '<':
      return (field) => order(field) < 0;
    case '<=':
      return (field) => order(field) <= 0;
    case '>':
      return (field) => order(field) > 0;
    case '>=':
      return (field) => order(field) >= 0;
    case '~':
      return (field) =>
        typeof field === 'string'
          ? field.includes(string)
          : number !== undefined &&
            (typeof field === 'number' || typeof field === 'bigint') &&
            String(field).includes(string);
    default:
      return equals;
  }
}

/** An integer keeps all its digits, because long identifiers are quoted for that purpose. */
function quotedNumber(text: string): number | bigint | undefined {
  const number = decimalNumber(text);
  return number !== undefined && INTEGER.test(text) ? BigInt(text) : number;
}

function unquote(token: string): string {
  try {
    return token.startsWith('"') ? JSON.parse(token) : token;
  } catch {
    throw new InvalidCondition(`${token} is not a valid JSON string`);
  }
}
