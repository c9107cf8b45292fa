// The route that shows a record as each protocol delivers it.

import * as z from 'zod';
import type { MessagingDirectory, Partition, RecordCursor } from '../../../protocols/port/index.ts';
import { DECODED_HEADERS_MAX } from '../../../protocols/records/decoded-headers.ts';
import { isPrivateAttribute } from '../../../protocols/records/private-attributes.ts';
import { requireAccess } from '../http/access.ts';
import { bytesToText } from '../http/byte-text.ts';
import type { HttpServer } from '../http/http-server.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import { count, errorResponses, offsetParam, partitionParam, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { findRecord, readRangeAt } from '../records/get-route.ts';
import { recordSchema } from '../records/json.ts';
import { RequestReader } from '../records/reader.ts';
import { requireCurrentTopic, requirePartition } from '../topics/errors.ts';
import { mappingItem, mappingSchema } from './mappings.ts';

const formsSchema = z
  .strictObject({
    kafka: z.strictObject({
      headers: recordSchema.shape.headers.meta({ description: 'Includes the `mqtt.*` headers.' }),
    }),
    mqtt: z
      .strictObject({
        topic: z.string(),
        by: z.enum(['header', 'rule', 'key', 'name']).meta({ description: 'The source of the MQTT topic.' }),
        rule: mappingSchema.nullable().meta({ description: 'Null for the default mapping.' }),
        delivers: z.boolean(),
        expired: z.boolean(),
        qos: count.meta({ description: 'Maximum delivery QoS.' }),
        retain: z.boolean(),
        userProperties: z.array(z.strictObject({ name: z.string(), value: z.string() })),
        contentType: z.string().optional(),
        responseTopic: z.string().optional(),
        correlationData: z.string().optional().meta({ description: 'In base64.' }),
        expirySeconds: count.optional(),
        payloadFormat: z.enum(['bytes', 'utf8']).optional(),
      })
      .nullable()
      .meta({ description: 'Null for an internal topic, or without an MQTT listener.' }),
  })
  .meta({ id: 'RecordForms', description: 'The fields of a record that depend on the protocol.' });

export type RecordForms = z.output<typeof formsSchema>;
export type MqttForm = NonNullable<RecordForms['mqtt']>;

export function recordFormsRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const { hub } = target;
  server.get('/api/v1/topics/:topic/records/:partition/:offset/forms', {
    config: { role: 'user', errorCodes: ['not_found', 'too_many_requests', 'storage', 'not_ready'] },
    schema: {
      operationId: 'getRecordForms',
      summary: "Get a record's Kafka headers, its MQTT form and the current mapping rule between them.",
      tags: ['records'],
      params: z.strictObject({ topic: topicParam, partition: partitionParam, offset: offsetParam }),
      response: { 200: formsSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { params, principal } = request;
      requireAccess(hub.access, principal, 'read', 'topic', params.topic);
      reply.raw.once('close', limits.singleReads.acquire(principal));
      const topic = await requireCurrentTopic(hub, params.topic, params.partition);
      const partition = requirePartition(topic, params.partition);
      const reader = new RequestReader(hub, limits, request, reply.raw);
      const range = await readRangeAt(reader, partition, params.offset);
      try {
        const cursor = hub.cursor();
        findRecord(cursor, range, partition, params.offset);
        const mqtt =
          topic.internal || !target.messaging ? null : mqttForm(target.messaging, cursor, partition);
        // `from` is a file path on the server, so read access to the topic is not enough to see it.
        if (mqtt?.rule && !hub.access.allows(principal, 'describe', 'cluster', hub.cluster.clusterId))
          mqtt.rule.from = null;
        return { kafka: { headers: kafkaHeaders(cursor) }, mqtt };
      } finally {
        range.release?.();
      }
    },
  });
}

function mqttForm(
  { records, mappings }: MessagingDirectory,
  cursor: RecordCursor,
  { topic, partition }: Partition,
) {
  const { remainingMs: _, ...message } = records.messageOf(cursor, topic, partition);
  const rule = mappings.list()[message.rule];
  return {
    ...message,
    rule: rule === undefined ? null : mappingItem(rule, message.rule),
    correlationData: message.correlationData?.toString('base64'),
  };
}

/**
 * Returns the headers that a Kafka consumer receives: the record's own, then its source attributes (protocol metadata
 * such as `mqtt.qos`). Private attributes are omitted.
 */
function kafkaHeaders(cursor: RecordCursor) {
  const headers = [];
  cursor.rewindHeaders();
  while (headers.length < DECODED_HEADERS_MAX && cursor.nextHeader()) headers.push(currentHeader(cursor));
  cursor.rewindAttributes();
  while (cursor.nextAttribute()) if (!isPrivateAttribute(cursor)) headers.push(currentHeader(cursor));
  return headers;
}

function currentHeader({ bytes, nameStart, nameEnd, itemStart, itemEnd }: RecordCursor) {
  const value = itemStart < 0 ? undefined : bytesToText(bytes.subarray(itemStart, itemEnd));
  return {
    name: bytes.toString('utf8', nameStart, nameEnd),
    value: value?.text ?? null,
    valueEncoding: value?.encoding ?? null,
  };
}
