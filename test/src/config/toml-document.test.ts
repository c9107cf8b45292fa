// Values and line numbers for every TOML key syntax.
import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { pathKey } from '../../../src/config/sources.ts';
import { parseToml } from '../../../src/config/toml-document.ts';

const DOCUMENT = String.raw`# comment with = and [brackets]
top = 1
dotted . "quoted.key" = 'a # b'
long = """
[not.a.table]
also = "not a key" ""\"
"""  # after
literal = '''
'x' = 1 '''''
"a\u0062c" = [ # an array
  1,
  { inner = 2, "x" = [
    3 ] },
  "]", '}',
]

[table]
date = 1979-05-27 07:32:00Z
inline = { a = 1, b = { c = "}" } }
[[list]]
name = "first"
[list.sub]
deep = true
[[list]]
  [[list.nested]]
  name = "x"
  [[list.nested]]
  name = "y"
`;

it('finds every key', () => {
  const { lines } = parseToml(DOCUMENT);
  const lineOf = (...path: (string | number)[]) => lines.get(pathKey(path));
  expect(lineOf('top')).toBe(2);
  expect(lineOf('dotted', 'quoted.key')).toBe(3);
  expect(lineOf('long')).toBe(4);
  expect(lineOf('literal')).toBe(8);
  expect(lineOf('abc')).toBe(10);
  expect(lineOf('abc', 0)).toBe(11);
  expect(lineOf('abc', 1, 'inner')).toBe(12);
  expect(lineOf('abc', 1, 'x', 0)).toBe(13);
  expect(lineOf('table')).toBe(17);
  expect(lineOf('table', 'inline', 'b', 'c')).toBe(19);
  expect(lineOf('list', 0, 'name')).toBe(21);
  expect(lineOf('list', 0, 'sub', 'deep')).toBe(23);
  expect(lineOf('list', 1)).toBe(24);
  expect(lineOf('list', 1, 'nested', 0, 'name')).toBe(26);
  expect(lineOf('list', 1, 'nested', 1)).toBe(27);
});

it('finds the same keys as another parser', () => {
  const { lines } = parseToml(DOCUMENT);
  const missing: string[] = [];
  const visit = (value: unknown, path: (string | number)[]): void => {
    if (path.length > 0 && !lines.has(pathKey(path))) missing.push(pathKey(path));
    if (Array.isArray(value))
      for (const [index, element] of value.entries()) visit(element, [...path, index]);
    else if (typeof value === 'object' && value !== null && !(value instanceof Date)) {
      for (const [key, child] of Object.entries(value)) visit(child, [...path, key]);
    }
  };
  visit(parse(DOCUMENT), []);
  expect(missing).toEqual([]);
});

it('reads the same values as another parser', () => {
  const text = `${DOCUMENT.replace(/date = .*/, '')}n = [0x1f, 1e3, -9007199254740993, { a = "\\e",\n}]`;
  expect(parseToml(text).values).toEqual(parse(text, { integersAsBigInt: 'asNeeded' }));
});

it('treats the names of prototypes as ordinary keys', () => {
  const { values } = parseToml('__proto__.polluted = 1\n[constructor.prototype]\npolluted = 2');
  expect(JSON.stringify(values)).toBe(
    '{"__proto__":{"polluted":1},"constructor":{"prototype":{"polluted":2}}}',
  );
  expect({}).not.toHaveProperty('polluted');
});

it('reads a string of 100,000 characters', () => {
  expect(parseToml(`a = "${'x'.repeat(100_000)}"`).values.a).toHaveLength(100_000);
});
