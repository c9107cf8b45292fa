// ElectLeaders (KIP-183, KIP-460). A partition's only replica is either the leader or offline, so no election takes
// place. A null topic list selects all topics and omits partitions that need no election.

import { authorizeCluster, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { ElectLeadersRequest, ElectLeadersResponse } from '../messages/elect-leaders.ts';
import { exceedsPartitionLimit } from '../requests/partition-limit.ts';

const PREFERRED = 0;
const UNCLEAN = 1;

type TopicResult = ElectLeadersResponse['replicaElectionResults'][number];

interface Outcome {
  readonly errorCode: ErrorCode;
  readonly errorMessage: string;
}

export const electLeaders = defineApi({
  key: 43,
  name: 'ElectLeaders',
  min: 0,
  max: 2,
  request: ElectLeadersRequest,
  response: ElectLeadersResponse,
  handle(request, call): ElectLeadersResponse {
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
  const errorCode =
    electionType === PREFERRED
      ? ERROR_CODES.PREFERRED_LEADER_NOT_AVAILABLE
      : ERROR_CODES.ELIGIBLE_LEADERS_NOT_AVAILABLE;
  return { errorCode, errorMessage: `The only replica of ${topic}-${partition} is offline.` };
}
