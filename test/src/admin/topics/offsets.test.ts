// The topic and group offset routes.
import { afterEach, describe, expect, it } from 'vitest';
import type { GroupMemberView, GroupView } from '../../../../protocols/port/index.ts';
import {
  type FakeAdmin,
  type FakeHub,
  fakePartition,
  fakeTopic,
  NOW_MS,
  openFakeAdmin,
} from '../fake-target.ts';

let admin: FakeAdmin | undefined;
afterEach(() => admin?.close());

async function getBody(hub: FakeHub, path: string): Promise<unknown> {
  admin = await openFakeAdmin(hub);
  return (await admin.get(path)).body;
}

describe('topics/{topic}/offsets', () => {
  const timesMs = [NOW_MS - 7_200_000, NOW_MS - 3_600_000, NOW_MS - 5, NOW_MS - 10];
  const hub = () => ({
    topics: [
      fakeTopic('t', [fakePartition('t', 0, { logStart: 120, timesMs, logEnd: 130 }), fakePartition('t', 1)]),
    ],
  });

  it('returns the documented fields for every query type', async () => {
    const at = `earliest,latest,max-timestamp,-1h,-1ms,${NOW_MS - 3_600_001}`;
    expect(await getBody(hub(), `/api/v1/topics/t/offsets?partition=0&at=${at}`)).toEqual({
      topic: 't',
      topicId: 'id-of-t',
      partitions: [
        {
          partition: 0,
          leaderEpoch: 1,
          logStart: 120,
          logEnd: 130,
          highWatermark: 124,
          lastStable: 124,
          bytes: 100,
          uncompressedBytes: 100,
          segments: 2,
          at: [
            { query: 'earliest', timestampMs: null, offset: 120, recordTimestampMs: null, reason: 'found' },
            { query: 'latest', timestampMs: null, offset: 124, recordTimestampMs: null, reason: 'end' },
            {
              query: 'max-timestamp',
              timestampMs: null,
              offset: 122,
              recordTimestampMs: NOW_MS - 5,
              reason: 'found',
            },
            {
              query: '-1h',
              timestampMs: NOW_MS - 3_600_000,
              offset: 121,
              recordTimestampMs: NOW_MS - 3_600_000,
              reason: 'found',
            },
            { query: '-1ms', timestampMs: NOW_MS - 1, offset: 124, recordTimestampMs: null, reason: 'end' },
            {
              query: `${NOW_MS - 3_600_001}`,
              timestampMs: NOW_MS - 3_600_001,
              offset: 121,
              recordTimestampMs: NOW_MS - 3_600_000,
              reason: 'found',
            },
          ],
        },
      ],
    });
  });

  it('reports "end" for every query on an empty partition', async () => {
    const body = await getBody(
      hub(),
      '/api/v1/topics/t/offsets?partition=1&at=earliest,latest,max-timestamp,-1h',
    );
    const end = { offset: 0, recordTimestampMs: null, reason: 'end' };
    expect(body).toMatchObject({ partitions: [{ at: [end, end, end, end] }] });
  });

  it('defaults to earliest and latest', async () => {
    const body = await getBody(hub(), '/api/v1/topics/t/offsets');
    const at = [{ query: 'earliest' }, { query: 'latest' }];
    expect(body).toMatchObject({
      partitions: [
        { partition: 0, at },
        { partition: 1, at },
      ],
    });
  });

  it('refuses a number that is no time', async () => {
    expect(await getBody(hub(), '/api/v1/topics/t/offsets?at=latest,4711')).toEqual({
      error: {
        code: 'invalid_request',
        message: 'at: "4711" is neither a Unix time since 2001 nor a clear date',
        field: 'at',
        hint: 'write a time such as 2026-09-01T00:00:00Z',
      },
    });
  });

  it('runs lookups with bounded concurrency', async () => {
    let active = 0;
    let peak = 0;
    const partitions = Array.from({ length: 1000 }, (_, number) => ({
      ...fakePartition('t', number, { highWatermark: 5 }),
      offsetForTime: async () => {
        peak = Math.max(peak, ++active);
        await new Promise((resolve) => setImmediate(resolve));
        active--;
        return { offset: number, timestampMs: NOW_MS, leaderEpoch: 1 };
      },
    }));
    const body = await getBody({ topics: [fakeTopic('t', partitions)] }, '/api/v1/topics/t/offsets?at=-1h');
    const { partitions: results } = body as { partitions: { partition: number; at: { offset: number }[] }[] };
    expect(results.map(({ at }) => at[0]?.offset)).toEqual(partitions.map((_, number) => number));
    expect(peak).toBeGreaterThan(8);
    expect(peak).toBeLessThanOrEqual(32);
  });

  it('names an unreadable partition and logs the cause', async () => {
    const topics = [fakeTopic('t', [fakePartition('t', 0), fakePartition('t', 1, { broken: true })])];
    const body = await getBody({ topics }, '/api/v1/topics/t/offsets?at=-1h');
    expect(body).toMatchObject({ error: { code: 'storage', message: 'partition 1 of t cannot be read' } });
    expect(admin?.logged).toMatchObject([{ event: 'admin-request-failed', fields: { method: 'GET' } }]);
  });
});

