// Nodes that return without records that they acknowledged, and an etcd that returns without its latest changes.
import assert from 'node:assert/strict';
import { dirname } from 'node:path';
import { nodeKey } from '../../../src/cluster/metadata/cluster-records.ts';
import { isCandidate } from '../../../src/cluster/replication/isr-changes.ts';
import { CHECKPOINT_INTERVAL_MS } from '../../../src/cluster/replication/limits.ts';
import type { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
import { KEY_PREFIX } from '../config.ts';
import { FAULTS } from '../faults.ts';
import type { TopicPartition } from '../kafka-client.ts';
import type { World } from '../world.ts';
import { holdWrites, killAll, RECORD, RELAXED_FLUSH, setUp } from './replica-steps.ts';
import { type Schedule, SETTLE_MS } from './steps.ts';

/** Long enough for a node to start and register. */
const START_MS = 600;
/** Shortly before a held etcd call times out and is repeated. */
const BEFORE_RETRY_MS = 1_200;

function assertNotElectable(world: World, target: TopicPartition, nodeId: number): void {
  assert(
    world.brokerEpochOf(nodeId) === undefined || !isCandidate(world.recordOf(target), nodeId),
    `node ${nodeId} can be elected without its records`,
  );
}

/** Node 1's log of three segments is damaged while all nodes are down, and it returns first. */
const damageLog =
  (idleMs: number, damage: (files: FaultyFileSystem, segments: string[]) => unknown): Schedule =>
  async (world) => {
    const node = world.node(1);
    // The journal would repair the damage, and a recovery checkpoint would change how it is detected.
    world.storeOptions = { ...world.storeOptions, journalBytes: 0, checkpointBytes: 1 << 20 };
    node.kill();
    node.start();
    await world.recovered();
    const { producer, client, target } = await setUp(world);
    for (let count = 0; count < 2; count++) await producer.send(target, { value: 'filler'.padEnd(900) });
    await world.clock.sleep(idleMs);
    killAll(world);
    world.expectedErrors.add('log.damaged').add('log.failed');
    await damage(
      node.files,
      node.files.paths().filter((path) => /subject.*\.log$/.test(path)),
    );
    node.start();
    await world.until('node 1 serves', () => node.process !== undefined);
    assertNotElectable(world, target, 1);
    for (const other of world.nodes) other.start();
    assert.equal((await client.readAll(target)).length, 3);
  };

export const DATA_LOSS_SCHEDULES: Record<string, Schedule> = {
  /** The disk fails while node 3 is down, so the error strikes its next process during the catch-up. */
  async 'disk-error-while-down'(world) {
    const node = world.node(3);
    world.storeOptions = { ...world.storeOptions, journalBytes: 0 };
    await setUp(world);
    // With existing segments the error would strike while the log opens, which is retried.
    const start = FAULTS['disk-loss']!(world, node)!;
    const end = FAULTS['disk-error']!(world, node)!;
    // The fault may have chosen another error.
    node.files.arm({ kind: 'write-fails', code: 'EIO', afterBytes: 0 });
    start();
    await world.until('the write fails', () => !node.files.isArmed);
    await world.clock.sleep(SETTLE_MS);
    end();
    await world.recovered();
  },
  'short-log': damageLog(CHECKPOINT_INTERVAL_MS + SETTLE_MS, (files, segments) =>
    files.overwrite(segments.at(-1)!, Buffer.alloc(0)),
  ),
  'corrupt-log': damageLog(0, (files, [, middle]) =>
    files.overwrite(middle!.replace(/\d{8}-/, '00000000-'), Buffer.from('conflict')),
  ),
  'missing-log': damageLog(0, (files, [first]) => files.process().removeTree(dirname(first!))),

  async 'delayed-loss-report'(world) {
    const { target } = await setUp(world);
    const wiped = world.node(1);
    killAll(world);
    wiped.replaceDisk();
    wiped.start();
    holdWrites(wiped, 'partition/');
    await world.clock.sleep(START_MS);
    assertNotElectable(world, target, 1);
    wiped.etcd!.heal();
    for (const node of world.nodes) node.start();
  },

  /** The leader repeats a refused ISR expansion before it notices that the follower has rebooted. */
  async 'reboot-during-expansion'(world) {
    const { target, holdExpansion } = await setUp(world, RELAXED_FLUSH);
    const follower = world.node(3);
    await holdExpansion();
    await world.clock.sleep(BEFORE_RETRY_MS);
    const before = world.recordOf(target);
    world.network.block(3, 1);
    follower.powerOff('nothing');
    follower.start();
    holdWrites(follower, 'live/');
    await world.until('node 3 reports its loss', () => world.recordOf(target) !== before);
    const check = () => assertNotElectable(world, target, 3);
    world.recordObservers.add(check);
    world.node(1).etcd!.heal();
    await world.clock.sleep(START_MS);
    world.recordObservers.delete(check);
    follower.etcd!.heal();
    world.network.heal();
  },

  /** A paused machine resumes after its replacement has joined the ISR under the same node ID and stopped. */
  async 'replaced-machine-resumes'(world) {
    const { producer, target, suspend } = await setUp(world);
    const node = world.node(3);
    const original = node.actor!;
    const resume = await suspend(3);
    world.network.crash(3);
    node.actor = undefined;
    node.process = undefined;
    node.replaceDisk();
    node.start();
    await world.recovered();
    await producer.send(target, RECORD);
    killAll(world);
    const registration = () => world.etcd.entries.get(KEY_PREFIX + nodeKey(3))!.value;
    const replacement = registration();
    world.expectedErrors.add('node-halted');
    resume();
    await world.clock.sleep(START_MS);
    assertNotElectable(world, target, 3);
    assert.equal(registration(), replacement);
    original.kill();
    for (const other of world.nodes) other.start();
  },

  /** The backup lists node 3 in the ISR, although a record was committed without it. */
  async 'restored-etcd'(world) {
    const { producer, target, suspend } = await setUp(world);
    const { entries } = world.etcd;
    const backUp = () => [...entries.values()].filter(({ leaseId }) => leaseId === undefined);
    const backup = backUp();
    await suspend(3);
    await producer.send(target, RECORD);
    killAll(world);
    const latest = backUp();
    for (const entry of backup) entries.set(entry.key, entry);
    world.node(1).start();
    await world.clock.sleep(START_MS);
    assert.equal(world.brokerEpochOf(1), undefined, 'a node registered in a restored etcd');
    for (const entry of latest) entries.set(entry.key, entry);
    for (const node of world.nodes) node.start();
  },
};
