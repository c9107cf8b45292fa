import { expect, it, vi } from 'vitest';
import { ResultQueue } from '../../../src/admin/http/result-queue.ts';
import { TestClock } from '../../helpers/clocks.ts';

const LARGE = 3000;

function open(...owners) {
  const clock = new TestClock();
  const queue = new ResultQueue(clock, { bytesMax: 10_240, delays: 0, evictions: 0 });
  return { clock, queue, holders: owners.map((owner) => ({ owner, evict: vi.fn() })) };
}

it('admits one large result per owner, two in total, and every small one', () => {
  const { queue, holders } = open('a', 'a', 'b', 'c');
  expect(holders.map((holder) => queue.tryHold(holder, LARGE))).toEqual([true, false, true, false]);
  expect(queue.tryHold(holders[1], 1280)).toBe(true);
  expect([queue.tryHold(holders[3], 10), queue.tryHold(holders[3], 11)]).toEqual([true, false]);
});

it('passes a slot to the next query whose client is still connected', async () => {
  const { queue, holders } = open('a', 'a', 'a', 'a');
  const [first, gone, next, last] = holders;
  queue.tryHold(first, LARGE);
  const waits = [gone, next, last].map((holder) => queue.wait(holder, 0));
  queue.release(gone);
  queue.release(first);
  await Promise.all(waits.slice(0, 2));
  expect([queue.tryHold(last, LARGE), queue.tryHold(next, LARGE)]).toEqual([false, true]);
});

it('closes a slow connection only if it blocks another query', () => {
  const { clock, queue, holders } = open('a', 'b', 'b');
  for (const holder of holders) queue.tryHold(holder, LARGE);
  void queue.wait(holders[2], 0);
  expect(holders[1].evict).not.toHaveBeenCalled();
  clock.advance(60_000);
  expect(holders.map(({ evict }) => evict.mock.calls.length)).toEqual([0, 1, 0]);
});
