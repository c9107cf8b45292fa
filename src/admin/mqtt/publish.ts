// The route that publishes an MQTT message over HTTP.

import type { FastifyRequest } from 'fastify';
import * as z from 'zod';
import { ALL_DEVICES } from '../../../protocols/access/principals.ts';
import type { AccessRule, Hub, MessageNotPublished, Principal } from '../../../protocols/port/index.ts';
import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { namesPrincipal } from '../../security/rules/subject-key.ts';
import { auditDenial } from '../http/access.ts';
import { type TextEncoding, textEncoding, textToBytes } from '../http/byte-text.ts';
import { AdminError, type ErrorCode } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { count, createTopicQuery, errorResponses } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { chargeWrite } from '../http/write-quota.ts';
import { mismatchError } from '../records/schema-check.ts';
import { requireTopic } from '../topics/errors.ts';
import { requireMessaging } from './mqtt-admin.ts';

/** Fits a base64-encoded message of the default `max.message.bytes`. */
export const MESSAGE_BODY_BYTES_MAX = 8 * 1024 * 1024;
const UNCHECKED_BODY_BYTES_MAX = 64 * 1024;
const STRING_LENGTH_MAX = 65_535;
const USER_PROPERTIES_MAX = 1000;

const bodySchema = z
  .strictObject({
    topic: z.string().min(1).max(STRING_LENGTH_MAX),
    payload: z.string().meta({ description: 'An empty retained payload clears the retained message.' }),
    payloadEncoding: textEncoding.optional().meta({ description: 'Default: utf8.' }),
    qos: z
      .union([z.literal(0), z.literal(1), z.literal(2)])
      .optional()
      .meta({
        description: 'Maximum delivery QoS; default 0. The response waits for storage at any QoS.',
      }),
    retain: z.boolean().optional(),
    userProperties: z
      .array(
        z.strictObject({ name: z.string().max(STRING_LENGTH_MAX), value: z.string().max(STRING_LENGTH_MAX) }),
      )
      .max(USER_PROPERTIES_MAX)
      .optional(),
    contentType: z.string().max(STRING_LENGTH_MAX).optional(),
    responseTopic: z.string().min(1).max(STRING_LENGTH_MAX).optional(),
    correlationData: z
      .string()
      .max(2 * STRING_LENGTH_MAX)
      .optional()
      .meta({ description: 'In base64.' }),
    expirySeconds: z.int().min(0).max(0xffff_ffff).optional(),
    payloadFormat: z.enum(['bytes', 'utf8']).optional().meta({ description: 'Payload format indicator.' }),
  })
  .meta({
    id: 'NewMqttMessage',
    description: 'A message to publish.',
    examples: [{ topic: 'plant/7/temp', payload: '21.5', qos: 1, retain: true }],
  });

const publishedSchema = z
  .strictObject({
    topic: z.string().meta({ description: 'The Kafka topic.' }),
    partition: count,
    offset: count,
  })
  .meta({
    id: 'PublishedMessage',
    description: 'The position of the stored message.',
    examples: [{ topic: 'plant', partition: 0, offset: 701 }],
  });
export type Published = z.output<typeof publishedSchema>;

const REJECTION_CODES: Readonly<Record<MessageNotPublished['refused'], ErrorCode>> = {
  invalid: 'invalid_request',
  forbidden: 'forbidden',
  limit: 'limit_reached',
  unavailable: 'not_ready',
  'too-large': 'payload_too_large',
  schema: 'schema_mismatch',
  storage: 'storage',
};

function mayPublishSomewhere({ access, rules, users }: Hub, principal: Principal): boolean {
  const allowsPublishing = ({ user, kind, effect, operations }: AccessRule): boolean =>
    kind === 'mqtt' &&
    effect === 'allow' &&
    (user === '*' ||
      (user === ALL_DEVICES ? users.devices.added.has(principal.name) : namesPrincipal(user, principal))) &&
    (operations.includes('write') || operations.includes('all'));
  return access.allowsAny(principal, 'write', 'topic') || rules.list().some(allowsPublishing);
}

