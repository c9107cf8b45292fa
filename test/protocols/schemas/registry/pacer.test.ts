import { expect, it } from 'vitest';
import { Pacer } from '../../../../protocols/schemas/registry/pacer.ts';

it('pauses a caller after a long step, even a failed one, and no other caller', async () => {
  let nowMs = 0;
  const pauses: { delayMs: number; end: () => void }[] = [];
  const pacer = new Pacer({
    monotonic: () => nowMs,
    setTimer(delayMs, end) {
      pauses.push({ delayMs, end });
      return { cancel() {} };
    },
  });
  const slow = () => {
    nowMs += 600;
    throw new Error('too complex');
  };
  await expect(pacer.run('greedy', slow)).rejects.toThrow('too complex');
  const order: string[] = [];
  const next = pacer.run('greedy', () => order.push('greedy'));
  for (const _ of [1, 2]) await pacer.run('modest', () => order.push('modest'));
  expect(pauses.map(({ delayMs }) => delayMs)).toEqual([2400]);
  pauses[0]!.end();
  await next;
  expect(order).toEqual(['modest', 'modest', 'greedy']);
});
