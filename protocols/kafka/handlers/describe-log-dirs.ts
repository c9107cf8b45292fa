// DescribeLogDirs (KIP-113) reports the single data directory, with disk space from version 4 (KIP-827). It lists
// the replicas that are open on this node.

import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import { DescribeLogDirsRequest, DescribeLogDirsResponse } from '../messages/describe-log-dirs.ts';

const SPACE_VERSION_MIN = 4;

type DirectoryResult = DescribeLogDirsResponse['results'][number];
type TopicResult = DirectoryResult['topics'][number];
type PartitionResult = TopicResult['partitions'][number];

export const describeLogDirs = defineApi({
  key: 35,
  name: 'DescribeLogDirs',
  min: 1,
  max: 4,
  request: DescribeLogDirsRequest,
  response: DescribeLogDirsResponse,
  async handle(request, call): Promise<DescribeLogDirsResponse> {
    const { hub } = call.kafka;
    if (!authorizeCluster(call, 'describe'))
      return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, results: [] };
    const space = call.version >= SPACE_VERSION_MIN ? await hub.diskSpace() : undefined;
    const directory: DirectoryResult = {
      errorCode: ERROR_CODES.NONE,
      logDir: hub.settings.dataDirectory,
      topics: describeTopics(request, call),
      ...(space ?? {}),
    };
    return { errorCode: ERROR_CODES.NONE, results: [directory] };
  },
});

function describeTopics({ topics: requestedTopics }: DescribeLogDirsRequest, call: Call): TopicResult[] {
  const { topics } = call.kafka.hub;
  if (requestedTopics === null)
    return topics.list().map(({ name, partitions }) => describeTopic(call, name, partitions.keys()));
  const byTopic = new Map<string, Set<number>>();
  for (const { topic, partitions } of requestedTopics) {
    const indexes = byTopic.get(topic) ?? new Set();
    for (const index of partitions) if (topics.partition(topic, index) !== undefined) indexes.add(index);
    if (indexes.size > 0) byTopic.set(topic, indexes);
  }
  return [...byTopic].map(([topic, indexes]) => describeTopic(call, topic, indexes));
}

function describeTopic(call: Call, name: string, indexes: Iterable<number>): TopicResult {
  const { topics, cluster } = call.kafka.hub;
  const partitions: PartitionResult[] = [];
  for (const partitionIndex of indexes) {
    const partition = topics.partition(name, partitionIndex);
    if (partition === undefined || partition.openError !== undefined) continue;
    if (!cluster.replicasOf(name, partitionIndex).includes(cluster.nodeId)) continue;
    partitions.push({ partitionIndex, partitionSize: partition.diskBytes, offsetLag: 0, isFutureKey: false });
  }
  return { name, partitions };
}
