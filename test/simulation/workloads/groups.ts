// A group of either protocol: its member survives coordinator changes, and no node reports an outdated offset.
import assert from 'node:assert/strict';
import { ERROR_CODES } from '../../../protocols/kafka/error-codes.ts';
import { api } from '../../protocols/kafka/kafka-requests.ts';
import { groupCoordinator, KafkaClient } from '../kafka-client.ts';
import type { Workload } from './workload.ts';

const groupId = 'readers';
const TOPIC = 'consumed';
const COORDINATOR = groupCoordinator(groupId);

interface Member {
  readonly memberId: string;
  epoch: number;
  /** Sends a heartbeat, or causes a rebalance. */
  act(rebalances: boolean): Promise<void>;
}

export const groups: Workload = async (world) => {
  const { random } = world;
  const client = new KafkaClient(world);
  const source = (await client.createTopic(TOPIC, 1))[0]!;
  const member = await random.pick([joinClassic, joinConsumer])(client);
  let acknowledged = -1;

  async function checkOffsetAt(nodeId: number): Promise<void> {
    const expected = acknowledged;
    const result = await new KafkaClient(world).fetchOffset(nodeId, groupId, source);
    if (result?.errorCode !== 0) return;
    assert(
      result.committedOffset >= expected,
      `node ${nodeId} reported offset ${result.committedOffset} after ${expected} was committed`,
    );
  }

  async function commit(): Promise<void> {
    await member.act(random.chance(0.3));
    const partitions = [{ partitionIndex: 0, committedOffset: acknowledged + 1, committedMetadata: '' }];
    const request = {
      groupId,
      memberId: member.memberId,
      generationIdOrMemberEpoch: member.epoch,
      topics: [{ name: TOPIC, partitions }],
    };
    await client.call(COORDINATOR, api.offsetCommit, 9, request, ({ topics }) => topics[0]?.partitions[0]);
    acknowledged++;
    for (const { id } of world.nodes) checkOffsetAt(id).catch(world.scheduler.fail);
  }

  return {
    clients: [commit],
    async verify() {
      await member.act(false);
      const stored = await client.retry('OffsetFetch', COORDINATOR, (nodeId) =>
        client.fetchOffset(nodeId, groupId, source),
      );
      assert.equal(stored.committedOffset, acknowledged);
    },
  };
};

async function joinClassic(client: KafkaClient): Promise<Member> {
  const bytes = Buffer.from('opaque');
  const request = {
    groupId,
    sessionTimeoutMs: 300_000,
    rebalanceTimeoutMs: 300_000,
    memberId: '',
    protocolType: 'simulation',
    protocols: [{ name: 'only', metadata: bytes }],
  };
  const { memberId, generationId } = await client.call(
    COORDINATOR,
    api.joinGroup,
    3,
    request,
    (result) => result,
  );
  const identity = { groupId, memberId, generationId };
  const assignments = [{ memberId, assignment: bytes }];
  await client.call(COORDINATOR, api.syncGroup, 3, { ...identity, assignments }, (result) => result);
  const member: Member = {
    memberId,
    epoch: generationId,
    async act(rebalances) {
      if (!rebalances) {
        await client.call(
          COORDINATOR,
          api.heartbeat,
          3,
          { ...identity, generationId: this.epoch },
          (result) => result,
        );
        return;
      }
      await client.retry('Rebalance', COORDINATOR, async (nodeId) => {
        const joined = await client.send(nodeId, api.joinGroup, 3, { ...request, memberId });
        if (joined?.errorCode !== 0) return joined;
        this.epoch = joined.generationId;
        const synced = await client.send(nodeId, api.syncGroup, 3, {
          ...identity,
          generationId: this.epoch,
          assignments,
        });
        // A generation is stored only with its assignment, so a coordinator change in between restarts the rebalance.
        return synced?.errorCode === ERROR_CODES.ILLEGAL_GENERATION ? undefined : synced;
      });
    },
  };
  return member;
}

async function joinConsumer(client: KafkaClient): Promise<Member> {
  let subscriptionCount = 0;
  const member: Member = {
    memberId: 'member',
    epoch: 0,
    async act(rebalances) {
      if (rebalances) subscriptionCount++;
      const request = {
        groupId,
        memberId: this.memberId,
        memberEpoch: this.epoch,
        rebalanceTimeoutMs: 300_000,
        subscribedTopicNames: [TOPIC, `absent-${subscriptionCount}`],
        topicPartitions: [],
      };
      const { memberEpoch } = await client.call(
        COORDINATOR,
        api.consumerGroupHeartbeat,
        1,
        request,
        (result) => result,
      );
      assert(memberEpoch >= this.epoch, `the member epoch moved back from ${this.epoch} to ${memberEpoch}`);
      this.epoch = memberEpoch;
    },
  };
  await member.act(false);
  return member;
}
