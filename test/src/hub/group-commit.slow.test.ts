// A journal flush commits many partitions together. Their readers must run after all of them have advanced.
import { Socket } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Partition } from '../../../protocols/port/index.ts';
import { startHub } from '../../helpers/hub.ts';
import { connect, publishPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { openTestKafka, whenCalled } from '../../protocols/kafka/kafka-fixture.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { append, createTopic, openTestHub, temporaryDirectory } from './hub-fixture.ts';

const PARTITION_COUNT = 12;
const INDEXES = Array.from({ length: PARTITION_COUNT }, (_, index) => index);

/** A log's first commit creates its segment, so only later ones can share a journal flush. */
async function commitToAll(partitions: readonly Partition[]): Promise<void> {
  await Promise.all(partitions.map((partition) => append(partition, 'x')));
}

test('tailers and publishers run after every partition of the commit has advanced', async () => {
  const { hub, store } = await openTestHub(temporaryDirectory());
  const { partitions } = await createTopic(hub, 'many', PARTITION_COUNT);
  await commitToAll(partitions);
  const advancedCounts: number[] = [];
  const countAdvanced = () =>
    void advancedCounts.push(partitions.filter(({ highWatermark }) => highWatermark === 2).length);
  for (const partition of partitions) hub.follow(partition, { onRange: countAdvanced });

  await Promise.all(partitions.map((partition) => append(partition, 'x').then(countAdvanced)));

  expect(store.counters).toMatchObject({ journalFlushes: 1, journalCommits: PARTITION_COUNT });
  expect(advancedCounts).toEqual(Array(2 * PARTITION_COUNT).fill(PARTITION_COUNT));
});

test.each([
  { name: 'without a session', sessionEpoch: -1 },
  { name: 'with a session', sessionEpoch: 0 },
])('a waiting Fetch $name answers with every partition of the commit', async ({ sessionEpoch }) => {
  const kafka = await openTestKafka();
  const { partitions } = await createTopic(kafka.hub, 'many', PARTITION_COUNT);
  await commitToAll(partitions);
  const client = await kafka.connect();
  const requested = INDEXES.map((partition) => ({ partition, fetchOffset: 1, partitionMaxBytes: 1024 }));
  const limits = { maxWaitMs: 60_000, minBytes: 1, maxBytes: 1 << 20 };
  const topics = [{ topic: 'many', partitions: requested }];
  const opened = await client.request(api.fetch, 11, { ...limits, maxWaitMs: 0, sessionEpoch, topics });
  const next = sessionEpoch < 0 ? { topics } : { sessionId: opened.sessionId, sessionEpoch: 1, topics: [] };
  // A wait begins by listening for changes of the access rules.
  const waiting = whenCalled(kafka.hub.access, 'onChange');
  const fetching = client.request(api.fetch, 11, { ...limits, ...next });
  await waiting;

  await commitToAll(partitions);

  const answered = (await fetching).responses[0]!.partitions.filter(({ records }) => records?.length);
  expect(answered.map(({ partitionIndex }) => partitionIndex)).toEqual(INDEXES);
});

test('an MQTT subscriber and a publisher each get one socket write for the commit', async () => {
  const { mqttPort, stop } = await startHub(temporaryDirectory());
  onTestFinished(stop);
  const [subscriber, publisher] = [await connect(mqttPort), await connect(mqttPort)];
  await subscribe(subscriber, { topic: '+/state', qos: 0 });
  const publishToAll = async () => {
    const packets = INDEXES.map((index) => publishPacket(`level${index}/state`, { messageId: index + 1 }));
    publisher.send(...packets);
    for (const { topic } of packets) {
      await publisher.expect('puback');
      expect(await subscriber.expect('publish')).toMatchObject({ topic });
    }
  };
  await publishToAll();
  const write = vi.spyOn(Socket.prototype, 'write');
  onTestFinished(() => write.mockRestore());

  await publishToAll();

  expect((write.mock.contexts as Socket[]).filter(({ localPort }) => localPort === mqttPort)).toHaveLength(2);
});
