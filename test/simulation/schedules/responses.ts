// The exact responses that Kafka clients get in each state of a partition.
import assert from 'node:assert/strict';
import { errorName } from '../../../protocols/kafka/error-codes.ts';
import { api, fetchOf, offsetsOf } from '../../protocols/kafka/kafka-requests.ts';
import { cutFromPeers } from '../faults.ts';
import { createTopicRequest } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { arrange, deposeSilently, elect, type Schedule, SETTLE_MS } from './steps.ts';

const nameOf = (result: { readonly errorCode: number } | undefined) => result && errorName(result.errorCode);

async function setUp(world: World) {
  const producer = await new Producer(world).init();
  const { client } = producer;
  const target = await arrange(world, client);
  const nextRequest = () => producer.nextRequest(target, { value: 'value' });
  const produce = async (nodeId: number, request = nextRequest()) =>
    nameOf((await client.send(nodeId, api.produce, 11, request))?.responses[0]?.partitionResponses[0]);
  return { client, target, nextRequest, produce };
}

export const RESPONSE_SCHEDULES: Record<string, Schedule> = {
  async redirects(world) {
    const { client, target, nextRequest } = await setUp(world);
    const { leaderEpoch } = world.recordOf(target);
    const redirected = await client.send(2, api.produce, 11, nextRequest());
    const result = redirected?.responses[0]?.partitionResponses[0];
    assert.equal(nameOf(result), 'NOT_LEADER_OR_FOLLOWER');
    assert.deepEqual(result?.currentLeader, { leaderId: 1, leaderEpoch });
    assert.deepEqual(
      redirected?.nodeEndpoints.map(({ nodeId }) => nodeId),
      [1, 2, 3],
    );
    assert.equal(nameOf(await client.fetchOffset(1, 'group', target)), 'NOT_COORDINATOR');
    const epochs = { topics: [{ topic: target.topic, partitions: [{ partition: 0, leaderEpoch }] }] };
    assert.equal(
      nameOf((await client.send(2, api.offsetForLeaderEpoch, 4, epochs))?.topics[0]?.partitions[0]),
      'NOT_LEADER_OR_FOLLOWER',
    );

    const { topicId } = world.replicasOf(target).get(1)!;
    const fetch = async (currentLeaderEpoch: number) => {
      const request = fetchOf(target.topic, 0, { currentLeaderEpoch, maxWaitMs: 30_000, minBytes: 1 });
      const topics = request.topics.map((topic) => ({ ...topic, topicId }));
      return (await client.send(1, api.fetch, 16, { ...request, topics }))?.responses[0]?.partitions[0];
    };
    assert.equal(nameOf(await fetch(leaderEpoch - 1)), 'FENCED_LEADER_EPOCH');
    assert.equal(nameOf(await fetch(leaderEpoch + 1)), 'UNKNOWN_LEADER_EPOCH');
    world.clock.setTimer(SETTLE_MS, () => elect(world, target, 3));
    const interrupted = await fetch(-1);
    assert.equal(nameOf(interrupted), 'NOT_LEADER_OR_FOLLOWER');
    assert.deepEqual(interrupted?.currentLeader, { leaderId: 3, leaderEpoch: leaderEpoch + 1 });
  },

  async 'shrinking-isr'(world) {
    const { client, target, nextRequest, produce } = await setUp(world);
    world.node(2).kill();
    assert.equal(await produce(1), 'NONE');
    world.node(3).actor!.pause();
    assert.equal(await produce(1, { ...nextRequest(), timeoutMs: 50 }), 'REQUEST_TIMED_OUT');
    assert.equal(
      await produce(1, { ...nextRequest(), timeoutMs: 30_000 }),
      'NOT_ENOUGH_REPLICAS_AFTER_APPEND',
    );
    const request = nextRequest();
    assert.equal(await produce(1, request), 'NOT_ENOUGH_REPLICAS');
    assert.equal(await produce(1, { ...request, acks: 1 }), 'NONE');
    const described = await client.send(1, api.describeTopicPartitions, 0, {
      topics: [{ name: target.topic }],
    });
    const { leaderId, isrNodes, eligibleLeaderReplicas, offlineReplicas } =
      described!.topics[0]!.partitions[0]!;
    assert.deepEqual(
      [leaderId, isrNodes, eligibleLeaderReplicas, offlineReplicas.toSorted()],
      [1, [1], [3], [2, 3]],
    );
    const cluster = await client.send(1, api.describeCluster, 1, {
      includeClusterAuthorizedOperations: false,
    });
    assert.deepEqual([cluster?.controllerId, cluster?.brokers.map(({ brokerId }) => brokerId)], [1, [1]]);

    elect(world, target, 1);
    await world.clock.sleep(SETTLE_MS);
    for (const [version, expected] of [
      [4, 'LEADER_NOT_AVAILABLE'],
      [5, 'OFFSET_NOT_AVAILABLE'],
    ] as const)
      assert.equal(
        nameOf(
          (await client.send(1, api.listOffsets, version, offsetsOf(target.topic, -1)))?.topics[0]
            ?.partitions[0],
        ),
        expected,
      );
    world.node(2).start();
    world.node(3).actor!.resume();
  },

  async 'self-fencing'(world) {
    const { nextRequest, produce } = await setUp(world);
    world.etcd.setDown(true);
    await world.clock.sleep(5_000);
    assert.equal(await produce(1), 'NONE');
    const end = cutFromPeers(world, world.node(1));
    await world.clock.sleep(2_000);
    assert.equal(await produce(1, { ...nextRequest(), acks: 1 }), 'NOT_LEADER_OR_FOLLOWER');
    end();
    world.etcd.setDown(false);
  },

  async 'deposed-leader'(world) {
    const { client, target, produce } = await setUp(world);
    await produce(1);
    const end = await deposeSilently(world, 1);
    assert.equal(await produce(world.recordOf(target).leader), 'NONE');
    world.clock.setTimer(SETTLE_MS, () => {
      end();
      world.node(1).etcd!.breakWatches();
    });
    const [produced, fetched] = await Promise.all([
      produce(1),
      client.send(1, api.fetch, 11, fetchOf(target.topic, 2)),
    ]);
    assert.deepEqual(
      [produced, nameOf(fetched?.responses[0]?.partitions[0])],
      ['NOT_LEADER_OR_FOLLOWER', 'NOT_LEADER_OR_FOLLOWER'],
    );
  },

  async 'refused-first-batch'(world) {
    const { target, nextRequest, produce } = await setUp(world);
    const [first, second] = [nextRequest(), nextRequest()];
    assert.equal(await produce(2, first), 'NOT_LEADER_OR_FOLLOWER');
    elect(world, target, 2);
    await world.recovered();
    assert.equal(await produce(2, second), 'NOT_ENOUGH_REPLICAS');
    assert.deepEqual([await produce(2, first), await produce(2, second)], ['NONE', 'NONE']);
  },

  async 'gap-after-refusal'(world) {
    const { target, nextRequest, produce } = await setUp(world);
    assert.equal(await produce(1), 'NONE');
    const [second, third, , fifth] = [nextRequest(), nextRequest(), nextRequest(), nextRequest()];
    assert.equal(await produce(1, third), 'OUT_OF_ORDER_SEQUENCE_NUMBER');
    assert.equal(await produce(2, second), 'NOT_LEADER_OR_FOLLOWER');
    elect(world, target, 2);
    await world.recovered();
    assert.equal(await produce(2, third), 'NOT_ENOUGH_REPLICAS');
    assert.deepEqual([await produce(2, second), await produce(2, third)], ['NONE', 'NONE']);
    // Retries of a gap that is never filled do not extend the grace period.
    for (let attempt = 0; attempt < 2; attempt++) {
      assert.equal(await produce(2, fifth), 'NOT_ENOUGH_REPLICAS');
      await world.clock.sleep(5_500);
    }
    assert.equal(await produce(2, fifth), 'OUT_OF_ORDER_SEQUENCE_NUMBER');
  },

  async assignments(world) {
    const { client } = new Producer(world);
    const create = async (replicationFactor: number, ...lists: number[][]) => {
      const request = createTopicRequest('placed', -1);
      const assignments = lists.map((brokerIds, partitionIndex) => ({ partitionIndex, brokerIds })).reverse();
      const topics = [{ ...request.topics[0]!, replicationFactor, assignments }];
      return (await client.send(2, api.createTopics, 7, { ...request, topics }))?.topics[0];
    };
    assert.equal(nameOf(await create(4)), 'INVALID_REPLICATION_FACTOR');
    for (const lists of [[[1, 1]], [[1, 9]], [[]], [[1], [2, 3]]])
      assert.equal(nameOf(await create(-1, ...lists)), 'INVALID_REPLICA_ASSIGNMENT');
    assert.equal((await create(-1, [3, 1], [2, 3]))?.replicationFactor, 2);
    const metadata = await client.send(1, api.metadata, 12, { topics: [{ name: 'placed' }] });
    assert.deepEqual(
      metadata?.topics[0]?.partitions.map(({ leaderId, replicaNodes }) => `${leaderId}: ${replicaNodes}`),
      ['3: 3,1', '2: 2,3'],
    );
    const directories = await client.send(2, api.describeLogDirs, 3, {
      topics: [{ topic: 'placed', partitions: [0, 1] }],
    });
    assert.deepEqual(
      directories?.results[0]?.topics[0]?.partitions.map(({ partitionIndex }) => partitionIndex),
      [1],
    );
  },
};
