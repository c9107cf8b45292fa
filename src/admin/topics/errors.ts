// Looks up topics and partitions, and maps their errors to HTTP errors.
import type {
  AppendRejected,
  Hub,
  Partition,
  ReadRejected,
  TopicError,
  TopicErrorCode,
  Topics,
  TopicView,
} from '../../../protocols/port/index.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';

const TOPIC_CODES: Readonly<Record<TopicErrorCode, ErrorCode>> = {
  exists: 'exists',
  'unknown-topic': 'not_found',
  'invalid-name': 'invalid_request',
  'invalid-partitions': 'invalid_request',
  'invalid-replication-factor': 'invalid_request',
  'invalid-config': 'invalid_request',
  limit: 'limit_reached',
  'internal-topic': 'internal_topic',
  declared: 'declared',
  conflict: 'conflict',
  'unknown-outcome': 'storage',
  storage: 'storage',
};

/** The request field that each error refers to. */
const TOPIC_FIELDS: Readonly<Partial<Record<TopicErrorCode, string>>> = {
  'unknown-topic': 'topic',
  'invalid-name': 'topic',
  exists: 'topic',
  'invalid-config': 'config',
};

/** @param partitionsField the request field that holds the partition count */
export function topicError(error: TopicError, partitionsField = 'partitions'): AdminError {
  const field = error.error === 'invalid-partitions' ? partitionsField : TOPIC_FIELDS[error.error];
  return new AdminError(TOPIC_CODES[error.error], error.message, { field, hint: error.declaredAt });
}

/** @throws AdminError not_found */
export function requireTopic(topics: Topics, name: string): TopicView {
  const topic = topics.get(name);
  if (topic !== undefined) return topic;
  throw new AdminError('not_found', `topic "${name}" does not exist`, { field: 'topic' });
}

/**
 * Like {@link requireTopic}, but in a cluster the topic's offsets include every write acknowledged on any node.
 * @param selection the partitions that must be available, as for {@link selectPartitions}
 * @throws AdminError not_found, not_ready
 */
export async function requireCurrentTopic(
  hub: Hub,
  name: string,
  selection?: string | number,
): Promise<TopicView> {
  const stale = (await hub.cluster.multiNode?.dataPlane.refreshOffsets(name)) ?? [];
  const topic = requireTopic(hub.topics, name);
  if (stale.length === 0) return topic;
  const unavailable = selectPartitions(topic, selection?.toString()).find((partition) =>
    stale.includes(partition),
  );
  if (unavailable === undefined) return topic;
  throw new AdminError(
    'not_ready',
    `partition ${unavailable.partition} of topic "${name}" has no available leader`,
    {
      hint: 'retry, or select other partitions',
    },
  );
}

/** @throws AdminError precondition_failed, if the caller knew an earlier topic with this name */
export function requireTopicId(topic: TopicView, topicId: string | undefined): void {
  if (topicId === undefined || topicId === topic.topicId) return;
  throw new AdminError('precondition_failed', `topic "${topic.name}" was deleted and created again`, {
    field: 'topicId',
  });
}

/** @throws AdminError not_found */
export function requirePartition(topic: TopicView, index: number) {
  const partition = topic.partitions[index];
  if (partition !== undefined) return partition;
  throw new AdminError('not_found', `topic "${topic.name}" has no partition ${index}`, {
    field: 'partition',
    hint: `the highest partition is ${topic.partitions.length - 1}`,
  });
}

/** Resolves a comma-separated partition list; undefined selects all. @throws AdminError not_found */
export function selectPartitions(topic: TopicView, list: string | undefined) {
  if (list === undefined) return topic.partitions;
  return [...new Set(list.split(',').map(Number))].map((index) => requirePartition(topic, index));
}

export function offsetRangeHint({ logStartOffset, highWatermark }: Partition): string {
  return `log start offset ${logStartOffset}, high watermark ${highWatermark}`;
}

const REJECTION_CODES: Readonly<Record<AppendRejected['refused'] | ReadRejected['refused'], ErrorCode>> = {
  'not-leader': 'not_ready',
  'fenced-epoch': 'not_ready',
  'unknown-epoch': 'not_ready',
  'not-enough-replicas': 'not_ready',
  'not-enough-replicas-after-append': 'not_ready',
  timeout: 'not_ready',
  storage: 'storage',
  'disk-full': 'disk_full',
  'fenced-producer': 'conflict',
  'fenced-coordinator': 'conflict',
  duplicate: 'conflict',
  gap: 'conflict',
  'reused-sequence': 'conflict',
  'invalid-transaction': 'conflict',
  'too-large': 'payload_too_large',
  'unknown-topic': 'not_found',
  'offset-out-of-range': 'not_found',
};

/** Converts a rejected append or read. */
export function rejectionError(
  { refused, message }: AppendRejected | ReadRejected,
  details: { readonly field?: string; readonly hint?: string } = {},
): AdminError {
  return new AdminError(REJECTION_CODES[refused], message, details);
}
