// The `[delayed]` section: its schema and resolved form.
import * as z from 'zod';
import type { DelayLimits } from '../../protocols/port/index.ts';
import { DAY_MS, duration, MIB, size } from './value-kinds.ts';

export const delayedSchema = z
  .strictObject({
    delay_max: duration(1000, 3650 * DAY_MS)
      .prefault('366d')
      .meta({ description: 'Longest delay of a [delayed message](../guides/delayed.md).' }),
    user_size_max: size(0, 1024 * 1024 * MIB)
      .prefault('1GiB')
      .meta({
        description:
          "Maximum stored size of one user's pending messages. Without logins, all clients count as one user.",
      }),
    count_max: z.int().min(0).max(100_000_000).prefault(2_000_000).meta({
      description: 'Maximum pending messages of all users. Each takes about 60 bytes of memory.',
    }),
  })
  .prefault({});

export function resolveDelayed(delayed: z.output<typeof delayedSchema>): DelayLimits {
  return { delayMaxMs: delayed.delay_max, userBytesMax: delayed.user_size_max, countMax: delayed.count_max };
}
