// Retention by age spares the records that a reader still needs, and those that have expired only by time that the clock
// has skipped. They are the first to go when space is short.
import type { LogIdentity } from './base/log-types.ts';

/** A segment that is past its retention. */
export interface SparedSegment {
  readonly endOffset: number;
  readonly diskBytes: number;
  readonly ageMs: number;
  /** It has expired only if the clock is right, so only a full disk deletes it. */
  readonly isUnconfirmed?: boolean;
}

export interface StoredLog extends LogIdentity {
  readonly segments: readonly Omit<SparedSegment, 'ageMs'>[];
  /** Waits until the deletions in progress have freed their space. Never rejects. */
  spaceFreed(): Promise<void>;
}

export interface Shortage {
  /** The open logs of one directory, including followers. */
  readonly logs: readonly StoredLog[];
  /** Whether the directory's disk is short, or these logs exceed their size limit. */
  readonly limit: 'disk' | 'logs';
  /** Measures anew, because another node on a shared volume may have freed space. */
  missingBytes(): Promise<number>;
}

/** No method rejects. */
export interface BacklogGuard {
  /** False if no log can have spared segments. */
  readonly isInUse: boolean;
  /** The first offset that must outlast `retentionMs`, or infinity. */
  neededFrom(log: LogIdentity): Promise<number>;
  /**
   * Deletes the oldest spared segments until the shortage ends or none is left. Returns whether it deleted any, or
   * earlier deletions will end the shortage.
   */
  giveUp(shortage: Shortage): Promise<boolean>;
}

/** Spares everything, for the time until the readers are known. */
export const UNKNOWN_BACKLOGS: BacklogGuard = {
  isInUse: false,
  neededFrom: async () => 0,
  giveUp: async () => false,
};
