// The MQTT topics of stored records, in requests and responses.
import { seekPublishedTopic } from '../../../protocols/mapping/routing-headers.ts';
import { isShared } from '../../../protocols/mapping/topic-filter.ts';
import type { Hub, Mapping, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { AdminError } from '../http/errors.ts';

/** @throws AdminError invalid_request */
export function requirePlainFilter({ mapping }: Hub, filter: string, field: string): void {
  const problem = isShared(filter) ? 'must not be shared' : mapping.illegalFilter(filter);
  if (problem !== undefined) throw new AdminError('invalid_request', `${field}: ${problem}`, { field });
}

/** The JSON member `mqttTopic` after a comma, if a header, a rule or the key gives the record its MQTT topic. */
export function mqttTopicMember(
  mapping: Mapping,
  cursor: RecordCursor,
  topic: string,
  partition: number,
): string {
  if (seekPublishedTopic(cursor)) return '';
  const { by, messageTopic } = mapping.topicOf(cursor, topic, partition);
  return by === 'name' ? '' : `,"mqttTopic":${JSON.stringify(messageTopic)}`;
}

/** All partitions of the filters' topics, because a producer may have chosen any. */
export function partitionsOf({ mapping, topics }: Hub, filters: readonly string[]): Partition[] {
  const names = new Set(filters.flatMap((filter) => mapping.topicsFor(filter).map(({ topic }) => topic)));
  return [...names].flatMap((name) => topics.get(name)?.partitions ?? []);
}
