// The per-partition position and lag reported for both consumer groups and MQTT sessions.
import * as z from 'zod';
import { count, milliseconds } from './schemas.ts';

export const consumedPartitionSchema = z
  .strictObject({
    topic: z.string(),
    partition: count,
    committed: count.nullable().meta({ description: 'Next offset to read; null if none is committed.' }),
    logEnd: count.nullable().meta({ description: 'High watermark; null if the topic was deleted.' }),
    lag: count.nullable().meta({ description: '`logEnd` minus `committed`; null if either is null.' }),
    metadata: z.string().nullable(),
    leaderEpoch: z.int().nullable(),
    committedAtMs: milliseconds.nullable(),
    memberId: z.string().nullable().meta({ description: 'The member that owns the partition.' }),
    clientId: z.string().nullable(),
    host: z.string().nullable(),
  })
  .meta({
    id: 'ConsumedPartition',
    description: "A consumer's position in a partition.",
    examples: [
      {
        topic: 'telemetry',
        partition: 0,
        committed: 700,
        logEnd: 950,
        lag: 250,
        metadata: null,
        leaderEpoch: 1,
        committedAtMs: 1764000000123,
        memberId: null,
        clientId: null,
        host: null,
      },
    ],
  });

export type ConsumedPartition = z.output<typeof consumedPartitionSchema>;
