// The state machine of one queue in one partition: locks, delivery counts and acknowledgements. Pure: time is an
// argument, and the caller reads the log and stores `toStored()`.
//
// A filter splits the partition into two lanes. Every member takes from the main lane, which has the matching records.
// The excluded records wait in the second lane for members that subscribe to the whole topic, however late those join.
import type { Acknowledgement, AcquiredRun, Outcome, QueueCounts } from '../../../protocols/port/index.ts';
import { type BackOff, retryDelayMs } from './back-off.ts';
import { GivenUp } from './given-up.ts';
import { type DeadLetterCause, Lane, type PendingRecord, type StoredLane } from './lane.ts';

export interface DeliveryRules {
  readonly lockMs: number;
  readonly deliveryLimit: number;
  /** Limit on the records from the oldest unfinished one to the newest acquired one. */
  readonly spanMax: number;
  readonly hasDeadLetters: boolean;
  /** By the protocol of the member whose attempt has failed. Without it, retries are immediate. */
  readonly backOff?: Readonly<Record<'kafka' | 'mqtt', BackOff>>;
}

export interface Demand {
  readonly holder: string;
  readonly recordsMax: number;
  /** Whether the worker also takes the records that the filter excludes. */
  readonly takesExcluded: boolean;
  /** False if memory is short. Redeliveries continue. */
  readonly mayAdmit: boolean;
  /** Set under `read_committed`. Records from this offset on are not redelivered yet. */
  readonly lastStableOffset?: number | undefined;
  /** Set for an MQTT member, whose `MemberWindow` times the locks. */
  readonly window?: WindowDemand | undefined;
}

export interface WindowDemand {
  /** The records that the member holds in all partitions. */
  readonly heldCount: number;
  /** False if the member may be hung, so that it does not use up the attempts of a record. */
  readonly takesRetries: boolean;
}

/** The end of a delivery that an MQTT member has not answered. */
export interface Interruption {
  readonly reason: 'expiry' | 'departure';
  /** How many records could have stopped the member, including this one. */
  readonly suspectCount: number;
}

export interface DeliveriesOptions {
  readonly givenUp?: GivenUp;
  /** The time at which the lanes were stored. */
  readonly storedAtMs?: number;
  /** Uniform in [0, 1), for jitter. */
  readonly random?: () => number;
}

const NEVER = Number.POSITIVE_INFINITY;

export class Deliveries {
  readonly givenUp: GivenUp;
  readonly #lanes: Lane[];
  readonly #counts: QueueCounts;
  readonly #random: () => number;
  #heldCount = 0;
  #waitingCount = 0;
  #dyingCount = 0;
  /** No lock expires before this. */
  #expiresAtMs = NEVER;
  #dueAtMs = NEVER;

  constructor(lanes: readonly StoredLane[], counts: QueueCounts, options: DeliveriesOptions = {}) {
    this.givenUp = options.givenUp ?? new GivenUp();
    this.#random = options.random ?? (() => 0);
    this.#lanes = lanes.map((lane) => new Lane(lane, options.storedAtMs));
    this.#counts = counts;
    for (const { offset, cause, dueAtMs } of this.#records()) {
      if (cause !== undefined) this.#dyingCount++;
      if (dueAtMs !== undefined) this.#waitingCount++;
      this.#dueAtMs = Math.min(this.#dueAtMs, dueAtMs ?? NEVER);
      // A crash can leave a record in both places, but never in neither.
      this.givenUp.delete(offset);
    }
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

  /** The records that wait for their next attempt. */
  get waitingCount(): number {
    return this.#waitingCount;
  }

  /** No waiting record is due before this. */
  get dueAtMs(): number {
    return this.#dueAtMs;
  }

  get #redeliverableCount(): number {
    return this.pendingCount - this.#heldCount - this.#dyingCount - this.#waitingCount;
  }

  toStored(nowMs = 0): StoredLane[] {
    return this.#lanes.map((lane) => lane.toStored(nowMs));
  }

  /** Starts the lane of excluded records. Those that are already pending stay in the main lane, and can be declined. */
  split(): void {
    const main = this.#lanes[0]!;
    main.rescan();
    this.#lanes[1] ??= new Lane({ next: main.nextOffset, pending: [] });
  }

  /** An upper bound on the records that workers could acquire. */
  availableCount({ spanMax }: DeliveryRules): number {
    return this.#lanes.reduce((sum, lane) => sum + Math.max(0, lane.room(spanMax)), this.#redeliverableCount);
  }

