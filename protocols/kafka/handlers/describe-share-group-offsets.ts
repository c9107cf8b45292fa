// DescribeShareGroupOffsets (KIP-932), with the lag from version 1 (KIP-1226). As in Kafka, a group that does not exist
// has no offsets and is not an error.
import type { QueuePartitionView } from '../../port/index.ts';
import { allows, authorize, type Call, defineApi } from '../api.ts';
import {
  DescribeShareGroupOffsetsRequest,
  DescribeShareGroupOffsetsResponse,
} from '../messages/describe-share-group-offsets.ts';
import { describeConcurrently } from '../requests/describe-each.ts';
import { GROUP_DENIED, NO_FAILURE, queueFailure, TOPIC_DENIED } from '../shares/errors.ts';
import { ZERO_UUID } from '../wire/reader.ts';

type GroupRequest = DescribeShareGroupOffsetsRequest['groups'][number];
type Group = DescribeShareGroupOffsetsResponse['groups'][number];

export const describeShareGroupOffsets = defineApi({
  key: 90,
  name: 'DescribeShareGroupOffsets',
  min: 0,
  max: 1,
  request: DescribeShareGroupOffsetsRequest,
  response: DescribeShareGroupOffsetsResponse,
  async handle(request, call): Promise<DescribeShareGroupOffsetsResponse> {
    const distinct = new Map(request.groups.map((each) => [each.groupId, each])).values();
    return { groups: await describeConcurrently(call, distinct, (group) => describeGroup(call, group)) };
  },
});

async function describeGroup(call: Call, { groupId, topics: requested }: GroupRequest): Promise<Group> {
  const { hub } = call.kafka;
  if (!authorize(call, 'describe', 'group', groupId)) return { ...GROUP_DENIED, groupId, topics: [] };
  const view = await hub.queues.ask('describe', groupId, {});
  if ('error' in view && view.error !== 'unknown-queue')
    return { ...queueFailure(view), groupId, topics: [] };
  const known = new Map<string, Map<number, QueuePartitionView>>();
  for (const partition of 'error' in view ? [] : view.partitions)
    known.set(partition.topic, (known.get(partition.topic) ?? new Map()).set(partition.partition, partition));
  const wanted =
    requested ??
    [...known]
      .filter(([topicName]) => allows(call, 'describe', 'topic', topicName))
      .map(([topicName, partitions]) => ({ topicName, partitions: [...partitions.keys()] }));
  const topics = wanted.map(({ topicName, partitions }) => {
    const isAllowed = authorize(call, 'describe', 'topic', topicName);
    const topic = isAllowed ? hub.topics.get(topicName) : undefined;
    return {
      topicName,
      topicId: topic?.topicId ?? ZERO_UUID,
      partitions: partitions.map((partitionIndex) => {
        const progress = topic && known.get(topicName)?.get(partitionIndex);
        return {
          ...(isAllowed ? NO_FAILURE : TOPIC_DENIED),
          partitionIndex,
          startOffset: progress?.startOffset ?? -1,
          leaderEpoch: (progress && topic?.partitions[partitionIndex]?.leaderEpoch) ?? 0,
          lag: progress?.backlog ?? -1,
        };
      }),
    };
  });
  return { ...NO_FAILURE, groupId, topics };
}
