// One view of Kafka consumer groups and MQTT subscribers.
import type { Principal } from '../../../protocols/port/index.ts';
import { lagIn, uncommittedPartitions } from '../groups/lag.ts';
import { partitionItems } from '../groups/offset-routes.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import type { ConsumerKey, ConsumerLag } from './lag.ts';

export const LISTED_SUBSCRIPTIONS_MAX = 20;

export interface Consumer extends ConsumerLag {
  readonly state: string;
  readonly persistent: boolean;
  readonly reads: string[];
  readonly partitions: {
    topic: string;
    partition: number;
    offset: number | null;
    lag: number;
    queued?: number;
    owner: string | null;
  }[];
  readonly uncommittedPartitions?: ReturnType<typeof uncommittedPartitions>;
}

/** Counts only the topics that the principal may describe. @throws AdminError `storage` */
export async function readConsumer(
  target: AdminTarget,
  principal: Principal,
  key: ConsumerKey,
  onlyTopic?: string,
): Promise<Consumer | undefined> {
  const consumer =
    key.protocol === 'kafka'
      ? readGroup(target, key.id)
      : await readSubscriber(target, principal, key.id, onlyTopic);
  if (consumer === undefined) return undefined;
  const { state, persistent, filters } = consumer;
  const partitions = consumer.partitions.filter(
    ({ topic }) =>
      topic === (onlyTopic ?? topic) && target.hub.access.allows(principal, 'describe', 'topic', topic),
  );
  const reads = [...(filters ?? new Set(partitions.map(({ topic }) => topic)))].slice(
    0,
    LISTED_SUBSCRIPTIONS_MAX,
  );
  return {
    ...key,
    state,
    persistent,
    reads,
    ...('queue' in consumer && consumer.queue),
    partitions,
    lag: partitions.reduce((sum, { lag }) => sum + lag, 0),
  };
}

function readGroup({ hub, groups }: AdminTarget, groupId: string) {
  const group = groups.get(groupId);
  if (group === undefined) return undefined;
  const partitions = partitionItems(groups.offsets(groupId) ?? [], group.members, hub.topics).map(
    ({ topic, partition, committed, lag, clientId }) => ({
      topic,
      partition,
      offset: committed,
      lag: lag ?? 0,
      owner: clientId,
    }),
  );
  return { state: group.state, persistent: true, filters: undefined, partitions };
}

async function readSubscriber(
  { hub, messaging }: AdminTarget,
  principal: Principal,
  clientId: string,
  onlyTopic: string | undefined,
) {
  const subscriber = await messaging?.subscribers.read(clientId, onlyTopic).catch((cause: unknown) => {
    throw new AdminError('storage', `the session of ${clientId} cannot be read`, { cause });
  });
  if (subscriber === undefined) return undefined;
  const { connected, persistent, filters, positions, queuedByPartition, queuedIsEstimate } = subscriber;
  let { queued } = subscriber;
  for (const [{ topic }, count] of queuedByPartition)
    if (topic !== (onlyTopic ?? topic) || !hub.access.allows(principal, 'describe', 'topic', topic))
      queued -= count;
  const queue = { queued: Math.max(0, queued), queuedIsEstimate };
  const partitions = positions.map(({ partition, offset }) => ({
    topic: partition.topic,
    partition: partition.partition,
    offset,
    lag: lagIn(partition, offset),
    queued: queuedByPartition.get(partition) ?? 0,
    owner: connected ? clientId : null,
  }));
  return { state: connected ? 'connected' : 'offline', persistent, filters, partitions, queue };
}

/** Adds a group's partitions without a committed offset, and their total. */
export function withUncommittedRecords({ hub }: AdminTarget, consumer: Consumer): Consumer {
  if (consumer.protocol !== 'kafka') return consumer;
  const uncommitted = uncommittedPartitions(
    hub.topics,
    consumer.partitions.map(({ topic, partition, offset }) => ({ topic, partition, committed: offset })),
  );
  const uncommittedRecords = uncommitted.reduce((sum, { records }) => sum + records, 0);
  return { ...consumer, uncommittedRecords, uncommittedPartitions: uncommitted };
}