describe('groups/{group}/offsets', () => {
  const topics = [
    fakeTopic('t', [
      fakePartition('t', 0, { highWatermark: 10, logEnd: 12 }),
      fakePartition('t', 1, { highWatermark: 4 }),
    ]),
    fakeTopic('s', [fakePartition('s', 0, { highWatermark: 3 })]),
  ];
  const member: GroupMemberView = {
    memberId: 'm-1',
    groupInstanceId: null,
    clientId: 'client',
    clientHost: '/10.0.0.7',
    assignment: [{ topic: 't', partitions: [0, 1] }],
  };
  const group: GroupView = {
    groupId: 'g',
    state: 'stable',
    protocolType: 'consumer',
    protocol: 'range',
    generation: 3,
    members: [member],
  };
  const commit = (topic: string, partition: number, committed: number) => {
    return { topic, partition, committed, leaderEpoch: 2, metadata: 'note', committedAtMs: NOW_MS };
  };

  it('shows commit, lag and owner; null lag without a commit', async () => {
    const body = await getBody(
      { topics, groups: [group], offsets: { g: [commit('t', 0, 7)] } },
      '/api/v1/groups/g/offsets',
    );
    const owner = { memberId: 'm-1', clientId: 'client', host: '/10.0.0.7' };
    const committed = { committed: 7, lag: 3, metadata: 'note', leaderEpoch: 2, committedAtMs: NOW_MS };
    const uncommitted = {
      committed: null,
      lag: null,
      metadata: null,
      leaderEpoch: null,
      committedAtMs: null,
    };
    expect(body).toEqual({
      groupId: 'g',
      state: 'stable',
      partitions: [
        { topic: 't', partition: 0, logEnd: 10, ...committed, ...owner },
        { topic: 't', partition: 1, logEnd: 4, ...uncommitted, ...owner },
      ],
      uncommittedPartitions: [{ topic: 't', partition: 1, records: 4 }],
    });
  });

  it('clamps lag to zero and reports null for a deleted topic', async () => {
    const offsets = { g: [commit('t', 1, 99), commit('gone', 0, 5), commit('s', 0, 3)] };
    const body = await getBody(
      { topics, groups: [{ ...group, state: 'empty', members: [] }], offsets },
      '/api/v1/groups/g/offsets',
    );
    expect(body).toMatchObject({
      state: 'empty',
      partitions: [
        { topic: 'gone', partition: 0, committed: 5, logEnd: null, lag: null, memberId: null },
        { topic: 's', partition: 0, committed: 3, logEnd: 3, lag: 0 },
        { topic: 't', partition: 1, committed: 99, logEnd: 4, lag: 0 },
      ],
    });
  });

  it('lists groups with member counts, including empty groups', async () => {
    const groups = [group, { ...group, groupId: 'a', state: 'empty' as const, members: [] }];
    expect(await getBody({ groups }, '/api/v1/groups')).toEqual({
      items: [
        {
          groupId: 'a',
          state: 'empty',
          protocolType: 'consumer',
          protocol: 'range',
          generation: 3,
          members: 0,
          lag: 0,
          uncommittedRecords: 0,
        },
        {
          groupId: 'g',
          state: 'stable',
          protocolType: 'consumer',
          protocol: 'range',
          generation: 3,
          members: 1,
          lag: 0,
          uncommittedRecords: 0,
        },
      ],
      next: null,
    });
  });
});
