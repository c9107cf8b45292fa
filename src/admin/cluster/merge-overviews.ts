// Adds up the overviews, problems and histories of the nodes. The first reply is this node's.
import type { NodeReply } from '../http/nodes.ts';
import type { Page } from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import type { Problem } from '../monitoring/checks/problem.ts';
import { etcdMemberOf } from '../monitoring/etcd-problems.ts';
import { type ByProtocol, byProtocol } from '../monitoring/history.ts';
import { type HistoryItem, LISTED_MAX, type Overview } from '../monitoring/overview-routes.ts';
import { errorsFirst } from '../monitoring/problems.ts';

/** Every node already has the topics, record counts and topic rates of the whole cluster. */
export function mergeOverviews(replies: readonly NodeReply<Overview>[]): Overview {
  const overviews = replies.map(({ reply }) => reply);
  const disks = overviews.flatMap(({ disk }) => disk ?? []);
  return {
    ...overviews[0]!,
    logBytes: sum(overviews, 'logBytes'),
    uncompressedLogBytes: sum(overviews, 'uncompressedLogBytes'),
    disk:
      disks.length === 0
        ? null
        : { totalBytes: sum(disks, 'totalBytes'), usableBytes: sum(disks, 'usableBytes') },
    flushedBytesPerDay: overviews.some((node) => node.flushedBytesPerDay === null)
      ? null
      : overviews.reduce((total, node) => total + (node.flushedBytesPerDay ?? 0), 0),
    connections: sumByProtocol(overviews, 'connections'),
    problems: replies.flatMap(({ nodeId, reply }) =>
      reply.problems.map((problem) => `node ${nodeId}: ${problem}`),
    ),
    laggingConsumers: largest(
      overviews.flatMap(({ laggingConsumers }) => laggingConsumers),
      ({ lag }) => lag,
      LISTED_MAX,
    ),
  };
}

/** Problems of the whole cluster are taken from this node alone. */
export function mergeProblems(replies: readonly NodeReply<Page<Problem>>[]): Page<Problem> {
  const problems = replies.flatMap(({ reply }, index) =>
    reply.items.filter(({ nodeId }) => index === 0 || nodeId !== undefined),
  );
  // A denial is known to the connection's node and to the client's coordinator.
  const distinct = problems.filter(
    ({ kind, message }, index) =>
      kind !== 'mqtt-access-denied' || problems.findIndex((other) => other.message === message) === index,
  );
  return { items: errorsFirst(withEachEtcdMemberOnce(distinct, replies.length)), next: null };
}

/** A member that fails for every node is the cluster's problem. Otherwise, the problem names the nodes. */
function withEachEtcdMemberOnce(problems: readonly Problem[], nodeCount: number): Problem[] {
  const others: Problem[] = [];
  const byMember = new Map<string, Problem[]>();
  for (const problem of problems) {
    const member = problem.kind === 'etcd-member-down' ? etcdMemberOf(problem.message) : undefined;
    if (member === undefined) others.push(problem);
    else byMember.set(member, [...(byMember.get(member) ?? []), problem]);
  }
  const members = [...byMember.values()].map((reports): Problem => {
    const first = reports[0]!;
    if (reports.length === 1) return first;
    const nodes = reports.map(({ nodeId }) => nodeId).join(', ');
    const message = reports.length === nodeCount ? first.message : `for nodes ${nodes}, ${first.message}`;
    return { ...first, message, nodeId: undefined };
  });
  return [...members, ...others];
}

/** Samples are aligned from the newest, so that the nodes' clocks need not agree. */
export function mergeHistories(replies: readonly NodeReply<Page<HistoryItem>>[]): Page<HistoryItem> {
  const histories = replies.map(({ reply }) => reply.items);
  const [longest = []] = largest(histories, ({ length }) => length, 1);
  const items = longest.map(({ atMs }, index) => {
    const samples = histories.flatMap((history) => history.at(index - longest.length) ?? []);
    return {
      atMs,
      appended: sumByProtocol(samples, 'appended'),
      delivered: sumByProtocol(samples, 'delivered'),
      connections: sumByProtocol(samples, 'connections'),
      logBytes: sum(samples, 'logBytes'),
      worstLag: Math.max(...samples.map(({ worstLag }) => worstLag)),
      worstUnread: Math.max(...samples.map(({ worstUnread }) => worstUnread)),
    };
  });
  return { items, next: null };
}

function sum<Field extends string>(items: readonly Record<NoInfer<Field>, number>[], field: Field): number {
  return items.reduce((total, item) => total + item[field], 0);
}

function sumByProtocol<Field extends string>(
  items: readonly Record<NoInfer<Field>, ByProtocol>[],
  field: Field,
): ByProtocol {
  const counts = items.map((item) => item[field]);
  return byProtocol((protocol) => Number(sum(counts, protocol).toFixed(2)));
}
