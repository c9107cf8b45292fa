// Topics are deleted and created again: a new topic has only its own records, and a deleted one leaves no files.
import assert from 'node:assert/strict';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { createTopicRequest, KafkaClient, type TopicPartition } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { Workload } from './workload.ts';

export const topics: Workload = async (world) => {
  const client = new KafkaClient(world);
  const producer = await new Producer(world).init();
  const deletedIds: string[] = [];
  let current:
    | { readonly target: TopicPartition; readonly topicId: string; readonly values: string[] }
    | undefined;
  let nameCount = 0;
  let recordCount = 0;
  // A request that failed may still take effect, so its topic name is never used again.
  const name = (): string => `temporary-${nameCount}`;

  async function create(): Promise<void> {
    const response = await client.send(
      await client.locate('any'),
      api.createTopics,
      7,
      createTopicRequest(name(), 1),
    );
    const result = response?.topics[0];
    world.trace(`create ${name()}: ${result?.errorCode}`);
    if (result?.errorCode === ERROR_CODES.NONE)
      current = { target: { topic: name(), partition: 0 }, topicId: result.topicId, values: [] };
    else nameCount++;
  }

  async function remove(topicId: string): Promise<void> {
    const request = { topicNames: [name()], timeoutMs: 1_000 };
    const response = await client.send(await client.locate('any'), api.deleteTopics, 5, request);
    const errorCode = response?.responses[0]?.errorCode;
    world.trace(`delete ${name()}: ${errorCode}`);
    if (errorCode === ERROR_CODES.NONE) deletedIds.push(topicId);
    else nameCount++;
    current = undefined;
  }

  /** Produces by topic id, because a name can reach the previous topic through a stale node or a late request. */
  async function write({ target, topicId, values }: NonNullable<typeof current>): Promise<void> {
    const value = `${recordCount++}`;
    const request = producer.nextRequest(target, { value });
    const topicData = request.topicData.map((topic) => ({ ...topic, topicId }));
    await client.call(
      target,
      api.produce,
      13,
      { ...request, topicData },
      ({ responses }) => responses[0]?.partitionResponses[0],
    );
    values.push(value);
  }

  function step(): Promise<void> {
    if (current === undefined) return create();
    return world.random.chance(0.3) ? remove(current.topicId) : write(current);
  }

  return {
    clients: [step],
    async verify() {
      if (current !== undefined)
        assert.deepEqual(
          (await client.readAll(current.target)).map(({ value }) => value),
          current.values,
        );
      // A snapshot can bring back files whose tombstone is gone, and only a tombstone deletes files.
      await world.until('deleted topics have no files', () =>
        world.nodes
          .filter((node) => !node.hasRestoredDisk)
          .every(({ files }) =>
            files
              .paths()
              .filter((path) => path.includes('/temporary-') && path.endsWith('.json'))
              .every((path) => deletedIds.every((topicId) => !files.bytesOf(path).includes(topicId))),
          ),
      );
    },
  };
};
