// Finds the newest messages that a device has published.
import * as z from 'zod';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type {
  Hub,
  LastPublished,
  Partition,
  Principal,
  RecordCursor,
} from '../../../protocols/port/index.ts';
import type { LogScanner } from '../commands/log-scan.ts';
import { scanNewest } from '../commands/scan-newest.ts';
import { count, milliseconds } from '../http/schemas.ts';
import { payloadPreviewFields, previewOfValue } from '../mqtt/payload-preview.ts';
import { visitRecentRecords } from '../mqtt/recent-records.ts';
import type { RequestReader } from '../records/reader.ts';
import { publisherOf } from './publisher.ts';

export const MESSAGES_MAX = 20;
const PARTITIONS_MAX = 256;
/** In a cluster, a device's last publishes can be appended after its connection has ended. */
const LATE_RECORDS = 1000;

export const messageSchema = z.strictObject({
  mqttTopic: z.string(),
  topic: z.string().meta({ description: 'The Kafka topic.' }),
  partition: count,
  offset: count,
  timestampMs: milliseconds,
  ...payloadPreviewFields,
});
export type PublishedMessage = z.output<typeof messageSchema>;

interface Search {
  readonly principal: Principal;
  readonly clientId: string;
  readonly lastPublished: LastPublished | undefined;
  readonly reader: RequestReader;
  readonly scanner: LogScanner;
}

/** The topic index finds old messages on the device's known topics. Its other topics are found only near the log's end. */
export async function findPublished(hub: Hub, search: Search): Promise<PublishedMessage[]> {
  const { principal, clientId, lastPublished, reader, scanner } = search;
  const needle = Buffer.from(clientId);
  const found = new Map<string, PublishedMessage>();
  const visit = (cursor: RecordCursor, { topic, partition }: Partition): boolean => {
    if (publisherOf(cursor) !== clientId) return false;
    const mqttTopic = hub.mapping.topicOf(cursor, topic, partition).messageTopic;
    if (!hub.access.allowsMqtt(principal, 'read', mqttTopic, topic)) return false;
    const { offset, timestampMs } = cursor;
    const message = { mqttTopic, topic, partition, offset, timestampMs, ...previewOfValue(cursor) };
    found.set(`${topic}/${partition}/${offset}`, message);
    if (found.size >= 8 * MESSAGES_MAX)
      for (const [key] of newestFirst(found).slice(MESSAGES_MAX)) found.delete(key);
    return true;
  };
  const last =
    lastPublished && hub.topics.getById(lastPublished.topicId)?.partitions[lastPublished.partition];
  if (last !== undefined)
    await visitRecentRecords(hub, reader, [last], visit, lastPublished!.offset + LATE_RECORDS);
  const partitions = hub.topics
    .list()
    .flatMap(({ internal, partitions }) => (internal ? [] : partitions))
    .filter(({ logStartOffset, lastStableOffset }) => lastStableOffset > logStartOffset);
  await visitRecentRecords(hub, reader, partitions.slice(0, PARTITIONS_MAX), visit);
  if (found.size < MESSAGES_MAX)
    await scanNewest(hub, scanner, {
      filters: knownFilters(hub, search),
      needle,
      wanted: MESSAGES_MAX,
      visit,
    });
  return newestFirst(found)
    .slice(0, MESSAGES_MAX)
    .map(([, message]) => message);
}

export function knownFilters(
  { settings, users }: Hub,
  { clientId, lastPublished }: Pick<Search, 'clientId' | 'lastPublished'>,
): string[] {
  const topics = deviceTopicsOf(settings);
  const own = users.devices.added.has(clientId)
    ? [...topics.filters('readings', clientId), ...topics.filters('status', clientId)]
    : [];
  return own.concat(lastPublished?.mqttTopic ?? []);
}

function newestFirst(messages: ReadonlyMap<string, PublishedMessage>): [string, PublishedMessage][] {
  return [...messages].sort(
    ([, left], [, right]) => right.timestampMs - left.timestampMs || right.offset - left.offset,
  );
}
