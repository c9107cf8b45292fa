import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { PendingItem, PendingQueue } from '../../../../../protocols/mqtt/delivery/order/pending-queue.ts';

class Item extends PendingItem<Item> {}

const step = fc.tuple(fc.nat(7), fc.option(fc.nat(9), { nil: undefined }));

it('finds the lowest stamp, and every item below a stamp, after any changes', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const items = Array.from({ length: 8 }, () => new Item());
      const queue = new PendingQueue<Item>();
      const stamps = new Map<Item, number>();
      for (const [index, stamp] of steps) {
        queue.place(items[index]!, stamp);
        if (stamp === undefined) stamps.delete(items[index]!);
        else stamps.set(items[index]!, stamp);
        expect(queue.first?.stamp ?? Infinity).toBe(Math.min(...stamps.values()));
        expect([queue.size, queue.items.length]).toEqual([stamps.size, stamps.size]);
        expect(items.map((item) => queue.findBelow(5, (other) => other === item) === item)).toEqual(
          items.map((item) => (stamps.get(item) ?? Infinity) < 5),
        );
      }
    }),
    { seed: 1 },
  );
});
