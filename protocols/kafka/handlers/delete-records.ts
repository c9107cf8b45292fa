// DeleteRecords (KIP-107) advances the log start offset and responds once it is durable. Internal and compact-only
// topics are rejected.

import { withDeadline } from '../../../storage/base/timeout.ts';
import type { Partition } from '../../port/index.ts';
import { authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode, READ_ERROR_CODES } from '../error-codes.ts';
import { reportInternalError } from '../internal-errors.ts';
import { DeleteRecordsRequest, DeleteRecordsResponse } from '../messages/delete-records.ts';
import { namesUnknownPartition } from '../metadata-sync.ts';
import { mapPartitions } from '../requests/map-partitions.ts';
import { auditPartitions } from '../security/audit.ts';

const HIGH_WATERMARK = -1;
const NO_LOW_WATERMARK = -1;

/** Bounds concurrent disk operations per request. */
const CONCURRENCY = 8;

type PartitionRequest = DeleteRecordsRequest['topics'][number]['partitions'][number];
type PartitionResult = DeleteRecordsResponse['topics'][number]['partitions'][number];

export const deleteRecords = defineApi({
  key: 21,
  name: 'DeleteRecords',
  min: 0,
  max: 2,
  request: DeleteRecordsRequest,
  response: DeleteRecordsResponse,
  audit(_request, { topics }, call) {
    for (const { name: topic, partitions } of topics)
      auditPartitions(call, 'records-deleted', partitions, { topic }, (result) => ({
        partition: result.partitionIndex,
        offset: result.lowWatermark,
      }));
  },
  needsSync: namesUnknownPartition,
  async handle(request, call): Promise<DeleteRecordsResponse> {
    const { clock } = call.kafka.hub;
    const deadlineMs = clock.monotonic() + request.timeoutMs;
    const topics = await mapPartitions(request.topics, CONCURRENCY, (name, item) => {
      // Keep at least 1 ms, because 0 disables the timeout.
      const timeoutMs = request.timeoutMs <= 0 ? 0 : Math.max(1, deadlineMs - clock.monotonic());
      return deleteInPartition(call, name, item, timeoutMs);
    });
    return { topics };
  },
});

async function deleteInPartition(
  call: Call,
  topic: string,
  request: PartitionRequest,
  timeoutMs: number,
): Promise<PartitionResult> {
  const { hub } = call.kafka;
  const { partitionIndex } = request;
  if (!authorize(call, 'delete', 'topic', topic))
    return failure(partitionIndex, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  const view = hub.topics.get(topic);
  const partition = hub.topics.partition(topic, partitionIndex);
  if (view === undefined || partition === undefined)
    return failure(partitionIndex, ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  if (view.internal) return failure(partitionIndex, ERROR_CODES.INVALID_TOPIC_EXCEPTION);
  if (view.config.cleanupPolicy === 'compact') return failure(partitionIndex, ERROR_CODES.POLICY_VIOLATION);
  if (hub.cluster.multiNode !== undefined && !(partition.isLeader && partition.isEpochCommitted))
    return failure(partitionIndex, ERROR_CODES.NOT_LEADER_OR_FOLLOWER);
  try {
    const result = await withDeadline(hub.clock, timeoutMs, deleteUpTo(partition, request.offset));
    if (result === 'deadline') return failure(partitionIndex, ERROR_CODES.REQUEST_TIMED_OUT);
    // A deposed leader does not know its successor's offsets.
    if (result.refused === 'offset-out-of-range' && !(await partition.confirmLeadership()))
      return failure(partitionIndex, ERROR_CODES.NOT_LEADER_OR_FOLLOWER);
    if (result.refused !== undefined) return failure(partitionIndex, READ_ERROR_CODES[result.refused]);
    return { partitionIndex, lowWatermark: result.logStartOffset, errorCode: ERROR_CODES.NONE };
  } catch (error) {
    return failure(
      partitionIndex,
      reportInternalError(hub, `DeleteRecords of ${topic}-${partitionIndex}`, error),
    );
  }
}

function deleteUpTo(partition: Partition, offset: number): ReturnType<Partition['deleteRecords']> {
  return partition.deleteRecords(offset === HIGH_WATERMARK ? partition.highWatermark : offset);
}

function failure(partitionIndex: number, errorCode: ErrorCode): PartitionResult {
  return { partitionIndex, lowWatermark: NO_LOW_WATERMARK, errorCode };
}
