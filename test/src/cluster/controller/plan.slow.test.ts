import { describe, expect, it } from 'vitest';
import { placeReplicas } from '../../../../src/cluster/controller/placement.ts';
import { plan } from '../../../../src/cluster/controller/plan.ts';
import { grow } from '../../../../src/cluster/controller/reassignment.ts';
import type { NodeHealthReport } from '../../../../src/cluster/metadata/cluster-records.ts';
import type { PartitionRecord } from '../../../../src/cluster/metadata/records.ts';
import type { Metadata } from '../../../../src/cluster/metadata/view.ts';
import type { TopicRecord } from '../../../../src/hub/topics/meta-records.ts';

interface Situation {
  readonly record?: Partial<PartitionRecord>;
  readonly topic?: Partial<TopicRecord>;
  readonly partitions?: number;
  /** One letter for each node. */
  readonly racks?: string;
  readonly down?: readonly number[];
  readonly draining?: readonly number[];
  readonly health?: Readonly<Record<number, Partial<NodeHealthReport>>>;
}

const HEALTHY: PartitionRecord = {
  leader: 1,
  leaderEpoch: 5,
  leaderBrokerEpoch: 10,
  replicas: [1, 2, 3],
  isr: [1, 2, 3],
  elr: [],
  minIsr: 2,
  adding: [],
  removing: [],
};
const stored = <Value>(value: Value) => ({ value, revision: 7, seenAtMs: 0 });
const range = (length: number) => Array.from({ length }, (_, index) => index);
const ledBy = (leader: number) => ({ leader, leaderEpoch: 6, leaderBrokerEpoch: Math.max(0, 10 * leader) });

function metadataOf({
  record,
  topic,
  partitions = 1,
  racks = 'aaaa',
  down = [],
  draining = [],
  health = {},
}: Situation): Metadata {
  const ids = range(racks.length).map((index) => index + 1);
  const node = { diskId: 'd', peer: { host: 'h', port: 1 }, endpoints: [], featureLevel: 1, stopping: false };
  const logIds = range(partitions);
  return {
    catalogRevision: 3,
    nodes: new Map(
      ids.map((id) => [
        id,
        stored({
          ...node,
          rack: racks[id - 1]!,
          draining: draining.includes(id),
          health: { conditions: [], unreachable: [], ...health[id] },
        }),
      ]),
    ),
    live: new Map(ids.filter((id) => !down.includes(id)).map((id) => [id, 10 * id])),
    topics: new Map([
      ['t', stored({ topicId: 'id', state: 'live', internal: false, config: {}, logIds, ...topic })],
    ]),
    partitions: new Map([['id', new Map(logIds.map((index) => [index, stored({ ...HEALTHY, ...record })]))]]),
    tombstones: new Map(),
  };
}

const written = (situation: Situation, nowMs = 0) =>
  plan(metadataOf(situation), {}, nowMs).steps[0]?.transaction.put?.[0]?.value;

