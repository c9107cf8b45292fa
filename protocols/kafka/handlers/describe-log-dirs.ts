// DescribeLogDirs (KIP-113) reports the default directory and the pool's volumes, with disk space from version 4
// (KIP-827) and cordoning from version 5 (KIP-1066). It lists the replicas that are open on this node, and the target of
// an unfinished move as a future replica.

import type { LogDirMove, Partition } from '../../port/index.ts';
import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { DescribeLogDirsRequest, DescribeLogDirsResponse } from '../messages/describe-log-dirs.ts';

const SPACE_VERSION_MIN = 4;

type DirectoryResult = DescribeLogDirsResponse['results'][number];
type PartitionResult = DirectoryResult['topics'][number]['partitions'][number];
/** By topic. */
type Replicas = Map<string, PartitionResult[]>;

export const describeLogDirs = defineApi({
  key: 35,
  name: 'DescribeLogDirs',
  min: 1,
  max: 5,
  request: DescribeLogDirsRequest,
  response: DescribeLogDirsResponse,
  async handle(request, call): Promise<DescribeLogDirsResponse> {
    const { logDirs } = call.kafka.hub;
    if (!authorizeCluster(call, 'describe'))
      return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, results: [] };
    const replicas = replicasByDirectory(call, requestedPartitions(request, call));
    const configured = logDirs.list().filter(({ path }) => path !== '');
    const results = configured.map(async ({ name, path, problem, isCordoned }): Promise<DirectoryResult> => {
      if (problem !== undefined)
        return { errorCode: ERROR_CODES.KAFKA_STORAGE_ERROR, logDir: path, topics: [] };
      const space = call.version >= SPACE_VERSION_MIN ? await logDirs.space(name) : undefined;
      const topics = Array.from(replicas.get(name) ?? [], ([name, partitions]) => ({ name, partitions }));
      return { errorCode: ERROR_CODES.NONE, logDir: path, topics, isCordoned, ...space };
    });
    return { errorCode: ERROR_CODES.NONE, results: await Promise.all(results) };
  },
});

function requestedPartitions({ topics: requested }: DescribeLogDirsRequest, call: Call): Iterable<Partition> {
  const { topics } = call.kafka.hub;
  if (requested === null) return topics.list().flatMap(({ partitions }) => partitions);
  const found = new Set<Partition>();
  for (const { topic, partitions } of requested) {
    for (const index of partitions) {
      const partition = topics.partition(topic, index);
      if (partition !== undefined) found.add(partition);
    }
  }
  return found;
}

function replicasByDirectory(call: Call, partitions: Iterable<Partition>): Map<string, Replicas> {
  const { logDirs } = call.kafka.hub;
  const moves = new Map(logDirs.moves().map((move) => [`${move.topic}:${move.partition}`, move]));
  const byDirectory = new Map<string, Replicas>();
  const add = (directory: string, topic: string, result: PartitionResult): void => {
    const replicas: Replicas = byDirectory.get(directory) ?? new Map();
    if (!replicas.has(topic)) replicas.set(topic, []);
    replicas.get(topic)!.push(result);
    byDirectory.set(directory, replicas);
  };
  for (const partition of partitions) {
    const { topic, partition: partitionIndex, diskBytes: partitionSize } = partition;
    const directory = logDirs.nameOf(partition);
    if (directory === undefined || partition.openError !== undefined) continue;
    add(directory, topic, { partitionIndex, partitionSize, offsetLag: 0, isFutureKey: false });
    const move = moves.get(`${topic}:${partitionIndex}`);
    if (move !== undefined) add(move.to, topic, futureReplica(partition, move));
  }
  return byDirectory;
}

/** A move copies files, so the lag is estimated from the share of the bytes that remain. */
function futureReplica(partition: Partition, { copiedBytes, totalBytes }: LogDirMove): PartitionResult {
  const remaining = totalBytes === 0 ? 1 : 1 - copiedBytes / totalBytes;
  const offsetLag = Math.ceil(remaining * (partition.logEndOffset - partition.logStartOffset));
  return { partitionIndex: partition.partition, partitionSize: copiedBytes, offsetLag, isFutureKey: true };
}
