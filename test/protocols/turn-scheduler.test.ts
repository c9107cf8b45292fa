import { expect, it } from 'vitest';
import { TurnScheduler } from '../../protocols/net/turn-scheduler.ts';

it('defers an owner that has used its time, in order, and not the others', async () => {
  let nowMs = 0;
  const turns = new TurnScheduler({ monotonic: () => nowMs });
  const order: string[] = [];
  const work = async (owner: string, name: string): Promise<void> => {
    const wait = turns.wait(owner);
    if (wait !== undefined) await wait;
    order.push(name);
    nowMs += 50;
  };
  const greedy = ['g1', 'g2', 'g3'].map((name) => work('greedy', name));
  const other = new Promise((resolve) => setImmediate(() => resolve(work('other', 'o'))));
  await Promise.all([...greedy, other]);
  expect(order.filter((name) => name !== 'o')).toEqual(['g1', 'g2', 'g3']);
  expect(order.at(-1)).toBe('g3');
});
