// Keeps each publisher's order across the partitions of one node. Every publish carries the node's current stamp, which
// increases whenever a publisher changes partition. Stamps therefore never decrease within a partition, and records
// with equal stamps in different partitions are independent. A dispatcher sends a record only when no other partition
// has an undispatched record with a lower stamp.
import type { AppendRejected, Clock, Partition, Published, Timer } from '../../port/index.ts';
import type { HeldPublish } from '../records/held-publish.ts';
import type { StampCeilingRecord } from '../state-records/stamp-record.ts';
import { patchStamp, STAMP_ATTRIBUTE_BYTES, withStampAttribute } from './stamp.ts';
import { StampedItem, StampHeap } from './stamp-heap.ts';

/** Stamps start at the wall clock or the stored ceiling, whichever is higher, so they keep increasing after a restart. */
const STAMPS_PER_MS = 2048;
/** Distance to a new ceiling. The ceiling is raised again when half of these stamps are used. */
const RESERVED_STAMPS = 2 ** 28;
/** Flushes remembered per partition. Forgetting one only makes the partition's lower bound less exact. */
const FLUSHES_MAX = 8;
/** A partition that delays others and makes no progress for this long is ignored until it does. */
export const STALL_MS = 5000;

type LogWrite = Promise<Published | AppendRejected>;

interface DispatchProgress {
  readonly position: number;
  readonly readableEnd: number;
}

/** One partition's place in the order. */
export class OrderedPartition extends StampedItem {
  readonly partition: Partition;
  dispatcher: DispatchProgress | undefined;
  /** The log end when tracking began. Any earlier record may have a stamp. */
  readonly trackedFrom: number;
  /** The offset after the last stamped record. */
  stampedEnd = 0;
  lastWrite: LogWrite | undefined;
  pendingWrites = 0;
  /** For each recent flush: no record from `offset` on has a stamp below `stamp`. */
  readonly flushes: { readonly offset: number; readonly stamp: number }[] = [];
  lastFlushStamp = 0;
  /** The dispatcher position at which the partition failed or stalled; −1 if it has not. */
  stalledAt = -1;
  /** Whether the partition is listed as having no undispatched record below the current stamp. */
  isCurrent = false;
  /** Dropped when any write ends, because another record takes the offset of one that failed. */
  held: HeldPublish | undefined;
  /** Set while the dispatcher waits for other partitions. */
  wake: (() => void) | undefined;

  constructor(partition: Partition) {
    super();
    this.partition = partition;
    this.trackedFrom = partition.logEndOffset;
  }

  /** Whether the publish just noted is the only undispatched record. @param offset the log end before its append */
  isSoleUndispatched(offset: number): boolean {
    return this.dispatcher?.position === offset && this.stampedEnd === offset + 1;
  }
}

export class PublishOrder {
  /** False in a cluster, where records are not stamped and order is per partition. */
  readonly isEnabled: boolean;
  /** The size of the attribute that {@link withAttribute} adds. */
  readonly attributeBytes: number;
  readonly #clock: Clock;
  readonly #partitions = new WeakMap<Partition, OrderedPartition>();
  /** Partitions with undispatched stamped records, by whether their dispatcher is waiting for another partition. */
  readonly #active = new StampHeap<OrderedPartition>(false);
  readonly #waiting = new StampHeap<OrderedPartition>();
  /**
   * Partitions whose undispatched records all have the current stamp. They delay nothing until the stamp increases, so
   * publishers that keep to their partitions cost no heap operations.
   */
  readonly #current: OrderedPartition[] = [];
  /** At most one listener per lagging session. */
  readonly #progressListeners = new Set<() => void>();
  #stamp: number;
  #ceilingRecord: StampCeilingRecord | undefined;
  #ceilingDueStamp = 0;
  /** Fast paths for consecutive publishes to one topic. */
  #lastStamped: Uint8Array | undefined;
  #lastAppended: OrderedPartition | undefined;
  #stallTimer: Timer | undefined;

  constructor(clock: Clock, isEnabled: boolean) {
    this.#clock = clock;
    this.isEnabled = isEnabled;
    this.attributeBytes = isEnabled ? STAMP_ATTRIBUTE_BYTES : 0;
    this.#stamp = isEnabled ? Math.floor(clock.now() * STAMPS_PER_MS) : 0;
  }

