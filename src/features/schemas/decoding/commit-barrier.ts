// Partitions commit independently, so a record can become visible before one that was appended earlier to another
// partition. The barrier waits for such records, in one topic.

import type { Hub, Partition } from '../../../../protocols/port/index.ts';
import { nextAdvance } from '../../../../protocols/records/advances.ts';
import { withDeadline } from '../../../../storage/base/timeout.ts';
import type { LogPosition } from './birth-index.ts';

const WAIT_MS_MAX = 1000;

export class CommitBarrier {
  readonly #hub: Pick<Hub, 'clock' | 'cluster'>;
  /** By partition. The records below these offsets were appended before every wait in `#awaited` began. */
  #ends: number[] = [];
  readonly #awaited = new Set<Partition>();

  constructor(hub: Pick<Hub, 'clock' | 'cluster'>) {
    this.#hub = hub;
  }

  /**
   * Waits until `other` has committed what it had when `record` was appended, or gives up. Calls must not overlap.
   * @returns false if an earlier call has already done so
   */
  async wait(partitions: readonly Partition[], other: Partition, record: LogPosition): Promise<boolean> {
    if (record.offset >= (this.#ends[record.partition] ?? 0)) {
      this.#ends = partitions.map(({ highWatermark }) => highWatermark);
      this.#awaited.clear();
    }
    if (this.#awaited.has(other)) return false;
    this.#awaited.add(other);
    const { clock, cluster } = this.#hub;
    const end = other.logEndOffset;
    const isFlushed = () => other.highWatermark >= end;
    if (cluster.multiNode !== undefined)
      await withDeadline(clock, WAIT_MS_MAX, cluster.multiNode.dataPlane.commitTail(other));
    else if (!isFlushed()) await nextAdvance(clock, other, WAIT_MS_MAX, { until: isFlushed });
    return true;
  }
}
