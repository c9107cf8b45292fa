import { expect, it } from 'vitest';
import {
  mergeHistories,
  mergeOverviews,
  mergeProblems,
} from '../../../../src/admin/cluster/merge-overviews.ts';
import { mergePages } from '../../../../src/admin/cluster/merge-pages.ts';
import { paginate } from '../../../../src/admin/http/paging.ts';
import { failingEtcdMembers } from '../../../../src/admin/monitoring/etcd-problems.ts';

it.each([1, 2, 3, 20])(
  'lists each item once with limit %i, although pages overlap and end early',
  (limit) => {
    const nodes = [[...'abcdk'], [...'bfgz'], [...'ehij'], []];
    const listed: string[] = [];
    let cursor: string | undefined;
    do {
      const pages = nodes.map((names, index) => {
        const { items, next } = paginate(names, String, { cursor, limit: index === 0 ? 1 : limit });
        return { items: items.filter((name) => name !== 'c'), next };
      });
      const page = mergePages(pages, limit, { keyOf: String });
      expect(page.items.length).toBeLessThanOrEqual(limit);
      listed.push(...page.items);
      cursor = page.next ?? undefined;
    } while (cursor !== undefined);
    expect(listed.join('')).toBe('abdefghijkz');
  },
);

it('adds the shorter history of a restarted node to the newest samples', () => {
  const history = (nodeId: number, ...values: number[]) => {
    const items = values.map((value) => {
      const rates = { kafka: value, mqtt: 0, http: 0 };
      return {
        atMs: value,
        appended: rates,
        delivered: rates,
        connections: rates,
        logBytes: value,
        worstLag: value,
        worstUnread: value,
      };
    });
    return { nodeId, reply: { items, next: null } };
  };
  expect(mergeHistories([history(1, 10), history(2, 1, 2)]).items).toMatchObject([
    { atMs: 1, appended: { kafka: 1 }, logBytes: 1, worstLag: 1 },
    { atMs: 2, appended: { kafka: 12 }, logBytes: 12, worstLag: 10, worstUnread: 10 },
  ]);
});

it('adds up the writes per day of the nodes that report them', () => {
  const common = { disk: null, connections: {}, problems: [], laggingConsumers: [] };
  const replies = [3, 0, 4].map((flushedBytesPerDay, nodeId) => ({
    nodeId,
    reply: { ...common, flushedBytesPerDay },
  }));
  expect(mergeOverviews(replies).flushedBytesPerDay).toBe(7);
  const restarted = { nodeId: 3, reply: { ...common, flushedBytesPerDay: null } };
  expect(mergeOverviews([...replies, restarted]).flushedBytesPerDay).toBeNull();
});

it('adds up the sizes before compression', () => {
  const common = { disk: null, connections: {}, problems: [], laggingConsumers: [] };
  const merged = mergeOverviews([
    { nodeId: 1, reply: { ...common, logBytes: 10, uncompressedLogBytes: 50 } },
    { nodeId: 2, reply: { ...common, logBytes: 7, uncompressedLogBytes: 7 } },
  ]);
  expect(merged).toMatchObject({ logBytes: 17, uncompressedLogBytes: 57 });
});

it('lists each failing etcd member once, and names the nodes unless it fails for all', () => {
  const failures = [
    { 'a:2379': 'refused', 'b:2379': 'timeout' },
    { 'a:2379': 'timeout', 'c:2379': 'timeout' },
    { 'a:2379': 'refused', 'b:2379': 'timeout' },
  ];
  const replies = failures.map((byAddress, index) => {
    const members = Object.entries(byAddress).map(([address, failure]) => ({ address, failure }));
    const items = failingEtcdMembers({ members }).map((message) => ({
      kind: 'etcd-member-down',
      severity: 'error' as const,
      message,
      link: '/',
      nodeId: index + 1,
    }));
    return { nodeId: index + 1, reply: { items, next: null } };
  });
  expect(mergeProblems(replies).items.map(({ nodeId, message }) => [nodeId, message])).toEqual([
    [undefined, expect.stringMatching(/^the etcd member a:2379 /)],
    [undefined, expect.stringMatching(/^for nodes 1, 3, the etcd member b:2379 /)],
    [2, expect.stringMatching(/^the etcd member c:2379 /)],
  ]);
});
