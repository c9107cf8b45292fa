// Sequence validation and duplicate detection for one producer.
import { describe, expect, it } from 'vitest';
import { ProducerBudget } from '../../../storage/producers/budget.ts';
import { ProducerState, SEQUENCE_MAX, sequenceAfter } from '../../../storage/producers/producer-state.ts';
import { ProducerStates } from '../../../storage/producers/producer-states.ts';

const counters = { evictedProducers: 0 };
const budget = new ProducerBudget({ producersMax: 10, expirationMs: 1000, counters: counters as never });
const owner = new ProducerStates('t-0', budget);

/** A producer that has written batches of these sizes, starting at sequence `first`. */
function producer(first: number, sizes: readonly number[], epoch = 0): ProducerState {
  const state = new ProducerState(7, 0, owner);
  let baseSequence = first;
  let baseOffset = 1000;
  for (const recordCount of sizes) {
    state.applyBatch(epoch, { baseSequence, recordCount, baseOffset, maxTimestampMs: baseOffset });
    baseSequence = sequenceAfter(baseSequence, recordCount);
    baseOffset += recordCount;
  }
  return state;
}

describe('the expected sequence number', () => {
  it('follows the last one', () => {
    const state = producer(0, [3, 2]);
    expect(state.validate(0, 5, 4)).toBe('next');
    expect([state.validate(0, 6, 1), state.validate(0, 4, 2), state.validate(0, 7, 1)]).toEqual([
      'gap',
      'gap',
      'gap',
    ]);
  });

  it('wraps at 2^31 − 1, between batches and within one', () => {
    expect(producer(SEQUENCE_MAX - 1, [2]).validate(0, 0, 1)).toBe('next');
    const state = producer(SEQUENCE_MAX - 1, [5]);
    expect(state.validate(0, 3, 1)).toBe('next');
    expect(state.validate(0, SEQUENCE_MAX - 1, 5)).toBe('duplicate');
    expect(state.validate(0, 0, 1)).toBe('gap');
  });

  it('is 0 for a new epoch, while an old epoch is fenced', () => {
    const state = producer(0, [3], 4);
    expect([state.validate(5, 0, 1), state.validate(5, 3, 1), state.validate(3, 3, 1)]).toEqual([
      'next',
      'gap',
      'fenced',
    ]);
  });

  it('is 0 after a control batch that raised the epoch, and unchanged after one that did not', () => {
    const same = producer(0, [3], 4);
    same.applyMarker(4, 0, 9);
    expect([same.validate(4, 3, 1), same.validate(4, 0, 3)]).toEqual(['next', 'duplicate']);
    const raised = producer(0, [3], 4);
    raised.applyMarker(5, 0, 9);
    expect([raised.validate(5, 0, 1), raised.validate(5, 3, 1), raised.validate(4, 3, 1)]).toEqual([
      'next',
      'gap',
      'fenced',
    ]);
  });

  it('is unrestricted when only a marker is known', () => {
    const state = producer(0, []);
    state.applyMarker(2, 0, 9);
    expect([state.validate(2, 41, 1), state.validate(1, 0, 1)]).toEqual(['next', 'fenced']);
  });
});

describe('a retried batch', () => {
  it('is matched against the last five by its sequence range', () => {
    const state = producer(10, [1, 2, 3, 4, 5]);
    for (const [sequence, count, baseOffset] of [
      [10, 1, 1000],
      [11, 2, 1001],
      [13, 3, 1003],
      [16, 4, 1006],
      [20, 5, 1010],
    ] as const) {
      expect(state.validate(0, sequence, count)).toBe('duplicate');
      expect(state.findDuplicate(sequence, count)).toMatchObject({ baseOffset, maxTimestampMs: baseOffset });
    }
    expect(state.validate(0, 20, 4)).toBe('gap');
    expect(state.validate(0, 21, 4)).toBe('gap');
  });

  it('is an old duplicate if it precedes the cached batches', () => {
    const state = producer(10, [1, 2, 3, 4, 5, 6, 7]);
    expect([state.validate(0, 10, 1), state.validate(0, 11, 2)]).toEqual(['old-duplicate', 'old-duplicate']);
    // These overlap a cached batch or were never appended.
    expect([state.validate(0, 11, 3), state.validate(0, 9, 1), state.validate(0, 9, 2)]).toEqual([
      'gap',
      'gap',
      'gap',
    ]);
  });

  it('is recognised across sequence wraparound', () => {
    const state = producer(SEQUENCE_MAX - 3, [2, 2, 2, 2, 2, 2, 2]);
    expect(state.validate(0, SEQUENCE_MAX - 3, 2)).toBe('old-duplicate');
    expect(state.validate(0, SEQUENCE_MAX - 1, 2)).toBe('old-duplicate');
    expect(state.validate(0, 0, 2)).toBe('duplicate');
    expect(state.validate(0, SEQUENCE_MAX - 5, 2)).toBe('gap');
  });
});

it('a non-contiguous batch in the log resets the state', () => {
  const state = producer(0, [3, 3]);
  state.applyBatch(0, { baseSequence: 100, recordCount: 2, baseOffset: 5000, maxTimestampMs: 1 });
  expect(state.batches).toHaveLength(1);
  expect([state.validate(0, 102, 1), state.validate(0, 0, 3), state.validate(0, 3, 3)]).toEqual([
    'next',
    'gap',
    'gap',
  ]);
  expect(state.newestBaseOffset).toBe(5000);
});

it('restores equivalent state from snapshot fields', () => {
  const state = producer(SEQUENCE_MAX - 3, [2, 2, 2, 2, 2, 2, 2]);
  const restored = new ProducerState(7, 0, owner);
  const { epoch, lastSequence, sequenceCount, coordinatorEpoch, controlOffset, batches } = state;
  restored.restore({ epoch, lastSequence, sequenceCount, coordinatorEpoch, controlOffset, batches });
  expect(restored.batches).toEqual(state.batches);
  for (const sequence of [0, 1, 9, 10, SEQUENCE_MAX - 3, SEQUENCE_MAX - 5]) {
    for (const count of [1, 2]) {
      expect(restored.validate(0, sequence, count)).toBe(state.validate(0, sequence, count));
    }
  }
});
