import type { Consumer } from '../api/types.ts';
import { formatCount } from '../format/numbers.ts';

/** Marks the lag as a lower bound if some partitions have records but no commit. */
export function formatLag(
  { lag, uncommittedRecords }: Pick<Consumer, 'lag' | 'uncommittedRecords'>,
  format: (count: number) => string = formatCount,
): string {
  return uncommittedRecords ? `≥ ${format(lag)}` : format(lag);
}