describe('the controller', () => {
  const moving = { replicas: [1, 2, 3, 4], adding: [4], removing: [1] };
  const single = { replicas: [1], isr: [1], minIsr: 1 };
  const growing = { replication: { factor: 3, grows: true } };

  it.each<[string, Situation, Partial<PartitionRecord> | undefined]>([
    ['leaves a healthy partition alone', { down: [3] }, undefined],
    ['elects the first live ISR member', { down: [1], record: { isr: [1, 3] } }, ledBy(3)],
    ['raises the epoch when the leader has registered again', { record: { leaderBrokerEpoch: 9 } }, ledBy(1)],
    ['prefers a node that is not draining', { down: [1], draining: [2] }, ledBy(3)],
    ['falls back to a draining node', { down: [1, 3], draining: [2] }, ledBy(2)],
    ['replaces a draining leader', { draining: [1] }, ledBy(2)],
    [
      'keeps a draining leader without a successor',
      { draining: [1], record: { isr: [1], elr: [2] } },
      undefined,
    ],
    [
      'elects from the ELR',
      { down: [1], record: { isr: [1], elr: [3] } },
      { ...ledBy(3), isr: [3], elr: [1] },
    ],
    ['never elects outside the ISR and ELR', { down: [1], record: { isr: [1] } }, ledBy(-1)],
    ['does not rewrite an offline partition', { down: [1], record: { isr: [1], leader: -1 } }, undefined],
    [
      'clears the ELR when it lowers minIsr',
      { topic: { config: { 'min.insync.replicas': '1' } }, record: { isr: [1], elr: [2] } },
      { minIsr: 1, elr: [] },
    ],
    [
      'caps minIsr at the replica count',
      { topic: { config: { 'min.insync.replicas': '5' } } },
      { minIsr: 3 },
    ],
    ['waits for added replicas', { record: moving }, undefined],
    ['waits until enough replicas remain in sync', { record: { ...moving, isr: [1, 4] } }, undefined],
    [
      'keeps an old replica while a new one is down',
      { down: [4], record: { ...moving, isr: [1, 3, 4] } },
      undefined,
    ],
    [
      'keeps an old replica while a new one drains',
      { draining: [4], record: { ...moving, isr: [1, 3, 4] } },
      undefined,
    ],
    [
      'completes a move',
      { record: { ...moving, isr: [1, 3, 4] } },
      { ...ledBy(3), replicas: [2, 3, 4], isr: [3, 4], adding: [], removing: [] },
    ],
    [
      'grows onto live nodes without raising minIsr',
      { topic: growing, record: single, down: [2] },
      { replicas: [1, 3, 4], adding: [3, 4] },
    ],
    [
      'raises minIsr after growing',
      { topic: growing, record: { adding: [2, 3], minIsr: 1 } },
      { adding: [], minIsr: 2 },
    ],
    ['keeps a chosen replication factor', { record: single }, undefined],
  ])('%s', (_, situation, change) => {
    expect(written(situation)).toEqual(change && { ...HEALTHY, ...situation.record, ...change });
  });

  it('returns leadership to the preferred replica after 30 s', () => {
    const situation = { record: { leader: 2, leaderBrokerEpoch: 20 } };
    expect(plan(metadataOf(situation), {}, 29_999)).toEqual({ steps: [], nextAtMs: 30_000 });
    expect(written(situation, 30_000)).toMatchObject(ledBy(1));
    expect(written({ record: { ...situation.record, isr: [2, 3] } }, 30_000)).toBeUndefined();
  });

  it("batches elections, guarded by each record and the winner's broker epoch", () => {
    const { steps } = plan(metadataOf({ down: [1], partitions: 201 }), {}, 0);
    expect(steps.map(({ elections }) => elections)).toEqual([100, 100, 1]);
    expect(steps[2]?.transaction.if).toEqual([
      { key: 'partition/id/200', revision: 7 },
      { key: 'live/2', revision: 20 },
    ]);
  });

  it('deletes orphaned partitions after a minute, through the catalog', () => {
    const metadata = metadataOf({ partitions: 2, topic: { logIds: [0] } });
    expect(plan(metadata, {}, 0)).toEqual({ steps: [], nextAtMs: 60_000 });
    expect(plan(metadata, {}, 60_000).steps[0]?.transaction).toEqual({
      if: [{ key: 'catalog', revision: 3 }],
      put: [{ key: 'catalog', value: {} }],
      delete: ['partition/id/1'],
    });
  });
});

