// The demo's Kafka consumer group. Its one member takes every partition, and commits a few seconds behind the log.
import { setTimeout as sleep } from 'node:timers/promises';
import { ClientConnection } from '../../../protocols/kafka/client/connection.ts';
import { FetchRequest, FetchResponse } from '../../../protocols/kafka/messages/fetch.ts';
import { HeartbeatRequest, HeartbeatResponse } from '../../../protocols/kafka/messages/heartbeat.ts';
import { JoinGroupRequest, JoinGroupResponse } from '../../../protocols/kafka/messages/join-group.ts';
import { ListOffsetsRequest, ListOffsetsResponse } from '../../../protocols/kafka/messages/list-offsets.ts';
import {
  OffsetCommitRequest,
  OffsetCommitResponse,
} from '../../../protocols/kafka/messages/offset-commit.ts';
import { SyncGroupRequest, SyncGroupResponse } from '../../../protocols/kafka/messages/sync-group.ts';

const FETCH = { key: 1, version: 4, request: FetchRequest, response: FetchResponse };
const LIST_OFFSETS = { key: 2, version: 1, request: ListOffsetsRequest, response: ListOffsetsResponse };
const OFFSET_COMMIT = { key: 8, version: 2, request: OffsetCommitRequest, response: OffsetCommitResponse };
const JOIN_GROUP = { key: 11, version: 2, request: JoinGroupRequest, response: JoinGroupResponse };
const HEARTBEAT = { key: 12, version: 1, request: HeartbeatRequest, response: HeartbeatResponse };
const SYNC_GROUP = { key: 14, version: 1, request: SyncGroupRequest, response: SyncGroupResponse };

const GROUP = 'analytics';
const TOPIC = 'plant';
const PARTITIONS = [0, 1, 2];
const POLL_INTERVAL_MS = 4000;
const SESSION_TIMEOUT_MS = 15_000;
const LATEST_TIMESTAMP = -1;

export async function runConsumerGroup(
  address: { host: string; port: number },
  signal: AbortSignal,
): Promise<never> {
  const connection = new ClientConnection({
    ...address,
    tls: undefined,
    clientId: 'analytics-1',
    connectTimeoutMs: SESSION_TIMEOUT_MS,
    responseBytesMax: 16 << 20,
    hints: { address: '', mechanism: '' },
  });
  signal.addEventListener('abort', () => connection.close());
  await connection.connected;
  const member = await join(connection);
  let offsets = await endOffsets(connection);
  for (;;) {
    const partitions = offsets.map((committedOffset, partitionIndex) => {
      return { partitionIndex, committedOffset, committedMetadata: null };
    });
    const topics = [{ name: TOPIC, partitions }];
    await connection.request(OFFSET_COMMIT, {
      ...member,
      generationIdOrMemberEpoch: member.generationId,
      topics,
    });
    offsets = await fetchFrom(connection, offsets);
    await sleep(POLL_INTERVAL_MS, undefined, { signal });
    succeeded(await connection.request(HEARTBEAT, member));
  }
}

async function join(
  connection: ClientConnection,
): Promise<{ groupId: string; generationId: number; memberId: string }> {
  const { generationId, memberId } = succeeded(
    await connection.request(JOIN_GROUP, {
      groupId: GROUP,
      memberId: '',
      sessionTimeoutMs: SESSION_TIMEOUT_MS,
      rebalanceTimeoutMs: SESSION_TIMEOUT_MS,
      protocolType: 'consumer',
      protocols: [{ name: 'range', metadata: consumerProtocol([]) }],
    }),
  );
  const member = { groupId: GROUP, generationId, memberId };
  const assignment = consumerProtocol([PARTITIONS.length, ...PARTITIONS]);
  succeeded(await connection.request(SYNC_GROUP, { ...member, assignments: [{ memberId, assignment }] }));
  return member;
}

/** Version 0 of a subscription or an assignment: one topic, then `integers`, then null user data. */
function consumerProtocol(integers: readonly number[]): Buffer {
  const end = Buffer.alloc(4 * (integers.length + 1));
  for (const [index, integer] of [...integers, -1].entries()) end.writeInt32BE(integer, 4 * index);
  return Buffer.concat([Buffer.from([0, 0, 0, 0, 0, 1, 0, TOPIC.length]), Buffer.from(TOPIC), end]);
}

async function endOffsets(connection: ClientConnection): Promise<number[]> {
  const partitions = PARTITIONS.map((partitionIndex) => ({ partitionIndex, timestamp: LATEST_TIMESTAMP }));
  const { topics } = await connection.request(LIST_OFFSETS, {
    replicaId: -1,
    topics: [{ name: TOPIC, partitions }],
  });
  return topics[0]!.partitions.map((partition) => succeeded(partition).offset);
}

/** Discards the records, and returns the offsets from which to continue. */
async function fetchFrom(connection: ClientConnection, offsets: readonly number[]): Promise<number[]> {
  const partitions = offsets.map((fetchOffset, partition) => ({
    partition,
    fetchOffset,
    partitionMaxBytes: 1 << 20,
  }));
  const request = { maxWaitMs: 0, minBytes: 1, maxBytes: 4 << 20, topics: [{ topic: TOPIC, partitions }] };
  const { responses } = await connection.request(FETCH, request);
  return responses[0]!.partitions
    .toSorted((left, right) => left.partitionIndex - right.partitionIndex)
    .map((partition) => succeeded(partition).highWatermark);
}

function succeeded<Response extends { readonly errorCode: number }>(response: Response): Response {
  if (response.errorCode !== 0) throw new Error(`group ${GROUP}: Kafka error ${response.errorCode}`);
  return response;
}
