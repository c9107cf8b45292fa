// ListPartitionReassignments (KIP-455). A null topic list selects all partitions.

import { authorizeCluster, defineApi } from '../api.ts';
import { ERROR_CODES } from '../error-codes.ts';
import {
  ListPartitionReassignmentsRequest,
  ListPartitionReassignmentsResponse,
} from '../messages/list-partition-reassignments.ts';

type PartitionResult = ListPartitionReassignmentsResponse['topics'][number]['partitions'][number];

export const listPartitionReassignments = defineApi({
  key: 46,
  name: 'ListPartitionReassignments',
  min: 0,
  max: 0,
  request: ListPartitionReassignmentsRequest,
  response: ListPartitionReassignmentsResponse,
  async handle(request, call): Promise<ListPartitionReassignmentsResponse> {
    const { cluster } = call.kafka.hub;
    if (!authorizeCluster(call, 'describe'))
      return {
        errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED,
        errorMessage: 'Cluster authorization failed.',
        topics: [],
      };
    // A stale cache would report a new reassignment as complete.
    if (!(await cluster.sync()))
      return { errorCode: ERROR_CODES.REQUEST_TIMED_OUT, errorMessage: 'etcd is unreachable.', topics: [] };
    const selected =
      request.topics &&
      new Map(request.topics.map(({ name, partitionIndexes }) => [name, new Set(partitionIndexes)]));
    const byTopic = new Map<string, PartitionResult[]>();
    const reassignments = cluster.multiNode?.operations.reassignments() ?? [];
    for (const { topic, partition, replicas, adding, removing } of reassignments) {
      if (selected !== null && !selected.get(topic)?.has(partition)) continue;
      const partitions = byTopic.get(topic) ?? [];
      partitions.push({
        partitionIndex: partition,
        replicas,
        addingReplicas: adding,
        removingReplicas: removing,
      });
      byTopic.set(topic, partitions);
    }
    return {
      errorCode: ERROR_CODES.NONE,
      topics: Array.from(byTopic, ([name, partitions]) => ({ name, partitions })),
    };
  },
});
