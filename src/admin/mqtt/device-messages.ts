// The route that finds the recent messages from and to a device.
import * as z from 'zod';
import type { DeviceDelivery, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { textEncoding } from '../http/byte-text.ts';
import type { HttpServer } from '../http/http-server.ts';
import { ConcurrencyLimit, type RequestLimits } from '../http/request-limits.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { RecordReader } from '../records/reader.ts';
import { readDevice } from './devices.ts';
import { clientParams, requireMqttAdmin } from './mqtt-admin.ts';
import { visitRecentRecords } from './recent-records.ts';
import { previewOf } from './topic-level.ts';

const MESSAGES_MAX = 20;
const SCANS_MAX = 16;
const PARTITIONS_MAX = 256;
/** In a cluster, a device's last publishes can be appended after its connection has ended. */
const LATE_RECORDS = 1000;
const CLIENT_ID_ATTRIBUTE = Buffer.from('mqtt.client-id');

const messageSchema = z.strictObject({
  mqttTopic: z.string(),
  topic: z.string().meta({ description: 'The Kafka topic.' }),
  partition: count,
  offset: count,
  timestampMs: milliseconds,
  value: z.string().meta({ description: 'The start of the payload.' }),
  valueEncoding: textEncoding,
  bytes: count.meta({ description: 'The full payload size.' }),
});

const deliverySchema = messageSchema.pick({ topic: true, partition: true, offset: true }).extend({
  mqttTopic: z.string().nullable().meta({ description: 'null = the record cannot be read any more.' }),
  timestampMs: milliseconds.nullable(),
  receiptId: z.string().nullable().meta({ description: 'The `polylog.receipt` header.' }),
  state: z.enum(['queued', 'sent', 'acknowledged', 'dropped', 'unknown']),
  reason: z.string().nullable().meta({ description: 'Why the message was dropped.' }),
  stateAtMs: milliseconds.nullable().meta({ description: 'When it reached its state; null = not known.' }),
});

const messagesSchema = z
  .strictObject({
    items: z.array(messageSchema).meta({ description: `Up to ${MESSAGES_MAX} messages from the device.` }),
    next: z.null(),
    deliveries: z.array(deliverySchema).meta({ description: 'Messages to the device.' }),
    deliveriesPartial: z.boolean().meta({ description: 'Whether a node or a part of the log is left out.' }),
  })
  .meta({ id: 'MqttDeviceMessages', description: 'Recent messages, newest first.' });

const messagesQuery = z.object({
  direction: z
    .enum(['from-device', 'to-device'])
    .optional()
    .meta({ description: 'Leaves the other list empty.' }),
});

type Message = z.output<typeof messageSchema>;

export function deviceMessagesRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const { hub } = target;
  const scans = new ConcurrencyLimit(hub, 'device message requests', SCANS_MAX);
  server.get('/api/v1/mqtt/devices/:client/messages', {
    config: { role: 'viewer', errorCodes: ['not_found', 'too_many_requests', 'storage', 'not_ready'] },
    schema: {
      operationId: 'listMqttDeviceMessages',
      summary: 'List the messages that a device published recently, and the state of those to it.',
      tags: ['mqtt'],
      params: clientParams,
      querystring: messagesQuery,
      response: { 200: messagesSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { principal, params, query } = request;
      const messaging = requireMqttAdmin(target, principal, 'describe');
      const { lastPublished } = (await readDevice(messaging, params.client)) ?? {};
      const clientId = Buffer.from(params.client);
      const found = new Map<string, Message>();
      const visit = (cursor: RecordCursor, { topic, partition }: Partition): void => {
        if (!isPublishedBy(cursor, clientId)) return;
        const mqttTopic = hub.mapping.topicOf(cursor, topic, partition).messageTopic;
        if (!hub.access.allowsMqtt(principal, 'read', mqttTopic, topic)) return;
        const { bytes, valueStart, valueEnd, offset, timestampMs } = cursor;
        const preview = previewOf(bytes.subarray(valueStart, Math.max(0, valueEnd)));
        found.set(`${topic}/${partition}/${offset}`, {
          mqttTopic,
          topic,
          partition,
          offset,
          timestampMs,
          ...preview,
        });
        if (found.size < 8 * MESSAGES_MAX) return;
        for (const [key] of newestFirst(found).slice(MESSAGES_MAX)) found.delete(key);
      };
      const reader = new RecordReader(hub, limits, request, reply.raw);
      const findPublished = async (): Promise<Message[]> => {
        const last =
          lastPublished && hub.topics.getById(lastPublished.topicId)?.partitions[lastPublished.partition];
        if (last !== undefined)
          await visitRecentRecords(hub, reader, [last], visit, lastPublished!.offset + LATE_RECORDS);
        const partitions = hub.topics
          .list()
          .flatMap(({ internal, partitions }) => (internal ? [] : partitions))
          .filter(({ logStartOffset, lastStableOffset }) => lastStableOffset > logStartOffset);
        await visitRecentRecords(hub, reader, partitions.slice(0, PARTITIONS_MAX), visit);
        return newestFirst(found)
          .slice(0, MESSAGES_MAX)
          .map(([, message]) => message);
      };
      const release = scans.acquire(principal);
      try {
        const items = query.direction === 'to-device' ? [] : await findPublished();
        const sent =
          query.direction === 'from-device'
            ? undefined
            : await messaging.devices.deliveries(params.client, principal);
        const deliveries = sent?.items.map(toDeliveryItem) ?? [];
        return { items, next: null, deliveries, deliveriesPartial: sent?.isPartial ?? false };
      } finally {
        release();
      }
    },
  });
}

function toDeliveryItem(delivery: DeviceDelivery): z.output<typeof deliverySchema> {
  const {
    mqttTopic = null,
    timestampMs = null,
    receiptId = null,
    reason = null,
    stateAtMs = null,
  } = delivery;
  return { ...delivery, mqttTopic, timestampMs, receiptId, reason, stateAtMs };
}

function newestFirst(messages: ReadonlyMap<string, Message>): [string, Message][] {
  return [...messages].sort(
    ([, left], [, right]) => right.timestampMs - left.timestampMs || right.offset - left.offset,
  );
}

/** Reads the attribute, because any producer can write a header of that name. */
function isPublishedBy(cursor: RecordCursor, clientId: Buffer): boolean {
  for (cursor.rewindAttributes(); cursor.nextAttribute(); )
    if (CLIENT_ID_ATTRIBUTE.compare(cursor.bytes, cursor.nameStart, cursor.nameEnd) === 0)
      return clientId.compare(cursor.bytes, cursor.itemStart, cursor.itemEnd) === 0;
  return false;
}
