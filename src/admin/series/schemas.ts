// The parameters and the response of GET /api/v1/series.
import * as z from 'zod';
import { FIELD_LENGTH_MAX, NAMED_FIELDS_MAX } from '../../series/fields.ts';
import { PARTIAL_REASONS } from '../../series/result.ts';
import { count, integerQuery, milliseconds, topicParam } from '../http/schemas.ts';
import { heldBackSchema } from '../records/held.ts';

export const FILTERS_MAX = 64;
export const DEFAULT_POINTS = 500;
export const BUCKETS_MAX = 100_000;

function repeatable(item: z.ZodString, countMax: number) {
  return z.preprocess(
    (value) => (typeof value === 'string' ? [value] : value),
    z.array(item, 'is required').max(countMax, `may be given at most ${countMax} times`),
  );
}

export const seriesQuery = z.strictObject({
  filter: repeatable(z.string().max(65_535), FILTERS_MAX).meta({
    description: 'An MQTT topic filter. Repeat it to select more topics.',
  }),
  field: repeatable(z.string().max(FIELD_LENGTH_MAX), NAMED_FIELDS_MAX).optional().meta({
    description:
      'A path such as `climate.celsius`, or `*` for every numeric field. Repeatable. Default: the payload itself.',
  }),
  from: z
    .string()
    .max(64)
    .default('-1h')
    .meta({ description: 'The start of the range: a time, or `earliest`.' }),
  to: z.string().max(64).default('now').meta({ description: 'The end of the range, which it excludes.' }),
  step: z.string().max(64).optional().meta({
    description: 'The width of a bucket, such as `5m`, or milliseconds. Default: chosen from `points`.',
  }),
  points: integerQuery(
    1,
    BUCKETS_MAX,
    `Without \`step\`: about how many buckets to use at most. Default: ${DEFAULT_POINTS}.`,
  ),
  timeZone: z.string().max(64).optional().meta({
    description:
      'The IANA time zone, such as `Europe/Berlin`, of the buckets, and of `from` and `to` if they name none. Default: UTC.',
  }),
  previous: z.enum(['true', 'false']).optional().meta({
    description:
      'Adds the last reading before the range to each series, and the series that have no other. Only for JSON.',
  }),
  kafkaTopic: topicParam.optional().meta({
    description: 'The Kafka topic to search. Default: those to which the filters map.',
  }),
  rangeOnly: z.enum(['true', 'false']).optional().meta({
    description:
      'Resolves the range and the step, but reads no series. For a client that requests a long range in parts.',
  }),
  format: z.enum(['json', 'csv']).default('json'),
});

const pointSchema = z.strictObject({
  timeMs: milliseconds.meta({ description: 'The start of the bucket.' }),
  count,
  min: z.number(),
  max: z.number(),
  avg: z.number(),
  first: z.number(),
  last: z.number(),
});

export const seriesResponse = z
  .strictObject({
    series: z.array(
      z.strictObject({
        topic: z.string(),
        field: z.string().nullable().meta({ description: 'Null for the payload itself.' }),
        notNumbers: count,
        previous: z
          .strictObject({ timeMs: milliseconds, value: z.number() })
          .optional()
          .meta({ description: 'With `previous=true`: the last reading before the range.' }),
        points: z.array(pointSchema),
      }),
    ),
    fromMs: milliseconds,
    toMs: milliseconds,
    stepMs: count,
    notNumbers: count.meta({
      description:
        'The values that were missing or were not numbers, including those of topics without a series.',
    }),
    previousFromMs: milliseconds.optional().meta({
      description:
        'Present if a limit ended the search for previous readings. It is complete from this time on.',
    }),
    retention: z
      .strictObject({
        startMs: milliseconds.meta({ description: 'Earlier readings are no longer kept.' }),
        suggestedDays: count.optional().meta({
          description: 'Present if `retention.ms` is too short for the range: the days that would cover it.',
        }),
        kafkaTopic: z.string().optional().meta({ description: 'Present if the caller may describe it.' }),
      })
      .optional()
      .meta({ description: 'Present if the range starts before the retained records of a Kafka topic.' }),
    isHeldBack: heldBackSchema,
    isPartial: z.boolean(),
    partialReason: z.enum(PARTIAL_REASONS).optional(),
    partialMessage: z.string().optional(),
  })
  .meta({ id: 'Series', description: 'The non-empty buckets of each MQTT topic and field.' });

export type SeriesQuery = z.output<typeof seriesQuery>;
export type SeriesResponse = z.output<typeof seriesResponse>;
export type SeriesPoint = z.output<typeof pointSchema>;
