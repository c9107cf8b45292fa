// AlterReplicaLogDirs (KIP-113) starts to move this node's replicas to the log directories with the given paths.

import type { MoveRefusal } from '../../port/index.ts';
import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  AlterReplicaLogDirsRequest,
  AlterReplicaLogDirsResponse,
} from '../messages/alter-replica-log-dirs.ts';
import { exceedsPartitionLimit } from '../requests/partition-limit.ts';
import { auditPartitions } from '../security/audit.ts';

const REFUSAL_CODES: Readonly<Record<MoveRefusal['refused'], ErrorCode>> = {
  'unknown-volume': ERROR_CODES.LOG_DIR_NOT_FOUND,
  cordoned: ERROR_CODES.INVALID_REPLICA_ASSIGNMENT,
  // kafka-reassign-partitions repeats the request on this error, until the reassignment has added the replica.
  'no-replica': ERROR_CODES.REPLICA_NOT_AVAILABLE,
  'internal-topic': ERROR_CODES.INVALID_TOPIC_EXCEPTION,
  storage: ERROR_CODES.KAFKA_STORAGE_ERROR,
};

export const alterReplicaLogDirs = defineApi({
  key: 34,
  name: 'AlterReplicaLogDirs',
  min: 1,
  max: 2,
  request: AlterReplicaLogDirsRequest,
  response: AlterReplicaLogDirsResponse,
  audit(request, { results }, call) {
    const paths = pathsByTopic(request);
    for (const { topicName: topic, partitions } of results)
      auditPartitions(call, 'move-to-volume', partitions, { topic }, ({ partitionIndex: partition }) => ({
        partition,
        path: paths.get(topic)?.get(partition),
      }));
  },
  async handle(request, call): Promise<AlterReplicaLogDirsResponse> {
    const paths = pathsByTopic(request);
    const refusal = !authorizeCluster(call, 'alter')
      ? ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED
      : exceedsPartitionLimit(Array.from(paths.values(), ({ size }) => size))
        ? ERROR_CODES.INVALID_REQUEST
        : undefined;
    const dirs = refusal === undefined ? call.kafka.hub.logDirs.list() : [];
    const names = new Map(dirs.map(({ name, path }) => [path, name]));
    const results = [];
    for (const [topicName, pathsByIndex] of paths) {
      const partitions = [];
      for (const [partitionIndex, path] of pathsByIndex) {
        const name = names.get(path.endsWith('/') ? path.slice(0, -1) : path);
        partitions.push({
          partitionIndex,
          errorCode: refusal ?? (await move(call, topicName, partitionIndex, name)),
        });
      }
      results.push({ topicName, partitions });
    }
    return { results };
  },
});

/** If a partition is named twice, the last path counts. */
function pathsByTopic({ dirs }: AlterReplicaLogDirsRequest): Map<string, Map<number, string>> {
  const paths = new Map<string, Map<number, string>>();
  for (const { path, topics } of dirs) {
    for (const { name, partitions } of topics) {
      const byIndex = paths.get(name) ?? new Map<number, string>();
      for (const index of partitions) byIndex.set(index, path);
      paths.set(name, byIndex);
    }
  }
  return paths;
}

async function move(call: Call, topic: string, index: number, name: string | undefined): Promise<ErrorCode> {
  const { topics, logDirs } = call.kafka.hub;
  if (name === undefined) return ERROR_CODES.LOG_DIR_NOT_FOUND;
  const partition = topics.partition(topic, index);
  if (partition === undefined) return ERROR_CODES.REPLICA_NOT_AVAILABLE;
  const refusal = await logDirs.move(partition, name);
  return refusal === undefined ? ERROR_CODES.NONE : REFUSAL_CODES[refusal.refused];
}
