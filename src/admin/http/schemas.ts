// Schemas shared by several routes. They validate requests and responses and generate the OpenAPI document.
import * as z from 'zod';
import { errorSchema } from './errors.ts';

/** Offsets and byte counts: JavaScript's safe integers, up to 2^53 − 1. */
export const count = z.int().min(0);

export const milliseconds = z.int().meta({ description: 'Milliseconds since the epoch.' });

export const roleSchema = z.enum(['admin', 'operator', 'viewer']);

export const sourceSchema = z
  .enum(['file', 'runtime'])
  .meta({ description: 'Entries from the configuration file cannot be changed through the API.' });

export const batchSchema = z
  .strictObject({
    baseOffset: count,
    lastOffset: count,
    records: count,
    bytes: count,
    leaderEpoch: z.int(),
  })
  .meta({ id: 'Batch', description: 'A stored record batch.' });

/** A topic name. Names over the legal length pass this schema, so that the hub's error can state the naming rule. */
export const topicParam = z.string().max(1024);

export const partitionParam = z
  .string()
  .regex(/^\d{1,9}$/, 'must be a number')
  .transform(Number)
  .meta({ description: 'Partition number.' });

export const offsetParam = z
  .string()
  .regex(/^\d{1,16}$/, 'must be an offset')
  .transform(Number)
  .pipe(count);

/** An optional integer query parameter. */
export function integerQuery(min: number, max: number, description: string) {
  const message = `must be a number from ${min} to ${max}`;
  return z
    .string()
    .regex(/^\d{1,15}$/, message)
    .transform(Number)
    .pipe(z.int().min(min, message).max(max, message))
    .optional()
    .meta({ description });
}

/** An optional boolean query parameter. */
export function booleanQuery(description: string) {
  return z
    .enum(['true', 'false'])
    .transform((text) => text === 'true')
    .optional()
    .meta({ description });
}

export const partitionsQuery = z
  .string()
  .max(65_536)
  .regex(/^\d{1,9}(?:,\d{1,9})*$/, 'must be a comma-separated list of numbers')
  .optional()
  .meta({ description: 'Comma-separated partition numbers. Default: all.' });

/** The error responses of a route that can partly succeed. */
export function partialErrors<Shape extends z.ZodRawShape>(shape: Shape, id: string, description: string) {
  const body = z
    .strictObject({ ...errorSchema.shape, ...z.strictObject(shape).partial().shape })
    .meta({ id, description });
  return { '4xx': body, '5xx': body };
}

export const errorResponses = { '4xx': errorSchema, '5xx': errorSchema };

/** The size of an MQTT session's queue. */
export const queueFields = {
  queued: count.meta({ description: 'MQTT messages that wait to be sent or acknowledged.' }),
  queuedIsEstimate: z.boolean().meta({ description: 'Whether `queued` is only an upper bound.' }),
};

/** {@link queueFields} for an item that can lack a queue. */
export const optionalQueueFields = z.strictObject(queueFields).partial().shape;

export const createTopicQuery = z.object({
  createTopic: booleanQuery('With false, a missing Kafka topic gives `not_found` instead of being created.'),
});

export const topicIdQuery = z.string().max(64).optional().meta({
  description: 'Gives `precondition_failed` if the topic was created again, with another ID.',
});
