// Run-time schemas for the argument types in types.ts.
import * as z from 'zod';
import type { ConsumeOptions } from './types.ts';

const nonNegative = z.int().min(0);
const signal = z.instanceof(AbortSignal).optional();
const position = z.enum(['earliest', 'latest']);

export const nameSchema = z.string().min(1);

export const bytesSchema = z
  .union(
    [z.string(), z.instanceof(Uint8Array)],
    'expected a string or a Uint8Array; use JSON.stringify for other values',
  )
  .transform(
    (value): Buffer =>
      typeof value === 'string'
        ? Buffer.from(value)
        : Buffer.from(value.buffer, value.byteOffset, value.length),
  );

export const recordsSchema = z.array(
  z.strictObject({
    key: bytesSchema.nullable().default(null),
    value: bytesSchema.nullable(),
    headers: z
      .union(
        [
          z.array(z.tuple([z.string(), bytesSchema.nullable()])),
          z.record(z.string(), bytesSchema.nullable()),
        ],
        'expected an object or [name, value] pairs, with string, Uint8Array or null values',
      )
      .default([]),
    partition: nonNegative.optional(),
    timestampMs: z.int().min(-1).optional(),
    // Accepted so that a consumed record can be produced again.
    topic: z.unknown().optional(),
    offset: z.unknown().optional(),
    mqttTopic: z.unknown().optional(),
  }),
);

export const consumeOptionsSchema = z.strictObject({
  from: z
    .union(
      [position, nonNegative, z.date(), z.record(z.string().regex(/^\d+$/), nonNegative)],
      'expected "earliest", "latest", an offset, a Date, or offsets by partition',
    )
    .optional(),
  partition: nonNegative.optional(),
  follow: z.boolean().optional(),
  signal,
  onSkip: z
    .custom<ConsumeOptions['onSkip']>((value) => typeof value === 'function', 'expected a function')
    .optional(),
});

export const publishOptionsSchema = z.strictObject({
  qos: z.literal([0, 1, 2]).default(1),
  retain: z.boolean().default(false),
  userProperties: z.record(z.string(), z.union([z.string(), z.array(z.string())])).default({}),
  contentType: z.string().optional(),
  responseTopic: z.string().optional(),
  correlationData: bytesSchema.optional(),
  expirySeconds: z.uint32().optional(),
});

export const subscribeOptionsSchema = z.strictObject({
  from: z.union([position, z.date()], 'expected "earliest", "latest" or a Date').optional(),
  signal,
});
