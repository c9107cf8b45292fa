// Compares InFlightMessages with a Map, whose insertion order is the send order.
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import {
  AWAIT,
  type Awaiting,
  InFlightMessages,
} from '../../../../../protocols/mqtt/sessions/live/in-flight.ts';

const NAMES = { 1: 'puback', 2: 'pubrec', 3: 'pubcomp' } as const;

const listed = (model: ReadonlyMap<number, Awaiting>) =>
  [...model].map(([packetId, awaited]) => [packetId, NAMES[awaited]]);

/** Picks an in-flight packet ID or an arbitrary one. */
const picked = (model: ReadonlyMap<number, Awaiting>, number: number) =>
  [...model.keys()][number % (model.size + 1)] ?? number;

const step = fc.oneof(
  { weight: 5, arbitrary: fc.record({ act: fc.constant('allocate' as const), number: fc.nat(65_535) }) },
  { weight: 4, arbitrary: fc.record({ act: fc.constant('delete' as const), number: fc.nat(65_535) }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('proceed' as const), number: fc.nat(65_535) }) },
);

it('matches the contents and order of a Map after random operations', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 65_535 }), fc.array(step, { maxLength: 300 }), (last, steps) => {
      const inFlight = new InFlightMessages();
      const model = new Map<number, Awaiting>();
      inFlight.restore([], last);
      for (const { act, number } of steps) {
        const packetId = picked(model, number);
        if (act === 'allocate') {
          model.set(inFlight.allocate(AWAIT.PUBREC), AWAIT.PUBREC);
        } else if (act === 'delete') {
          inFlight.delete(packetId);
          model.delete(packetId);
        } else if (model.has(packetId)) {
          inFlight.set(packetId, AWAIT.PUBCOMP);
          model.set(packetId, AWAIT.PUBCOMP);
        }
        expect(inFlight.size).toBe(model.size);
        expect(inFlight.get(packetId)).toBe(model.get(packetId));
      }
      expect(inFlight.awaited()).toEqual(listed(model));
    }),
  );
});

it('keeps the send order through bursts of any size', () => {
  const inFlight = new InFlightMessages();
  for (const length of [800, 8, 8, 3000, 2, 1, 40, 2, 800, 100, 3]) {
    const packetIds = Array.from({ length }, () => inFlight.allocate(AWAIT.PUBACK));
    expect(inFlight.awaited().map(([packetId]) => packetId)).toEqual(packetIds);
    for (const packetId of packetIds) inFlight.delete(packetId);
    expect([inFlight.size, inFlight.get(packetIds[0]!)]).toEqual([0, undefined]);
  }
});

it('skips in-flight packet IDs after wrapping around', () => {
  const inFlight = new InFlightMessages();
  const stuck = inFlight.allocate(AWAIT.PUBACK);
  for (let count = 0; count < 65_534; count++) inFlight.delete(inFlight.allocate(AWAIT.PUBACK));
  const next = inFlight.allocate(AWAIT.PUBACK);
  expect([stuck, next]).toEqual([1, 2]);
  expect(inFlight.awaited().map(([packetId]) => packetId)).toEqual([1, 2]);
});

it('holds 65,534 messages', () => {
  const inFlight = new InFlightMessages();
  const allocated = new Set<number>();
  for (let count = 0; count < 65_534; count++) allocated.add(inFlight.allocate(AWAIT.PUBACK));
  expect(allocated.size).toBe(65_534);
  for (const packetId of allocated) inFlight.delete(packetId);
  expect(inFlight.size).toBe(0);
  expect(inFlight.allocate(AWAIT.PUBACK)).toBe(65_535);
});
