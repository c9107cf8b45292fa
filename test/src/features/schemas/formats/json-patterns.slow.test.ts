// Patterns that RE2 cannot match.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import * as z from 'zod';
import { search } from '../../../../../src/features/schemas/formats/json/backtracking.ts';
import { compileProgram } from '../../../../../src/features/schemas/formats/json/backtracking-compiler.ts';
import { parse } from '../../../../../src/features/schemas/formats/json/format.ts';
import { Budget } from '../../../../../src/features/schemas/formats/limits.ts';

const violation = (schema: object, value: unknown) =>
  parse(JSON.stringify(schema)).validate(Buffer.from(JSON.stringify(value)))?.message;

it.each([
  ['^(?!^[-+.]*$)[+-]?0*\\d*\\.?\\d*$', '-1.50', '+.'],
  ['^(?=.*[A-Z])(?=.*\\d).{8,}$', 'Password1', 'password1'],
  ['(?<!\\.)json$', 'geojson', 'a.json'],
  ['(?<=\\p{Lu}\\_)\\d', 'É_1', 'é_1'],
  ['^(["\'])\\w+\\1$', '"a"', '"a\''],
  ['^(?<quote>["\'])\\w+\\k<quote>$', '"a"', '"a\''],
  ['^(?!-)[\\w-.]+]$', 'a-b.c]', '-a]'],
  ['^.{2,65535}$', 'a'.repeat(65_535), '😀'],
  [z.toJSONSchema(z.email()).pattern!, 'ada@example.com', 'a..b@example.com'],
  [z.toJSONSchema(z.iso.duration()).pattern!, 'P1DT2H', 'P1DT'],
])('validates with %s', (pattern, valid, invalid) => {
  expect(parse(JSON.stringify({ pattern })).defects).toEqual([]);
  expect(violation({ pattern }, valid)).toBeUndefined();
  expect(violation({ pattern }, invalid)).toMatch(/^must match the pattern/);
});

it.each(['^\\S+$', '^[^\\s]+$', '^(?=a)\\S+$'])('counts Unicode spaces as white space in %s', (pattern) => {
  const verdicts = ['aä', 'a b', 'a\u00a0b', 'a\u3000b'].map((text) => violation({ pattern }, text));
  expect(verdicts.map((verdict) => verdict === undefined)).toEqual([true, false, false, false]);
});

it.each([
  ['^[[:alpha:]\\s]+$', 'ab c', 'a ]'],
  ['^[^[:digit:]\\S]+$', ' \t', 'a'],
  ['^(?i)[a-z\\s]{1,255}$', 'Ab c', 'A1'],
  ['^\\Q\\s\\E\\s\\\\s$', '\\s \\s', '\\s \\ '],
])('reads white space in %s, which has the syntax of RE2', (pattern, valid, invalid) => {
  expect(violation({ pattern }, valid)).toBeUndefined();
  expect(violation({ pattern }, invalid)).toMatch(/^must match the pattern/);
});

it.each(['^[\\s\\S]*$', '^[\\S]+$', '^[\\w\\s.,;:!?-]*$'])('validates a MiB of text with %s', (pattern) => {
  expect(violation({ pattern }, 'a'.repeat(2 ** 20))).toBeUndefined();
});

it('limits the memory of patterns that consist of white space', () => {
  const anyOf = Array.from({ length: 10 }, (_, n) => ({ pattern: `^${n}${'\\s'.repeat(990)}` }));
  const schema = parse(JSON.stringify({ anyOf }));
  expect(schema.compiledBytes).toBeLessThan(64 * 2 ** 20);
  expect(schema.validate(Buffer.from(`"9${' '.repeat(990)}"`))).toBeUndefined();
});

it('applies lookaround to the names of properties', () => {
  const schema = { patternProperties: { '^(?!x-)': { type: 'number' } } };
  expect([violation(schema, { 'x-a': '' }), violation(schema, { a: '' })]).toEqual([
    undefined,
    'must be number',
  ]);
});

it.each([
  ['exponential backtracking', '^(?=a)(a+)+$', `${'a'.repeat(100)}!`],
  ['a large count of empty iterations', '(?=a)(?:){999999999}', 'a'],
  ['a deep stack', '^(?=a).*$', 'a'.repeat(500_000)],
])('stops %s, also below "not"', (_, pattern, text) => {
  expect(violation({ not: { pattern } }, text)).toMatch(/too many steps/);
});

it.each(['(', '\\A(?=a)', '(?=a)\\p{Alpha2}', '(?i)(?=a)', '(?=a)a++'])(
  'reports %s as a defect, and refuses only the values that reach it',
  (pattern) => {
    const schema = { properties: { a: { not: { pattern } } } };
    expect(parse(JSON.stringify(schema)).defects).toEqual([expect.stringMatching(/not valid in ECMAScript/)]);
    expect(violation(schema, { b: 'a' })).toBeUndefined();
    expect(violation(schema, { a: 'a' })).toMatch(/cannot be validated.*pattern/);
  },
);

it('proves a schema with an unchanged lookaround compatible', () => {
  const withLength = (maxLength: number) => parse(JSON.stringify({ pattern: '^(?!a)', maxLength }));
  expect(withLength(9).incompatibilities(withLength(8))).toEqual([]);
  expect(withLength(9).incompatibilities(parse('{"enum":["a"]}'))).toHaveLength(1);
});

it('agrees with V8 on generated patterns', async () => {
  const { pattern } = fc.letrec<Record<'pattern' | 'term' | 'atom', string>>((tie) => ({
    pattern: fc
      .array(fc.array(tie('term'), { maxLength: 3 }), { minLength: 1, maxLength: 2 })
      .map((alternatives) => alternatives.map((terms) => terms.join('')).join('|')),
    term: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom('a', 'b', '^', '$', '\\b', '\\B'),
      fc
        .tuple(tie('atom'), fc.constantFrom('', '*', '+', '?', '*?', '+?', '{2}', '{0,2}', '{1,2}?'))
        .map((parts) => parts.join('')),
      fc
        .tuple(fc.constantFrom('(?=', '(?!', '(?<=', '(?<!'), tie('pattern'))
        .map(([open, body]) => `${open}${body})`),
    ),
    atom: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom('a', 'b', '.', '[^a]', '[a-c\\s]', '[^\\Wb]', 'é', '\\1', '\\2'),
      tie('pattern').map((body) => `(${body})`),
    ),
  }));
  const texts = fc.array(fc.string({ unit: fc.constantFrom('a', 'b', ' ', 'é', '\n'), maxLength: 6 }), {
    minLength: 8,
  });
  await fc.assert(
    fc.property(pattern, texts, (body, samples) => {
      // The empty groups make every backreference valid.
      const source = `(?:${body})()()`;
      const [program, regex] = [compileProgram(source), new RegExp(source, 'u')];
      const verdicts = samples.map((text) => search(program, text, new Budget(Infinity)));
      expect(verdicts).toEqual(samples.map((text) => regex.test(text)));
    }),
    { numRuns: 1000 },
  );
});
