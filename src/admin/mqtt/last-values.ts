// The route that lists the newest message of each MQTT topic.
import type { FastifyRequest } from 'fastify';
import * as z from 'zod';
import { resourceOwner } from '../../../protocols/access/owners.ts';
import type {
  EncodedRecord,
  LastValue,
  MessagingDirectory,
  RecordCursor,
  RetainedLastValue,
  ValueDecoder,
} from '../../../protocols/port/index.ts';
import { parseDuration } from '../../../storage/base/time-spec.ts';
import {
  copyEncodedRecord,
  encodedValue,
  looksEncoded,
  mayBeEncoded,
} from '../../features/schemas/decoding/encoded-record.ts';
import { decodedSchema } from '../decoding/decoding.ts';
import { bytesToText, type TextEncoding, textEncoding } from '../http/byte-text.ts';
import { AdminError } from '../http/errors.ts';
import type { HttpServer } from '../http/http-server.ts';
import { nameQuery, nextCursor, pageQuery } from '../http/paging.ts';
import { admitRead } from '../http/read-quota.ts';
import { ConcurrencyLimit, type RequestLimits } from '../http/request-limits.ts';
import { memoryOf } from '../http/request-memory.ts';
import { count, errorResponses, milliseconds } from '../http/schemas.ts';
import type { AdminTarget } from '../http/target.ts';
import { heldBackFor, heldBackSchema } from '../records/held.ts';
import { RequestReader } from '../records/reader.ts';
import { requireMessaging } from './mqtt-admin.ts';

/** A page ends with the message that brings its topics and payloads to this size. */
const PAGE_BYTES_MAX = 4 * 1024 * 1024;
const REQUESTS_MAX = 32;

export const partialReasonSchema = z.enum(['indexing', 'unavailable', 'memory-limit']).nullable().meta({
  description:
    'Why last values may be missing or outdated. `indexing`: older records are still being read. `unavailable`: a partition cannot be read. `memory-limit`: the index had no room for some topics.',
});

const itemSchema = z
  .strictObject({
    topic: z.string().meta({ description: 'The MQTT topic.' }),
    timestampMs: milliseconds,
    arrivalMs: milliseconds.meta({
      description: 'When the message arrived, whatever its timestamp. Its age counts from here.',
    }),
    value: z.string(),
    valueEncoding: textEncoding,
    decodedValue: decodedSchema.optional(),
    bytes: count.meta({ description: 'Payload size.' }),
    qos: z.int().min(0).max(2),
    retain: z.boolean().meta({ description: 'Whether the message was published with the retain flag.' }),
    expired: z.boolean().meta({ description: 'Whether its Message Expiry Interval has passed.' }),
    kafkaTopic: z.string(),
    partition: count,
    offset: count,
  })
  .meta({ id: 'MqttLastValue', description: 'The newest committed message of an MQTT topic.' });

const pageSchema = z
  .strictObject({
    items: z.array(itemSchema),
    next: z.string().nullable().meta({ description: 'Cursor of the next page; null on the last one.' }),
    isPartial: z.boolean(),
    partialReason: partialReasonSchema,
    isHeldBack: heldBackSchema,
  })
  .meta({ id: 'MqttLastValuePage', description: 'A page of last values, by topic.' });

export type LastValueItem = z.output<typeof itemSchema>;
export type LastValuePage = z.output<typeof pageSchema>;

type Message = RetainedLastValue & Pick<LastValueItem, 'retain' | 'arrivalMs'>;

