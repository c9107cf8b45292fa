// Filters records by the fields of their JSON or decoded value, with an expression such as `battery < 20 and site.name = "Lyon"`.
import { decimalNumber } from '../../../protocols/records/reading-number.ts';
import { memberOf } from '../../features/schemas/formats/decoded-output.ts';
import type { Decoder, SelectedFields } from '../decoding/decoding.ts';
import { AdminError } from '../http/errors.ts';
import { countJsonValues } from '../http/json-limits.ts';
import type { DecodingCondition, RecordCondition } from './filter.ts';

const COMPARISONS_MAX = 16;
/** Larger values never match, because parsing them would stall other clients. */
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

/** @throws AdminError `invalid_request` */
export function fieldCondition(expression: string): RecordCondition {
  const comparisons = parse(expression);
  return ({ bytes, valueStart, valueEnd }) => {
    const value = storedDocument(storedText(bytes, valueStart, valueEnd));
    return comparisons.every((comparison) => holds(comparison, value));
  };
}

/** Like {@link fieldCondition}, on the decoded key and value. A part that is not decoded is read as JSON. */
export function decodedFieldCondition(expression: string, decoder: Decoder): DecodingCondition {
  const comparisons = parse(expression);
  const onValue = comparisons.filter(({ isKeyPath }) => !isKeyPath);
  const onKey = comparisons
    .filter(({ isKeyPath }) => isKeyPath)
    .map((comparison) => ({ ...comparison, path: comparison.path.slice(1) }));
  const paths = { key: onKey.map(({ path }) => path), value: onValue.map(({ path }) => path) };
  const allHold = (
    selected: readonly Comparison[],
    fields: readonly unknown[] | undefined,
    text: string,
  ): boolean => {
    if (selected.length === 0) return true;
    if (fields !== undefined)
      return selected.every(({ test }, at) => fields[at] !== undefined && test(fields[at]));
    const document = storedDocument(text);
    return selected.every((comparison) => holds(comparison, document));
  };
  return {
    get isExhausted() {
      return decoder.isExhausted;
    },
    test(cursor, partition) {
      const keyText = onKey.length > 0 ? storedText(cursor.bytes, cursor.keyStart, cursor.keyEnd) : '';
      const valueText = storedText(cursor.bytes, cursor.valueStart, cursor.valueEnd);
      const isMatch = (fields?: SelectedFields): boolean =>
        allHold(onKey, fields?.key, keyText) && allHold(onValue, fields?.value, valueText);
      return decoder.select(cursor, partition, paths)?.then(isMatch) ?? isMatch();
    },
  };
}

function storedText(bytes: Buffer, start: number, end: number): string {
  return start < 0 || end - start > VALUE_BYTES_MAX ? '' : bytes.toString('utf8', start, end);
}

function storedDocument(text: string): Document {
  return { root: parseContainer(text), text };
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
    if (path === undefined) throw invalid(`"${rest}" is not a comparison`);
    if (comparisons.length === COMPARISONS_MAX) throw invalid(`has more than ${COMPARISONS_MAX} comparisons`);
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
    throw invalid(`${token} is not a valid JSON string`);
  }
}

function parseContainer(text: string): unknown {
  if (!JSON_CONTAINER.test(text) || typeof countJsonValues(text) !== 'number') return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function invalid(problem: string): AdminError {
  return new AdminError('invalid_request', `where: ${problem}`, {
    field: 'where',
    hint: 'write conditions such as battery < 20 and site.name = "New York"',
  });
}
