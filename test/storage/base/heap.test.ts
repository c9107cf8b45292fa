import { expect, it } from 'vitest';
import { Heap } from '../../../storage/base/heap.ts';

it('keeps the smallest item first while items are added, moved and deleted', () => {
  const items = Array.from({ length: 37 }, () => ({ priority: 0, heapIndex: -1 }));
  const heap = new Heap((left, right) => left.priority < right.priority);
  const members = new Set();
  for (let step = 1; step < 1000; step++) {
    const item = step % 7 === 0 ? heap.first : items[(step * 11) % items.length];
    if (step % 3 === 0) {
      heap.delete(item);
      members.delete(item);
    } else {
      item.priority = (step * 7919) % 101;
      heap.set(item);
      members.add(item);
    }
    expect(heap.size).toBe(members.size);
    expect(heap.first.priority).toBe(Math.min(...[...members].map(({ priority }) => priority)));
  }
  heap.clear();
  expect(items.filter(({ heapIndex }) => heapIndex >= 0)).toEqual([]);
});
