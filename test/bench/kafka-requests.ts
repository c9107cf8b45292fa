// CreateTopics, Produce and Fetch requests shared by the benchmarks.
import * as createTopics from '../../protocols/kafka/messages/create-topics.ts';
import { FetchRequest } from '../../protocols/kafka/messages/fetch.ts';
import { ProduceRequest, ProduceResponse } from '../../protocols/kafka/messages/produce.ts';
import { RequestClient, requestFrame } from './request-client.ts';

const NONE = 0;
const CREATE_TOPICS = { key: 19, version: 5 };
const PRODUCE = { key: 0, version: 9 };
const FETCH = { key: 1, version: 12 };

export async function createTopic(
  kafkaPort: number,
  name: string,
  numPartitions: number,
  replicationFactor = 1,
  configs: { name: string; value: string }[] = [],
): Promise<void> {
  const client = await RequestClient.open(kafkaPort);
  const { key, version } = CREATE_TOPICS;
  const response = await client.call(
    key,
    version,
    [createTopics.CreateTopicsRequest, createTopics.CreateTopicsResponse],
    {
      topics: [{ name, numPartitions, replicationFactor, assignments: [], configs }],
      timeoutMs: 60_000,
    },
  );
  client.close();
  const [topic] = response.topics;
  if (topic?.errorCode !== NONE) throw new Error(`failed to create topic ${name}: error ${topic?.errorCode}`);
}

const produceOf = (topic: string, records: Buffer) => ({
  ...{ transactionalId: null, acks: -1, timeoutMs: 30_000 },
  topicData: [{ name: topic, partitionData: [{ index: 0, records }] }],
});

/** Encodes a Produce frame for partition 0 with acks=all. */
export const produceFrame = (topic: string, records: Buffer): Buffer =>
  requestFrame(PRODUCE.key, PRODUCE.version, ProduceRequest, produceOf(topic, records));

/** Encodes a sessionless Fetch frame for partition 0, offset 0. */
export const fetchFrame = (topic: string, maxBytes: number): Buffer =>
  requestFrame(FETCH.key, FETCH.version, FetchRequest, {
    ...{ maxWaitMs: 500, minBytes: 1, maxBytes },
    topics: [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: maxBytes }] }],
  });

export async function append(kafkaPort: number, topic: string, records: Buffer): Promise<void> {
  const client = await RequestClient.open(kafkaPort);
  const { key, version } = PRODUCE;
  const response = await client.call(
    key,
    version,
    [ProduceRequest, ProduceResponse],
    produceOf(topic, records),
  );
  client.close();
  const error = response.responses[0]?.partitionResponses[0]?.errorCode;
  if (error !== NONE) throw new Error(`Produce to ${topic} failed: error ${error}`);
}
