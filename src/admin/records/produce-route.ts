// The route that produces records. It takes the raw body so that JSON values keep their original text.

import * as z from 'zod';
import { ownerOf, resourceOwner } from '../../../protocols/access/owners.ts';
import type { Principal, TopicView } from '../../../protocols/port/index.ts';
import { freeIfLarge } from '../../../storage/base/free-buffer.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError, ERROR_STATUS } from '../http/errors.ts';
import { type HttpServer, sendStream } from '../http/http-server.ts';
import { memoryOf } from '../http/request-memory.ts';
import { count, createTopicQuery, partialErrors, topicParam } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { chargeWrite } from '../http/write-quota.ts';
import { requireTopic, topicError } from '../topics/errors.ts';
import { acceptRecords, appendRecords, type RecordOutcome, requireOpenTopic } from './append.ts';
import { parseRecordBody, parsingBytes, recordInputSchema } from './input.ts';

const BODY_BYTES_MAX = 16 * 1024 * 1024;
/** Each step on a larger body takes a millisecond or more, and gets its own turn of the event loop. */
const LARGE_BODY_BYTES = 1024 * 1024;
const JSON_TYPE = 'application/json; charset=utf-8';
const NDJSON = 'application/x-ndjson';

const outcomeSchema = z.strictObject({
  partition: count,
  offset: count.optional().meta({ description: 'Absent if the append failed.' }),
  error: z.strictObject({ code: z.string(), message: z.string() }).optional(),
});
const appendedSchema = z
  .strictObject({
    records: z.array(outcomeSchema).meta({ description: 'In request order.' }),
  })
  .meta({
    id: 'AppendedRecords',
    description: 'The position of each record.',
    examples: [{ records: [{ partition: 0, offset: 701 }] }],
  });
export type Appended = z.output<typeof appendedSchema>;

const appendErrors = partialErrors(
  appendedSchema.shape,
  'AppendError',
  'An append error. After a partial failure, `records` has the result of each record.',
);

export function produceRoutes(server: HttpServer, { hub }: AdminTarget): void {
  server.post('/api/v1/topics/:topic/records', {
    config: {
      role: 'user',
      rawBody: true,
      errorCodes: [
        'internal_topic',
        'not_found',
        'conflict',
        'limit_reached',
        'schema_mismatch',
        'too_many_requests',
        'quota_exceeded',
        'storage',
        'not_ready',
        'disk_full',
      ],
    },
    bodyLimit: BODY_BYTES_MAX,
    // Checked before the upload too, so that the body of a user without access is never read.
    onRequest: async (request) =>
      requireAccess(hub.access, request.principal, 'write', 'topic', request.params.topic),
    schema: {
      operationId: 'appendRecords',
      summary:
        'Append one record (JSON) or many (NDJSON). Responds when they are stored. An invalid body appends nothing.',
      tags: ['records'],
      consumes: ['application/json', NDJSON],
      params: z.strictObject({ topic: topicParam }),
      querystring: createTopicQuery,
      body: recordInputSchema,
      response: { 200: appendedSchema, ...appendErrors },
    },
    handler: (request, reply) =>
      memoryOf(request).during(async () => {
        const { params, principal, headers } = request;
        const topic = await writableTopic(params.topic, principal, request.query.createTopic);
        // With `rawBody`, the body is a Buffer regardless of the schema.
        const body = (request.body as unknown as Buffer | undefined) ?? Buffer.alloc(0);
        const isNdjson = headers['content-type']?.split(';', 1)[0]?.trim().toLowerCase() === NDJSON;
        const owner = resourceOwner(hub.access, principal);
        const reserved = hub.memory.work.reserve(owner, parsingBytes(body));
        const lease = await reserved;
        try {
          // Otherwise a queue of invalid bodies is parsed in one turn, since each failure admits the next. A large body
          // has also just been copied into one buffer.
          if (reserved instanceof Promise || body.length > LARGE_BODY_BYTES)
            await nextSlice('produce', owner);
          const records = await parseRecordBody(body, isNdjson, owner);
          const bodyBytes = body.length;
          freeIfLarge(body);
          if (bodyBytes > LARGE_BODY_BYTES) await nextSlice('produce', owner);
          const accepted = acceptRecords(hub, topic, records, principal);
          chargeWrite(hub.quotas, principal, bodyBytes, records.length);
          const outcomes = await appendRecords(hub, accepted);
          for (const { value } of records) if (value !== null) freeIfLarge(value);
          const appendedCount = outcomes.filter((outcome) => 'offset' in outcome).length;
          server.counters.recordsAppended += appendedCount;
          if (appendedCount > 0) hub.quotas.noteWrite(principal, '', bodyBytes);
          server.counters.bytesAppended += bodyBytes;
          // The response schema would take 3 µs per record.
          return sendStream(reply, JSON_TYPE, Buffer.from(JSON.stringify(toResponse(outcomes))));
        } finally {
          lease.release();
        }
      }),
  });

  /** Auto-creates the topic if the configuration allows it. */
  async function writableTopic(name: string, principal: Principal, mayCreate = true): Promise<TopicView> {
    requireAccess(hub.access, principal, 'write', 'topic', name);
    if (hub.topics.get(name) === undefined) await hub.cluster.sync();
    const topic = hub.topics.get(name);
    requireOpenTopic(hub, name, topic);
    if (topic !== undefined || !mayCreate) return topic ?? requireTopic(hub.topics, name);
    requireAccess(hub.access, principal, 'create', 'topic', name);
    const created = await hub.topics.ensure(name, principal, ownerOf(hub.access, principal));
    if ('error' in created) throw topicError(created);
    return created;
  }
}

/** @throws AdminError with per-record results if any append failed */
function toResponse(outcomes: readonly RecordOutcome[]): Appended {
  const records = [...outcomes];
  const firstFailure = outcomes.find((outcome) => 'error' in outcome);
  if (firstFailure === undefined || !('error' in firstFailure)) return { records };
  const failureCount = outcomes.filter((outcome) => 'error' in outcome).length;
  const { code, message } = firstFailure.error;
  throw new AdminError(code, `${failureCount} of ${outcomes.length} records were not appended: ${message}`, {
    ...(ERROR_STATUS[code] === 503 ? { hint: 'retry the failed records' } : {}),
    partial: { records },
  });
}
