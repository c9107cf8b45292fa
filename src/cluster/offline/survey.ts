// Reads the ends of a stopped node's logs, and chooses each partition's next leader from the surveys of all nodes.
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { DEFAULT_LOG_CONFIG, type LogStore, StorageError } from '../../../storage/index.ts';
import { ReplicaCheckpoint, replicaExists } from '../../../storage/replica/index.ts';
import { PARTITION_OPEN_CONCURRENCY } from '../../hub/limits.ts';
import { withSoleCandidate } from '../controller/election.ts';
import { longestLog, NO_LEADER, type PartitionRecord, partitionKey } from '../metadata/records.ts';
import type { Metadata } from '../metadata/view.ts';
import { isCandidate } from '../replication/isr-changes.ts';
import type { OnProgress } from './exclusive-writer.ts';

/** Skips epochs that only clients or lost nodes have seen. */
const EPOCH_MARGIN = 1000;

export interface SurveyedLog {
  /** The key of the partition's record. */
  readonly key: string;
  readonly nodeId: number;
  /** The highest epoch in the log's files, which can exceed that of its last record. */
  readonly leaderEpoch: number;
  readonly lastEpoch: number;
  readonly logEndOffset: number;
}

/** Omits logs that are corrupt or shorter than their checkpoint. */
export async function surveyLogs(
  store: LogStore,
  { topics }: Metadata,
  onProgress: OnProgress | undefined,
): Promise<SurveyedLog[]> {
  const checkpoint = new ReplicaCheckpoint(store);
  await checkpoint.load();
  const names = [...topics].flatMap(
    ([
      topic,
      {
        value: { topicId, logIds },
      },
    ]) => logIds.map((logId, partition) => ({ topic, topicId, partition, logId })),
  );
  const logs: SurveyedLog[] = [];
  let started = 0;
  await mapConcurrently(names, PARTITION_OPEN_CONCURRENCY, async (name) => {
    onProgress?.('reading logs', started++, names.length);
    if (!(await replicaExists(store, name))) return;
    const { topic, topicId, partition, logId } = name;
    const highWatermark = checkpoint.get(logId)?.highWatermark ?? 0;
    try {
      const leaderEpoch = await store.diskLeaderEpoch(topic, topicId, partition);
      const log = await store.openPartition({
        ...name,
        leaderEpoch,
        config: DEFAULT_LOG_CONFIG,
        replica: { highWatermark },
      });
      const { logEndOffset, failed, replica } = log;
      if (failed === undefined && logEndOffset >= highWatermark)
        logs.push({
          key: partitionKey(topicId, partition),
          nodeId: store.identity.nodeId,
          leaderEpoch,
          lastEpoch: replica!.lastEpoch,
          logEndOffset,
        });
      await store.closePartition(log);
    } catch (error) {
      if (!(error instanceof StorageError && error.code === 'corrupt')) throw error;
    }
  });
  return logs;
}

/** The record has no leader; the controller elects its only candidate. */
export function recoverPartition(
  record: PartitionRecord,
  logs: readonly SurveyedLog[],
): { record: PartitionRecord; mayLoseData: boolean } {
  const leaderEpoch = Math.max(record.leaderEpoch, ...logs.map((log) => log.leaderEpoch)) + EPOCH_MARGIN;
  const offline = { ...record, leader: NO_LEADER, leaderBrokerEpoch: 0, leaderEpoch };
  // A deposed leader's uncommitted tail can have a higher epoch than the records that were committed in its place.
  const current = logs.filter(
    ({ nodeId, lastEpoch }) => isCandidate(record, nodeId) || lastEpoch >= record.leaderEpoch,
  );
  const winner = longestLog(current) ?? longestLog(logs);
  if (winner === undefined) return { record: offline, mayLoseData: false };
  return {
    record: withSoleCandidate(
      { ...offline, replicas: [...new Set([...record.replicas, winner.nodeId])] },
      winner.nodeId,
    ),
    mayLoseData: !logs.some(({ nodeId }) => isCandidate(record, nodeId)),
  };
}
