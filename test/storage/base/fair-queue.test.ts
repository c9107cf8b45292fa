import { expect, it } from 'vitest';
import { FairQueue } from '../../../storage/base/fair-queue.ts';

it('alternates between owners, keeps the order of each, and skips deleted items', () => {
  const queue = new FairQueue<string>();
  for (const item of ['a1', 'a2', 'a3', 'a1', 'b1', 'b2', 'c1']) queue.add(item[0], item);
  queue.delete('c', 'c1');
  const served: unknown[] = [];
  while (!queue.isEmpty) served.push(queue.shift());
  expect(served).toEqual(['a1', 'b1', 'a2', 'b2', 'a3']);
  expect(queue.shift()).toBeUndefined();
});
