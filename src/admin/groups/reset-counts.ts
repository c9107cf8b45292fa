// Counts the records that a reset would make its reader skip or receive again.

import * as z from 'zod';
import type { Hub, Partition, Span, SpanCount } from '../../../protocols/port/index.ts';
import { lagFrom } from '../../../protocols/records/lag.ts';
import { count } from '../http/schemas.ts';
import { mayOvercount } from '../topics/record-counts.ts';

export const countRequest = z.boolean().optional().meta({
  description: 'With true, the result counts the records that each partition skips or repeats.',
});

export const countFields = {
  records: count.optional().meta({
    description: 'With `count`: the records between `before` and `after` that the reader would receive.',
  }),
  isEstimate: z.boolean().optional().meta({ description: 'Whether `records` is only an upper bound.' }),
};

export function spanOf(partition: Partition, before: number, after: number): Span {
  return { partition, offset: Math.min(before, after), endOffset: Math.max(before, after) };
}

/** For a consumer group, which reads every record. */
export async function countSpan(hub: Hub, { partition, offset, endOffset }: Span): Promise<SpanCount> {
  const records = lagFrom(partition, offset, endOffset);
  return { records, isEstimate: records > 0 && (await mayOvercount(hub, [partition])) };
}
