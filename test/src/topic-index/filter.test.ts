import { expect, it } from 'vitest';
import { isTopicFilter, matchesFilter } from '../../../protocols/mapping/topic-filter.ts';
import { firstLevelOf, IndexFilter, termsOf } from '../../../src/topic-index/filter.ts';

function names(levels: string[], depth: number): string[] {
  if (depth === 1) return levels;
  return [
    ...levels,
    ...levels.flatMap((level) => names(levels, depth - 1).map((rest) => `${level}/${rest}`)),
  ];
}

it('matches as delivery does, and rules out no match by its prefix or terms', () => {
  const topics = names(['', 'a', 'a-', 'é', '$a'], 3).filter((topic) => topic !== '');
  const wrong = [];
  for (const text of names(['', 'a', 'é', '$a', '+', '#'], 3).filter(isTopicFilter)) {
    const filter = new IndexFilter(text);
    for (const topic of topics) {
      const key = Buffer.from(topic).toString('latin1');
      const isMatch = filter.matches(`x${key}/x`, 1, 1 + key.length);
      if (!isMatch && filter.matchesAllOf(firstLevelOf(key))) wrong.push([text, topic]);
      const isReached = () =>
        key >= filter.prefix &&
        !filter.endsBefore(key) &&
        filter.mayStartWith(firstLevelOf(key)) &&
        filter.terms.every((term) => termsOf(key).includes(term));
      if (isMatch !== matchesFilter(text, topic) || (isMatch && !isReached())) wrong.push([text, topic]);
    }
  }
  expect(wrong).toEqual([]);
});
