import { expect, it } from 'vitest';
import { compilePattern } from '../../../src/admin/prometheus/pattern.ts';
import { Selector } from '../../../src/admin/prometheus/selector.ts';

it.each([
  ['^plant/(a|b)$', ['plant/a', 'plant/b']],
  ['^(plant/a|plant/b)$', ['plant/a', 'plant/b']],
  ['^plant/.+', ['plant/#']],
])('scans only the topics that the anchored pattern %s can match', (value, filters) => {
  expect(new Selector([{ label: 'topic', operator: '=~', value }]).filters).toEqual(filters);
});

it.each(['^', '$', '^$', '^a|b$', '^a\\$', '^ab?$', '^(a|b)?$', '^(a|b)$b', 'a^b', '^(a|b)(b|)$', '^[a$]$'])(
  'matches like a regular expression, within its prefixes: %s',
  (source) => {
    const { matches, prefixes } = compilePattern('topic', source);
    for (const value of ['', 'a', 'b', 'ab', 'a$', '$']) {
      expect(matches(value), value).toBe(new RegExp(`^(?:${source})$`).test(value));
      if (matches(value)) expect(prefixes.some(({ text }) => value.startsWith(text))).toBe(true);
    }
  },
);
