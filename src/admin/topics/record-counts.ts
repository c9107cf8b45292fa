// Counts of records come from offsets. Transactions, compaction and erasures leave offsets without a record.
import * as z from 'zod';
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import type { LeaderReports } from './leader-reports.ts';

export const recordsBoundSchema = z.enum(['exact', 'at-most']).meta({
  description: '`at-most` if transactions, compaction or an erasure may have left offsets without a record.',
});

/** Whether a count of offsets in these partitions may exceed the number of their records. It scans no log. */
export async function mayOvercount(
  { erasures }: Hub,
  partitions: readonly Partition[],
  reports?: LeaderReports,
): Promise<boolean> {
  for (const partition of partitions) {
    if (partition.highWatermark <= partition.logStartOffset) continue;
    if (erasures.versionOf(partition.topicId) !== undefined) return true;
    if (reports?.reportOf(partition)?.mayBeSparse ?? (await partition.mayBeSparse())) return true;
  }
  return false;
}
