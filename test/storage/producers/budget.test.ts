// Eviction of producer state between users.
import { expect, it } from 'vitest';
import { ProducerBudget } from '../../../storage/producers/budget.ts';
import { ProducerStates } from '../../../storage/producers/producer-states.ts';

function open() {
  const counters = { evictedProducers: 0 };
  const budget = new ProducerBudget({ producersMax: 10, expirationMs: 1000, counters: counters as never });
  const states = new ProducerStates('t-0', budget);
  const produce = (user: string | undefined, producerId: number, baseSequence = 0, nowMs = 0): void => {
    const batch = { producerId, baseSequence, recordCount: 1 };
    states.validate({ ...batch, producerEpoch: 0, user });
    const flags = { isTransactional: false, isControl: false, coordinatorEpoch: -1 };
    states.onAppended({ ...batch, ...flags, epoch: 0, baseOffset: 0, maxTimestampMs: 0 }, nowMs);
  };
  return { budget, states, produce };
}

it('evicts the producers of the user who has most', () => {
  const { budget, states, produce } = open();
  produce('early', 1);
  for (let id = 100; id < 200; id++) produce('greedy', id);
  produce('late', 2);
  expect([1, 2, 191, 192].map((id) => states.has(id))).toEqual([true, true, false, true]);
  expect(budget.count).toBe(10);
  budget.expire(1000);
  expect(budget.count).toBe(0);
});

it('gives a producer without a user to the first user who continues it', () => {
  const { states, produce } = open();
  produce(undefined, 1);
  produce('ordinary', 1, 1);
  for (let id = 100; id < 200; id++) produce(undefined, id);
  expect(states.has(1)).toBe(true);
});

it('evicts a long-idle producer before an active one of the user who has most', () => {
  const { states, produce } = open();
  produce('gone', 1);
  for (let id = 100; id < 110; id++) produce('busy', id, 0, 3_600_000);
  expect([states.has(1), states.has(100)]).toEqual([false, true]);
});
