import type { ConsumerItem } from '../../admin/monitoring/consumer-routes.ts';
import { formatCount, formatQueued } from '../format/numbers.ts';

/** Marks the lag as a lower bound if some partitions have records but no commit. For MQTT, shows the queued messages. */
export function formatLag(
  {
    lag,
    uncommittedRecords,
    ...queue
  }: Pick<ConsumerItem, 'lag' | 'uncommittedRecords' | 'queued' | 'queuedIsEstimate'>,
  format: (count: number) => string = formatCount,
): string {
  if (queue.queued !== undefined) return formatQueued(queue);
  return uncommittedRecords ? `≥ ${format(lag)}` : format(lag);
}
