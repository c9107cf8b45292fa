// Counts each user's retained messages, and checks new ones against the hub's limits and the user's cap.
import { FairShare, shareRefusal } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { stringBytes } from '../../wire/limits/strings.ts';

/** Measured heap of an index entry, its node and its part of the branches above it, without their strings. */
const ENTRY_BYTES = 448;
/** A name is held by its node, and in part by a branch and by a key. */
const NAME_COPIES = 3;

export function indexBytesOf(topic: string): number {
  return ENTRY_BYTES + NAME_COPIES * stringBytes(topic);
}

/** The change in one owner's usage that a message causes. */
export interface RetainedCharge {
  readonly owner: Owner;
  readonly count: number;
  readonly indexBytes: number;
  readonly storedBytes: number;
}

export interface RetainedUsageLimits {
  readonly retainedCountMax: number;
  readonly retainedIndexBytesMax: number;
}

export class RetainedUsage {
  readonly count = new FairShare(Number.POSITIVE_INFINITY);
  readonly indexBytes = new FairShare(Number.POSITIVE_INFINITY);
  readonly storedBytes = new FairShare(Number.POSITIVE_INFINITY);

  add({ owner, count, indexBytes, storedBytes }: RetainedCharge, sign: 1 | -1 = 1): void {
    if (count !== 0) this.count.take(owner, sign * count);
    if (indexBytes !== 0) this.indexBytes.take(owner, sign * indexBytes);
    if (storedBytes !== 0) this.storedBytes.take(owner, sign * storedBytes);
  }

  /**
   * Returns the limit that a new topic would exceed, if any.
   * @param mayUseReserve whether the whole limit is open to the owner
   */
  refusal(
    { owner, count, indexBytes }: RetainedCharge,
    limits: RetainedUsageLimits,
    mayUseReserve: boolean,
  ): string | undefined {
    const check = (share: FairShare, limit: number, amount: number) =>
      shareRefusal(limit, share.total, mayUseReserve ? undefined : share.heldBy(owner), amount);
    if (check(this.count, limits.retainedCountMax, count)) return 'mqtt.retained_count_max';
    return check(this.indexBytes, limits.retainedIndexBytesMax, indexBytes) && 'memory for retained messages';
  }
}