/** The topic is in the body, so only a caller who may publish nowhere can be refused before the upload. */
export function admitUpload(
  hub: Hub,
  { principal, headers }: Pick<FastifyRequest, 'principal' | 'headers'>,
): void {
  const isSmall = Number(headers['content-length']) <= UNCHECKED_BODY_BYTES_MAX;
  if (!isSmall && !mayPublishSomewhere(hub, principal))
    throw auditDenial(hub.access, principal, 'write', 'mqtt', '#');
}

/** @throws AdminError `not_found`, but only to a caller who may publish the message */
async function requireKafkaTopic(
  target: AdminTarget,
  principal: Principal,
  mqttTopic: string,
): Promise<void> {
  const { topics, access, cluster } = target.hub;
  const mapping = requireMessaging(target).mappings.ofTopic(mqttTopic, '', principal.name);
  const name = typeof mapping === 'string' ? undefined : mapping.topic;
  if (name === undefined || topics.get(name) !== undefined) return;
  await cluster.sync();
  if (access.allowsMqtt(principal, 'write', mqttTopic, name)) requireTopic(topics, name);
}

/**
 * Decodes the payload and removes its text from the body. A large string that survives one scavenge moves to the old
 * generation, which only a full collection frees.
 */
export function takePayload(body: { payload: string; payloadEncoding?: TextEncoding | undefined }): Buffer {
  const payload = textToBytes(body.payload, body.payloadEncoding ?? 'utf8', 'payload');
  body.payload = '';
  return payload;
}

export function publishError(refusal: MessageNotPublished): AdminError {
  if (refusal.refused === 'schema') return mismatchError('payload', refusal);
  return new AdminError(REJECTION_CODES[refusal.refused], refusal.message);
}

export function mqttPublishRoutes(server: HttpServer, target: AdminTarget): void {
  server.post('/api/v1/mqtt/publish', {
    config: {
      role: 'user',
      errorCodes: ['not_found', 'limit_reached', 'schema_mismatch', 'quota_exceeded', 'storage', 'not_ready'],
    },
    bodyLimit: MESSAGE_BODY_BYTES_MAX,
    onRequest: async (request) => admitUpload(target.hub, request),
    schema: {
      operationId: 'publishMqttMessage',
      summary: 'Publish an MQTT message. Responds when it is stored.',
      tags: ['mqtt'],
      querystring: createTopicQuery,
      body: bodySchema,
      response: { 200: publishedSchema, ...errorResponses },
    },
    handler: async (request) => {
      const { publisher } = requireMessaging(target);
      const { body } = request;
      const { topic, payloadFormat, correlationData } = body;
      if (request.query.createTopic === false) await requireKafkaTopic(target, request.principal, topic);
      const { quotas } = target.hub;
      // A chunked request has no Content-Length, so the parsed body is measured.
      if (quotas.active) chargeWrite(quotas, request.principal, Buffer.byteLength(JSON.stringify(body)), 1);
      const payload = takePayload(body);
      const result = await publisher.publish(request.principal, {
        topic,
        payload,
        qos: body.qos ?? 0,
        retain: body.retain ?? false,
        userProperties: (body.userProperties ?? []).map(({ name, value }) => [name, value] as const),
        contentType: body.contentType,
        responseTopic: body.responseTopic,
        correlationData:
          correlationData === undefined
            ? undefined
            : textToBytes(correlationData, 'base64', 'correlationData'),
        expirySeconds: body.expirySeconds,
        isText: payloadFormat === undefined ? undefined : payloadFormat === 'utf8',
      });
      if (result.refused !== undefined) throw publishError(result);
      quotas.noteWrite(request.principal, '', topic.length + payload.length);
      freeIfLarge(payload);
      const { topic: kafkaTopic, partition, offset } = result;
      return { topic: kafkaTopic, partition, offset };
    },
  });
}
