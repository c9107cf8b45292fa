// ListOffsets returns the first offset at or after a timestamp, or -1. Negative timestamps are sentinels, such as
// MAX_TIMESTAMP (KIP-734). There is no tiered storage, so the whole log is local and `timeoutMs` is ignored.

import type { Partition, Visibility } from '../../port/index.ts';
import { authorize, type Call, defineApi } from '../api.ts';
import { ERROR_CODES, type ErrorCode } from '../error-codes.ts';
import { readableEndOffset } from '../fetch/readable-end.ts';
import { reportInternalError } from '../internal-errors.ts';
import { checkLeadership } from '../leadership.ts';
import { ListOffsetsRequest, ListOffsetsResponse } from '../messages/list-offsets.ts';
import { namesUnknownPartition } from '../metadata-sync.ts';
import { mapPartitions } from '../requests/map-partitions.ts';

const LATEST = -1;
const EARLIEST = -2;
const MAX_TIMESTAMP = -3;
const EARLIEST_LOCAL = -4;
const LATEST_TIERED = -5;
const SENTINEL_VERSION_MIN: ReadonlyMap<number, number> = new Map([
  [LATEST, 1],
  [EARLIEST, 1],
  [MAX_TIMESTAMP, 7],
  [EARLIEST_LOCAL, 8],
  [LATEST_TIERED, 9],
]);
const NOT_AVAILABLE_VERSION_MIN = 5;
const READ_COMMITTED = 1;
const ISOLATION_LEVELS: ReadonlySet<number> = new Set([0, READ_COMMITTED]);
/** Lookups in progress per request. Each may read a batch from a file. */
const CONCURRENCY = 32;

type PartitionRequest = ListOffsetsRequest['topics'][number]['partitions'][number];
type PartitionResult = ListOffsetsResponse['topics'][number]['partitions'][number];

interface DistinctPartition {
  readonly partition: PartitionRequest;
  readonly isRepeated: boolean;
}

export const listOffsets = defineApi({
  key: 2,
  name: 'ListOffsets',
  min: 1,
  max: 10,
  request: ListOffsetsRequest,
  response: ListOffsetsResponse,
  needsSync: namesUnknownPartition,
  async handle(request, call): Promise<ListOffsetsResponse> {
    const upTo = request.isolationLevel === READ_COMMITTED ? 'lastStable' : 'highWatermark';
    const isLevelValid = ISOLATION_LEVELS.has(request.isolationLevel);
    const requested = request.topics.map(({ name, partitions }) => ({
      name,
      partitions: distinct(partitions),
    }));
    const topics = await mapPartitions(requested, CONCURRENCY, async (name, { partition, isRepeated }) => {
      if (isRepeated || !isLevelValid) return failure(partition, ERROR_CODES.INVALID_REQUEST);
      await call.resources.yieldIfDue();
      return listPartition(call, name, partition, upTo);
    });
    return { topics };
  },
});

function distinct(partitions: readonly PartitionRequest[]): DistinctPartition[] {
  const byIndex = new Map<number, DistinctPartition>();
  for (const partition of partitions)
    byIndex.set(partition.partitionIndex, { partition, isRepeated: byIndex.has(partition.partitionIndex) });
  return [...byIndex.values()];
}

async function listPartition(
  call: Call,
  topic: string,
  request: PartitionRequest,
  upTo: Visibility,
): Promise<PartitionResult> {
  const { hub } = call.kafka;
  if (!authorize(call, 'describe', 'topic', topic))
    return failure(request, ERROR_CODES.TOPIC_AUTHORIZATION_FAILED);
  const partition = hub.topics.partition(topic, request.partitionIndex);
  if (partition === undefined) return failure(request, ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
  const error = checkPartition(call, partition, request);
  if (error !== ERROR_CODES.NONE) return failure(request, error);
  try {
    return await lookUpOffset(call, partition, request, upTo);
  } catch (error) {
    const leadership = checkLeadership(hub.cluster, partition);
    if (leadership !== ERROR_CODES.NONE) return failure(request, leadership);
    return failure(
      request,
      reportInternalError(hub, `ListOffsets of ${topic}-${request.partitionIndex}`, error),
    );
  }
}

/** A new leader's high watermark can be behind its predecessor's, and offsets must not move backwards (KIP-207). */
function checkPartition(
  call: Call,
  partition: Partition,
  { currentLeaderEpoch, timestamp }: PartitionRequest,
): ErrorCode {
  const { cluster } = call.kafka.hub;
  const leadership = checkLeadership(cluster, partition, currentLeaderEpoch);
  if (leadership !== ERROR_CODES.NONE || cluster.multiNode === undefined) return leadership;
  if (partition.isEpochCommitted || timestamp === EARLIEST || timestamp === EARLIEST_LOCAL)
    return ERROR_CODES.NONE;
  return call.version >= NOT_AVAILABLE_VERSION_MIN
    ? ERROR_CODES.OFFSET_NOT_AVAILABLE
    : ERROR_CODES.LEADER_NOT_AVAILABLE;
}

async function lookUpOffset(
  call: Call,
  partition: Partition,
  request: PartitionRequest,
  upTo: Visibility,
): Promise<PartitionResult> {
  const { partitionIndex, timestamp } = request;
  const { leaderEpoch } = partition;
  const success = { partitionIndex, errorCode: ERROR_CODES.NONE };
  if (timestamp < 0 && call.version < (SENTINEL_VERSION_MIN.get(timestamp) ?? Number.POSITIVE_INFINITY))
    return failure(request, ERROR_CODES.UNSUPPORTED_VERSION);
  if (timestamp === LATEST) return { ...success, offset: readableEndOffset(partition, upTo), leaderEpoch };
  if (timestamp === LATEST_TIERED) return { ...success, offset: -1, timestamp: -1, leaderEpoch: -1 };
  if (timestamp === EARLIEST || timestamp === EARLIEST_LOCAL) {
    const offset = partition.logStartOffset;
    return { ...success, offset, leaderEpoch: await epochAt(call, partition, offset) };
  }
  const record =
    timestamp === MAX_TIMESTAMP
      ? await partition.offsetOfMaxTimestamp(upTo)
      : await partition.offsetForTime(timestamp, upTo);
  if (record === undefined) return { ...success, offset: -1, timestamp: -1, leaderEpoch: -1 };
  const { offset, timestampMs } = record;
  return { ...success, offset, timestamp: timestampMs, leaderEpoch: record.leaderEpoch };
}

/** The epoch in which the record at `offset` was written; the current one when there is none. */
async function epochAt(call: Call, partition: Partition, offset: number): Promise<number> {
  const range = await partition.read({ offset, maxBytes: 1, upTo: 'highWatermark' });
  if (range.refused !== undefined) return -1;
  const { cursor } = call.kafka;
  cursor.reset(range);
  const epoch = cursor.nextBatch() ? cursor.batchLeaderEpoch : partition.leaderEpoch;
  range.release?.();
  return epoch;
}

function failure({ partitionIndex }: PartitionRequest, errorCode: ErrorCode): PartitionResult {
  return { partitionIndex, errorCode };
}
