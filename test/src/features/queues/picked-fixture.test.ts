import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { pickedIn, positionIn } from '../../../../src/features/queues/dead-letter-reads.ts';
import { replayRecord } from '../../../../src/features/queues/state-records.ts';

it('reads the stored dead letters that were sent back singly', () => {
  const text = readFileSync(new URL('../../../fixtures/queue-definition-2.txt', import.meta.url), 'utf8');
  const [key, value] = text.trim().split('\t');
  const queues = new Map();
  replayRecord(queues, Buffer.from(key), Buffer.from(value));
  const queue = queues.get('jobs');
  const log = { topicId: 'TOPIC_ID', partition: 0, logStartOffset: 0 };
  expect([positionIn(queue, log), pickedIn(queue, log)]).toEqual([1, [2, 4]]);
});
