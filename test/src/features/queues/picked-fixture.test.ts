import { readFileSync } from 'node:fs';
import { expect, it, vi } from 'vitest';
import { markPicked, pickedIn, positionIn } from '../../../../src/features/queues/dead-letter-reads.ts';
import { replayRecord } from '../../../../src/features/queues/state-records.ts';

it('reads the stored dead letters that were sent back singly, and marks the format', () => {
  const text = readFileSync(new URL('../../../fixtures/queue-definition-2.txt', import.meta.url), 'utf8');
  const [key, value] = text.trim().split('\t');
  const queues = new Map();
  replayRecord(queues, Buffer.from(key), Buffer.from(value));
  const queue = { ...queues.get('jobs'), hub: { cluster: {}, markFormat: vi.fn() } };
  const log = { topicId: 'TOPIC_ID', partition: 0, logStartOffset: 0 };
  expect([positionIn(queue, log), pickedIn(queue, log)]).toEqual([1, [2, 4]]);
  markPicked(queue);
  expect(queue.hub.markFormat).toHaveBeenCalledWith('picked-dead-letters');
});
