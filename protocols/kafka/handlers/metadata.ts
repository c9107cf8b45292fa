// Metadata. A missing topic is auto-created if both the request and the configuration allow it. Supports authorized
// operations (KIP-430) and topic ids (KIP-516). Never requests a rebootstrap (KIP-1102).

import { withDeadline } from '../../../storage/base/timeout.ts';
import type { TopicView } from '../../port/index.ts';
import { DELAY_TOPIC } from '../../records/delay-topic.ts';
import {
  allows,
  authorize,
  type Call,
  CLOSE_CONNECTION,
  defineApi,
  hasClusterRule,
  type Reply,
} from '../api.ts';
import { CREATION_WAIT_MS } from '../auto-creation.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { MetadataRequest, MetadataResponse } from '../messages/metadata.ts';
import { clusterOperations, OPERATIONS_UNKNOWN, topicOperations } from '../requests/authorized-operations.ts';
import { brokerIds, brokers, controllerId, isIsolatedSelf } from '../requests/nodes.ts';
import { partitionMetadata } from '../requests/partition-metadata.ts';
import { ZERO_UUID } from '../wire/reader.ts';

const BY_ID_VERSION_MIN = 12;

type TopicRequest = NonNullable<MetadataRequest['topics']>[number];
type TopicResult = MetadataResponse['topics'][number];

export const metadata = defineApi({
  key: 3,
  name: 'Metadata',
  min: 0,
  max: 13,
  request: MetadataRequest,
  response: MetadataResponse,
  needsSync: (request, topics) =>
    (request.topics ?? []).some(
      (topic) => (hasId(topic) ? topics.getById(topic.topicId) : topics.get(topic.name ?? '')) === undefined,
    ),
  async handle(request, call): Promise<Reply<MetadataResponse>> {
    const { cluster } = call.kafka.hub;
    if (!isValidRequest(request, call)) {
      const topics = (request.topics ?? []).map((topic) => failure(call, topic, ERROR_CODES.INVALID_REQUEST));
      return { brokers: [], topics, errorCode: ERROR_CODES.INVALID_REQUEST };
    }
    let topics = await describeTopics(request, call);
    if (isIsolatedSelf(call, cluster.nodeId) && topics.some((topic) => claimsLostLeadership(call, topic))) {
      if (!call.isFirstRequest) return CLOSE_CONNECTION;
      topics = topics.map((topic) => withoutLostLeadership(call, topic));
    }
    return {
      topics,
      brokers: brokers(call),
      clusterId: cluster.clusterId,
      controllerId: controllerId(call),
      clusterAuthorizedOperations: request.includeClusterAuthorizedOperations
        ? clusterOperations(call)
        : OPERATIONS_UNKNOWN,
    };
  },
});

/** An isolated node still leads the partitions that have no possible successor. */
function isLostLeadership(
  { kafka: { hub } }: Call,
  { name }: TopicResult,
  { leaderId, partitionIndex }: TopicResult['partitions'][number],
): boolean {
  return leaderId === hub.cluster.nodeId && !hub.topics.partition(name ?? '', partitionIndex)?.isLeader;
}

function claimsLostLeadership(call: Call, topic: TopicResult): boolean {
  return topic.partitions.some((partition) => isLostLeadership(call, topic, partition));
}

function withoutLostLeadership(call: Call, topic: TopicResult): TopicResult {
  const partitions = topic.partitions.map((partition) =>
    isLostLeadership(call, topic, partition)
      ? { ...partition, leaderId: -1, errorCode: ERROR_CODES.LEADER_NOT_AVAILABLE }
      : partition,
  );
  return { ...topic, partitions };
}

/** Each topic needs a name or, from version 12, an id. */
function isValidRequest({ topics }: MetadataRequest, call: Call): boolean {
  if (topics === null) return true;
  if (call.version < BY_ID_VERSION_MIN) return topics.every((topic) => topic.name !== null && !hasId(topic));
  return topics.every((topic) => topic.name !== null || hasId(topic));
}

async function describeTopics(request: MetadataRequest, call: Call): Promise<TopicResult[]> {
  const { topics } = request;
  const isAllTopics = topics === null || (call.version === 0 && topics.length === 0);
  if (isAllTopics) {
    const liveIds = brokerIds(call);
    return call.kafka.hub.topics
      .list()
      .filter(({ name }) => allows(call, 'describe', 'topic', name))
      .map((topic) => withOperations(request, call, topicMetadata(call, topic, liveIds)));
  }
  // As in Kafka, names are ignored if any topic is requested by id.
  const requestedTopics = topics.some(hasId) ? topics.filter(hasId) : topics;
  const results: (TopicResult | string)[] = [];
  for (const topic of distinctTopics(requestedTopics)) {
    const result = describeTopic(request, call, topic);
    results.push(result instanceof Promise ? await result : result);
  }
  const missing = results.filter((result) => typeof result === 'string');
  const { kafka, principal, clientId } = call;
  const outcomes =
    missing.length > 0 ? await kafka.autoCreation.create(missing, { principal, clientId }) : undefined;
  return results
    .map((result) =>
      typeof result === 'string' ? newTopicResult(call, result, outcomes?.get(result)) : result,
    )
    .map((result) => withOperations(request, call, result));
}

