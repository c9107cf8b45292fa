import { describe, expect, it } from 'vitest';
import type { Leader } from '../../../../src/cluster/replication/leader.ts';
import { REPLICATION_SERVICE } from '../../../../src/cluster/replication/messages.ts';
import { openStateTable } from '../../../../src/hub/state-tables.ts';
import type { HubTopic } from '../../../../src/hub/topics/topic.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import { LAG_MAX_MS, NODE_IDS, type ReplicaSet, startReplicaSet } from './replica-set.ts';

const PRODUCER = { producerId: 7, producerEpoch: 0, baseSequence: 0, recordCount: 1 };

function freezeMetadata(set: ReplicaSet, nodeId: number): void {
  Object.assign(set.node(nodeId).etcd, { areWatchesStalled: true, areReadsLost: true });
}

describe('committing', () => {
  it('copies appends to every replica, and then goes quiet', async () => {
    const set = await startReplicaSet();
    expect(await set.produce(1, 'a')).toBe('committed');
    for (const value of ['b', 'c']) expect(await set.produce(1, value)).toBe('committed');
    expect(NODE_IDS.map((id) => set.handle(id).log!.flushedOffset)).toEqual([3, 3, 3]);
    await set.inSync();
    for (const id of NODE_IDS) expect(await set.committedValues(id)).toEqual(['a', 'b', 'c']);
    expect(await set.produce(2, 'd')).toBe('not-leader');
    const { revision } = set.etcd;
    set.network.block(1, 2);
    await set.pass(2 * LAG_MAX_MS);
    expect(set.etcd.revision).toBe(revision);
  });

  it('withholds new batches during a handover, and commits them if it fails', async () => {
    const set = await startReplicaSet();
    const earlier = set.send(1, 'a');
    set.node(1).replicas.setHandingOver!(true);
    const withheld = set.send(1, 'b');
    expect(await set.produce(1, 'c', { acks: 'written' })).toBe('not-leader');
    await set.pass(100);
    expect(NODE_IDS.map((id) => set.handle(id).log!.logEndOffset)).toEqual([2, 1, 1]);
    set.node(1).replicas.setHandingOver!(false);
    expect(await set.run(Promise.all([earlier, withheld]))).toEqual(['committed', 'committed']);
  });

  it('times out a batch and its duplicate, and commits once the lagging follower is removed', async () => {
    const set = await startReplicaSet();
    set.network.block(1, 3);
    for (const _attempt of [1, 2])
      expect(await set.produce(1, 'a', { ...PRODUCER, timeoutMs: 500 })).toBe('timeout');
    expect(await set.committedValues(1)).toEqual([]);
    expect(await set.produce(1, 'a', PRODUCER)).toBe('committed');
    expect(set.record()).toMatchObject({ isr: [1, 2], elr: [] });
    set.network.heal();
    await set.inSync();
    expect(await set.committedValues(3)).toEqual(['a']);
  });

  it('commits nothing below the minimum ISR, and keeps the removed followers eligible', async () => {
    const set = await startReplicaSet();
    for (const id of [2, 3]) set.network.block(1, id);
    expect(await set.produce(1, 'a')).toBe('not-enough-replicas-after-append');
    expect(await set.produce(1, 'b')).toBe('not-enough-replicas');
    await set.pass(1000);
    expect(set.record()).toMatchObject({ isr: [1], elr: [2, 3] });
    expect(set.handle(1).highWatermark).toBe(0);
    expect(await set.run(set.handle(1).leadership!.confirm())).toBe(true);
    set.network.heal(1, 2);
    await set.inSync([1, 2]);
    expect(set.record().elr).toEqual([]);
  });

  it.each(['silent', 'draining'] as const)(
    'keeps a %s follower out of the ISR of an idle partition',
    async (state) => {
      const set = await startReplicaSet();
      await set.pass(1000);
      set[state].add(3);
      await set.inSync([1, 2]);
      await set.pass(1000);
      expect(set.record().isr).toEqual([1, 2]);
      set[state].clear();
      await set.inSync();
    },
  );

  it('waits for a proposed member while its transaction is unresolved', async () => {
    const set = await startReplicaSet();
    set.draining.add(3);
    await set.inSync([1, 2]);
    set.node(1).etcd.faultOf = () => 'held';
    set.draining.clear();
    await set.pass(1000);
    set.network.block(1, 3);
    expect(await set.produce(1, 'a', { timeoutMs: 2000 })).toBe('timeout');
  });

  it('flushes transaction markers on followers whatever the flush policy', async () => {
    const set = await startReplicaSet({ flushMessages: 1000, flushMs: Number.POSITIVE_INFINITY });
    await set.produce(1, 'a', { ...PRODUCER, transactional: true });
    expect(set.handle(2).log!.flushedOffset).toBe(1);
    await set.run(set.handle(1).endTransaction({ ...PRODUCER, outcome: 'abort', coordinatorEpoch: 0 }));
    expect(set.handle(2).log!.flushedOffset).toBe(2);
  });

  it('closes a connection that sends a malformed message', async () => {
    const set = await startReplicaSet();
    set.change({ replicas: [1, 2], isr: [1, 2] });
    await set.until(() => set.handle(3).log === undefined);
    const channel = await set.run(set.node(3).host.network.connect(1, REPLICATION_SERVICE));
    if ('failed' in channel) throw new Error(channel.message);
    channel.send([{ type: 'ack', stream: 0, offset: 'many' }]);
    await set.run(new Promise<void>((resolve) => channel.listen(() => {}, resolve)));
    expect(await set.produce(1, 'a')).toBe('committed');
  });
});

