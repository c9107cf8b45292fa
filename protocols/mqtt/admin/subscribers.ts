// Admin API view of subscribers, persistent or not, with their positions in the log.

import { isShared } from '../../mapping/topic-filter.ts';
import type { MqttMappingAdmin, MqttSubscriberAdmin, Partition } from '../../port/index.ts';
import type { Context } from '../client.ts';
import type { Session } from '../sessions/live/session.ts';
import { type LogPosition, topicPartitionKey } from '../sessions/state-records/log-positions.ts';
import { pageOfNames } from './name-page.ts';
import type { QueueSizes } from './queue-sizes.ts';

/** A client with more filters than this is treated as subscribed to `#`, to avoid resolving each filter. */
const FILTERS_MAX = 64;

export function createSubscriberAdmin(
  { hub, clients, sessions, dispatchers }: Context,
  mappings: MqttMappingAdmin,
  sizes: QueueSizes,
): MqttSubscriberAdmin {
  function* clientIds(): Generator<string> {
    yield* sessions.clientIds();
    for (const [clientId, { session }] of clients) if (session?.subscriptions.size) yield clientId;
  }

  function subscribedPartitions(filters: readonly string[], onlyTopic: string | undefined): Set<Partition> {
    const matchingPartitions = new Set<Partition>();
    for (const filter of filters.length > FILTERS_MAX ? ['#'] : filters) {
      const mapping = mappings.ofFilter(filter, onlyTopic);
      for (const { topic, partitions } of typeof mapping === 'string' ? [] : mapping.topics)
        for (const partition of partitions) matchingPartitions.add(hub.topics.partition(topic, partition)!);
    }
    return matchingPartitions;
  }

  function subscriberPositions(
    filters: readonly string[],
    onlyTopic: string | undefined,
    offsetOf: (partition: Partition) => number | undefined,
  ) {
    const unsharedPartitions = subscribedPartitions(
      filters.filter((filter) => !isShared(filter)),
      onlyTopic,
    );
    const sharedPartitions = [...subscribedPartitions(filters.filter(isShared), onlyTopic)].filter(
      (partition) => !unsharedPartitions.has(partition),
    );
    return [
      ...[...unsharedPartitions].map((partition) => ({
        partition,
        offset: Math.max(offsetOf(partition) ?? 0, partition.logStartOffset),
      })),
      // The backlog of a shared subscription belongs to its group.
      ...sharedPartitions.map((partition) => ({ partition, offset: partition.highWatermark })),
    ];
  }

  function liveOffset(session: Session, { topicId, partition, highWatermark }: Partition): number {
    const source = dispatchers.sourceOf({ topicId, partition });
    return source === undefined ? highWatermark : (session.lag?.offsetOf(source) ?? source.position);
  }

  return {
    ids: (query) => pageOfNames(clientIds(), query),
    async read(clientId, onlyTopic) {
      await sizes.refreshLive([clientId]);
      const session = clients.get(clientId)?.session;
      if (session !== undefined) {
        const filters = [...session.subscriptions.keys()];
        const positions = subscriberPositions(filters, onlyTopic, (partition) =>
          liveOffset(session, partition),
        );
        return {
          connected: true,
          persistent: session.durable !== undefined,
          filters,
          positions,
          ...(await sizes.ofLive(session)),
        };
      }
      const storedSession = await sessions.peek(clientId);
      if (storedSession === undefined) return undefined;
      await sizes.refresh(storedSession.subscriptions);
      const filters = storedSession.subscriptions.map(({ filter }) => filter);
      return {
        connected: false,
        persistent: true,
        filters,
        positions: subscriberPositions(filters, onlyTopic, offsetLookup(storedSession.cursors)),
        ...(await sizes.ofStored(clientId, storedSession)),
      };
    },
  };
}

/** Cursor lookups done by linear search before building a Map, which is costly with one cursor per partition. */
const LINEAR_LOOKUPS_MAX = 16;

function offsetLookup(cursors: readonly LogPosition[]): (partition: Partition) => number | undefined {
  let lookups = 0;
  let index: Map<string, number> | undefined;
  return ({ topicId, partition }) => {
    if (++lookups <= LINEAR_LOOKUPS_MAX)
      return cursors.find((cursor) => cursor.partition === partition && cursor.topicId === topicId)?.offset;
    index ??= new Map(cursors.map((cursor) => [topicPartitionKey(cursor), cursor.offset]));
    return index.get(topicPartitionKey({ topicId, partition }));
  };
}
