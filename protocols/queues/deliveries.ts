// The state machine of one queue in one partition: locks, delivery counts and acknowledgements. Pure: time is an
// argument, and the caller reads the log and stores `toStored()`.
//
// A filter splits the partition into two lanes. Every member takes from the main lane, which has the matching records.
// The excluded records wait in the second lane for members that subscribe to the whole topic, however late those join.
import type { Acknowledgement, AcquiredRun, Outcome, QueueCounts } from '../port/index.ts';
import { type DeadLetterCause, Lane, type PendingRecord, type StoredLane } from './lane.ts';

export interface DeliveryRules {
  readonly lockMs: number;
  readonly deliveryLimit: number;
  /** Limit on the records from the oldest unfinished one to the newest acquired one. */
  readonly spanMax: number;
  readonly hasDeadLetters: boolean;
}

export interface Demand {
  readonly holder: string;
  readonly recordsMax: number;
  /** Whether the worker also takes the records that the filter excludes. */
  readonly takesExcluded: boolean;
  /** False if memory is short. Redeliveries continue. */
  readonly mayAdmit: boolean;
}

export class Deliveries {
  readonly #lanes: Lane[];
  readonly #counts: QueueCounts;
  #heldCount = 0;
  #dyingCount = 0;
  /** No lock expires before this. */
  #expiresAtMs = Number.POSITIVE_INFINITY;