export function lastValuesRoute(server: HttpServer, target: AdminTarget, limits: RequestLimits): void {
  const requests = new ConcurrencyLimit(target.hub, 'last value requests', REQUESTS_MAX);
  server.get('/api/v1/mqtt/last-values', {
    config: { role: 'user', errorCodes: ['not_found', 'quota_exceeded', 'too_many_requests'] },
    schema: {
      operationId: 'listMqttLastValues',
      summary: 'List the newest message of each MQTT topic. A size limit can end a page before `limit`.',
      tags: ['mqtt'],
      querystring: z.strictObject({
        ...pageQuery.shape,
        filter: z
          .string()
          .min(1)
          .max(65_535)
          .optional()
          .meta({ description: 'An MQTT topic filter. Default: #.' }),
        olderThan: z
          .string()
          .max(64)
          .optional()
          .meta({ description: 'Only topics that have been silent for this long, such as `10m`.' }),
        newerThan: z
          .string()
          .max(64)
          .optional()
          .meta({ description: 'Only topics with a message within this time.' }),
        decode: z
          .enum(['text'])
          .optional()
          .meta({ description: 'Adds `decodedValue` for registered schemas and Sparkplug B.' }),
        valueEncoding: textEncoding
          .optional()
          .meta({ description: 'Default: utf8, with base64 for invalid UTF-8.' }),
      }),
      response: { 200: pageSchema, ...errorResponses },
    },
    handler: async (request, reply) => {
      const { principal } = request;
      const { filter = '#', valueEncoding, decode, olderThan, newerThan, ...paging } = request.query;
      const ages = { ageMsMin: parseAge('olderThan', olderThan), ageMsMax: parseAge('newerThan', newerThan) };
      const messaging = requireMessaging(target);
      const { lastValues } = messaging;
      checkRequest(messaging, filter);
      const { limit, ...names } = nameQuery(paging);
      const quota = admitRead(target.hub, principal);
      const release = requests.acquire(principal);
      try {
        const gap = await lastValues.refresh(filter);
        const isCancelled = () => reply.raw.destroyed;
        const found = await lastValues.find({
          ...names,
          ...ages,
          filter,
          principal,
          limit: limit + 1,
          isCancelled,
        });
        let page = withinPageSize(found.slice(0, limit));
        const reader = new RequestReader(target.hub, limits, request, reply.raw);
        const items = new Map<LastValue, LastValueItem>();
        const records = new Map<LastValue, EncodedRecord>();
        let bytes = 0;
        const add = (value: LastValue, message: Omit<Message, 'arrivalMs'>) => {
          items.set(
            value,
            toItem(value, { ...message, arrivalMs: lastValues.arrivalMs(value) }, valueEncoding),
          );
          bytes += sizeOf(value);
          memoryOf(request).hold('response', bytes);
        };
        const visit = (value: LastValue, record: RecordCursor) => {
          const { topic, partition } = value.partition;
          const { qos, retain, expired } = messaging.records.messageOf(record, topic, partition);
          add(value, {
            qos,
            retain,
            expired,
            payload: record.bytes.subarray(record.valueStart, record.valueEnd),
          });
          if (decode && mayBeEncoded(record, value.topic))
            records.set(value, copyEncodedRecord(record, value.topic));
        };
        const visitRetained = (value: LastValue, message: RetainedLastValue) => {
          const { payload } = message;
          add(value, { ...message, retain: true });
          if (
            decode &&
            looksEncoded({ bytes: payload, valueStart: 0, valueEnd: payload.length }, value.topic)
          )
            records.set(value, encodedValue({ ...value, value: payload, header: undefined }));
        };
        const isRead = await lastValues.read(
          page,
          visit,
          (partition, options) => reader.readToBuffer(partition, options),
          visitRetained,
        );
        const decodeValue = valueDecoder(target, request);
        for (const [index, value] of page.entries()) {
          const record = records.get(value);
          const decodedValue = record && (await decodeValue(value, record));
          if (decodedValue === undefined) continue;
          items.get(value)!.decodedValue = decodedValue;
          bytes += decodedValue.text?.length ?? 0;
          memoryOf(request).hold('response', bytes);
          if (bytes < 2 * PAGE_BYTES_MAX && !isCancelled()) continue;
          page = page.slice(0, index + 1);
          break;
        }
        quota.charge(bytes);
        const partialReason = isRead ? (gap ?? null) : 'unavailable';
        return {
          items: page.flatMap((value) => items.get(value) ?? []),
          next: nextCursor({ names: page.map(({ topic }) => topic), hasMore: found.length > page.length }),
          isPartial: partialReason !== null,
          partialReason,
          isHeldBack: heldBackFor(target.hub, principal, [filter]),
        };
      } finally {
        release();
      }
    },
  });
}

/** Keeps one decoder at a time, because consecutive MQTT topics usually share their Kafka topic. */
function valueDecoder({ hub }: AdminTarget, request: Pick<FastifyRequest, 'raw' | 'principal'>) {
  const { principal } = request;
  const owner = resourceOwner(hub.access, principal);
  const onHeld = (bytes: number) => memoryOf(request).hold('decoding', bytes);
  let current: { readonly topic: string; readonly decoder: ValueDecoder } | undefined;
  return async (value: LastValue, record: EncodedRecord): Promise<LastValueItem['decodedValue']> => {
    const { topic, partition } = value.partition;
    if (current?.topic !== topic)
      current = {
        topic,
        decoder: await hub.schemas.openDecoder({ topic, principal, owner, isExact: false, onHeld }),
      };
    const result = await current.decoder.toJson(record, partition, 'value');
    if (result === undefined) return undefined;
    const { format, schemaId } = result;
    return result.refused === undefined
      ? { format, schemaId, text: result.output, warning: result.warning }
      : { format, schemaId, error: result.reason };
  };
}

function checkRequest({ lastValues, retained }: MessagingDirectory, filter: string): void {
  if (!lastValues.isEnabled)
    throw new AdminError('not_found', 'last values are switched off', {
      hint: 'remove last_values = false from [mqtt], and run `polylog reload`',
    });
  const problem = filter.startsWith('$last/')
    ? 'the prefix $last/ is only for subscriptions; omit it'
    : retained.illegalFilter(filter);
  if (problem !== undefined)
    throw new AdminError('invalid_request', `filter: ${problem}`, { field: 'filter' });
}

function parseAge(field: string, text: string | undefined): number | undefined {
  const ageMs = text === undefined ? undefined : parseDuration(text);
  if (text === undefined || ageMs !== undefined) return ageMs;
  throw new AdminError('invalid_request', `${field}: ${JSON.stringify(text)} is not a duration`, {
    field,
    hint: 'write a unit, such as 90s, 10m or 2d',
  });
}

function sizeOf({ topic, valueBytes }: LastValue): number {
  return topic.length + valueBytes;
}

function withinPageSize(values: readonly LastValue[]): readonly LastValue[] {
  let bytes = 0;
  const last = values.findIndex((value) => {
    bytes += sizeOf(value);
    return bytes >= PAGE_BYTES_MAX;
  });
  return last < 0 ? values : values.slice(0, last + 1);
}

function toItem(
  { topic, partition, offset, timestampMs }: LastValue,
  { payload, qos, retain, expired, arrivalMs }: Message,
  preferredEncoding: TextEncoding | undefined,
): LastValueItem {
  const { text, encoding } = bytesToText(payload, preferredEncoding);
  return {
    topic,
    timestampMs,
    arrivalMs,
    value: text,
    valueEncoding: encoding,
    bytes: payload.length,
    qos,
    retain,
    expired,
    kafkaTopic: partition.topic,
    partition: partition.partition,
    offset,
  };
}
