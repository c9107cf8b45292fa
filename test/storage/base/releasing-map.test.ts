import { expect, it } from 'vitest';
import { ReleasingMap } from '../../../storage/base/releasing-map.ts';

it.each([
  ['Map', () => new Map()],
  ['ReleasingMap', () => new ReleasingMap()],
])('%s shows an open iterator the later changes, in order of insertion', (_name, create) => {
  const map = create();
  for (const key of ['a', 'b', 'c', 'd']) map.set(key, [key]);
  const values = map.values();
  expect(values.next().value).toEqual(['a']);
  map.delete('b');
  map.delete('unknown');
  map.set('c', ['replaced']);
  map.delete('a');
  map.set('a', ['again']);
  expect([...values].flat()).toEqual(['replaced', 'd', 'again']);
  expect([...map.keys()]).toEqual(['c', 'd', 'a']);
  expect([...map][0]).toEqual(['c', ['replaced']]);
  expect([map.size, map.has('b'), map.get('b'), map.has('a'), map.get('a')]).toEqual([
    3,
    false,
    undefined,
    true,
    ['again'],
  ]);
});
