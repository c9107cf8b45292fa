// ElectLeaders (KIP-183, KIP-460). A single node holds no elections.
// A null topic list selects all topics and omits partitions that need no election.

import type { ClusterOperations, OperationRefusal } from '../../port/index.ts';
import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { ElectLeadersRequest, ElectLeadersResponse } from '../messages/elect-leaders.ts';
import { exceedsPartitionLimit } from '../requests/partition-limit.ts';
import { auditPartitions } from '../security/audit.ts';

const PREFERRED = 0;
const UNCLEAN = 1;

const REFUSAL_CODES: Partial<Record<OperationRefusal['refused'], ErrorCode>> = {
  'not-found': ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION,
  'not-needed': ERROR_CODES.ELECTION_NOT_NEEDED,
  invalid: ERROR_CODES.INVALID_REQUEST,
  unconfirmed: ERROR_CODES.REQUEST_TIMED_OUT,
};

type TopicResult = ElectLeadersResponse['replicaElectionResults'][number];

interface Outcome {
  readonly errorCode: ErrorCode;
  readonly errorMessage: string | null;
}

export const electLeaders = defineApi({
  key: 43,
  name: 'ElectLeaders',
  min: 0,
  max: 2,
  request: ElectLeadersRequest,
  response: ElectLeadersResponse,
  audit({ electionType }, { replicaElectionResults }, call) {
    for (const { topic, partitionResult } of replicaElectionResults)
      auditPartitions(
        call,
        'leaders-elected',
        partitionResult,
        { topic, electionType },
        (result) => result.partitionId,
      );
  },
  needsSync: ({ topicPartitions }) => topicPartitions === null,
  handle(request, call): ElectLeadersResponse | Promise<ElectLeadersResponse> {
    const { electionType, topicPartitions } = request;
    if (
      topicPartitions !== null &&
      exceedsPartitionLimit(topicPartitions.map(({ partitions }) => partitions.length))
    )
      return {
        ...(call.version >= 1 ? { errorCode: ERROR_CODES.INVALID_REQUEST } : {}),
        replicaElectionResults: [],
      };
    const rejection = checkRequest(call, electionType);
    if (rejection !== undefined) {
      const replicaElectionResults = buildTopicResults(topicPartitions ?? [], () => rejection);
      // Version 0 has no top-level error code.
      return { ...(call.version >= 1 ? { errorCode: rejection.errorCode } : {}), replicaElectionResults };
    }
    const { multiNode } = call.kafka.hub.cluster;
    if (multiNode !== undefined) return electInCluster(call, multiNode.operations, request);
    if (topicPartitions !== null) {
      const elect = (topic: string, partition: number) =>
        electionOutcome(call, topic, partition, electionType);
      return { replicaElectionResults: buildTopicResults(topicPartitions, elect) };
    }
    const emptyResults = call.kafka.hub.topics
      .list()
      .map(({ name }) => ({ topic: name, partitionResult: [] }));
    return { replicaElectionResults: emptyResults };
  },
});

async function electInCluster(
  call: Call,
  operations: ClusterOperations,
  { electionType, topicPartitions }: ElectLeadersRequest,
): Promise<ElectLeadersResponse> {
  const topics =
    topicPartitions ??
    call.kafka.hub.topics
      .list()
      .map(({ name, partitions }) => ({ topic: name, partitions: [...partitions.keys()] }));
  const names = topics.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => ({ topic, partition })),
  );
  const results = await (electionType === PREFERRED
    ? operations.electPreferred(names)
    : operations.electUnclean(names));
  let index = 0;
  const topicResults = buildTopicResults(topics, () => {
    const result = results[index++]!;
    if (!('refused' in result)) return { errorCode: ERROR_CODES.NONE, errorMessage: null };
    return {
      errorCode: REFUSAL_CODES[result.refused] ?? noCandidateCode(electionType),
      errorMessage: result.message,
    };
  });
  return {
    replicaElectionResults: topicResults.map(({ topic, partitionResult }) => ({
      topic,
      partitionResult: partitionResult.filter(
        ({ errorCode }) => topicPartitions !== null || errorCode !== ERROR_CODES.ELECTION_NOT_NEEDED,
      ),
    })),
  };
}

function checkRequest(call: Call, electionType: number): Outcome | undefined {
  if (electionType !== PREFERRED && electionType !== UNCLEAN) {
    const errorMessage = `Unknown election type ${electionType}.`;
    return { errorCode: ERROR_CODES.INVALID_REQUEST, errorMessage };
  }
  if (authorizeCluster(call, 'alter')) return undefined;
  const errorMessage = 'Cluster authorization failed.';
  return { errorCode: ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED, errorMessage };
}

function buildTopicResults(
  topics: NonNullable<ElectLeadersRequest['topicPartitions']>,
  outcomeOfPartition: (topic: string, partition: number) => Outcome,
): TopicResult[] {
  return topics.map(({ topic, partitions }) => ({
    topic,
    partitionResult: partitions.map((partitionId) => ({
      partitionId,
      ...outcomeOfPartition(topic, partitionId),
    })),
  }));
}

function electionOutcome(call: Call, topic: string, partition: number, electionType: number): Outcome {
  const { topics, cluster } = call.kafka.hub;
  if (topics.partition(topic, partition) === undefined) {
    const errorMessage = `Partition ${topic}-${partition} does not exist.`;
    return { errorCode: ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION, errorMessage };
  }
  if (cluster.leaderOf(topic, partition) >= 0)
    return { errorCode: ERROR_CODES.ELECTION_NOT_NEEDED, errorMessage: 'Leader election not needed.' };
  return {
    errorCode: noCandidateCode(electionType),
    errorMessage: `The only replica of ${topic}-${partition} is offline.`,
  };
}

function noCandidateCode(electionType: number): ErrorCode {
  return electionType === PREFERRED
    ? ERROR_CODES.PREFERRED_LEADER_NOT_AVAILABLE
    : ERROR_CODES.ELIGIBLE_LEADERS_NOT_AVAILABLE;
}
