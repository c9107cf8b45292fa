// The responses of the queue routes.
import * as z from 'zod';
import { pageSchema } from '../http/paging.ts';
import { count, milliseconds } from '../http/schemas.ts';

const progress = {
  backlog: count.meta({
    description:
      'Unfinished records, including those in flight. Offsets that have not been examined count as records.',
  }),
  inFlight: count.meta({ description: 'Records that members hold.' }),
  oldestTimestampMs: milliseconds
    .nullable()
    .meta({ description: 'Timestamp of the oldest unfinished record.' }),
};

const summary = z
  .strictObject({
    name: z.string(),
    filter: z.string().nullable().meta({ description: 'The topic filter of its MQTT members.' }),
    ...progress,
    waiting: count.meta({
      description: 'Failed records that wait for their next attempt. They are part of the backlog.',
    }),
    givenUp: count.meta({
      description: 'Records that were given up without a dead-letter topic, and can be sent back.',
    }),
    lost: count.meta({
      description:
        'Unfinished or given-up records that were lost to retention or a limit, until they are dismissed. Offsets that were not examined count as records.',
    }),
    deadLetters: count.meta({
      description:
        'Dead letters that were neither sent back nor dismissed. Successive requests count a long backlog in steps.',
    }),
    kafkaMembers: count,
    mqttMembers: count,
    deadLetterTopic: z.string().nullable(),
    counts: z
      .strictObject({
        accepted: count,
        released: count,
        expired: count.meta({ description: 'Locks that expired.' }),
        deadLettered: count,
        discarded: count.meta({ description: 'Given up without a dead-letter topic.' }),
        removed: count.meta({ description: 'Offsets that retention deleted before they were finished.' }),
        forgotten: count.meta({ description: 'Given-up records that were lost to a limit or to retention.' }),
      })
      .meta({ description: 'Since the coordinator loaded the queue.' }),
    countsSinceMs: milliseconds.meta({ description: 'When `counts` started.' }),
    problem: z.string().nullable().meta({ description: 'Why the queue cannot make progress.' }),
    warning: z.string().nullable().meta({ description: 'A likely mistake in the setup of the queue.' }),
  })
  .meta({ id: 'QueueSummary', description: 'A work queue, which Kafka clients know as a share group.' });

export const queuePage = pageSchema(summary, 'QueuePage', 'A page of queues.');

export const queueSchema = z
  .strictObject({
    ...summary.shape,
    members: z.array(
      z.strictObject({
        memberId: z.string(),
        protocol: z.enum(['kafka', 'mqtt']),
        clientId: z.string(),
        host: z.string(),
        inFlight: count,
      }),
    ),
    partitions: z.array(
      z.strictObject({ topic: z.string(), partition: count, startOffset: count, ...progress }),
    ),
    failedRecords: z
      .array(
        z.strictObject({
          topic: z.string(),
          partition: count,
          offset: count,
          attempts: count.meta({ description: 'The attempts that have failed.' }),
          state: z.enum(['waiting', 'in-flight', 'dead-letter-pending', 'dead-lettered']),
        }),
      )
      .optional()
      .meta({
        description:
          'The 20 unfinished records with the most failed attempts, and those of the first 20 dead letters.',
      }),
    deadLetterRange: z
      .strictObject({ topic: z.string(), endOffsets: z.array(count) })
      .optional()
      .meta({ description: 'For each partition, the offset up to which `deadLetters` has counted.' }),
  })
  .meta({ id: 'Queue', description: 'A work queue with its members and partitions.' });

export const givenUpPage = pageSchema(
  z
    .strictObject({
      topic: z.string(),
      partition: count,
      offset: count,
      deliveryCount: count,
      cause: z.enum(['rejected', 'exhausted']),
    })
    .meta({
      id: 'QueueGivenUpRecord',
      description: 'A record that a queue gave up without a dead-letter topic.',
    }),
  'QueueGivenUpPage',
  'A page of given-up records.',
);

export const deadLetterPage = pageSchema(
  z
    .strictObject({ topic: z.string(), partition: count, offset: count, attempts: count })
    .meta({ id: 'QueueDeadLetter', description: 'The record of a dead letter, and its failed attempts.' }),
  'QueueDeadLetterPage',
  'A page of dead-lettered records that can be sent back.',
);

/** The fields that the dismissals of queues and sinks share. */
export const dismissal = {
  records: z
    .array(z.strictObject({ topic: z.string().max(249), partition: count, offset: count }))
    .max(1000)
    .default([])
    .meta({ description: 'Given-up records.' }),
  lost: count.default(0).meta({ description: 'The number of lost records.' }),
};

export const DISMISSAL_BYTES_MAX = 512 * 1024;

export const dismissalSchema = z
  .strictObject({
    ...dismissal,
    deadLetters: z
      .strictObject({ topic: z.string().max(249), endOffsets: z.array(count) })
      .optional()
      .meta({ description: "The queue's `deadLetterRange`. Its dead letters stay in their topic." }),
  })
  .meta({
    id: 'QueueDismissalRequest',
    description: 'The records that a queue is to forget.',
    examples: [{ records: [{ topic: 'jobs', partition: 0, offset: 7 }] }],
  });

export const redriveRequest = z
  .strictObject({
    records: dismissal.records.meta({
      description: 'Given-up records or, without `deadLetters`, also the records of dead letters.',
    }),
    deadLetters: dismissalSchema.shape.deadLetters.meta({ description: "The queue's `deadLetterRange`." }),
  })
  .meta({
    id: 'QueueRedriveRequest',
    description: 'The records to send back.',
    examples: [{ records: [{ topic: 'jobs', partition: 0, offset: 7 }] }],
  });

export const dismissedSchema = z
  .strictObject({ count: count.meta({ description: 'Records that the queue has forgotten.' }) })
  .meta({ id: 'QueueDismissal', description: 'The result of dismissing given-up records.' });

export const settingsSchema = z
  .strictObject({
    settings: z.array(
      z.strictObject({
        name: z.string(),
        value: z.string(),
        defaultValue: z.string(),
        isSet: z.boolean(),
        type: z.enum(['int', 'boolean', 'string']),
        documentation: z.string(),
      }),
    ),
  })
  .meta({ id: 'QueueSettings', description: 'The settings of a queue.' });

export const redrivenSchema = z
  .strictObject({
    count: count.meta({ description: 'Records that are pending again.' }),
    missing: count.meta({ description: 'Records that are no longer in their topic.' }),
    isComplete: z.boolean().meta({ description: 'False if records remain for a later request.' }),
  })
  .meta({ id: 'QueueRedrive', description: 'The result of sending dead letters back.' });

export type QueueItem = z.output<typeof summary>;
export type QueueDetail = z.output<typeof queueSchema>;
export type QueueGivenUp = z.output<typeof givenUpPage>['items'][number];
export type QueueDeadLetter = z.output<typeof deadLetterPage>['items'][number];
export type QueueSettings = z.output<typeof settingsSchema>;
export type Dismissed = z.output<typeof dismissedSchema>;
export type Redriven = z.output<typeof redrivenSchema>;
