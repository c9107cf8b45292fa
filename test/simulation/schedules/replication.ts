// Races in ISR changes, data loss and compaction. Most rely on the invariant that every candidate has all committed records.
import assert from 'node:assert/strict';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { ABSENT_CANDIDATE_WAIT_MS } from '../../../src/cluster/controller/unverified-election.ts';
import { NO_LEADER } from '../../../src/cluster/metadata/records.ts';
import { CHECKPOINT_INTERVAL_MS } from '../../../src/cluster/replication/limits.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { cutFromPeers, freezeCache } from '../faults.ts';
import { Producer } from '../producer.ts';
import { readTable } from '../replica-scan.ts';
import { EAGER_COMPACTION } from '../workloads/compaction.ts';
import { TransactionalProducer } from '../workloads/transactional-producer.ts';
import {
  controllerOf,
  killAll,
  lowerMinIsrRequest,
  RECORD,
  RELAXED_FLUSH,
  setUp,
  wipe,
} from './replica-steps.ts';
import { elect, OFFSETS, type Schedule, SETTLE_MS } from './steps.ts';

/** The leader loses a batch that its followers hold, returns before any election, and is sent another batch. */
const loseSentBatch =
  (cause: 'reboot' | 'write-error'): Schedule =>
  async (world) => {
    const { producer, client, target } = await setUp(world);
    const other = await new Producer(world).init();
    const leader = world.node(1);
    for (const { etcd } of world.nodes) etcd!.faultOf = () => 'held';
    world.expectedErrors.add('log.failed').add('journal.failed');
    const files = /subject|journal/;
    leader.files.arm(
      { kind: 'write-hangs', files },
      { kind: 'write-fails', code: 'EIO', afterBytes: 0, files },
    );
    void client.send(1, api.produce, 11, producer.nextRequest(target, RECORD));
    await world.clock.sleep(SETTLE_MS);
    for (const follower of [2, 3]) {
      world.network.refuse(follower, 1);
      world.network.reset(follower, 1);
    }
    if (cause === 'reboot') {
      leader.powerOff('nothing');
      leader.start();
      // Lets it report its logs, but not elect anybody once it has registered.
      const previousEpoch = world.brokerEpochOf(1)!;
      leader.etcd!.faultOf = ({ put }) =>
        world.brokerEpochOf(1)! > previousEpoch && put.some(({ key }) => key.includes('/partition/'))
          ? 'held'
          : undefined;
      await world.until('node 1 serves', () => leader.process !== undefined);
    } else {
      leader.files.releaseHanging();
      await world.clock.sleep(SETTLE_MS);
      leader.run(({ member }) => member.replicas.reopen(member.hub.topics.partition(target.topic, 0)!));
      await world.clock.sleep(SETTLE_MS);
    }
    await client.send(1, api.produce, 11, { ...other.nextRequest(target, RECORD), acks: 1 });
    world.network.heal();
    for (const { etcd } of world.nodes) etcd!.heal();
  };

