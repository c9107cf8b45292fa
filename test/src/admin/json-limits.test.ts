import { expect, it } from 'vitest';
import { jsonLine } from '../../../src/admin/http/json-text.ts';
import { countJsonValues, JSON_DEPTH_MAX, JSON_VALUES_MAX } from '../../../storage/base/json-count.ts';

const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth);

it('limits the depth and the number of values', () => {
  expect(countJsonValues(nested(JSON_DEPTH_MAX))).toBeTypeOf('number');
  expect(countJsonValues(nested(JSON_DEPTH_MAX + 1))).toBe('too-deep');
  expect(countJsonValues(JSON.stringify(Array(JSON_VALUES_MAX - 1).fill(0)))).toBe(JSON_VALUES_MAX);
  expect(countJsonValues(JSON.stringify(Array(JSON_VALUES_MAX).fill(0)))).toBe('too-many-values');
});

it.each(['[,{', '"[,', '\\', '\\"[,', '[\\\\'])('ignores the contents of the string %s', (text) => {
  expect(countJsonValues(JSON.stringify([text, text, text]))).toBe(4);
});

it('does not parse a stored value that exceeds the limits', () => {
  expect(jsonLine(nested(JSON_DEPTH_MAX + 1))).toBeUndefined();
});
