// Key line numbers for every TOML key syntax.
import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { locateKeys, pathKey } from '../../../src/config/toml-positions.ts';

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
  parse(DOCUMENT);
  const lines = locateKeys(DOCUMENT);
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

it('finds the same keys as the parser', () => {
  const lines = locateKeys(DOCUMENT);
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

it('terminates on invalid TOML', () => {
  for (let end = 0; end <= DOCUMENT.length; end++) locateKeys(DOCUMENT.slice(0, end));
  for (const text of ['= = =', '[', '[[[', '{', '"""', "'", '\\', ']]', 'a = [,', 'a = {,='])
    locateKeys(text);
});
