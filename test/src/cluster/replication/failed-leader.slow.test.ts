import { describe, expect, it } from 'vitest';
import { NO_LEADER } from '../../../../src/cluster/metadata/records.ts';
import { type Fault, FaultyFileSystem } from '../../../helpers/faulty-file-system.ts';
import { type ReplicaSet, startReplicaSet } from './replica-set.ts';

/** Leaves node 1 as the only in-sync replica with a failed log, and node 2 stopped but eligible. */
async function failSoleLeader() {
  const set = await startReplicaSet();
  await set.produce(1, 'a');
  const snapshot = set.disks.get(2)!.image();
  await set.produce(1, 'b');
  await stop(set, 3, [1, 2]);
  await stop(set, 2, [1]);
  set.disks.get(1)!.arm(...Array<Fault>(100).fill({ kind: 'write-fails', code: 'EIO', afterBytes: 0 }));
  await set.produce(1, 'unreplicated', { acks: 'written' });
  await set.until(() => set.handle(1).log!.failed !== undefined);
  expect(set.record()).toMatchObject({ leader: 1, isr: [1], elr: [2] });
  return { set, snapshot };
}

async function stop(set: ReplicaSet, nodeId: number, remaining: number[]): Promise<void> {
  set.crash(nodeId);
  set.evict(nodeId);
  await set.until(() => set.record().isr.join() === remaining.join());
}

describe('the last in-sync replica, when its log has failed', () => {
  it('hands over to an eligible replica that returns, and writes resume', async () => {
    const { set } = await failSoleLeader();
    await set.start(2);
    await set.until(() => set.handle(2).isLeader);
    await set.start(3);
    await set.inSync([2, 3]);
    expect(await set.produce(2, 'c')).toBe('committed');
    expect(await set.committedValues(2)).toEqual(['a', 'b', 'c']);
  });

  it('does not hand over to one that lacks committed records', async () => {
    const { set, snapshot } = await failSoleLeader();
    set.disks.set(2, FaultyFileSystem.of(snapshot));
    await set.start(2);
    await set.until(() => set.record().leader !== 1);
    expect(set.record().leader).toBe(NO_LEADER);
  });
});

describe('a replica whose flush and rollback fail once', () => {
  it.each([
    ['leader', 1],
    ['follower', 2],
  ])('returns to the ISR with every record on its disk (%s)', async (_role, nodeId) => {
    const set = await startReplicaSet();
    await set.produce(1, 'a');
    const failedLog = set.handle(nodeId).log!;
    set.disks.get(nodeId)!.arm({ kind: 'datasync-fails' }, { kind: 'truncate-fails' });
    await set.produce(1, 'b');
    await set.until(() => !set.record().isr.includes(nodeId));
    expect(failedLog.replica!.storedOffset).toBeLessThan(failedLog.logEndOffset);
    if (set.record().leader === NO_LEADER) await set.elect(3);
    await set.inSync();
    const { leader } = set.record();
    expect(await set.produce(leader, 'c')).toBe('committed');
    const { logEndOffset } = set.handle(leader);
    const values = await set.committedValues(leader);

    set.crash(nodeId);
    await set.open(nodeId);
    expect(set.handle(nodeId).log).toMatchObject({ logEndOffset, damagedSegments: [] });
    set.handle(nodeId).log!.setHighWatermark(logEndOffset);
    expect(await set.committedValues(nodeId)).toEqual(values);
  });
});

it('a replica keeps its log open while its thin pool is full, and reopens it within 5 s afterwards', async () => {
  const set = await startReplicaSet();
  await set.produce(1, 'a');
  const [failedLog, disk] = [set.handle(2).log!, set.disks.get(2)!];
  disk.isPoolFull = true;
  await set.produce(1, 'b');
  for (let second = 0; second < 34; second++) await set.pass(1000);
  const endMs = set.clock.monotonic();
  expect([failedLog.isOpen, failedLog.failed?.code]).toEqual([true, 'sticky']);
  disk.isPoolFull = false;
  await set.until(() => !failedLog.isOpen);
  expect(set.clock.monotonic() - endMs).toBeLessThan(5000);
  await set.inSync();
});

it('a replica whose log cannot be opened for 34 s opens it within 5 s afterwards', async () => {
  const set = await startReplicaSet();
  await set.produce(1, 'a');
  await stop(set, 2, [1, 3]);
  const disk = set.disks.get(2)!;
  disk.arm(...Array<Fault>(100).fill({ kind: 'open-fails', code: 'EIO' }));
  await set.start(2);
  for (let second = 0; second < 34; second++) await set.pass(1000);
  const endMs = set.clock.monotonic();
  expect(set.handle(2).log).toBeUndefined();
  disk.arm();
  await set.until(() => set.handle(2).log !== undefined);
  expect(set.clock.monotonic() - endMs).toBeLessThan(5000);
  await set.inSync();
});