describe('a change of leader', () => {
  it('stops a deposed leader from committing or passing a barrier, and truncates its tail', async () => {
    const set = await startReplicaSet();
    await set.produce(1, 'a', PRODUCER);
    freezeMetadata(set, 1);
    await set.elect(2);
    const stale = set.send(1, 'lost');
    expect(await set.run(set.handle(1).leadership!.confirm())).toBe(false);
    expect(await set.produce(2, 'a', PRODUCER)).toBe('committed');
    expect(await set.produce(2, 'b')).toBe('committed');
    set.node(1).etcd.heal();
    expect(await set.run(stale)).toBe('not-leader');
    await set.inSync();
    for (const id of NODE_IDS) expect(await set.committedValues(id)).toEqual(['a', 'b']);
  });

  it.each([
    ['commits without a former leader that is slow to truncate', { minIsr: 2 }, [2, 3]],
    ['waits for a truncation if the minimum ISR needs that replica', { minIsr: 3 }, NODE_IDS],
    [
      'waits for a truncation while a log is unverified',
      { minIsr: 2, unverified: [{ nodeId: 1, lastEpoch: 1, logEndOffset: 2 }] },
      NODE_IDS,
    ],
  ])('%s', async (_, fields, isr) => {
    const set = await startReplicaSet();
    await set.produce(1, 'a');
    (set.handle(1).leadership as Leader).setHandingOver(true);
    void set.send(1, 'lost');
    const { store } = set.node(1).host;
    const close = store.closePartition.bind(store);
    store.closePartition = (log) => delay(set.clock, LAG_MAX_MS / 4).then(() => close(log));
    set.change(fields);
    await set.elect(2);
    expect(await set.produce(2, 'b')).toBe('committed');
    expect(set.record().isr).toEqual(isr);
    await set.inSync();
    for (const id of NODE_IDS) expect(await set.committedValues(id)).toEqual(['a', 'b']);
  });

  it('finds the common prefix after alternating leaders (KIP-279)', async () => {
    const set = await startReplicaSet();
    await set.produce(1, 'common');
    for (const from of NODE_IDS) for (const to of NODE_IDS) set.network.block(from, to);
    for (const [round, leader] of [1, 2, 1, 2].entries()) {
      await set.elect(leader);
      await set.produce(leader, `round ${round}`, { acks: 'written' });
    }
    set.network.heal();
    await set.inSync();
    for (const id of NODE_IDS)
      expect(await set.committedValues(id)).toEqual(['common', 'round 1', 'round 3']);
  });

  it('refuses appends while self-fenced', async () => {
    const set = await startReplicaSet();
    set.node(1).host.mayLead = () => false;
    expect(set.handle(1).isLeader).toBe(false);
    expect(await set.produce(1, 'a', { acks: 'none' })).toBe('not-leader');
  });

  it('does not resume an epoch after a restart', async () => {
    const set = await startReplicaSet();
    set.crash(1);
    await set.start(1);
    set.change({ leader: 1 });
    await set.pass(100);
    expect(set.handle(1).isLeader).toBe(false);
  });

  it('serves a state table only after applying the records of earlier epochs', async () => {
    const set = await startReplicaSet();
    const events: string[] = [];
    const open = (id: number) =>
      openStateTable(
        { name: 'events', partitions: set.node(id).handles } as unknown as HubTopic,
        {
          topic: 'events',
          apply: (_, key) => events.push(`${id} ${key}`),
          onState: (_, state) => events.push(`${id} ${state}`),
        },
        set.node(id).host,
      );
    const [first, second] = await set.run(Promise.all([open(1), open(2)]));
    set.network.block(3, 1);
    set.network.block(3, 2);
    const written = first.write(0, [{ key: Buffer.from('key'), value: null }]);
    await set.pass(100);
    await set.elect(2);
    expect(await set.run(written)).toMatchObject({ refused: 'not-leader' });
    await set.pass(500);
    expect([second.stateOf(0), set.handle(2).isEpochCommitted]).toEqual(['loading', false]);
    set.network.heal();
    await set.until(() => second.stateOf(0) === 'serving');
    expect(events.filter((event) => event.startsWith('1'))).toEqual(['1 loading', '1 serving', '1 gone']);
    expect(events.filter((event) => event.startsWith('2'))).toEqual(['2 loading', '2 key', '2 serving']);
    expect(await set.run(Promise.all([first.confirm(0), second.confirm(0)]))).toEqual([false, true]);
  });

  it('moves 150 partitions with two ISR transactions and no file changes', async () => {
    const set = await startReplicaSet({}, 150);
    await set.pass(500);
    set.crash(1);
    set.evict(1);
    const files = set.disks.get(2)!.image();
    const { revision } = set.etcd;
    await set.elect(2);
    await set.run(Promise.all(set.node(2).handles.map((handle) => handle.leadership!.confirm())));
    expect(set.record(149).isr).toEqual([2, 3]);
    expect(set.etcd.revision - revision).toBe(150 + 2);
    expect(set.disks.get(2)!.image()).toEqual(files);
  });
});