  constructor(lanes: readonly StoredLane[], counts: QueueCounts) {
    this.#lanes = lanes.map((lane) => new Lane(lane));
    this.#counts = counts;
    for (const { cause } of this.#records()) if (cause !== undefined) this.#dyingCount++;
  }

  /** The main lane and, after {@link split}, the lane of the excluded records. */
  get lanes(): readonly Lane[] {
    return this.#lanes;
  }

  get heldCount(): number {
    return this.#heldCount;
  }

  get pendingCount(): number {
    return this.#lanes[0]!.pending.size + (this.#lanes[1]?.pending.size ?? 0);
  }

  toStored(): StoredLane[] {
    return this.#lanes.map((lane) => lane.toStored());
  }

  /** Starts the lane of excluded records. Those that are already pending stay in the main lane, and can be declined. */
  split(): void {
    const main = this.#lanes[0]!;
    main.rescan();
    this.#lanes[1] ??= new Lane({ next: main.nextOffset, pending: [] });
  }

  /** False if no worker could acquire anything. */
  mayHaveAvailable({ spanMax }: DeliveryRules): boolean {
    return (
      this.pendingCount > this.#heldCount + this.#dyingCount ||
      this.#lanes.some((lane) => lane.room(spanMax) > 0)
    );
  }

  /** Locks available records, redeliveries first. */
  acquire(demand: Demand, rules: DeliveryRules, nowMs: number): AcquiredRun[] {
    const lanes = demand.takesExcluded ? this.#lanes.toReversed() : this.#lanes.slice(0, 1);
    const { records, recordsMax } = this.#redeliveries(lanes, demand, rules);
    for (const lane of demand.mayAdmit ? lanes : []) {
      for (let room = lane.room(rules.spanMax); room > 0 && records.length < recordsMax; room--) {
        // After a reset, a dead letter can be redriven before its own lane has reached it.
        if (this.#find(lane.nextOffset) === undefined) records.push(lane.admit());
        else lane.skip();
      }
    }
    if (records.length === 0) return [];
    records.sort((left, right) => left.offset - right.offset);
    const runs: { firstOffset: number; lastOffset: number; deliveryCount: number }[] = [];
    for (const record of records) {
      const { offset } = record;
      const deliveryCount = ++record.deliveryCount;
      record.holder = demand.holder;
      this.#lock(record, nowMs + rules.lockMs);
      const run = runs.at(-1);
      if (run?.lastOffset === offset - 1 && run.deliveryCount === deliveryCount) run.lastOffset = offset;
      else runs.push({ firstOffset: offset, lastOffset: offset, deliveryCount });
    }
    this.#heldCount += records.length;
    return runs;
  }

  /** From half the limit on, each failure halves a delivery, and the last attempt is alone. This isolates a bad record. */
  #redeliveries(lanes: readonly Lane[], demand: Demand, { deliveryLimit }: DeliveryRules) {
    const records: PendingRecord[] = [];
    let { recordsMax } = demand;
    if (this.pendingCount === this.#heldCount + this.#dyingCount) return { records, recordsMax };
    const threshold = deliveryLimit > 2 ? Math.ceil(deliveryLimit / 2) : Number.POSITIVE_INFINITY;
    for (const record of this.#records(lanes)) {
      const { holder, cause, declinedBy, deliveryCount } = record;
      if (holder !== undefined || cause !== undefined || declinedBy?.has(demand.holder)) continue;
      if (deliveryCount >= threshold) {
        const isLast = deliveryCount + 1 >= deliveryLimit;
        const shrunk = isLast ? 1 : Math.max(1, demand.recordsMax >> (deliveryCount - threshold + 1));
        recordsMax = Math.min(recordsMax, shrunk);
      }
      if (records.length >= recordsMax) break;
      records.push(record);
    }
    return { records, recordsMax };
  }

  /** Returns why the acknowledgements cannot all be applied. Offsets below the start offset are finished, and pass. */
  check(holder: string, acknowledgements: readonly Acknowledgement[]): 'not-held' | 'unacquired' | undefined {
    let startOffset: number | undefined;
    for (const { firstOffset, lastOffset, outcome } of acknowledgements) {
      for (let offset = firstOffset; offset <= lastOffset; offset++) {
        if (this.#find(offset)?.holder === holder) continue;
        startOffset ??= this.#startOffset();
        if (offset < startOffset && outcome !== 'renew') offset = startOffset - 1;
        else {
          const isAhead = this.pendingCount > 0 && this.#lanes.every((lane) => lastOffset >= lane.nextOffset);
          return isAhead ? 'unacquired' : 'not-held';
        }
      }
    }
    return undefined;
  }

  /** Applies the acknowledgements of the records that `holder` has locked, and ignores the others. */
  acknowledge(
    holder: string,
    acknowledgements: readonly Acknowledgement[],
    rules: DeliveryRules,
    nowMs: number,
  ): void {
    const startOffset = this.#startOffset();
    for (const { firstOffset: requestedOffset, lastOffset, outcome } of acknowledgements) {
      // `check` passes any number of finished offsets, and visiting them would block the event loop.
      const firstOffset = Math.max(requestedOffset, startOffset);
      const settle = (record: PendingRecord | undefined): void => {
        if (record?.holder === holder) this.#settle(record, outcome, rules, nowMs);
      };
      if (lastOffset - firstOffset < this.pendingCount)
        for (let offset = firstOffset; offset <= lastOffset; offset++) settle(this.#find(offset));
      else
        for (const record of this.#records())
          if (record.offset >= firstOffset && record.offset <= lastOffset) settle(record);
    }
  }

  /** Releases the records of a worker that has gone. Returns whether it held any. */
  releaseAll(holder: string, rules: DeliveryRules): boolean {
    const heldCount = this.#heldCount;
    for (const record of this.#records()) {
      if (record.holder === holder) this.#settle(record, 'release', rules, 0);
      if (record.declinedBy?.delete(holder) && record.declinedBy.size === 0) record.declinedBy = undefined;
    }
    return this.#heldCount < heldCount;
  }

  /** Releases the records whose locks have expired. Returns whether there were any. */
  expire(rules: DeliveryRules, nowMs: number): boolean {
    if (nowMs < this.#expiresAtMs) return false;
    const heldCount = this.#heldCount;
    this.#expiresAtMs = Number.POSITIVE_INFINITY;
    for (const record of this.#records()) {
      if (record.holder === undefined) continue;
      if (record.lockedUntilMs > nowMs) this.#lock(record, record.lockedUntilMs);
      else {
        this.#counts.expired++;
        this.#unlock(record);
        this.#retry(record, rules);
      }
    }
    return this.#heldCount < heldCount;
  }

  /** Gives up the records that the log no longer has, unless they are held. Returns whether anything changed. */
  dropBelow(logStartOffset: number): boolean {
    let hasChanged = false;
    for (const lane of this.#lanes) {
      if (lane.nextOffset < logStartOffset) {
        if (lane === this.#lanes[0]) this.#counts.removed += logStartOffset - lane.nextOffset;
        lane.rescan(logStartOffset);
        hasChanged = true;
      }
      for (const { offset, holder, cause } of lane.pending.values()) {
        if (offset >= logStartOffset || holder !== undefined || cause !== undefined) continue;
        lane.pending.delete(offset);
        this.#counts.removed++;
        hasChanged = true;
      }
    }
    return hasChanged;
  }

  /** Forgets the offsets that a truncated log will assign again, before any is acquired. False if there are none. */
  dropFrom(logEndOffset: number): boolean {
    if (this.#lanes.every((lane) => lane.scannedOffset <= logEndOffset)) return false;
    for (const lane of this.#lanes) if (lane.scannedOffset > logEndOffset) lane.rescan(logEndOffset);
    for (const record of this.#records()) if (record.offset >= logEndOffset) this.#finish(record);
    return true;
  }

  /** The records that wait for their dead letter. */
  dying(): PendingRecord[] {
    return this.#dyingCount === 0 ? [] : [...this.#records()].filter(({ cause }) => cause !== undefined);
  }

  /** Finishes a record of {@link dying}. */
  bury(record: PendingRecord, as: 'deadLettered' | 'discarded'): void {
    if (this.#find(record.offset) !== record) return;
    this.#counts[as]++;
    this.#finish(record);
  }

  /** Makes a finished record pending again, with a new delivery count. */
  revive(offset: number, { spanMax }: DeliveryRules): 'revived' | 'pending' | 'full' {
    const main = this.#lanes[0]!;
    const record = this.#find(offset);
    // The dead letter can be read before its writer has finished the record.
    if (record?.cause !== undefined) this.bury(record, 'deadLettered');
    else if (record !== undefined || this.#lanes.every((lane) => offset >= lane.nextOffset)) return 'pending';
    if (main.pending.size >= 2 * spanMax) return 'full';
    main.add(offset, 0, undefined);
    return 'revived';
  }

  /** Counts the records that every one of these workers has declined. */
  countDeclined(holders: readonly string[]): number {
    let count = 0;
    for (const { holder, cause, declinedBy } of this.#lanes[0]!.pending.values())
      if (
        holder === undefined &&
        cause === undefined &&
        declinedBy &&
        holders.every((id) => declinedBy.has(id))
      )
        count++;
    return count;
  }

  /** Adds the held records to `counts`, by holder. */
  countHeld(counts: Map<string, number>): void {
    if (this.#heldCount === 0) return;
    for (const { holder } of this.#records())
      if (holder !== undefined) counts.set(holder, (counts.get(holder) ?? 0) + 1);
  }

  #settle(record: PendingRecord, outcome: Outcome, rules: DeliveryRules, nowMs: number): void {
    if (outcome === 'renew') {
      this.#lock(record, nowMs + rules.lockMs);
      return;
    }
    if (outcome === 'decline')
      record.declinedBy = (record.declinedBy ?? new Set<string>()).add(record.holder!);
    this.#unlock(record);
    switch (outcome) {
      case 'accept':
        this.#counts.accepted++;
        this.#finish(record);
        break;
      case 'gap':
        this.#finish(record);
        break;
      case 'release':
        this.#counts.released++;
        this.#retry(record, rules);
        break;
      case 'reject':
        this.#giveUp(record, 'rejected', rules);
        break;
      default:
        record.deliveryCount--;
    }
  }

  #retry(record: PendingRecord, rules: DeliveryRules): void {
    if (record.deliveryCount >= rules.deliveryLimit) this.#giveUp(record, 'exhausted', rules);
  }

  #giveUp(record: PendingRecord, cause: DeadLetterCause, { hasDeadLetters }: DeliveryRules): void {
    record.cause = cause;
    this.#dyingCount++;
    if (!hasDeadLetters) this.bury(record, 'discarded');
  }

  #lock(record: PendingRecord, untilMs: number): void {
    record.lockedUntilMs = untilMs;
    if (untilMs < this.#expiresAtMs) this.#expiresAtMs = untilMs;
  }

  #unlock(record: PendingRecord): void {
    record.holder = undefined;
    this.#heldCount--;
  }

  #finish({ offset, cause }: PendingRecord): void {
    if (cause !== undefined) this.#dyingCount--;
    if (!this.#lanes[0]!.pending.delete(offset)) this.#lanes[1]?.pending.delete(offset);
  }

  #startOffset(): number {
    return Math.min(...this.#lanes.map((lane) => lane.startOffset));
  }

  #find(offset: number): PendingRecord | undefined {
    return this.#lanes[0]!.pending.get(offset) ?? this.#lanes[1]?.pending.get(offset);
  }

  *#records(lanes: readonly Lane[] = this.#lanes): Iterable<PendingRecord> {
    for (const lane of lanes) yield* lane.pending.values();
  }
}
