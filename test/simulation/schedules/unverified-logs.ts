// Nodes that return with fewer records than they acknowledged, and cannot tell.
import assert from 'node:assert/strict';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { ABSENT_CANDIDATE_WAIT_MS } from '../../../src/cluster/controller/unverified-election.ts';
import { NO_LEADER } from '../../../src/cluster/metadata/records.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { flipBit, segmentsOf } from '../damage-faults.ts';
import type { SimulatedNode } from '../node.ts';
import { Producer } from '../producer.ts';
import type { World } from '../world.ts';
import { killAll, RECORD, setUp } from './replica-steps.ts';
import type { Schedule } from './steps.ts';

const START_MS = 1_000;

const newestSegmentOf = (node: SimulatedNode): string =>
  segmentsOf(node)
    .flat()
    .findLast((path) => path.includes('/subject/'))!;

/** Commits three records. Node 1's snapshot has the first, and no stored high watermark covers the others. */
async function setUpWithSnapshot(world: World) {
  // The journal would repair a flipped bit, and a recovery checkpoint would change how it is detected.
  world.storeOptions = { ...world.storeOptions, journalBytes: 0, checkpointBytes: 1 << 20 };
  killAll(world);
  for (const node of world.nodes) node.start();
  await world.recovered();
  const steps = await setUp(world);
  const restore = world.node(1).snapshotDisk();
  await steps.producer.send(steps.target, RECORD, RECORD);
  await world.recovered();
  const leader = () => world.recordOf(steps.target).leader;
  const verify = async () => assert.equal((await steps.client.readAll(steps.target)).length, 3);
  world.expectedErrors.add('replica-truncation-refused');
  return { ...steps, restore, leader, verify };
}

/** The damaged nodes return first, and must not lead for this long. */
const flipNewestRecord =
  (damaged: readonly number[], waitMs: number, crashesBeforeReport = false): Schedule =>
  async (world) => {
    const { leader, verify } = await setUpWithSnapshot(world);
    killAll(world);
    for (const node of damaged.map((id) => world.node(id))) {
      flipBit(world, node, newestSegmentOf(node), 1);
      node.start();
      if (!crashesBeforeReport) continue;
      node.etcd!.faultOf = ({ put }) =>
        put.some(({ key }) => key.includes('/partition/')) ? 'lost-request' : undefined;
      await world.until('the tail is cut', () =>
        world.traceLines.some((line) => line.includes('log.tail-cut')),
      );
      node.kill();
      node.start();
    }
    await world.clock.sleep(waitMs);
    assert.equal(leader(), NO_LEADER, 'a replica that cut its tail leads');
    for (const node of world.nodes) node.start();
    await verify();
  };

export const UNVERIFIED_LOG_SCHEDULES: Record<string, Schedule> = {
  'flipped-newest-record': flipNewestRecord([1], ABSENT_CANDIDATE_WAIT_MS + 5 * START_MS),
  'crash-after-cutting-tail': flipNewestRecord([1], ABSENT_CANDIDATE_WAIT_MS + 5 * START_MS, true),
  'two-flipped-newest-records': flipNewestRecord([1, 2], ABSENT_CANDIDATE_WAIT_MS - START_MS),

  /** A power failure tears a write on every node, and only two of them return. */
  async 'torn-tails'(world) {
    const { producer, target } = await setUpWithSnapshot(world);
    killAll(world);
    for (const node of world.nodes) {
      const path = newestSegmentOf(node);
      node.files.overwrite(path, Buffer.concat([node.files.bytesOf(path), Buffer.from('torn')]));
    }
    for (const nodeId of [1, 2]) world.node(nodeId).start();
    assert.deepEqual(await producer.send(target, RECORD), [3]);
    world.node(3).start();
  },

  async 'stale-disk-with-peer'(world) {
    const { restore, leader, verify } = await setUpWithSnapshot(world);
    killAll(world);
    restore();
    world.node(1).start();
    await world.clock.sleep(START_MS);
    assert.equal(leader(), NO_LEADER, 'an unverified replica leads without waiting for the others');
    world.node(2).start();
    await world.clock.sleep(START_MS);
    assert.equal(leader(), 2);
    world.node(3).start();
    await verify();
  },

  /** The stale node leads because nobody else returns. Node 2 then brings the last copy, since node 3 lost its disk. */
  async 'stale-disk-alone'(world) {
    const { client, target, restore, leader, verify } = await setUpWithSnapshot(world);
    const other = await new Producer(world).init();
    killAll(world);
    restore();
    world.node(3).replaceDisk();
    world.node(1).start();
    await world.until('node 1 leads alone', () => leader() === 1 && world.recordOf(target).isr.length === 1);
    await world.clock.sleep(START_MS);
    const reply = await client.send(1, api.produce, 11, { ...other.nextRequest(target, RECORD), acks: 1 });
    assert.equal(reply?.responses[0]?.partitionResponses[0]?.errorCode, ERROR_CODES.NOT_ENOUGH_REPLICAS);
    world.node(2).start();
    await world.until('node 2 leads', () => leader() === 2);
    world.node(3).start();
    await verify();
  },

  /** The stale leader's only follower cannot be elected, but its high watermark shows the loss. */
  async 'stale-disk-with-former-member'(world) {
    const { restore, suspend, leader, verify } = await setUpWithSnapshot(world);
    const resumeFormer = await suspend(3);
    const resumeEligible = await suspend(2);
    world.node(1).kill();
    restore();
    world.node(1).start();
    await world.until('node 1 leads', () => leader() === 1 && world.node(1).process !== undefined);
    resumeFormer();
    await world.until('node 1 is deposed', () => leader() === NO_LEADER);
    resumeEligible();
    await verify();
  },
};
