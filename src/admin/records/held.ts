// An open transaction hides the later records of its partitions from readers of committed records.
import type { Partition, Visibility } from '../../../protocols/port/index.ts';

export function isHeld(partition: Partition, upTo: Visibility): boolean {
  return upTo === 'lastStable' && partition.lastStableOffset < partition.highWatermark;
}
