// Filters records by the fields of their JSON value, with an expression such as `battery < 20 and site.name = "Lyon"`.
import { AdminError } from '../http/errors.ts';
import { countJsonValues } from '../http/json-limits.ts';
import type { RecordCondition } from './filter.ts';

const COMPARISONS_MAX = 16;
/** Larger values never match, because parsing them would stall other clients. */
const VALUE_BYTES_MAX = 1024 * 1024;

const QUOTED = String.raw`"(?:[^"\\]|\\.)*"`;
const NAME = String.raw`${QUOTED}|[^\s.="!<>~]+`;
const COMPARISON = String.raw`\s*((?:${NAME})(?:\.(?:${NAME}))*)(?:\s*(==?|!=|<=?|>=?|~)\s*(${QUOTED}|[^\s"=<>][^\s"]*))?(?:\s+and\s+(?=\S)|\s*$)`;
const NUMBER = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;
const JSON_CONTAINER = /^\s*[{[]/;

/** @param text the whole JSON text, which has the digits that parsing rounds away */
type FieldTest = (field: unknown, text: string) => boolean;

/** @throws AdminError `invalid_request` */
export function fieldCondition(expression: string): RecordCondition {
  const comparisons = parse(expression);
  return ({ bytes, valueStart, valueEnd }) => {
    if (valueStart < 0 || valueEnd - valueStart > VALUE_BYTES_MAX) return false;
    const text = bytes.toString('utf8', valueStart, valueEnd);
    const value = parseContainer(text);
    return comparisons.every(({ path, test }) => {
      const field = path.reduce(memberOf, value);
      return field !== undefined && test(field, text);
    });
  };
}

function parse(expression: string): { path: string[]; test: FieldTest }[] {
  const pattern = new RegExp(COMPARISON, 'iy');
  const comparisons = [];
  do {
    const rest = expression.slice(pattern.lastIndex);
    const [, path, operator, literal] = pattern.exec(expression) ?? [];
    if (path === undefined) throw invalid(`"${rest}" is not a comparison`);
    if (comparisons.length === COMPARISONS_MAX) throw invalid(`has more than ${COMPARISONS_MAX} comparisons`);
    comparisons.push({
      path: path.match(new RegExp(NAME, 'g'))!.map(unquote),
      test: operator === undefined ? () => true : fieldTest(operator, literal!),
    });
  } while (pattern.lastIndex < expression.length);
  return comparisons;
}

/** A quoted literal is a string. An unquoted one also stands for the number, boolean or null that it spells. */
function fieldTest(operator: string, literal: string): FieldTest {
  const string = unquote(literal);
  const number = NUMBER.test(literal) ? Number(literal) : undefined;
  const isRounded = /^-?\d+$/.test(literal) && !Number.isSafeInteger(number);
  const equals: FieldTest = (field, text) => {
    if (typeof field === 'string') return field === string;
    if (typeof field === 'number') return field === number && (!isRounded || text.includes(literal));
    return (field === null || typeof field === 'boolean') && String(field) === literal;
  };
  /** NaN if the field and the literal have different types. */
  const order = (field: unknown): number => {
    if (number !== undefined) return typeof field === 'number' ? field - number : Number.NaN;
    return typeof field === 'string' ? Number(field > string) - Number(field < string) : Number.NaN;
  };
  switch (operator) {
    case '!=':
      return (field, text) => !equals(field, text);
    case '<':
      return (field) => order(field) < 0;
    case '<=':
      return (field) => order(field) <= 0;
    case '>':
      return (field) => order(field) > 0;
    case '>=':
      return (field) => order(field) >= 0;
    case '~':
      return (field) => typeof field === 'string' && field.includes(string);
    default:
      return equals;
  }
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

function memberOf(value: unknown, name: string): unknown {
  const hasMember = typeof value === 'object' && value !== null && Object.hasOwn(value, name);
  return hasMember ? (value as Record<string, unknown>)[name] : undefined;
}

function invalid(problem: string): AdminError {
  return new AdminError('invalid_request', `where: ${problem}`, {
    field: 'where',
    hint: 'write conditions such as battery < 20 and site.name = "New York"',
  });
}
