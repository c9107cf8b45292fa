// Elections and reassignments that are overtaken by other changes.
import assert from 'node:assert/strict';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { freezeCache } from '../faults.ts';
import type { TopicPartition } from '../kafka-client.ts';
import type { World } from '../world.ts';
import { controllerOf, holdWrites, lowerMinIsrRequest, RECORD, setUp, wipe } from './replica-steps.ts';
import { elect, type Schedule, SETTLE_MS } from './steps.ts';

async function startMove(world: World, target: TopicPartition, replicas: number[]): Promise<void> {
  const [result] = await world
    .node(1)
    .process!.member.hub.cluster.multiNode!.operations.move([{ ...target, replicas }]);
  assert(!('refused' in result!), JSON.stringify(result));
  await world.clock.sleep(SETTLE_MS);
}

export const CONTROLLER_SCHEDULES: Record<string, Schedule> = {
  /** Node 1 is replaced and elected again without noticing, so it does not know that node 3 has joined the ISR. */
  async 'unnoticed-reelection'(world) {
    const { producer, client, target, suspend } = await setUp(world);
    const resume = await suspend(3);
    const end = freezeCache(world.node(1));
    elect(world, target, 2);
    resume();
    await world.until('node 3 joins the ISR', () => world.recordOf(target).isr.length === 3);
    world.network.block(1, 3);
    elect(world, target, 1);
    await client.send(1, api.produce, 11, producer.nextRequest(target, RECORD));
    world.network.heal();
    end();
  },

  async 'winner-evicted-during-election'(world) {
    const { target, suspend } = await setUp(world);
    const controller = controllerOf(world);
    const [leader, winner] = [1, 2, 3].filter((id) => id !== controller.id) as [number, number];
    await startMove(world, target, [leader, winner, controller.id]);
    elect(world, target, leader);
    await world.recovered();
    for (const node of world.nodes) holdWrites(node, 'partition/');
    const resumes = [await suspend(leader), await suspend(winner)];
    controller.etcd!.heal();
    assert.equal(world.recordOf(target).leader, leader, 'an evicted node was elected');
    for (const { etcd } of world.nodes) etcd!.heal();
    for (const resume of resumes) resume();
  },

  async 'controller-evicted-during-change'(world) {
    const { client, target, suspend } = await setUp(world);
    const controller = controllerOf(world);
    for (const node of world.nodes) holdWrites(node, 'partition/');
    await client.send(1, api.alterConfigs, 2, lowerMinIsrRequest(target.topic));
    await world.clock.sleep(SETTLE_MS);
    const resume = await suspend(controller.id);
    controller.etcd!.heal();
    assert.equal(world.recordOf(target).minIsr, 2, 'a deposed controller changed a partition');
    for (const { etcd } of world.nodes) etcd!.heal();
    resume();
  },

  /** A move would drop the only in-sync follower, and the leader then loses its disk. */
  async 'move-to-lagging-replica'(world) {
    const { producer, target, suspend } = await setUp(world, { 'min.insync.replicas': '2' });
    const { files } = world.node(3);
    const resume = await suspend(3);
    await producer.send(target, RECORD);
    files.arm({ kind: 'write-hangs', files: /subject|journal/ });
    resume();
    await world.until('node 3 starts to copy', () => files.isHanging);
    await startMove(world, target, [1, 3]);
    wipe(world, 1);
    files.releaseHanging();
  },
};
