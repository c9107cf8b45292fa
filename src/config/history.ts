// `[history]` and `[[readings]]`: their schemas and resolved form.
import * as z from 'zod';
import { isTopicFilter } from '../../protocols/mapping/topic-filter.ts';
import { parseField } from '../../protocols/records/field-path.ts';
import { isTimeZoneName } from '../../storage/base/time-zone.ts';
import { DAY_MS, duration, MIB, size } from './value-kinds.ts';

const path = (description: string) =>
  z
    .string()
    .max(256)
    .refine(
      (text) => parseField(text) !== undefined,
      'must be names separated by dots, such as "data.values"',
    )
    .optional()
    .meta({ description });

export const readingsSchema = z.strictObject({
  match: z
    .string()
    .max(1024)
    .refine((filter) => isTopicFilter(filter), 'must be an MQTT topic filter, such as "gateway/+"')
    .meta({ description: 'MQTT topic filter. The first matching rule applies.' }),
  each: path(
    'The field that holds a list of items, or `""` if the payload is the list. Unset: the payload is one item.',
  ),
  name: path("The field that names an item's sensor. Its value becomes the field of the series."),
  value: path('The field of an item that holds the reading. Unset: all its other fields.'),
  time: path("The field that holds an item's time. Unset: the time of the message."),
  time_zone: z
    .string()
    .max(64)
    .refine(isTimeZoneName, 'must be the name of a time zone, such as "Europe/Berlin"')
    .optional()
    .meta({ description: 'Zone of the times that name none, such as "America/Chicago". Unset: UTC.' }),
  lateness: duration(0, 3650 * DAY_MS)
    .prefault('7d')
    .meta({
      description:
        'How much older than its message a reading may be. A query reads this far beyond its range.',
    }),
});

export const historySchema = z
  .strictObject({
    cache_size: size(0, 1024 * 1024 * MIB)
      .prefault('4GiB')
      .meta({
        description: 'Disk space for the cache that speeds up queries for a few devices. 0: no cache.',
        restart: true,
      }),
  })
  .prefault({});

export interface ReadingsRule
  extends Readonly<Omit<z.output<typeof readingsSchema>, 'lateness' | 'time_zone'>> {
  readonly timeZone?: string | undefined;
  readonly latenessMs: number;
}

export interface HistoryConfig {
  readonly cacheBytesMax: number;
  readonly rules: readonly ReadingsRule[];
}

export function resolveHistory(
  history: z.output<typeof historySchema>,
  readings: readonly z.output<typeof readingsSchema>[],
): HistoryConfig {
  return {
    cacheBytesMax: history.cache_size,
    rules: readings.map(({ lateness, time_zone, ...rule }) => ({
      ...rule,
      timeZone: time_zone,
      latenessMs: lateness,
    })),
  };
}