describe('placement', () => {
  it('uses each pair of leader and successor once in a full cycle', () => {
    const pairs = range(12).map((position) => placeReplicas(metadataOf({}), position, 2).join());
    expect(new Set(pairs).size).toBe(12);
  });

  it('varies the successor of partitions that grow as nodes join', () => {
    const record = { ...HEALTHY, replicas: [1], isr: [1] };
    const orders = range(6).map((position) =>
      grow(record, 3, position, metadataOf({ racks: 'aaa' })).replicas.join(''),
    );
    expect(orders.sort()).toEqual(['123', '132', '213', '231', '312', '321']);
  });

  it.each(['aabbc', 'aaabc', 'abcabc'])('uses every rack of %s', (racks) => {
    for (const position of range(30))
      expect(
        placeReplicas(metadataOf({ racks }), position, 3)
          .map((id) => racks[id - 1])
          .sort(),
      ).toEqual(['a', 'b', 'c']);
  });

  function countsOf(racks: string, factor: number, partitions: number, rank?: number): number[] {
    const metadata = metadataOf({ racks });
    const ids = range(partitions).flatMap((position) => {
      const replicas = placeReplicas(metadata, position, factor);
      expect(new Set(replicas.map((id) => racks[id - 1])).size).toBe(Math.min(factor, new Set(racks).size));
      return rank === undefined ? replicas : [replicas[rank]];
    });
    return range(racks.length).map((at) => ids.filter((id) => id === at + 1).length);
  }

  it.each(['aabb', 'abba', 'aaabbb', 'aabbcc', 'aaabbbccc', 'abcabcabc'])(
    'is exactly even in %s',
    (racks) => {
      for (const factor of [1, 2, 3, 4])
        for (const rounds of [1, 4, 10]) {
          expect(new Set(countsOf(racks, factor, rounds * racks.length))).toEqual(new Set([rounds * factor]));
          expect(new Set(countsOf(racks, factor, rounds * racks.length, 0))).toEqual(new Set([rounds]));
        }
    },
  );

  it.each([
    ['aabbc', 2, [240, 240, 240, 240, 240]],
    ['aabbc', 3, [300, 300, 300, 300, 600]],
    ['aaabb', 2, [200, 200, 200, 300, 300]],
    ['aaabb', 3, [360, 360, 360, 360, 360]],
    ['aaaabbbcc', 3, [150, 150, 150, 150, 200, 200, 200, 300, 300]],
  ])('is as even as the racks %s allow with %i replicas', (racks, factor, ideal) => {
    for (const [at, count] of countsOf(racks, factor, 600).entries())
      expect(Math.abs(count - ideal[at])).toBeLessThanOrEqual(2);
  });

  it('gives a leader successors on all nodes of the other racks', () => {
    const metadata = metadataOf({ racks: 'aaabbbccc' });
    const pairs = range(72).map((position) => placeReplicas(metadata, position, 3).slice(0, 2).join());
    expect(new Set(pairs).size).toBe(9 * 6);
  });

  it('uses unavailable nodes last', () => {
    expect(placeReplicas(metadataOf({ down: [1], draining: [2] }), 0, 3)).toEqual([3, 4, 1]);
  });
});

describe('impaired nodes', () => {
  const FULL = { conditions: ['disk-full'] } as const;
  const STALLED = { conditions: ['disk-stalled'] } as const;

  it.each<[string, Situation, number | undefined]>([
    ['a full leader hands over to a replica with space', { health: { 1: FULL, 2: FULL } }, 3],
    [
      'a full leader does not hand over to a stalled disk',
      { health: { 1: FULL, 2: STALLED, 3: FULL } },
      undefined,
    ],
    [
      'a full leader does not hand over outside the ISR',
      { record: { isr: [1] }, health: { 1: FULL } },
      undefined,
    ],
    ['one end of a link is enough to report it', { health: { 2: { unreachable: [10] } } }, 3],
    ['a report about an earlier registration is ignored', { health: { 2: { unreachable: [9] } } }, undefined],
    [
      'a report of a node that is down is ignored',
      { down: [4], health: { 4: { unreachable: [10] } } },
      undefined,
    ],
    [
      'the smaller side of a split hands over',
      { racks: 'aaaaa', health: { 1: { unreachable: [30, 40, 50] }, 2: { unreachable: [30, 40, 50] } } },
      3,
    ],
    ['a lost leader is replaced by the healthiest replica', { down: [1], health: { 2: FULL } }, 3],
    ['a lost leader is replaced even by a full replica', { down: [1], health: { 2: FULL, 3: FULL } }, 2],
  ])('%s', (_title, situation, leader) => {
    expect((written(situation) as PartitionRecord | undefined)?.leader).toBe(leader);
  });

  it('get new replicas only if no healthy node is left', () => {
    const metadata = metadataOf({ health: { 1: FULL } });
    expect(placeReplicas(metadata, 0, 3)).toEqual([2, 3, 4]);
    expect(placeReplicas(metadata, 0, 4)).toEqual([2, 3, 4, 1]);
  });
});
