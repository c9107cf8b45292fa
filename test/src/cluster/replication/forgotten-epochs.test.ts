// A replica returns after the others have compacted away the leader epoch in which it left.
import { expect, it } from 'vitest';
import { consumerEpochEnd } from '../../../../protocols/kafka/epoch-end.ts';
import { findMismatch } from '../../../../src/cluster/replication/log-matching.ts';
import type { Open } from '../../../../src/cluster/replication/messages.ts';
import { append } from '../../../helpers/store-fixture.ts';
import { type ReplicaSet, startReplicaSet } from './replica-set.ts';

const CONFIG = { compacts: true, deletes: false, deleteRetentionMs: 0, minCleanableDirtyRatio: 0 };
const LAST_EPOCH = 20;
const keyed = (key: string, value: string) => ({
  timestampMs: 1,
  key: Buffer.from(key),
  value: Buffer.from(value),
});

/** Epoch N commits only offset N. Node 3 leads epoch 1, and leaves with `tailCount` more records that nobody else has. */
async function agedSet(tailCount: number, keyOfEpoch1 = 'counter'): Promise<ReplicaSet> {
  const set = await startReplicaSet(CONFIG);
  await set.produce(1, keyed('first', 'first'));
  await set.elect(3);
  await set.produce(3, keyed(keyOfEpoch1, '1'));
  await set.inSync();
  set.network.crash(3);
  const log = set.handle(3).log!;
  for (let index = 0; index < tailCount; index++) append(log, [keyed(`lost ${index}`, 'lost')]);
  await set.run(log.flush());
  await set.run(set.node(3).replicas.close());
  set.crash(3);
  set.evict(3);
  set.change({ isr: [1, 2] });
  for (let epoch = 2; epoch <= LAST_EPOCH; epoch++) {
    const leader = 1 + (epoch % 2);
    await set.elect(leader);
    await set.produce(leader, keyed('counter', `${epoch}`));
    await set.inSync([1, 2]);
    for (const nodeId of [1, 2]) await set.run(set.node(nodeId).host.store.maintain());
  }
  return set;
}

it.each([
  [0, 'counter', 0],
  [3, 'counter', 0],
  [40, 'counter', 0],
  [3, 'kept', 1],
  [40, 'kept', 1],
])(
  'a replica with %i diverged records after the key "%s" ends like the leader',
  async (tailCount, key, epoch) => {
    const set = await agedSet(tailCount, key);
    expect(set.handle(1).endOfEpoch(5)).toEqual({ leaderEpoch: epoch, endOffset: epoch + 1 });
    await set.open(3);
    expect([set.handle(3).log!.highWatermark, set.handle(3).log!.logEndOffset]).toEqual([2, 2 + tailCount]);
    set.crash(3);
    await set.start(3);
    await set.inSync();
    expect(await set.committedValues(3)).toEqual(await set.committedValues(1));
    expect(set.record().diverged).toBeUndefined();
    for (let asked = 0; asked < LAST_EPOCH; asked++)
      expect(set.handle(3).endOfEpoch(asked)).toEqual(set.handle(1).endOfEpoch(asked));
  },
);

it('never matches a diverged tail, and lets a replica with other committed records object', async () => {
  const log = (await agedSet(0)).handle(1).log!;
  const { purgedOffset } = log.replica!;
  const answerTo = (lastEpoch: number, logEndOffset: number, highWatermark: number) =>
    findMismatch(log, { lastEpoch, logEndOffset, highWatermark, purgedOffset } as Open, false)?.type;
  expect(answerTo(0, 1, 1)).toBeUndefined();
  for (let epoch = 0; epoch < LAST_EPOCH; epoch++) {
    expect(answerTo(epoch, epoch + 2, epoch + 1)).toBeDefined();
    expect(answerTo(epoch, 40, 40)).toBe('diverged');
  }
});

it('shows no truncation to a consumer whose position is in a forgotten epoch', async () => {
  const partition = (await agedSet(0)).handle(1);
  for (let epoch = 0; epoch < LAST_EPOCH; epoch++) {
    const { leaderEpoch, endOffset } = consumerEpochEnd(partition, epoch)!;
    expect(leaderEpoch).toBe(epoch);
    expect(endOffset).toBeGreaterThan(epoch);
    expect(endOffset).toBeLessThanOrEqual(LAST_EPOCH);
  }
});
