// The delivery state of a sequence of records in one partition. Pure: time is an argument.
//
// Offsets below `nextOffset` are finished, except those in `pending`. Offsets from `nextOffset` to `scannedOffset` have
// been examined, and the deliverable ones wait in `upcoming`.
import { assert } from '../../../storage/base/assert.ts';
import { PENDING_PER_LANE_MAX } from './limits.ts';

export type DeadLetterCause = 'rejected' | 'exhausted';

/** A record that has been acquired at least once and is not finished. */
export interface PendingRecord {
  readonly offset: number;
  /** Its position among the lane's records, which measures the span of the locks. */
  readonly ordinal: number;
  deliveryCount: number;
  /** Set while the record is acquired. */
  holder: string | undefined;
  /** Infinite while an MQTT member holds the record, because its window times the lock. */
  lockedUntilMs: number;
  /** Set while the holder has not reached the record, so that this delivery does not count yet. */
  isPrefetched: boolean;
  /** Set while the record waits for its next attempt. */
  dueAtMs: number | undefined;
  /** Whether it has ever waited. From then on, it does not hold back the span. */
  hasWaited: boolean;
  /** The most records that an MQTT member may hold with this one, which is suspected of stopping members. */
  groupMax: number | undefined;
  /** Set while the record waits for its dead letter to be written. */
  cause: DeadLetterCause | undefined;
  declinedBy: Set<string> | undefined;
}

export type StoredRun<Cause = DeadLetterCause> = [
  firstOffset: number,
  lastOffset: number,
  deliveryCount: number,
  cause?: Cause,
];

/** Locks are not stored, so a restored lane delivers held records again. */
export interface StoredLane {
  readonly next: number;
  readonly pending: readonly StoredRun[];
  /** For each run, the time until its next attempt: 0 if it has never waited, and otherwise at least 1. */
  readonly waitsMs?: readonly number[];
}

export type Run = [firstOffset: number, lastOffset: number];

export class Lane {
  /** In order of first acquisition. */
  readonly pending = new Map<number, PendingRecord>();
  #upcoming: Run[] = [];
  #upcomingCount = 0;
  #scannedOffset: number;
  #nextOrdinal = 0;
  #waitedCount = 0;

  /** @param storedAtMs the time from which the stored waits count */
  constructor({ next, pending, waitsMs }: StoredLane, storedAtMs = 0) {
    this.#scannedOffset = next;
    for (const [at, [firstOffset, lastOffset, deliveryCount, cause]] of pending.entries()) {
      for (let offset = firstOffset; offset <= lastOffset; offset++) {
        const record = this.add(offset, deliveryCount, cause);
        if (waitsMs?.[at] && cause === undefined) this.postpone(record, storedAtMs + waitsMs[at]);
      }
    }
  }

  get scannedOffset(): number {
    return this.#scannedOffset;
  }

  get nextOffset(): number {
    return this.#upcoming[0]?.[0] ?? this.#scannedOffset;
  }

  get upcomingCount(): number {
    return this.#upcomingCount;
  }

  get startOffset(): number {
    let start = this.nextOffset;
    for (const offset of this.pending.keys()) if (offset < start) start = offset;
    return start;
  }

