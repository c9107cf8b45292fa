// Cost by consumer group count. Each group has one member and one committed offset.
import { HeartbeatRequest, HeartbeatResponse } from '../../../protocols/kafka/messages/heartbeat.ts';
import { JoinGroupRequest, JoinGroupResponse } from '../../../protocols/kafka/messages/join-group.ts';
import { LeaveGroupRequest, LeaveGroupResponse } from '../../../protocols/kafka/messages/leave-group.ts';
import {
  OffsetCommitRequest,
  OffsetCommitResponse,
} from '../../../protocols/kafka/messages/offset-commit.ts';
import { SyncGroupRequest, SyncGroupResponse } from '../../../protocols/kafka/messages/sync-group.ts';
import { type Curve, count, type Fixture } from './curve.ts';
import {
  createTopic,
  decodeResponse,
  type KafkaConnection,
  requestFrame,
  runClosedLoop,
  withKafka,
} from './kafka-work.ts';
import { MeasuredHub } from './measured-hub.ts';

const OFFSET_COMMIT = {
  key: 8,
  version: 6,
  request: OffsetCommitRequest,
  response: OffsetCommitResponse,
} as const;
const JOIN_GROUP = { key: 11, version: 5, request: JoinGroupRequest, response: JoinGroupResponse } as const;
const HEARTBEAT = { key: 12, version: 3, request: HeartbeatRequest, response: HeartbeatResponse } as const;
const LEAVE_GROUP = {
  key: 13,
  version: 3,
  request: LeaveGroupRequest,
  response: LeaveGroupResponse,
} as const;
const SYNC_GROUP = { key: 14, version: 3, request: SyncGroupRequest, response: SyncGroupResponse } as const;
const TOPIC = 'work';
const MEMBER_ID_REQUIRED = 79;
/** Long enough that members do not expire without heartbeats. */
const SESSION_MS = 1_800_000;
const IN_FLIGHT = 20;
const COMMITS = 1000;
const HEARTBEATS = 10_000;
const JOINS = 100;

interface Membership {
  readonly groupId: string;
  readonly memberId: string;
  readonly generationId: number;
}

interface GroupsFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly first: Membership;
}

async function openGroups(groups: number, directory: string): Promise<GroupsFixture> {
  const hub = await MeasuredHub.start(directory);
  await createTopic(hub.kafkaPort, TOPIC, 1);
  const first = await withKafka(hub.kafkaPort, async (connection) => {
    const members: Membership[] = [];
    for (let index = 0; index < groups; index++) {
      const member = await join(connection, `group-${index}`);
      await connection.call(OFFSET_COMMIT, commitOf(member, index));
      members.push(member);
    }
    return members[0]!;
  });
  return { hub, first, close: () => hub.close() };
}

async function join(connection: KafkaConnection, groupId: string): Promise<Membership> {
  const request = {
    ...{ groupId, sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: SESSION_MS, protocolType: 'consumer' },
    protocols: [{ name: 'range', metadata: Buffer.alloc(64) }],
  };
  let response = await connection.call(JOIN_GROUP, { ...request, memberId: '' });
  if (response.errorCode === MEMBER_ID_REQUIRED)
    response = await connection.call(JOIN_GROUP, { ...request, memberId: response.memberId });
  const { errorCode, memberId, generationId } = response;
  if (errorCode !== 0) throw new Error(`${groupId}: JoinGroup: error ${errorCode}`);
  const assignments = [{ memberId, assignment: Buffer.alloc(64) }];
  const synced = await connection.call(SYNC_GROUP, { groupId, memberId, generationId, assignments });
  if (synced.errorCode !== 0) throw new Error(`${groupId}: SyncGroup: error ${synced.errorCode}`);
  return { groupId, memberId, generationId };
}

function commitOf({ groupId, memberId, generationId }: Membership, committedOffset: number) {
  const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: '' }];
  return {
    groupId,
    memberId,
    generationIdOrMemberEpoch: generationId,
    topics: [{ name: TOPIC, partitions }],
  };
}

async function commit({ hub, first }: GroupsFixture): Promise<number> {
  const frame = requestFrame(OFFSET_COMMIT, commitOf(first, 1));
  const check = (response: Buffer): void => {
    const error = decodeResponse(OFFSET_COMMIT, response).topics[0]?.partitions[0]?.errorCode;
    if (error !== 0) throw new Error(`OffsetCommit: error ${error}`);
  };
  await withKafka(hub.kafkaPort, (connection) =>
    runClosedLoop([connection], { requests: COMMITS, inFlight: IN_FLIGHT, request: () => frame, check }),
  );
  return COMMITS;
}

async function sendHeartbeats({ hub, first }: GroupsFixture): Promise<number> {
  const frame = requestFrame(HEARTBEAT, first);
  const check = (response: Buffer): void => {
    const { errorCode } = decodeResponse(HEARTBEAT, response);
    if (errorCode !== 0) throw new Error(`Heartbeat: error ${errorCode}`);
  };
  await withKafka(hub.kafkaPort, (connection) =>
    runClosedLoop([connection], { requests: HEARTBEATS, inFlight: IN_FLIGHT, request: () => frame, check }),
  );
  return HEARTBEATS;
}

async function joinAndLeave({ hub }: GroupsFixture): Promise<number> {
  await withKafka(hub.kafkaPort, async (connection) => {
    for (let index = 0; index < JOINS; index++) {
      const { groupId, memberId } = await join(connection, 'another');
      const left = await connection.call(LEAVE_GROUP, { groupId, members: [{ memberId }] });
      if (left.errorCode !== 0) throw new Error(`LeaveGroup: error ${left.errorCode}`);
    }
  });
  return JOINS;
}

export const groupCount: Curve<GroupsFixture> = {
  name: 'groups',
  title: 'Consumer groups',
  axis: { label: 'groups with a member and an offset', format: count },
  points: [1, 10, 100, 1000],
  figures: [
    {
      name: 'commit an offset',
      unit: 'commit',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(() => commit(fixture)),
    },
    {
      name: 'heartbeat',
      unit: 'heartbeat',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(() => sendHeartbeats(fixture)),
    },
    {
      name: 'join, sync and leave',
      unit: 'member',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(() => joinAndLeave(fixture)),
    },
    {
      name: 'clean restart',
      unit: 'start',
      expectation: 'start-up reads every group and its offsets',
      isCold: true,
      measure: ({ hub }) => hub.restart('stopped'),
    },
  ],
  open: openGroups,
};
