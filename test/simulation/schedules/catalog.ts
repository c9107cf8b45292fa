// Races between topic changes on different nodes.
import assert from 'node:assert/strict';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { KEY_PREFIX } from '../config.ts';
import { createTopicRequest, KafkaClient } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { type Schedule, SETTLE_MS } from './steps.ts';

const TOPIC = 'subject';
const topicIdOn = (world: World, nodeId: number) =>
  world.node(nodeId).process!.member.hub.topics.get(TOPIC)?.topicId;

/** Starts a creation on node 1 whose final transaction has a fault. */
async function startCreation(world: World, fault: 'held' | 'lost-reply'): Promise<KafkaClient> {
  const client = new KafkaClient(world);
  world.node(1).etcd!.faultOf = ({ put }) =>
    put.some(({ key }) => key.endsWith(`topic/${TOPIC}`)) ? fault : undefined;
  void client.send(1, api.createTopics, 7, createTopicRequest(TOPIC, 1));
  await world.clock.sleep(SETTLE_MS);
  return client;
}

export const CATALOG_SCHEDULES: Record<string, Schedule> = {
  async 'concurrent-creation'(world) {
    const client = await startCreation(world, 'held');
    const created = await client.send(2, api.createTopics, 7, createTopicRequest(TOPIC, 1));
    world.node(1).etcd!.heal();
    await world.clock.sleep(2_000);
    assert.equal(topicIdOn(world, 2), created?.topics[0]?.topicId);
  },

  async 'deletion-before-creation-reply'(world) {
    const client = await startCreation(world, 'lost-reply');
    const deletedId = topicIdOn(world, 2);
    await client.send(2, api.deleteTopics, 5, { topicNames: [TOPIC], timeoutMs: 1_000 });
    world.node(1).etcd!.heal();
    await world.clock.sleep(2_000);
    assert.notEqual(topicIdOn(world, 2), deletedId, 'a deleted topic ID returned');
  },

  /** The only node that has created a new partition loses its disk. Nothing was committed, so the others may lead. */
  async 'disk-loss-after-creation'(world) {
    const [creator, ...others] = world.nodes;
    for (const node of others) {
      node.kill();
      world.evict(node.id);
    }
    await new KafkaClient(world).send(1, api.createTopics, 7, createTopicRequest(TOPIC, 1));
    creator!.kill();
    creator!.replaceDisk();
    for (const node of others) node.start();
    await world.clock.sleep(1_000);
    creator!.start();
  },

  async 'missing-topic-key'(world) {
    const producer = await new Producer(world).init();
    await producer.send((await producer.client.createTopic(TOPIC, 1))[0]!, { value: 'value' });
    world.etcd.transact({
      compare: [],
      put: [],
      delete: [`${KEY_PREFIX}topic/${TOPIC}`],
      leaseId: undefined,
    });
    world.node(1).restart();
    await world.clock.sleep(2_000);
    for (const { id, files } of world.nodes)
      assert(
        files.paths().some((path) => path.includes(TOPIC) && path.endsWith('.log')),
        `node ${id} deleted a replica without a tombstone`,
      );
  },
};