function hasId({ topicId }: TopicRequest): boolean {
  return topicId !== ZERO_UUID;
}

function distinctTopics(topics: readonly TopicRequest[]): Iterable<TopicRequest> {
  return new Map(
    topics.map((topic) => [hasId(topic) ? `${topic.topicId}/${topic.name ?? ''}` : topic.name, topic]),
  ).values();
}

/** The delay topic is internal, so neither the settings of auto-creation nor the right to create topics apply. */
async function createDelayTopic(call: Call, topic: TopicRequest): Promise<TopicResult> {
  const { delays, topics, clock } = call.kafka.hub;
  const refusal = delays && (await withDeadline(clock, CREATION_WAIT_MS, delays.open()));
  const view = topics.get(DELAY_TOPIC);
  if (view !== undefined) return topicMetadata(call, view);
  const isTransient = refusal === 'deadline' || refusal?.refused === 'unavailable';
  return failure(
    call,
    topic,
    isTransient ? ERROR_CODES.LEADER_NOT_AVAILABLE : ERROR_CODES.INVALID_TOPIC_EXCEPTION,
  );
}

/** Returns only the name if the topic is to be auto-created. */
function describeTopic(
  request: MetadataRequest,
  call: Call,
  topic: TopicRequest,
): TopicResult | string | Promise<TopicResult> {
  const { topics, settings } = call.kafka.hub;
  if (hasId(topic) || topic.name === null) {
    const view = topics.getById(topic.topicId);
    if (view === undefined) return failure(call, topic, ERROR_CODES.UNKNOWN_TOPIC_ID);
    return authorize(call, 'describe', 'topic', view.name)
      ? topicMetadata(call, view)
      : failure(call, topic, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  }
  if (!authorize(call, 'describe', 'topic', topic.name))
    return failure(call, topic, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  const view = topics.get(topic.name);
  if (view !== undefined) return topicMetadata(call, view);
  if (topic.name === DELAY_TOPIC && allows(call, 'write', 'topic', DELAY_TOPIC))
    return createDelayTopic(call, topic);
  if (topics.illegalName(topic.name) !== undefined)
    return failure(call, topic, ERROR_CODES.INVALID_TOPIC_EXCEPTION);
  if (!request.allowAutoTopicCreation || !settings.autoCreate)
    return failure(call, topic, ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  if (!hasClusterRule(call, 'create') && !authorize(call, 'create', 'topic', topic.name))
    return failure(call, topic, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  return topic.name;
}

/** An unfinished creation is LEADER_NOT_AVAILABLE, the only Metadata error that KafkaJS retries. */
function newTopicResult(call: Call, name: string, outcome: ErrorCode = ERROR_CODES.NONE): TopicResult {
  const topic = { name, topicId: ZERO_UUID };
  if (outcome !== ERROR_CODES.NONE) return failure(call, topic, outcome);
  const view = call.kafka.hub.topics.get(name);
  return view === undefined
    ? failure(call, topic, ERROR_CODES.LEADER_NOT_AVAILABLE)
    : topicMetadata(call, view);
}

function topicMetadata(call: Call, topic: TopicView, liveIds = brokerIds(call)): TopicResult {
  const { cluster } = call.kafka.hub;
  return {
    errorCode: ERROR_CODES.NONE,
    name: topic.name,
    topicId: topic.topicId,
    isInternal: topic.internal,
    partitions: topic.partitions.map((partition) => partitionMetadata(cluster, liveIds, partition)),
  };
}

/** As in Kafka, a topic that does not exist also reports its authorized operations. */
function withOperations(request: MetadataRequest, call: Call, result: TopicResult): TopicResult {
  const { name, errorCode } = result;
  const isHidden =
    errorCode === ERROR_CODES.TOPIC_AUTHORIZATION_FAILED || errorCode === ERROR_CODES.UNKNOWN_TOPIC_ID;
  if (!request.includeTopicAuthorizedOperations || isHidden || !name) return result;
  return { ...result, topicAuthorizedOperations: topicOperations(call, name) };
}

function failure(call: Call, topic: TopicRequest, errorCode: ErrorCode): TopicResult {
  // The name is nullable only from version 12.
  const allowsNullName = hasId(topic) && call.version >= BY_ID_VERSION_MIN;
  return {
    errorCode,
    name: topic.name ?? (allowsNullName ? null : ''),
    topicId: topic.topicId,
    partitions: [],
  };
}