export const REPLICATION_SCHEDULES: Record<string, Schedule> = {
  'leader-reboots-without-sent-batch': loseSentBatch('reboot'),
  'leader-reopens-without-sent-batch': loseSentBatch('write-error'),

  /** The last checkpoint of the high watermark falls among batches that compaction has removed since. */
  async 'restart-after-compaction'(world) {
    const { producer, target } = await setUp(world, EAGER_COMPACTION);
    await world.clock.sleep(CHECKPOINT_INTERVAL_MS);
    for (let count = 0; count < 3; count++) await producer.send(target, { value: 'filler'.padEnd(900) });
    world.node(1).maintain();
    await world.clock.sleep(SETTLE_MS);
    for (const node of world.nodes) node.kill();
    world.node(1).start();
    await world.until('node 1 serves', () => world.node(1).process !== undefined);
    assert.deepEqual(await readTable(world.replicasOf(target).get(1)!), new Map([['key', 'filler']]));
    for (const node of world.nodes) node.start();
  },

  async 'only-lagging-replica-lives'(world) {
    const { producer, target, suspend } = await setUp(world);
    const resumeLagging = await suspend(3);
    await producer.send(target, RECORD);
    const resumes = [await suspend(2), await suspend(1)];
    resumeLagging();
    await world.until('the partition has no leader', () => world.recordOf(target).leader === -1);
    for (const resume of resumes) resume();
  },

  /** An election reaches etcd after a wiped replica has left the ISR that the election repeats. */
  async 'delayed-election'(world) {
    const { target, suspend } = await setUp(world);
    const controller = controllerOf(world);
    const [leader, wiped] = world.nodes.filter((node) => node !== controller);
    elect(world, target, leader!.id);
    await world.recovered();
    controller.etcd!.faultOf = () => 'held';
    wipe(world, wiped!.id);
    const resume = await suspend(leader!.id);
    await world.until('the wiped node serves', () => wiped!.process !== undefined);
    controller.etcd!.heal();
    resume();
  },

  async 'commit-during-expansion'(world) {
    const { producer, client, target, holdExpansion } = await setUp(world);
    await holdExpansion();
    world.network.block(1, 3);
    await client.send(1, api.produce, 11, producer.nextRequest(target, RECORD));
    world.node(1).etcd!.heal();
    world.network.heal();
  },

  async 'wipe-during-expansion'(world) {
    const { holdExpansion } = await setUp(world);
    await holdExpansion();
    world.network.block(1, 3);
    wipe(world, 3);
    await world.until('node 3 serves', () => world.node(3).process !== undefined);
    world.node(1).etcd!.heal();
    world.network.heal();
  },

  /** The new leader has not learned the last high watermark when a follower that is level with the old one returns. */
  async 'join-below-epoch-start'(world) {
    const { producer, client, target, suspend } = await setUp(world);
    const resume = await suspend(3);
    const stopWatching = world
      .replicasOf(target)
      .get(1)!
      .onAdvance(() => world.node(1).actor!.pause());
    await client.send(1, api.produce, 11, producer.nextRequest(target, RECORD));
    stopWatching();
    elect(world, target, 2);
    world.node(3).diskDelayMs = 400;
    resume();
    await world.clock.sleep(800);
    world.node(3).diskDelayMs = 0.5;
    world.node(1).actor!.resume();
  },

  /** The coordinator stops between acknowledging an offset and telling its followers that it is committed. */
  async 'load-below-epoch-start'(world) {
    const { client, target } = await setUp(world);
    const stopWatching = world
      .replicasOf(OFFSETS)
      .get(3)!
      .onAdvance(() => world.node(3).actor!.pause());
    const topics = [
      { name: target.topic, partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] },
    ];
    await client.send(3, api.offsetCommit, 8, { groupId: 'group', memberId: '', topics });
    stopWatching();
    elect(world, OFFSETS, 1);
    await world.clock.sleep(SETTLE_MS);
    const listed = await client.send(1, api.listGroups, 3, {});
    assert.equal(listed?.errorCode, ERROR_CODES.COORDINATOR_LOAD_IN_PROGRESS);
    world.node(3).actor!.resume();
  },

  async 'sole-candidate'(world) {
    const { producer, client, target, suspend } = await setUp(world);
    const resume = await suspend(2);
    await suspend(3);
    world.network.refuse(3, 1);
    const onWithdrawal = () => world.recordOf(target).elr.length === 0 && world.node(3).kill();
    world.recordObservers.add(onWithdrawal);
    wipe(world, 3);
    await world.until('the ELR is empty', () => world.node(3).actor === undefined);
    world.recordObservers.delete(onWithdrawal);
    await client.send(1, api.produce, 11, { ...producer.nextRequest(target, RECORD), acks: 1 });
    await world.clock.sleep(SETTLE_MS);
    assert.equal(world.replicasOf(target).get(1)!.highWatermark, 1, 'a record with one copy was committed');
    world.network.heal();
    world.node(3).start();
    resume();
  },

  async 'lowered-min-isr'(world) {
    const { client, target, suspend } = await setUp(world);
    const resumes = [await suspend(2), await suspend(3)];
    await client.send(1, api.alterConfigs, 2, lowerMinIsrRequest(target.topic));
    await world.until('the minimum is lowered', () => world.recordOf(target).minIsr === 1);
    for (const resume of resumes) resume();
  },

  /** A coordinator below its minimum ISR is replaced from the ELR without noticing. */
  async 'deposed-below-min-isr'(world) {
    const { client, target, suspend } = await setUp(world);
    const resumes = [await suspend(1), await suspend(2)];
    const end = freezeCache(world.node(3));
    world.evict(3);
    for (const resume of resumes) resume();
    await world.until('a successor is elected', () => world.recordOf(OFFSETS).leader === 2);
    assert.notEqual(
      (await client.fetchOffset(3, 'group', target))?.errorCode,
      0,
      'a deposed coordinator answered',
    );
    end();
  },

  /** The leader shuts down while its only live follower is behind. */
  async 'handover-to-lagging-replica'(world) {
    const { producer, target, suspend } = await setUp(world);
    const resumeLagging = await suspend(3);
    await producer.send(target, RECORD);
    world.node(3).files.arm({ kind: 'write-hangs', files: /subject|journal/ });
    const resume = await suspend(2);
    resumeLagging();
    await world.clock.sleep(3 * SETTLE_MS);
    world.node(1).restart();
    await world.clock.sleep(SETTLE_MS);
    world.node(3).files.arm();
    world.node(3).files.releaseHanging();
    resume();
  },

  async 'reboot-with-unflushed-records'(world) {
    const { client, target } = await setUp(world, RELAXED_FLUSH);
    const preferred = world.node(world.recordOf(target).replicas[0]!);
    elect(world, target, preferred.id);
    preferred.powerOff('nothing');
    preferred.start();
    await world.recovered();
    assert.deepEqual(await client.readAll(target), [{ offset: 0, ...RECORD }]);
  },

  /** The two rebooted logs agree, so comparing them shows no loss. Only node 3's page cache still has the record. */
  async 'two-reboots-with-unflushed-records'(world) {
    const { client, target } = await setUp(world, RELAXED_FLUSH);
    killAll(world);
    for (const node of [world.node(1), world.node(2)]) {
      node.powerOff('nothing');
      node.start();
    }
    await world.clock.sleep(ABSENT_CANDIDATE_WAIT_MS + 5_000);
    assert.equal(world.recordOf(target).leader, NO_LEADER, 'a replica that lost unflushed records leads');
    world.node(3).start();
    await world.recovered();
    assert.deepEqual(await client.readAll(target), [{ offset: 0, ...RECORD }]);
  },

  async 'marker-with-relaxed-flush'(world) {
    const { target } = await setUp(world, RELAXED_FLUSH);
    const producer = await new TransactionalProducer(world, 'subject', true).init();
    await producer.send(target, RECORD);
    await producer.end(true);
    await producer.init();
    for (const { process } of world.nodes)
      assert.equal(process!.member.hub.topics.partition(target.topic, 0)!.log!.flushedOffset, 3);
  },

  /** The leader compacts a tombstone away while a follower that holds the key is absent. */
  async 'purged-tombstone'(world) {
    const { producer, target, suspend } = await setUp(world, EAGER_COMPACTION);
    const resume = await suspend(3);
    await producer.send(target, { value: null });
    for (let pass = 0; pass < 4; pass++) {
      await producer.send(target, { key: 'other', value: 'filler'.padEnd(900) });
      world.node(1).maintain();
      await world.clock.sleep(SETTLE_MS);
    }
    resume();
    await world.recovered();
    assert.deepEqual(await readTable(world.replicasOf(target).get(3)!), new Map([['other', 'filler']]));
  },

  /** Nodes 1 and 2 each append a record that the other never sees, at the same offset, and then lead again (KIP-279). */
  async 'alternating-leaders'(world) {
    const { producer, client, target } = await setUp(world);
    for (const from of [1, 2, 3]) for (const to of [1, 2, 3]) world.network.block(from, to);
    const [first, second] = [producer.nextRequest(target, RECORD), producer.nextRequest(target, RECORD)];
    for (const [leader, request] of [
      [1, first],
      [2, first],
      [1, second],
    ] as const) {
      await client.send(leader, api.produce, 11, { ...request, acks: 1 });
      elect(world, target, 3 - leader);
      await world.clock.sleep(SETTLE_MS);
    }
    elect(world, target, world.random.pick([1, 2]));
    await world.clock.sleep(SETTLE_MS);
    world.network.heal();
  },

  /** A leader deletes a producer's only batch while its tail is uncommitted, and then loses that tail. */
  async 'deletion-before-truncation'(world) {
    const { producer, client, target } = await setUp(world);
    const other = await new Producer(world).init();
    for (let count = 0; count < 2; count++) await other.send(target, { value: 'filler'.padEnd(900) });
    const end = cutFromPeers(world, world.node(1));
    await client.send(1, api.produce, 11, { ...other.nextRequest(target, RECORD), acks: 1 });
    const topics = [{ name: target.topic, partitions: [{ partitionIndex: 0, offset: 2 }] }];
    world.deletions.permit(target, () => 2);
    await client.send(1, api.deleteRecords, 2, { topics, timeoutMs: SETTLE_MS });
    elect(world, target, 2);
    await world.clock.sleep(SETTLE_MS);
    end();
    await world.recovered();
    const known = world.replicasOf(target).get(1)!.producers();
    assert(
      known.some(({ producerId }) => producerId === producer.identity.producerId),
      'producer state was lost',
    );
  },

  async 'election-after-deletion'(world) {
    const { client, target } = await setUp(world);
    const end = cutFromPeers(world, world.node(1));
    const topics = [{ name: target.topic, partitions: [{ partitionIndex: 0, offset: 1 }] }];
    world.deletions.permit(target, () => 1);
    const response = await client.send(1, api.deleteRecords, 2, { topics, timeoutMs: SETTLE_MS });
    elect(world, target, 2);
    await world.clock.sleep(SETTLE_MS);
    if (response?.topics[0]?.partitions[0]?.errorCode === 0)
      assert.equal(world.replicasOf(target).get(2)!.logStartOffset, 1, 'a deleted record returned');
    end();
  },
};
