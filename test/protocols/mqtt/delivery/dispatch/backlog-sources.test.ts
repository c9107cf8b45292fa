import { expect, it } from 'vitest';
import { BacklogSources } from '../../../../../protocols/mqtt/delivery/dispatch/backlog-sources.ts';

it.each([
  ['idle', 5, 5, undefined, undefined, false],
  ['with other topics', 5, 9, 'other', undefined, false],
  ['with its topics', 5, 9, 'own', undefined, true],
  ['with mixed topics', 5, 9, '+', undefined, true],
  ['with other topics before the start', 7, 9, 'other', 'other', false],
  ['with its topics before the start', 7, 9, 'other', 'own', true],
  ['with unindexed records before the start', 7, 9, 'other', undefined, true],
  ['that ends before the base', 3, 3, undefined, undefined, true],
])(
  'decides whether to visit a partition %s',
  (_name, firstLevelFrom, position, firstLevel, indexed, isVisited) => {
    const source = { firstLevelFrom, position, firstLevel } as never;
    const sources = new BacklogSources(new Map([[0, source]]), {
      topicIndex: { firstLevelOf: () => indexed },
    } as never);
    sources.noteMoved(source);
    expect(sources.find({ offsetOf: () => 5 } as never, new Map([['own/#', 0]])).has(source)).toBe(isVisited);
  },
);