  /** Locks available records, redeliveries first. */
  acquire(demand: Demand, rules: DeliveryRules, nowMs: number): AcquiredRun[] {
    const lanes = demand.takesExcluded ? this.#lanes.toReversed() : this.#lanes.slice(0, 1);
    this.wake(nowMs);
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
      this.#lock(record, demand.window === undefined ? nowMs + rules.lockMs : NEVER);
      const run = runs.at(-1);
      if (run?.lastOffset === offset - 1 && run.deliveryCount === deliveryCount) run.lastOffset = offset;
      else runs.push({ firstOffset: offset, lastOffset: offset, deliveryCount });
    }
    this.#heldCount += records.length;
    return runs;
  }

  /** The records of runs that {@link acquire} has just returned. */
  recordsOf(runs: readonly AcquiredRun[]): PendingRecord[] {
    return runs.flatMap(({ firstOffset, lastOffset }) =>
      Array.from({ length: lastOffset - firstOffset + 1 }, (_, at) => this.#find(firstOffset + at)!),
    );
  }

  /**
   * Isolates a bad record. For a Kafka member, each failure from half the limit on halves a delivery, and the last
   * attempt is alone. An MQTT member holds records of several deliveries, so `groupMax` limits their total.
   */
  #redeliveries(lanes: readonly Lane[], demand: Demand, { deliveryLimit }: DeliveryRules) {
    const records: PendingRecord[] = [];
    let { recordsMax } = demand;
    if (this.#redeliverableCount === 0) return { records, recordsMax };
    const threshold = deliveryLimit > 2 ? Math.ceil(deliveryLimit / 2) : NEVER;
    for (const record of this.#records(lanes)) {
      const { holder, cause, declinedBy, deliveryCount, dueAtMs, groupMax } = record;
      if (holder !== undefined || cause !== undefined || dueAtMs !== undefined) continue;
      if (declinedBy?.has(demand.holder) || record.offset >= (demand.lastStableOffset ?? NEVER)) continue;
      if (demand.window !== undefined) {
        if (deliveryCount > 0 && !demand.window.takesRetries) continue;
        // A busy member still takes a suspect, as its last record. Waiting for an empty window could take forever.
        const allowed = Math.max(records.length + 1, (groupMax ?? NEVER) - demand.window.heldCount);
        recordsMax = Math.min(recordsMax, allowed);
      } else if (deliveryCount >= threshold) {
        const isLast = deliveryCount + 1 >= deliveryLimit;
        const halved = Math.floor(demand.recordsMax / 2 ** (deliveryCount - threshold + 1));
        recordsMax = Math.min(recordsMax, isLast ? 1 : Math.max(1, halved));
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

  /** Finishes a record that an MQTT member has completed, whoever holds it now and even if it was given up. */
  acceptLate(offset: number): void {
    const record = this.#find(offset);
    if (record === undefined && !this.givenUp.delete(offset)) return;
    this.#counts.accepted++;
    if (record?.holder !== undefined) this.#unlock(record);
    if (record !== undefined) this.#finish(record);
  }

  /**
   * Ends a delivery that an MQTT member has not answered. A prefetched record keeps its attempt. Since any of the
   * member's records may have stopped it, they return in smaller groups, and only a sole suspect is given up.
   */
  interrupt(
    record: PendingRecord,
    { reason, suspectCount }: Interruption,
    rules: DeliveryRules,
    nowMs: number,
  ): void {
    const { deliveryLimit } = rules;
    const isDeparture = reason === 'departure';
    if (isDeparture && suspectCount > 1)
      record.groupMax = Math.min(record.groupMax ?? NEVER, suspectCount >> 1);
    if (record.isPrefetched) {
      this.#settle(record, 'return', rules, nowMs);
      return;
    }
    this.#counts[isDeparture ? 'released' : 'expired']++;
    this.#unlock(record);
    if (suspectCount > 1) record.deliveryCount = Math.min(record.deliveryCount, deliveryLimit - 1);
    // An expiry alone idles the member for a lock duration, so only the last attempt does that.
    const isIsolated = isDeparture
      ? record.deliveryCount >= deliveryLimit / 2
      : suspectCount > 1 && record.deliveryCount === deliveryLimit - 1;
    if (isIsolated) record.groupMax = 1;
    this.#retry(
      record,
      rules,
      nowMs,
      isDeparture ? backOffAfterDeparture(record, rules, 'mqtt') : rules.backOff?.mqtt,
    );
  }

  /** Makes the records available whose wait has ended. */
  wake(nowMs: number): void {
    if (nowMs < this.#dueAtMs) return;
    this.#dueAtMs = NEVER;
    for (const record of this.#records()) {
      if (record.dueAtMs === undefined) continue;
      if (record.dueAtMs > nowMs) this.#dueAtMs = Math.min(this.#dueAtMs, record.dueAtMs);
      else this.#endWait(record);
    }
  }

  /** Releases the records of a Kafka member that has gone, and forgets what any member declined. True if it held any. */
  releaseAll(holder: string, rules: DeliveryRules, nowMs = 0): boolean {
    const heldCount = this.#heldCount;
    for (const record of this.#records()) {
      if (record.holder === holder) {
        this.#counts.released++;
        this.#unlock(record);
        this.#retry(record, rules, nowMs, backOffAfterDeparture(record, rules, 'kafka'));
      }
      if (record.declinedBy?.delete(holder) && record.declinedBy.size === 0) record.declinedBy = undefined;
    }
    return this.#heldCount < heldCount;
  }

  /** Ends all locks without an outcome, so that the records of a dropped partition leave their members' windows. */
  unlockAll(): void {
    for (const record of this.#records()) if (record.holder !== undefined) this.#unlock(record);
  }

  /** Releases the records of Kafka members whose locks have expired. Returns whether there were any. */
  expire(rules: DeliveryRules, nowMs: number): boolean {
    if (nowMs < this.#expiresAtMs) return false;
    const heldCount = this.#heldCount;
    this.#expiresAtMs = NEVER;
    for (const record of this.#records()) {
      if (record.holder === undefined) continue;
      if (record.lockedUntilMs > nowMs) this.#lock(record, record.lockedUntilMs);
      else {
        this.#counts.expired++;
        this.#unlock(record);
        this.#retry(record, rules, nowMs, rules.backOff?.kafka);
      }
    }
    return this.#heldCount < heldCount;
  }

  /**
   * Gives up the records that the log no longer has, unless they are held. Returns whether anything changed.
   * @param unsentCount how many of those records no worker has received
   */
  dropBelow(logStartOffset: number, unsentCount: number): boolean {
    this.#counts.removed += unsentCount;
    let hasChanged = this.givenUp.forgetOutside(logStartOffset, NEVER);
    for (const lane of this.#lanes) {
      if (lane.nextOffset < logStartOffset) {
        lane.rescan(logStartOffset);
        hasChanged = true;
      }
      for (const record of lane.pending.values()) {
        if (record.offset >= logStartOffset || record.holder !== undefined || record.cause !== undefined)
          continue;
        this.#finish(record);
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
    this.givenUp.forgetOutside(0, logEndOffset);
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
    const { offset, deliveryCount, cause } = record;
    if (as === 'discarded') this.givenUp.add({ offset, deliveryCount, cause: cause! });
    this.#finish(record);
  }

  /** Makes a finished record pending again, with a new delivery count. */
  revive(offset: number, { spanMax }: DeliveryRules): 'revived' | 'pending' | 'full' {
    const main = this.#lanes[0]!;
    const record = this.#find(offset);
    const isAhead = this.#lanes.every((lane) => offset >= lane.nextOffset);
    if (record === undefined ? isAhead : record.cause === undefined) return 'pending';
    if (main.capacity(spanMax) <= 0) return 'full';
    // The dead letter can be read before its writer has finished the record.
    if (record !== undefined) this.bury(record, 'deadLettered');
    this.givenUp.redrive(offset);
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
      if (record.lockedUntilMs !== NEVER) this.#lock(record, nowMs + rules.lockMs);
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
        // The member has survived the record.
        record.groupMax = undefined;
        this.#retry(record, rules, nowMs, rules.backOff?.[record.lockedUntilMs === NEVER ? 'mqtt' : 'kafka']);
        break;
      case 'reject':
        this.#giveUp(record, 'rejected', rules);
        break;
      default:
        record.deliveryCount--;
    }
  }

  #retry(record: PendingRecord, rules: DeliveryRules, nowMs: number, backOff: BackOff | undefined): void {
    if (record.deliveryCount >= rules.deliveryLimit) this.#giveUp(record, 'exhausted', rules);
    else if (backOff !== undefined && backOff.delayMs > 0) {
      const dueAtMs = nowMs + retryDelayMs(backOff, record.deliveryCount, this.#random());
      this.#lanes.find((lane) => lane.pending.has(record.offset))!.postpone(record, dueAtMs);
      this.#waitingCount++;
      this.#dueAtMs = Math.min(this.#dueAtMs, dueAtMs);
    }
  }

  #endWait(record: PendingRecord): void {
    record.dueAtMs = undefined;
    this.#waitingCount--;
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
    record.isPrefetched = false;
    this.#heldCount--;
  }

  #finish(record: PendingRecord): void {
    if (record.cause !== undefined) this.#dyingCount--;
    if (record.dueAtMs !== undefined) this.#endWait(record);
    if (!this.#lanes[0]!.delete(record)) this.#lanes[1]?.delete(record);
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

/** The first departure is usually a restart or a lost connection, and another member can take over at once. */
function backOffAfterDeparture(
  { deliveryCount }: PendingRecord,
  { backOff }: DeliveryRules,
  protocol: 'kafka' | 'mqtt',
): BackOff | undefined {
  return deliveryCount > 1 ? backOff?.[protocol] : undefined;
}
