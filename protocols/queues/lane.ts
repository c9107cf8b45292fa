// The delivery state of a sequence of records in one partition. Pure: time is an argument.
//
// Offsets below `nextOffset` are finished, except those in `pending`. Offsets from `nextOffset` to `scannedOffset` have
// been examined, and the deliverable ones wait in `upcoming`.
import { assert } from '../../storage/base/assert.ts';

export type DeadLetterCause = 'rejected' | 'exhausted';

/** A record that has been acquired at least once and is not finished. */
export interface PendingRecord {
  readonly offset: number;
  /** Its position among the lane's records, which measures the span of the locks. */
  readonly ordinal: number;
  deliveryCount: number;
  /** Set while the record is acquired. */
  holder: string | undefined;
  lockedUntilMs: number;
  /** Set while the record waits for its dead letter to be written. */
  cause: DeadLetterCause | undefined;
  declinedBy: Set<string> | undefined;
}

export type StoredRun = [
  firstOffset: number,
  lastOffset: number,
  deliveryCount: number,
  cause?: DeadLetterCause,
];

/** Locks are not stored, so a restored lane delivers held records again. */
export interface StoredLane {
  readonly next: number;
  readonly pending: readonly StoredRun[];
}

export type Run = [firstOffset: number, lastOffset: number];

export class Lane {
  /** In order of first acquisition. */
  readonly pending = new Map<number, PendingRecord>();
  #upcoming: Run[] = [];
  #upcomingCount = 0;
  #scannedOffset: number;
  #nextOrdinal = 0;

  constructor({ next, pending }: StoredLane) {
    this.#scannedOffset = next;
    for (const [firstOffset, lastOffset, deliveryCount, cause] of pending)
      for (let offset = firstOffset; offset <= lastOffset; offset++) this.add(offset, deliveryCount, cause);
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
   * How many upcoming records may become pending. A record that waits for a dead letter or was declined does not hold
   * back the span, so the pending records have a limit of their own.
   */
  room(spanMax: number): number {
    let span = 0;
    for (const { ordinal, cause, declinedBy } of this.pending.values()) {
      if (cause !== undefined || declinedBy !== undefined) continue;
      span = this.#nextOrdinal - ordinal;
      break;
    }
    return Math.min(this.#upcomingCount, spanMax - span, 2 * spanMax - this.pending.size);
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
      cause,
      declinedBy: undefined,
    };
    this.pending.set(offset, record);
    return record;
  }

  toStored(): StoredLane {
    const pending: StoredRun[] = [];
    let run: StoredRun | undefined;
    for (const { offset, deliveryCount, cause } of this.pending.values()) {
      if (run?.[1] === offset - 1 && run[2] === deliveryCount && run[3] === cause) run[1] = offset;
      else {
        run = cause === undefined ? [offset, offset, deliveryCount] : [offset, offset, deliveryCount, cause];
        pending.push(run);
      }
    }
    return { next: this.nextOffset, pending };
  }
}
