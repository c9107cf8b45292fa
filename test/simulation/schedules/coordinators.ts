// Races between markers, verification and coordinator changes. The final invariants detect a transaction left open.
import assert from 'node:assert/strict';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { freezeCache } from '../faults.ts';
import { KafkaClient } from '../kafka-client.ts';
import { TransactionalProducer } from '../workloads/transactional-producer.ts';
import type { World } from '../world.ts';
import {
  arrange,
  deposeSilently,
  elect,
  holdNextCall,
  OFFSETS,
  type Schedule,
  SETTLE_MS,
  TRANSACTIONS,
} from './steps.ts';

async function beginTransaction(world: World) {
  const client = new KafkaClient(world);
  const target = await arrange(world, client);
  const producer = await new TransactionalProducer(world, 'subject', false).init();
  await producer.add([target]);
  return { client, target, producer };
}

/** The abort marker is written, by node 1 or an interim leader, while node 1 awaits its verification. */
const overtakeVerification =
  (markerLeader: number): Schedule =>
  async (world) => {
    const { client, target, producer } = await beginTransaction(world);
    const release = holdNextCall(world, 1, 'reply');
    void client.send(1, api.produce, 11, producer.nextRequest(target, { value: 'late' }));
    await world.clock.sleep(SETTLE_MS);
    if (markerLeader !== 1) elect(world, target, markerLeader);
    await world.recovered();
    await producer.end(false);
    await world.clock.sleep(SETTLE_MS);
    if (markerLeader !== 1) elect(world, target, 1);
    await world.recovered();
    await release();
  };

/** A commit marker times out and is retried. The original arrives during the next transaction, which aborts. */
const delayMarker =
  (retryLeader: number): Schedule =>
  async (world) => {
    const { client, target, producer } = await beginTransaction(world);
    await producer.send(target, { value: 'committed' });
    const release = holdNextCall(world, 2, 'request');
    const { peers } = world.node(2).process!.member.hub.cluster.multiNode!;
    const intercept = peers.request;
    // The commit waits for the marker's retry, which must follow the election.
    const commit = producer.end(true);
    while (peers.request === intercept) await world.clock.sleep(1);
    if (retryLeader !== 1) elect(world, target, retryLeader);
    await commit;
    await producer.add([target]);
    if (retryLeader !== 1) elect(world, target, 1);
    await producer.send(target, { value: 'aborted' });
    await world.recovered();
    await release();
    await producer.end(false);
    assert.deepEqual(await client.readAll(target), [{ offset: 0, value: 'committed' }]);
  };

/** A stored batch is aborted, and the next transaction gives its sequence number to another record, on a former follower. */
async function reuseSequence(world: World): Promise<void> {
  const { client, target, producer } = await beginTransaction(world);
  await producer.send(target, { value: 'aborted' });
  await producer.end(false);
  await producer.add([target]);
  elect(world, target, 3);
  await world.recovered();
  producer.rewind(target);
  const request = producer.nextRequest(target, { value: 'committed' });
  const response = await client.send(world.recordOf(target).leader, api.produce, 11, request);
  const { errorCode } = response!.responses[0]!.partitionResponses[0]!;
  if (errorCode !== ERROR_CODES.NONE) {
    assert.equal(errorCode, ERROR_CODES.UNKNOWN_PRODUCER_ID);
    await producer.end(false);
    await producer.init();
    await producer.add([target]);
    await producer.send(target, { value: 'committed' });
  }
  await producer.end(true);
  await world.clock.sleep(SETTLE_MS);
  const values = (await client.readAll(target)).map(({ value }) => value);
  assert.deepEqual(values, ['committed']);
}

export const COORDINATOR_SCHEDULES: Record<string, Schedule> = {
  'marker-overtakes-verification': overtakeVerification(1),
  'election-overtakes-verification': overtakeVerification(3),
  'late-marker': delayMarker(1),
  'late-marker-after-election': delayMarker(3),
  'reused-sequence': reuseSequence,

  async 'deposed-transaction-coordinator'(world) {
    const { client, producer } = await beginTransaction(world);
    const end = await deposeSilently(world, 2);
    const successor = await new TransactionalProducer(world, producer.id, false).init();
    const request = { transactionalId: producer.id, ...successor.identity, groupId: 'any' };
    const response = await client.send(2, api.addOffsetsToTxn, 3, request);
    assert.notEqual(response?.errorCode, ERROR_CODES.PRODUCER_FENCED);
    end();
  },

  async 'deposed-group-coordinator'(world) {
    const { client, target, producer } = await beginTransaction(world);
    const end = await deposeSilently(world, 3);
    await producer.commitOffset(target, 7);
    const topics = [{ name: OFFSETS.topic, partitionIndexes: [0] }];
    const coordinatorEpoch = world.recordOf(TRANSACTIONS).leaderEpoch;
    const markers = [{ ...producer.identity, transactionResult: true, topics, coordinatorEpoch }];
    const [written, fetched, heartbeat] = await Promise.all([
      client.send(3, api.writeTxnMarkers, 1, { markers }),
      new KafkaClient(world).fetchOffset(3, producer.id, target),
      new KafkaClient(world).send(3, api.heartbeat, 3, {
        groupId: 'new',
        memberId: 'member',
        generationId: 1,
      }),
    ]);
    assert.notEqual(
      written?.markers[0]?.topics[0]?.partitions[0]?.errorCode,
      0,
      'a deposed coordinator accepted a marker',
    );
    assert.notEqual(fetched?.errorCode, 0, 'a deposed coordinator reported an offset');
    assert.notEqual(heartbeat?.errorCode, ERROR_CODES.UNKNOWN_MEMBER_ID);
    end();
    await producer.end(true);
  },

  /** A topic that a node has not heard of must not be reported as missing. */
  async 'stalled-watch'(world) {
    const client = new KafkaClient(world);
    world.node(1).etcd!.areWatchesStalled = true;
    await client.send(2, api.metadata, 12, { topics: [{ name: 'new' }] });
    const response = await client.send(1, api.metadata, 12, {
      topics: [{ name: 'new' }],
      allowAutoTopicCreation: false,
    });
    assert.equal(response?.topics[0]?.errorCode, 0);
    world.node(1).etcd!.heal();
  },

  /** The coordinator still leads a deleted topic, and a producer writes to its replacement on another node. */
  async 'recreated-topic'(world) {
    const client = new KafkaClient(world);
    const producer = await new TransactionalProducer(world, 'subject', true).init();
    await arrange(world, client);
    const target = { topic: 'recreated', partition: 0 };
    const createOn = (nodeId: number) => {
      const assignments = [{ partitionIndex: 0, brokerIds: [nodeId] }];
      const topics = [
        { name: target.topic, numPartitions: -1, replicationFactor: -1, assignments, configs: [] },
      ];
      return client.send(nodeId, api.createTopics, 7, { topics, timeoutMs: 1_000, validateOnly: false });
    };
    await createOn(2);
    const end = freezeCache(world.node(2));
    await client.send(1, api.deleteTopics, 5, { topicNames: [target.topic], timeoutMs: 1_000 });
    await createOn(1);
    await client.send(1, api.produce, 12, producer.nextRequest(target, { value: 'aborted' }));
    await producer.end(false);
    await world.clock.sleep(SETTLE_MS);
    end();
  },
};
