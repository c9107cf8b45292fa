// Collects the figures of a partition that only its leader is sure to know: its size and its followers' lag.
import type { Hub, Partition, TopicView } from '../../../protocols/port/index.ts';
import { askOtherNodes, type Coverage } from '../http/nodes.ts';

export const LEADER_REPORTS_METHOD = 'admin/leader-reports';

export type LogSize = Pick<Partition, 'byteSize' | 'diskBytes' | 'segmentCount'>;

export interface LeaderReport extends LogSize, Pick<Partition, 'topicId' | 'partition' | 'logEndOffset'> {
  /** Includes the leader. */
  readonly lags: readonly { readonly nodeId: number; readonly lag: number }[];
  /** Only in the report of another node. A 0.12.0 node omits it. */
  readonly mayBeSparse?: boolean;
}

export interface LeaderReports {
  readonly coverage: Coverage;
  reportOf(partition: Partition): LeaderReport | undefined;
  /** Without a report, the size of the local replica. */
  sizeOf(partition: Partition): LogSize;
}

export async function collectLeaderReports(
  hub: Hub,
  topics: readonly Pick<TopicView, 'topicId'>[],
): Promise<LeaderReports> {
  const topicIds = [...new Set(topics.map(({ topicId }) => topicId))];
  const { replies, coverage } = await askOtherNodes<LeaderReport[]>(hub, LEADER_REPORTS_METHOD, topicIds);
  const remote = new Map<Partition | undefined, LeaderReport>();
  // A release without compression reports only `byteSize`.
  for (const report of replies.flatMap(({ reply }) => reply))
    remote.set(hub.topics.getById(report.topicId)?.partitions[report.partition], {
      ...report,
      diskBytes: report.diskBytes ?? report.byteSize,
    });
  return {
    coverage,
    reportOf: (partition) => localReport(hub, partition) ?? remote.get(partition),
    sizeOf: (partition) => remote.get(partition) ?? partition,
  };
}

export function localReports(hub: Hub, topicIds: readonly string[]): Promise<LeaderReport[]> {
  return Promise.all(
    topicIds
      .flatMap((topicId) => hub.topics.getById(topicId)?.partitions ?? [])
      .flatMap((partition) => {
        const report = localReport(hub, partition);
        return report ? partition.mayBeSparse().then((mayBeSparse) => ({ ...report, mayBeSparse })) : [];
      }),
  );
}

function localReport({ cluster }: Hub, handle: Partition): LeaderReport | undefined {
  if (!handle.isLeader) return undefined;
  const { topicId, partition, byteSize, diskBytes, segmentCount, logStartOffset, logEndOffset } = handle;
  const lags = [{ nodeId: cluster.nodeId, lag: 0 }];
  for (const [nodeId, offset] of cluster.multiNode?.followerOffsetsOf(handle) ?? [])
    lags.push({ nodeId, lag: Math.max(0, logEndOffset - Math.max(offset, logStartOffset)) });
  return { topicId, partition, byteSize, diskBytes, segmentCount, logEndOffset, lags };
}
