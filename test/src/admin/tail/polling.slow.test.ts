// A tail with `to=end` always ends, and the next one resumes without a gap. Node 1 has no replica of these topics.
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { startCluster } from '../../../helpers/cluster.ts';
import { kafkajsOn } from '../../../helpers/kafka-clients.ts';
import { createTopic, publish } from '../../cluster/records.ts';

const cluster = await startCluster({ settings: ['storage.check_interval=100ms'] });
afterAll(() => cluster.stop());
const [node, leader] = [cluster.node(1), cluster.node(2)];

async function create(topic, ...assignments) {
  await createTopic(node, topic, { partitions: assignments.length, replicationFactor: 1, assignments });
  await cluster.settled();
}

const append = (topic, record) =>
  fetch(`${node.adminUrl}/api/v1/topics/${topic}/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(record),
  });

async function poll(topic, lastEventId) {
  const response = await fetch(
    `${node.adminUrl}/api/v1/topics/${topic}/tail?to=end&isolation=read_committed`,
    {
      headers: { 'last-event-id': lastEventId },
    },
  );
  const text = await response.text();
  expect(response.status, text).toBe(200);
  const events = [...text.matchAll(/id: (.*)\nevent: (\w+)\ndata: (.*)/g)];
  return {
    id: events.at(-1)[1],
    reason: JSON.parse(events.at(-1)[3]).reason,
    events: events
      .slice(1, -1)
      .map(([, , type, data]) => (type === 'record' ? JSON.parse(data).offset : type)),
  };
}

it('ends before an open transaction, and after an aborted one', async () => {
  await create('payments', [2]);
  const producer = kafkajsOn(node.kafkaPort).producer({ transactionalId: 'payer' });
  await producer.connect();
  onTestFinished(() => producer.disconnect());
  await publish(leader, 'payments');
  const transaction = await producer.transaction();
  await transaction.send({ topic: 'payments', messages: [{ value: 'aborted' }] });
  await publish(leader, 'payments');
  expect(await poll('payments', '0:0')).toMatchObject({ id: '0:1', events: ['held', 0] });
  await transaction.abort();
  await expect.poll(() => poll('payments', '0:1')).toMatchObject({ id: '0:4', events: [2] });
  expect(await poll('payments', '0:3')).toMatchObject({ id: '0:4', events: [] });
});

it('ends if all new records have been deleted', async () => {
  await create('expired', [2]);
  await publish(leader, 'expired');
  await leader.broker.hub.topics.partition('expired', 0).deleteRecords(1);
  expect(await poll('expired', '0:0')).toMatchObject({ id: '0:1', events: ['skipped'] });
});

it('ends after a compaction has removed the last records', async () => {
  const config = {
    'cleanup.policy': 'compact',
    'delete.retention.ms': '0',
    'segment.ms': '100',
    // A tombstone in a segment of its own would stay below the default ratio.
    'min.cleanable.dirty.ratio': '0',
  };
  await createTopic(node, 'states', { replicationFactor: 1, assignments: [[2]], config });
  await cluster.settled();
  for (const record of [{ key: 'kept', value: '1' }, { key: 'gone', value: '1' }, { key: 'gone' }])
    await append('states', record);
  await expect.poll(() => poll('states', '0:0')).toMatchObject({ id: '0:3', events: [0] });
  expect(await poll('states', '0:1')).toMatchObject({ id: '0:3', events: [] });
});

it('ends without a partition that cannot be read, and keeps its position', async () => {
  await create('damaged', [2], [3]);
  await publish(leader, 'damaged');
  await append('damaged', { partition: 1, value: 'x' });
  const read = vi
    .spyOn(node.broker.hub.topics.partition('damaged', 0), 'read')
    .mockResolvedValue({ refused: 'storage', message: 'damaged' });
  const partial = await poll('damaged', '0:0,1:0');
  expect(partial).toMatchObject({ id: '0:0,1:1', reason: 'a partition could not be read' });
  expect(partial.events.toSorted()).toEqual([0, 'error']);
  read.mockRestore();
  expect(await poll('damaged', partial.id)).toEqual({
    id: '0:1,1:1',
    events: [0],
    reason: 'the end was reached',
  });
});
