import { expect, it } from 'vitest';
import { endOfEpoch, epochAt } from '../../../storage/segments/leader-epochs.ts';

it.each([
  [undefined, 15, 2, 50],
  [[4, 20, 5, 30, 7, 30], 5, 2, 20],
  [[4, 20, 5, 30, 7, 30], 19, 2, 20],
  [[4, 20, 5, 30, 7, 30], 20, 4, 30],
  [[4, 20, 5, 30, 7, 30], 30, 7, 50],
  [[4, 20, 5, 30, 7, 30], 50, 7, 50],
])('with later epochs %j, finds offset %i in epoch %i', (laterEpochs, offset, leaderEpoch, endOffset) => {
  const segment = { leaderEpoch: 2, baseOffset: 10, endOffset: 50, laterEpochs };
  expect(epochAt(segment, offset)).toEqual({ leaderEpoch, endOffset });
});

it('finds an epoch among ten years of daily failovers without visiting each', () => {
  let reads = 0;
  const starts = Array.from({ length: 3650 }, (_, day) => [day + 1, 10 * (day + 1)]).flat();
  const laterEpochs = new Proxy(starts, {
    get(target, key) {
      reads++;
      return target[key];
    },
  });
  const segment = { leaderEpoch: 0, lastEpoch: 3650, baseOffset: 0, endOffset: 40_000, laterEpochs };
  expect(epochAt(segment, 12_345)).toEqual({ leaderEpoch: 1234, endOffset: 12_350 });
  expect(endOfEpoch({ all: [segment] }, 1234)).toEqual({ leaderEpoch: 1234, endOffset: 12_350 });
  expect(reads).toBeLessThan(60);
});
