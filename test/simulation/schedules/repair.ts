// Replicas whose closed segments are damaged, each with the last good copy of another's records.
import assert from 'node:assert/strict';
import { CHECKPOINT_INTERVAL_MS } from '../../../src/cluster/replication/limits.ts';
import { api, produceOf } from '../../protocols/kafka/kafka-requests.ts';
import { rawBatch, simpleRecord } from '../../protocols/kafka/records/raw-batch.ts';
import { cutFromPeers } from '../faults.ts';
import { scrubAndRepair } from '../final-scrub.ts';
import { KafkaClient } from '../kafka-client.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { RECORD, setUp } from './replica-steps.ts';
import { arrange, type Schedule, SETTLE_MS } from './steps.ts';

const VALUES = Array.from({ length: 9 }, (_, index) => `record ${index}`.padEnd(200));

/** The journal would repair the damage. */
async function disableJournal(world: World): Promise<void> {
  world.storeOptions = { ...world.storeOptions, journalBytes: 0 };
  for (const node of world.nodes) {
    node.kill();
    node.start();
  }
  await world.recovered();
}

function powerOff(world: World): void {
  for (const node of world.nodes) {
    node.powerOff('nothing');
    world.evict(node.id);
  }
}

async function writeAndPowerOff(world: World, config: Record<string, string> = {}) {
  await disableJournal(world);
  const { producer, target } = await setUp(world, config);
  for (const value of VALUES) await producer.send(target, { value });
  await world.clock.sleep(CHECKPOINT_INTERVAL_MS + SETTLE_MS);
  world.expectedErrors.add('log.damaged');
  powerOff(world);
  return { producer, target };
}

const segmentsOf = (world: World, nodeId: number) =>
  world
    .node(nodeId)
    .files.paths()
    .filter((path) => /subject.*\.log$/.test(path));

function flipBitOf(world: World, nodeId: number, value: string): void {
  const { files } = world.node(nodeId);
  const path = segmentsOf(world, nodeId).find((candidate) => files.bytesOf(candidate).includes(value))!;
  const bytes = files.bytesOf(path);
  bytes[bytes.indexOf(value)]! ^= 1;
  files.overwrite(path, bytes);
}

async function assertRepaired(world: World): Promise<void> {
  await world.recovered();
  await scrubAndRepair(world);
  for (const { id, files } of world.nodes) {
    const stored = Buffer.concat(segmentsOf(world, id).map((path) => files.bytesOf(path)));
    for (const value of VALUES) assert(stored.includes(value), `node ${id} lacks ${value}`);
  }
}

/** Nodes 1 and 2 have one flipped bit each, and node 3 has a new disk. */
const damageTwoAndReplaceThird =
  (first: number, second: number): Schedule =>
  async (world) => {
    const { producer, target } = await writeAndPowerOff(world);
    flipBitOf(world, 1, VALUES[first]!);
    flipBitOf(world, 2, VALUES[second]!);
    world.node(3).replaceDisk();
    for (const node of world.nodes) node.start();
    await assertRepaired(world);
    assert.equal((await producer.client.readAll(target)).length, 1 + VALUES.length);
  };

/** Both replicas find their damage when they open the log, and withdraw before either can ask the other for the range. */
const damageTwoBeforeRepair =
  (startNodes: (world: World, target: Parameters<World['recordOf']>[0]) => Promise<void>): Schedule =>
  async (world) => {
    world.storeOptions = { ...world.storeOptions, checkpointBytes: 1 << 20 };
    const { producer, target } = await writeAndPowerOff(world, { 'segment.bytes': `${1 << 20}` });
    world.expectedErrors.add('log.failed').add('replica-failed');
    flipBitOf(world, 1, VALUES[1]!);
    flipBitOf(world, 2, VALUES[4]!);
    world.node(3).replaceDisk();
    const heals = world.nodes.map((node) => cutFromPeers(world, node));
    await startNodes(world, target);
    for (const heal of heals) heal();
    await assertRepaired(world);
    assert.equal((await producer.client.readAll(target)).length, 1 + VALUES.length);
  };

export const REPAIR_SCHEDULES: Record<string, Schedule> = {
  'two-damaged-replicas': damageTwoAndReplaceThird(1, 4),

  'two-damaged-replicas-before-repair': damageTwoBeforeRepair(async (world, target) => {
    // While node 3 still counts towards the minimum ISR, a replica that withdraws rightly loses its eligibility.
    world.node(3).start();
    await world.clock.sleep(SETTLE_MS);
    assert(!world.recordOf(target).isr.includes(3), 'node 3 has reported its new disk');
    for (const nodeId of [1, 2]) world.node(nodeId).start();
    await world.clock.sleep(2 * SETTLE_MS);
    const { isr, elr } = world.recordOf(target);
    assert.deepEqual([...isr, ...elr].sort(), [1, 2], 'both replicas can lead once they are repaired');
  }),

  'two-damaged-replicas-race-new-disk': damageTwoBeforeRepair(async (world) => {
    for (const node of world.nodes) node.start();
    await world.clock.sleep(2 * SETTLE_MS);
  }),

  /** Only the leader has its last two segments, and the first is damaged before the followers can get it. */
  async 'damaged-uncommitted-batch'(world) {
    // A log without producers checkpoints uncommitted batches, so recovery does not notice the damage.
    world.storeOptions = { ...world.storeOptions, checkpointBytes: 512 };
    await disableJournal(world);
    const client = new KafkaClient(world);
    const target = await arrange(world, client);
    world.expectedErrors.add('log.damaged');
    const heal = cutFromPeers(world, world.node(1));
    for (const value of VALUES.slice(0, 2)) {
      const batch = rawBatch([simpleRecord(0, null, Buffer.from(value.padEnd(900)))]);
      void client.send(1, api.produce, 11, produceOf(target.topic, batch, target));
    }
    await world.clock.sleep(SETTLE_MS);
    powerOff(world);
    heal();
    flipBitOf(world, 1, VALUES[0]!);
    for (const node of world.nodes) node.start();
    await (await new Producer(world).init()).send(target, RECORD);
    assert.equal((await client.readAll(target)).length, 1);
  },

  /** Node 2 must be copied again, but has the only good copy of a record whose damage the leader has not noticed. */
  async 'reset-beside-damaged-leader'(world) {
    const { target } = await writeAndPowerOff(world);
    flipBitOf(world, 1, VALUES[0]!);
    const conflicting = segmentsOf(world, 2)
      .at(-1)!
      .replace(/\d{8}-/, '00000000-');
    world.node(2).files.overwrite(conflicting, Buffer.from('conflict'));
    world.node(3).replaceDisk();
    world.node(1).start();
    world.node(2).start();
    await world.until(
      'node 2 is in sync',
      () => world.recordOf(target).isr.length === 2 && !world.node(2).files.has(conflicting),
    );
    world.node(3).start();
    await assertRepaired(world);
  },
};
