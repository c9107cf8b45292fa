// Schedules for the shared-volume mode.
import assert from 'node:assert/strict';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { freezeCache } from '../faults.ts';
import type { TopicPartition } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { Mount } from '../volume.ts';
import type { World } from '../world.ts';
import { VOLUME_ORDER_SCHEDULES } from './isolation.ts';
import { VOLUME_RETENTION_SCHEDULES } from './retention.ts';
import { SICK_VOLUME_SCHEDULES } from './sick-nodes.ts';
import { type Schedule, SETTLE_MS } from './steps.ts';

async function arrange(world: World) {
  const producer = await new Producer(world).init();
  const target = (await producer.client.createTopic('subject', 1))[0]!;
  await producer.send(target, { value: 'first' });
  await world.recovered();
  await world.clock.sleep(SETTLE_MS);
  return { producer, target, leader: world.node(world.recordOf(target).leader) };
}

async function replaceLeader(world: World, target: TopicPartition): Promise<void> {
  const { leader, leaderEpoch } = world.recordOf(target);
  world.evict(leader);
  await world.until('a successor is active', () => world.recordOf(target).activeEpoch! > leaderEpoch);
  await world.clock.sleep(SETTLE_MS);
}

const interruptDeletion =
  (armHang: (mount: Mount, world: World) => void): Schedule =>
  async (world) => {
    const { producer, target, leader } = await arrange(world);
    // Each record fills a segment.
    for (let count = 0; count < 8; count++) await producer.send(target, { value: 'x'.repeat(700) });
    await world.clock.sleep(SETTLE_MS);
    const mount = leader.mount!;
    const thaw = freezeCache(leader);
    armHang(mount, world);
    world.deletions.permit(target, () => 9);
    const deletion = leader.process!.member.hub.topics.partition(target.topic, 0)!.deleteRecords(9);
    await world.clock.sleep(SETTLE_MS);
    await replaceLeader(world, target);
    mount.heal();
    const { refused } = await deletion;
    await world.clock.sleep(SETTLE_MS);
    thaw();
    await world.recovered();
    if (refused === undefined)
      for (const { logStartOffset } of world.replicasOf(target).values()) assert.equal(logStartOffset, 9);
  };

export const VOLUME_SCHEDULES: Readonly<Record<string, Schedule>> = {
  ...VOLUME_ORDER_SCHEDULES,
  ...SICK_VOLUME_SCHEDULES,
  ...VOLUME_RETENTION_SCHEDULES,
  /** The node stays registered, so only the watchdog can move the partition. */
  async 'hung-volume'(world) {
    const { producer, target, leader } = await arrange(world);
    leader.mount!.hang();
    assert.deepEqual(await producer.send(target, { value: 'second' }), [1]);
    assert.notEqual(world.recordOf(target).leader, leader.id);
    leader.mount!.heal();
    await world.recovered();
    assert.deepEqual(
      (await producer.client.readAll(target)).map(({ value }) => value),
      ['first', 'second'],
    );
  },

  /** A write that lands after one takeover must not appear at the next. */
  async 'late-write'(world) {
    const { producer, target, leader } = await arrange(world);
    leader.mount!.hang();
    void producer.client.send(
      leader.id,
      api.produce,
      producer.produceVersion,
      producer.nextRequest(target, { value: 'late' }),
    );
    await world.clock.sleep(SETTLE_MS);
    await replaceLeader(world, target);
    leader.mount!.heal();
    await world.recovered();
    await replaceLeader(world, target);
    assert.deepEqual(await producer.client.readAll(target), [{ offset: 0, value: 'first' }]);
  },

  'takeover-during-deletion': interruptDeletion((mount, { random }) =>
    mount.after(random.below(80), () => mount.hang()),
  ),

  'takeover-after-first-unlink': interruptDeletion((mount) => {
    mount.onChange = (path, change) => {
      if (change !== 'unlink' || !path.endsWith('.log')) return;
      mount.onChange = undefined;
      mount.after(1, () => mount.hang());
    };
  }),

  /** The replaced leader commits a record just before its successor revokes the fence. */
  async 'write-before-revocation'(world) {
    const { producer, target, leader } = await arrange(world);
    const mounts = world.nodes.filter((node) => node !== leader).map(({ mount }) => mount!);
    const { topicId } = world.replicasOf(target).get(leader.id)!;
    for (const mount of mounts)
      mount.onChange = (path) => path.includes(`${topicId}/0/fence-`) && mount.hang();
    const thaw = freezeCache(leader);
    world.evict(leader.id);
    await world.clock.sleep(SETTLE_MS);
    await producer.send(target, { value: 'second' });
    for (const mount of mounts) mount.heal();
    thaw();
    await world.recovered();
    assert.equal((await producer.client.readAll(target)).length, 2);
  },

  async 'barrier-after-takeover'(world) {
    const { target, leader } = await arrange(world);
    const handle = leader.process!.member.hub.topics.partition(target.topic, 0)!;
    assert.equal(await handle.confirmLeadership(), true);
    const thaw = freezeCache(leader);
    await replaceLeader(world, target);
    assert.equal(await handle.confirmLeadership(), false, 'a replaced leader passed a barrier');
    thaw();
  },

  /** The retried batch must not count as a duplicate of bytes that never reached the disk. */
  async 'failed-flush'(world) {
    const { producer, target } = await arrange(world);
    const { files } = world.volume!;
    files.arm({ kind: 'datasync-fails' });
    await producer.send(target, { value: 'second' });
    for (const node of world.nodes) node.powerOff('nothing');
    files.crash('nothing', world.random.next);
    for (const node of world.nodes) node.start();
    assert.deepEqual(
      (await producer.client.readAll(target)).map(({ value }) => value),
      ['first', 'second'],
    );
  },
};
