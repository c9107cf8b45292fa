import { fc, test } from '@fast-check/vitest';
import { describe, expect, it } from 'vitest';
import { byCodeUnits, pageOfNames } from '../../../../protocols/mqtt/admin/name-page.ts';

function allPages(names: Iterable<string>, limit: number, search?: string): string[] {
  const seen: string[] = [];
  for (let after: string | undefined; ;) {
    const page = pageOfNames(names, { after, limit, search });
    expect(page.names.length).toBeLessThanOrEqual(limit);
    seen.push(...page.names);
    if (!page.hasMore) return seen;
    after = page.names.at(-1);
  }
}

describe('pageOfNames', () => {
  test.prop([
    fc.uniqueArray(fc.string({ maxLength: 4 }), { maxLength: 60 }),
    fc.integer({ min: 1, max: 20 }),
  ])('returns every name in sorted order across pages', (names, limit) => {
    expect(allPages(names, limit)).toEqual([...names].sort(byCodeUnits));
  });

  test.prop([fc.array(fc.constantFrom('Ab', 'aB', 'b', 'c', 'abc')), fc.integer({ min: 1, max: 4 })])(
    'searches case-insensitively and removes duplicates',
    (names, limit) => {
      const expected = [...new Set(names)].filter((name) => name.toLowerCase().includes('ab'));
      expect(allPages(names, limit, 'AB')).toEqual(expected.sort(byCodeUnits));
    },
  );

  it('selects a page from 100,000 names in one pass', () => {
    let visited = 0;
    function* names(): Generator<string> {
      for (let index = 0; index < 100_000; index++) {
        visited++;
        yield `client-${String((index * 7919) % 100_000).padStart(6, '0')}`;
      }
    }
    const page = pageOfNames(names(), { limit: 3, after: 'client-050000' });
    expect(page).toEqual({ names: ['client-050001', 'client-050002', 'client-050003'], hasMore: true });
    expect(visited).toBe(100_000);
  });
});
