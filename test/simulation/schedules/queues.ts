// Dead letters of a partition whose offsets the queue's coordinator does not know.
import assert from 'node:assert/strict';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { KafkaClient } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import type { Schedule } from './steps.ts';

const groupId = 'workers';
const [TOPIC, GROUP] = [2, 32];
const REJECT = 3;
const OUTAGE_MS = 10_000;

/** A rejected job waits for its dead letter while all nodes restart. The only replica of the job returns last. */
async function restartBeforeDeadLetter(world: World): Promise<void> {
  const client = new KafkaClient(world);
  const configure = (resourceType: number, resourceName: string, settings: Record<string, string>) => {
    const configs = Object.entries(settings).map(([name, value]) => ({ name, value, configOperation: 0 }));
    const change = { resources: [{ resourceType, resourceName, configs }], validateOnly: false };
    return client.call('any', api.incrementalAlterConfigs, 1, change, ({ responses }) => responses[0]);
  };
  const enableLetters = (isEnabled: boolean) =>
    configure(TOPIC, 'dlq.jobs', { 'errors.deadletterqueue.group.enable': `${isEnabled}` });
  const letters = (await client.createTopic('dlq.jobs', 1))[0]!;
  const jobs = (await client.createTopic('jobs', 1, {}, 1))[0]!;
  await enableLetters(true);
  await configure(GROUP, groupId, {
    'share.auto.offset.reset': 'earliest',
    'errors.deadletterqueue.topic.name': letters.topic,
    'errors.deadletterqueue.copy.record.enable': 'true',
  });
  await enableLetters(false);
  await (await new Producer(world).init()).send(jobs, { value: 'job' });
  await world.recovered();

  const member = { groupId, memberId: 'worker' };
  const join = { ...member, memberEpoch: 0, subscribedTopicNames: [jobs.topic] };
  const { assignment } = await client.call('any', api.shareGroupHeartbeat, 1, join, (result) => result);
  const { topicId } = assignment!.topicPartitions[0]!;
  const session = (shareSessionEpoch: number, acknowledgementBatches: object[]) => ({
    ...member,
    shareSessionEpoch,
    topics: [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches }] }],
  });
  const limits = { maxWaitMs: 1_000, minBytes: 1, maxRecords: 1, batchSize: 1, forgottenTopicsData: [] };
  await client.call(jobs, api.shareFetch, 2, { ...session(0, []), ...limits }, (result) => result);
  const rejection = session(-1, [{ firstOffset: 0, lastOffset: 0, acknowledgeTypes: [REJECT] }]);
  await client.call(jobs, api.shareAcknowledge, 2, rejection, ({ responses }) => responses[0]?.partitions[0]);

  const holder = world.node(world.recordOf(jobs).leader);
  for (const node of world.nodes) node.kill();
  for (const node of world.nodes) if (node !== holder) node.start();
  await enableLetters(true);
  await world.clock.sleep(OUTAGE_MS);
  assert.deepEqual(await client.readAll(letters), []);
  holder.start();
  await world.until('the dead letter is written', () =>
    [...world.replicasOf(letters).values()].some(({ highWatermark }) => highWatermark > 0),
  );
  await world.recovered();
  assert.deepEqual(await client.readAll(letters), [{ offset: 0, value: 'job' }]);
}

export const QUEUE_SCHEDULES: Readonly<Record<string, Schedule>> = {
  'restart-before-dead-letter': restartBeforeDeadLetter,
};