  /** Continues above the stamps of earlier processes, even if the clock was set back. Never rejects. */
  async continueFrom(ceilingRecord: StampCeilingRecord): Promise<void> {
    this.#ceilingRecord = ceilingRecord;
    if (ceilingRecord.read() <= this.#stamp) return;
    this.#stamp = ceilingRecord.read();
    // The stamps are ahead of the clock, so only a durable ceiling keeps the next process from reusing them.
    await this.#raiseCeiling(ceilingRecord);
  }

  async #raiseCeiling(ceilingRecord: StampCeilingRecord): Promise<void> {
    this.#ceilingDueStamp = this.#stamp + RESERVED_STAMPS / 2;
    const failure = await ceilingRecord.write(this.#stamp + RESERVED_STAMPS);
    if (failure !== undefined) this.#ceilingDueStamp = 0;
  }

  get currentStamp(): number {
    return this.#stamp;
  }

  /** Returns a publish's attributes with room for its stamp. */
  withAttribute(attributes: Uint8Array): Uint8Array {
    return this.isEnabled ? withStampAttribute(attributes) : attributes;
  }

  /**
   * Writes the stamp into a publish's attributes. Returns whether they changed.
   * @param previous the partition of the publisher's last publish, if known
   */
  stamp(attributes: Uint8Array, partition: Partition, previous: Partition | undefined): boolean {
    if (!this.isEnabled) return false;
    if (partition !== previous) this.#increaseStamp();
    else if (attributes === this.#lastStamped) return false;
    this.#lastStamped = attributes;
    return patchStamp(attributes, this.#stamp);
  }

  #increaseStamp(): void {
    this.#stamp++;
    for (let ordered = this.#current.pop(); ordered !== undefined; ordered = this.#current.pop()) {
      ordered.isCurrent = false;
      this.update(ordered);
    }
  }

  /** Registers a record with the current stamp. Call synchronously after appending it. */
  noteAppended(partition: Partition, write: LogWrite): OrderedPartition | undefined {
    if (!this.isEnabled) return undefined;
    if (this.#lastAppended?.partition !== partition) this.#lastAppended = this.#orderedPartition(partition);
    const ordered = this.#lastAppended;
    const previousEnd = ordered.stampedEnd;
    ordered.stampedEnd = partition.logEndOffset;
    if (write !== ordered.lastWrite) this.#noteFlush(ordered, previousEnd, write);
    return ordered;
  }

  #noteFlush(ordered: OrderedPartition, offset: number, write: LogWrite): void {
    if (this.#stamp >= this.#ceilingDueStamp && this.#ceilingRecord?.isNeeded())
      void this.#raiseCeiling(this.#ceilingRecord);
    ordered.lastWrite = write;
    ordered.pendingWrites++;
    // A repeated stamp would not raise the partition's lower bound.
    if (this.#stamp !== ordered.lastFlushStamp) {
      ordered.lastFlushStamp = this.#stamp;
      if (ordered.flushes.push({ offset, stamp: this.#stamp }) > FLUSHES_MAX) ordered.flushes.shift();
    }
    if (ordered.heapIndex < 0 && !ordered.isCurrent) this.update(ordered);
    void write.then(() => {
      ordered.pendingWrites--;
      ordered.held = undefined;
      if (ordered.heapIndex < 0 && ordered.stampedEnd <= (ordered.dispatcher?.position ?? 0)) return;
      // Any stamped record that is still not readable has failed.
      if (ordered.pendingWrites === 0)
        ordered.stampedEnd = Math.min(ordered.stampedEnd, ordered.partition.highWatermark);
      // Neither a failure nor a record behind an open transaction wakes the dispatcher.
      if (ordered.heapIndex >= 0 && !delaysOthers(ordered)) this.update(ordered);
    });
  }

  attach(partition: Partition, dispatcher: DispatchProgress): OrderedPartition {
    const ordered = this.#orderedPartition(partition);
    ordered.dispatcher = dispatcher;
    this.update(ordered);
    return ordered;
  }

  /** Removes a partition from the order and ends its dispatcher's wait. */
  detach(ordered: OrderedPartition): void {
    ordered.dispatcher = undefined;
    this.endWait(ordered);
    this.update(ordered);
    if (this.#active.size > 0) return;
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
  }

  /** A lower bound on the stamps still to be dispatched, ignoring failed and blocked partitions. */
  get lowestPendingStamp(): number {
    return Math.min(this.#active.first?.stamp ?? this.#stamp, this.#waiting.first?.stamp ?? this.#stamp);
  }

  mayHaveStampsFrom(partition: Partition, offset: number): boolean {
    const { trackedFrom, stampedEnd } = this.#orderedPartition(partition);
    return offset < Math.max(trackedFrom, stampedEnd);
  }

  /** Whether a record must wait. A stamp above the current one predates a restart with the clock set back. */
  hasPendingBefore(stamp: number): boolean {
    return stamp <= this.#stamp && this.lowestPendingStamp < stamp;
  }

  /** Returns undefined if the partition's next record may be dispatched now, or else a promise to wait for. */
  admit(ordered: OrderedPartition, stamp: number): Promise<void> | undefined {
    if (stamp > this.#stamp) return undefined;
    ordered.stamp = stamp;
    this.#active.set(ordered);
    if (!this.hasPendingBefore(stamp)) return undefined;
    this.#active.delete(ordered);
    this.#waiting.set(ordered);
    const turn = new Promise<void>((resolve) => {
      ordered.wake = resolve;
    });
    this.#wakeAdmitted();
    this.#watchForStall();
    return turn;
  }

  /** Re-evaluates a partition after its dispatcher has moved. */
  update(ordered: OrderedPartition): void {
    if (ordered.wake !== undefined) return;
    const { flushes, dispatcher } = ordered;
    if (dispatcher !== undefined && delaysOthers(ordered)) {
      while (flushes.length > 0 && flushes[0]!.offset <= dispatcher.position)
        ordered.stamp = Math.max(ordered.stamp, flushes.shift()!.stamp);
      if (ordered.stamp < this.#stamp) this.#active.set(ordered);
      else this.#markCurrent(ordered);
    } else this.#active.delete(ordered);
    this.#wakeAdmitted();
  }

  #markCurrent(ordered: OrderedPartition): void {
    this.#active.delete(ordered);
    if (!ordered.isCurrent) this.#current.push(ordered);
    ordered.isCurrent = true;
  }

  /** Stops waiting for a partition until its dispatcher moves again. */
  markStalled(ordered: OrderedPartition): void {
    ordered.stalledAt = ordered.dispatcher?.position ?? -1;
    this.update(ordered);
  }

  /** Calls `listener` once, when {@link lowestPendingStamp} may have increased. */
  onceProgressed(listener: () => void): void {
    this.#progressListeners.add(listener);
    this.#watchForStall();
  }

  #wakeAdmitted(): void {
    const waiting = this.#waiting;
    while (waiting.first !== undefined && !this.hasPendingBefore(waiting.first.stamp))
      this.endWait(waiting.first);
    if (this.#progressListeners.size === 0) return;
    for (const listener of this.#progressListeners) queueMicrotask(listener);
    this.#progressListeners.clear();
  }

  /** Wakes a waiting dispatcher, which must call {@link admit} again. */
  endWait(ordered: OrderedPartition): void {
    if (ordered.wake === undefined) return;
    this.#waiting.delete(ordered);
    this.#active.set(ordered);
    ordered.wake();
    ordered.wake = undefined;
  }

  #watchForStall(): void {
    const first = this.#active.first;
    if (this.#stallTimer !== undefined || first === undefined) return;
    const position = first.dispatcher?.position;
    this.#stallTimer = this.#clock.setTimer(STALL_MS, () => {
      this.#stallTimer = undefined;
      if (first.heapIndex >= 0 && first.dispatcher?.position === position) this.markStalled(first);
      if (this.#waiting.size + this.#progressListeners.size > 0) this.#watchForStall();
    });
  }

  #orderedPartition(partition: Partition): OrderedPartition {
    let ordered = this.#partitions.get(partition);
    if (ordered === undefined) {
      ordered = new OrderedPartition(partition);
      this.#partitions.set(partition, ordered);
    }
    return ordered;
  }
}

/** Whether the partition has stamped records that its dispatcher can be expected to send soon. */
function delaysOthers({ dispatcher, partition, stampedEnd, stalledAt }: OrderedPartition): boolean {
  if (dispatcher === undefined || dispatcher.position >= stampedEnd) return false;
  const { position, readableEnd } = dispatcher;
  const isBehindTransaction = position >= readableEnd && readableEnd < partition.highWatermark;
  return position !== stalledAt && !isBehindTransaction;
}
