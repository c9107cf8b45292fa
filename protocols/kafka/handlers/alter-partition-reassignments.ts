// AlterPartitionReassignments (KIP-455). On a single node, the only valid reassignment is a no-op.

import type { ClusterOperations, OperationRefusal } from '../../port/index.ts';
import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import {
  AlterPartitionReassignmentsRequest,
  AlterPartitionReassignmentsResponse,
} from '../messages/alter-partition-reassignments.ts';
import { exceedsPartitionLimit, TOO_MANY_PARTITIONS } from '../requests/partition-limit.ts';
import { auditPartitions } from '../security/audit.ts';

type PartitionRequest = AlterPartitionReassignmentsRequest['topics'][number]['partitions'][number];
type PartitionResult = AlterPartitionReassignmentsResponse['responses'][number]['partitions'][number];

const REFUSAL_CODES: Partial<Record<OperationRefusal['refused'], ErrorCode>> = {
  'not-found': ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION,
  'not-needed': ERROR_CODES.NO_REASSIGNMENT_IN_PROGRESS,
  unconfirmed: ERROR_CODES.REQUEST_TIMED_OUT,
};

export const alterPartitionReassignments = defineApi({
  key: 45,
  name: 'AlterPartitionReassignments',
  min: 0,
  max: 0,
  request: AlterPartitionReassignmentsRequest,
  response: AlterPartitionReassignmentsResponse,
  audit({ topics }, { responses }, call) {
    const replicasOf = new Map(
      topics.flatMap(({ name, partitions }) =>
        partitions.map(({ partitionIndex, replicas }) => [`${name}:${partitionIndex}`, replicas] as const),
      ),
    );
    for (const { name: topic, partitions } of responses)
      auditPartitions(
        call,
        'partitions-reassigned',
        partitions,
        { topic },
        ({ partitionIndex: partition }) => ({
          partition,
          replicas: replicasOf.get(`${topic}:${partition}`),
        }),
      );
  },
  handle(request, call): AlterPartitionReassignmentsResponse | Promise<AlterPartitionReassignmentsResponse> {
    if (exceedsPartitionLimit(request.topics.map(({ partitions }) => partitions.length)))
      return { errorCode: ERROR_CODES.INVALID_REQUEST, errorMessage: TOO_MANY_PARTITIONS, responses: [] };
    const denial = authorizeCluster(call, 'alter')
      ? undefined
      : {
          errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED,
          errorMessage: 'Cluster authorization failed.',
        };
    const { multiNode } = call.kafka.hub.cluster;
    if (multiNode !== undefined && denial === undefined)
      return reassignInCluster(multiNode.operations, request);
    const responses = request.topics.map(({ name, partitions }) => ({
      name,
      partitions: partitions.map((partition) =>
        denial
          ? { partitionIndex: partition.partitionIndex, ...denial }
          : reassignAlone(call, name, partition),
      ),
    }));
    return { errorCode: ERROR_CODES.NONE, ...denial, responses };
  },
});

async function reassignInCluster(
  operations: ClusterOperations,
  { topics }: AlterPartitionReassignmentsRequest,
): Promise<AlterPartitionReassignmentsResponse> {
  const results = await operations.move(
    topics.flatMap(({ name, partitions }) =>
      partitions.map(({ partitionIndex, replicas }) => ({
        topic: name,
        partition: partitionIndex,
        replicas,
      })),
    ),
  );
  let index = 0;
  const nextResult = ({ partitionIndex }: PartitionRequest): PartitionResult => {
    const result = results[index++]!;
    if (!('refused' in result)) return { partitionIndex, errorCode: ERROR_CODES.NONE };
    const errorCode = REFUSAL_CODES[result.refused] ?? ERROR_CODES.INVALID_REPLICA_ASSIGNMENT;
    return { partitionIndex, errorCode, errorMessage: result.message };
  };
  return {
    errorCode: ERROR_CODES.NONE,
    responses: topics.map(({ name, partitions }) => ({ name, partitions: partitions.map(nextResult) })),
  };
}

function reassignAlone(
  call: Call,
  topic: string,
  { partitionIndex, replicas }: PartitionRequest,
): PartitionResult {
  const { topics, cluster } = call.kafka.hub;
  const failure = (errorCode: ErrorCode, errorMessage: string | null) => ({
    partitionIndex,
    errorCode,
    errorMessage,
  });
  if (topics.partition(topic, partitionIndex) === undefined) {
    const message = `Partition ${topic}-${partitionIndex} does not exist.`;
    return failure(ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION, message);
  }
  if (replicas === null) return failure(ERROR_CODES.NO_REASSIGNMENT_IN_PROGRESS, null);
  if (replicas.length === 1 && replicas[0] === cluster.nodeId)
    return { partitionIndex, errorCode: ERROR_CODES.NONE };
  const message = `The assignment must contain exactly one replica, on broker ${cluster.nodeId}.`;
  return failure(ERROR_CODES.INVALID_REPLICA_ASSIGNMENT, message);
}
