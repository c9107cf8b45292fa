import { expect, it } from 'vitest';
import { fieldCondition } from '../../../../src/admin/records/field-condition.ts';

function matches(expression: string, value: string | null): boolean {
  const bytes = Buffer.from(`key${value}`);
  return fieldCondition(expression)({ bytes, valueStart: value === null ? -1 : 3, valueEnd: bytes.length });
}

const VALUE = `{"battery":17.5,"site":{"name":"New York and Lyon"},"tags":["a"],"ok":false,"note":null,
  "zip":"10001","a.b":1,"at":"2026-09-01","id":9007199254740993}`;

it.each([
  ['battery<20', true],
  ['battery >= 17.5 AND battery <= 1.75e1', true],
  ['battery > 17.5', false],
  ['battery < 20 and ok = true', false],
  ['battery = "17.5"', false],
  ['zip == 10001', true],
  ['zip > 5', true],
  ['site.name = "New York and Lyon"', true],
  ['site.name ~ York', true],
  ['tags.0 != b', true],
  ['absent != b', false],
  ['ok = false and note = null and note', true],
  ['"a.b" = 1', true],
  ['at > 2026-08-31', true],
  ['id = 9007199254740993', true],
  ['id = 9007199254740992', false],
  ['constructor', false],
  ['zip.length', false],
])('evaluates %s as %s', (expression, expected) => {
  expect(matches(expression, VALUE)).toBe(expected);
});

it.each(['=', '==', '!=', '<', '<=', '>', '>=', '~'])(
  'treats a quoted number as a number with %s',
  (operator) => {
    const outcomes = new Set();
    for (const field of ['47', '-3.5', '0', '100'])
      for (const literal of ['47', '47.0', '4.7e1', '+47', '5', '-4', '0', '.5']) {
        const expression = `temp ${operator} ${literal}`;
        const expected = matches(expression, `{"temp":${field}}`);
        expect(matches(expression, `{"temp":"${field}"}`), `${expression} for ${field}`).toBe(expected);
        outcomes.add(expected);
      }
    expect(outcomes.size).toBe(2);
  },
);

it.each([
  ['a > 40', '47', true],
  ['a = 47', '47.00', true],
  ['a != 47', ' 47', false],
  ['a = "47"', '47.00', false],
  ['a > "5"', '47', false],
  ['a < 1', '', false],
  ['a > 1', '0x10', false],
  ['a > 1', '47 C', false],
  ['a = 9007199254740992', '9007199254740993', false],
  ['a > 9007199254740992', '9007199254740993', true],
])('evaluates %s for the string "%s" as %s', (expression, field, expected) => {
  expect(matches(expression, JSON.stringify({ a: field }))).toBe(expected);
});

it.each([
  ['ns > 1767268800000000000', true],
  ['ns <= 1767268800000000000', false],
  ['ns = 1767268800000000000', false],
  ['ns != 1767268800000000000', true],
  ['ns ~ 001', true],
  ['ns = "1767268800000000001"', false],
  ['ns > 1.7e18 and ns < 1.8e18', true],
  ['list.0 < -9007199254740992', true],
  ['earlier = 1767268800000000000 and ns = 1767268800000000001', true],
  ['list.1 = 100000000000000000000 and list.1 = 1e20', true],
  ['ns and list.2 > 1e16 and list.3 < 1 and note ~ 12345678901234567890', true],
])('compares every digit of a long integer: %s is %s', (expression, expected) => {
  const value = String.raw`{"note":"\\\" 12345678901234567890","earlier":1767268800000000000,"ns":1767268800000000001,
    "list":[-9007199254740993,1e20,12345678901234567890.5,0.12345678901234567890]}`;
  expect(matches(expression, value)).toBe(expected);
});

it.each([
  ['a tombstone', null],
  ['invalid JSON', '{"a":1'],
  ['a value above 1 MiB', `{"a":"${'x'.repeat(2 ** 20)}"}`],
  ['deep nesting', `{"a":${'['.repeat(2000)}${']'.repeat(2000)}}`],
])('does not match %s', (_title, value) => {
  expect(matches('a', value)).toBe(false);
});

it.each([' ', 'a =', 'a = b c', 'a = 1 and ', 'a => 1', 'a..b', 'a = "\\x"', `${'a and '.repeat(16)}a`])(
  'rejects the expression "%s"',
  (expression) => {
    expect(() => fieldCondition(expression)).toThrow(/^where: /);
  },
);
