import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { RecordCache } from '../../../../../protocols/mqtt/sessions/persistence/record-cache.ts';

const KINDS = ['session', 'subscriptions', 'baseHead', 'delivery', 'received'];
const newSlot = () => ({ cached: '', older: undefined, newer: undefined });

it('returns the latest value of each kind, unless it was deleted or is too large', async () => {
  const bytes = fc
    .tuple(fc.constantFrom(0, 1, 255, 256, 2048, 2049), fc.uint8Array({ minLength: 1 }))
    .map(([length, fill]) => Buffer.alloc(length, fill));
  const change = fc.tuple(fc.nat(1), fc.constantFrom(...KINDS), fc.option(bytes));
  await fc.assert(
    fc.property(fc.array(change, { maxLength: 30, size: 'max' }), (changes) => {
      const cache = new RecordCache(2 ** 20);
      const slots = [newSlot(), newSlot()];
      const models = [{}, {}];
      for (const [at, kind, value] of changes) {
        cache.apply(slots[at], kind, value);
        models[at][kind] = value?.length <= 2048 ? value.toString('hex') : undefined;
      }
      for (const [at, slot] of slots.entries())
        for (const kind of KINDS) expect(cache.get(slot, kind)?.toString('hex')).toBe(models[at][kind]);
    }),
  );
});

it('evicts the session that was written longest ago', () => {
  const cache = new RecordCache(300);
  const slots = [newSlot(), newSlot(), newSlot()];
  for (const at of [0, 1, 0, 2]) cache.apply(slots[at], 'session', Buffer.alloc(100, at));
  expect(slots.map((slot) => cache.get(slot, 'session')?.[0])).toEqual([0, undefined, 2]);
});