  countUpcomingBelow(offset: number): number {
    return this.#upcoming.reduce(
      (sum, [first, last]) => sum + Math.max(0, Math.min(last + 1, offset) - first),
      0,
    );
  }

  /** Records that `runs` are the deliverable offsets from `scannedOffset` up to, but excluding, `endOffset`. */
  extend(runs: readonly Run[], endOffset: number): void {
    assert(endOffset >= this.#scannedOffset, 'a scan moves forward');
    for (const [firstOffset, lastOffset] of runs) {
      assert(firstOffset >= this.#scannedOffset && lastOffset < endOffset, 'runs lie within the scan');
      this.#upcoming.push([firstOffset, lastOffset]);
      this.#upcomingCount += lastOffset - firstOffset + 1;
    }
    this.#scannedOffset = endOffset;
  }

  /** Forgets the upcoming records, so that the log is examined again from `offset`. */
  rescan(offset = this.nextOffset): void {
    this.#scannedOffset = offset;
    this.#upcoming = [];
    this.#upcomingCount = 0;
  }

  /**
   * How many upcoming records may become pending. A record that waits for a retry or a dead letter, or was declined,
   * does not hold back the span, so the pending records have a limit of their own.
   */
  room(spanMax: number): number {
    let span = 0;
    for (const { ordinal, cause, declinedBy, hasWaited } of this.pending.values()) {
      if (cause !== undefined || declinedBy !== undefined || hasWaited) continue;
      span = this.#nextOrdinal - ordinal;
      break;
    }
    return Math.min(this.#upcomingCount, spanMax - span, this.capacity(spanMax));
  }

  /** How many more records may be pending. */
  capacity(spanMax: number): number {
    return Math.min(2 * spanMax + this.#waitedCount, PENDING_PER_LANE_MAX) - this.pending.size;
  }

  postpone(record: PendingRecord, dueAtMs: number): void {
    if (!record.hasWaited) this.#waitedCount++;
    record.hasWaited = true;
    record.dueAtMs = dueAtMs;
  }

  /** False if the record is not pending in this lane. */
  delete({ offset, hasWaited }: PendingRecord): boolean {
    if (!this.pending.delete(offset)) return false;
    if (hasWaited) this.#waitedCount--;
    return true;
  }

  /** Makes the first upcoming record pending. */
  admit(): PendingRecord {
    return this.add(this.skip(), 0, undefined);
  }

  /** Removes the first upcoming record, and returns its offset. */
  skip(): number {
    const run = this.#upcoming[0]!;
    const offset = run[0]++;
    if (offset === run[1]) this.#upcoming.shift();
    this.#upcomingCount--;
    return offset;
  }

  add(offset: number, deliveryCount: number, cause: DeadLetterCause | undefined): PendingRecord {
    const record: PendingRecord = {
      offset,
      ordinal: this.#nextOrdinal++,
      deliveryCount,
      holder: undefined,
      lockedUntilMs: 0,
      isPrefetched: false,
      dueAtMs: undefined,
      hasWaited: false,
      groupMax: undefined,
      cause,
      declinedBy: undefined,
    };
    this.pending.set(offset, record);
    return record;
  }

  toStored(nowMs: number): StoredLane {
    const pending: StoredRun[] = [];
    const waitsMs: number[] = [];
    for (const { offset, deliveryCount, isPrefetched, cause, hasWaited, dueAtMs } of this.pending.values()) {
      const attemptCount = isPrefetched ? deliveryCount - 1 : deliveryCount;
      const waitMs = hasWaited ? Math.max(1, Math.ceil((dueAtMs ?? nowMs) - nowMs)) : 0;
      if (waitMs === waitsMs[waitsMs.length - 1] && extendLastRun(pending, offset, attemptCount, cause))
        continue;
      pending.push(runOf(offset, attemptCount, cause));
      waitsMs.push(waitMs);
    }
    return { next: this.nextOffset, pending, ...(this.#waitedCount > 0 && { waitsMs }) };
  }
}

export function toRuns<Cause>(
  records: Iterable<Pick<PendingRecord, 'offset' | 'deliveryCount'> & { readonly cause: Cause }>,
): StoredRun<Cause>[] {
  const runs: StoredRun<Cause>[] = [];
  for (const { offset, deliveryCount, cause } of records)
    if (!extendLastRun(runs, offset, deliveryCount, cause)) runs.push(runOf(offset, deliveryCount, cause));
  return runs;
}

function runOf<Cause>(offset: number, deliveryCount: number, cause: Cause | undefined): StoredRun<Cause> {
  return cause === undefined ? [offset, offset, deliveryCount] : [offset, offset, deliveryCount, cause];
}

/** False if the record does not continue the last run. */
function extendLastRun<Cause>(
  runs: StoredRun<Cause>[],
  offset: number,
  deliveryCount: number,
  cause: Cause | undefined,
): boolean {
  const run = runs[runs.length - 1];
  if (run?.[1] !== offset - 1 || run[2] !== deliveryCount || run[3] !== cause) return false;
  run[1] = offset;
  return true;
}
