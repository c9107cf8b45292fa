import { expect, it } from 'vitest';
import { compareReplicas } from './rounds/replica-comparison.ts';

/** Each letter is a batch, and `|` is the high watermark. All nodes had two batches before the shutdown. */
function compare(logs: string): string {
  const replicas = logs.split(' ').map((log, index) => {
    const values = [...log.replace('|', '')];
    const batches = values.map((summary, offset) => ({ summary, endOffset: offset + 1 }));
    return { nodeId: index + 1, highWatermark: log.indexOf('|'), batches, values };
  });
  return compareReplicas('t:0', replicas, 2).values.join('');
}

it('accepts uncommitted tails, and a commit without a node that had stopped', () => {
  expect(compare('ab| ab|x a|by')).toBe('ab');
  expect(compare('ab|x abc| ab|c')).toBe('abc');
});

it.each([
  ['ab| ab| a|', 'differs on nodes 1 and 3'],
  ['ab| ab| |xb', 'differs on nodes 1 and 3'],
  ['abc| abc| abx|', 'differs on nodes 1 and 3'],
  ['ab| abc| ab|x', 'only on node 2'],
  ['a| a| a|', 'lacks committed batches'],
])('rejects the replicas %s', (logs, problem) => {
  expect(() => compare(logs)).toThrow(problem);
});
