import * as fc from 'fast-check';
import { pack } from 'msgpackr';
import { expect, it } from 'vitest';
import { formatTime } from '../../../src/dashboard/format/numbers.ts';
import { numberAt, renderValue } from '../../../src/dashboard/format/payload.ts';

const text = (value: string) => ({ value, valueEncoding: 'utf8' as const });
const binary = (bytes: Uint8Array) => ({
  value: Buffer.from(bytes).toString('base64'),
  valueEncoding: 'base64' as const,
});

it('indents JSON like JSON.stringify', async () => {
  const property = fc.property(fc.jsonValue({ maxDepth: 5 }), (value) => {
    expect(renderValue(text(JSON.stringify(value, null, '\t')), 'json')).toBe(JSON.stringify(value, null, 2));
  });
  await fc.assert(property, { seed: 1 });
});

it.each([2n ** 64n - 1n, -(2n ** 63n), 2n ** 53n + 1n])('keeps %s exact', (number) => {
  expect(renderValue(text(`[${number}]`), 'json')).toBe(`[\n  ${number}\n]`);
  expect(renderValue(binary(pack([number])), 'msgpack')).toBe(`[\n  ${number}\n]`);
});

it.each(['', '92', '0102', 'ddffffffff', 'dfffffffff'])('rejects the invalid MessagePack "%s"', (hex) => {
  expect(renderValue(binary(Buffer.from(hex, 'hex')), 'msgpack')).toBeUndefined();
});

it('finds numbers by path', () => {
  const value = text('{"a":[{"b":2.5}],"c":null}');
  expect(['a.0.b', 'c.d', ''].map((field) => numberAt(value, field, 'auto'))).toEqual([
    2.5,
    undefined,
    undefined,
  ]);
});

it('shows a timestamp beyond the range of Date as a number', () => {
  expect(formatTime(2 ** 53 - 1)).toBe('9007199254740991');
});
