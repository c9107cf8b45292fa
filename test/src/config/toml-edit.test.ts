import { parse } from 'smol-toml';
import { expect, it } from 'vitest';
import { addTable, setLiteral } from '../../../src/config/toml-edit.ts';

it.each([
  ['[a]\nb = "x # y" # note\n', '[a]\nb = 2 # note\n'],
  ['[a]\nb = 1 # note\n', '[a]\nb = 2 # note\n'],
  ['[A]\n"B" = """\n[a]\n"""', '[A]\n"B" = 2'],
  ['[a]\nc = [\n1] # note\n\n# next\n[d]', '[a]\nc = [\n1] # note\nb = 2\n\n# next\n[d]'],
  ['[a]', '[a]\nb = 2'],
  ['a = { c = 1 }', 'a = { b = 2, c = 1 }'],
  ['a = { }', 'a = { b = 2 }'],
  ['a.c = 1', 'a.b = 2\na.c = 1'],
  ['[d]\nb = 1', 'a.b = 2\n[d]\nb = 1'],
])('sets a.b in %j', (text, expected) => {
  expect(setLiteral(text, ['a', 'b'], '2')).toBe(expected);
});

it.each(['[[a]]\nb = 1 # note', 'a = [ # note\n{ b = 1 }]'])('adds a table to %j', (text) => {
  expect(parse(addTable(text, 'a', ['b = 2', 'c = 3']))['a']).toEqual(
    expect.arrayContaining([{ b: 1 }, { b: 2, c: 3 }]),
  );
});
