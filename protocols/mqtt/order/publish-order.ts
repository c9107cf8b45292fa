// Merges the partitions by arrival stamp for delivery. A record is sent only when no other partition has an undispatched
// record with a lower stamp. A single node sees each append as it happens; a cluster node first asks the leaders.
import { ARRIVAL_MARKS_MAX, type ArrivalMark, type ArrivalSync } from '../../port/arrivals.ts';
import type { Hub, Partition, Timer } from '../../port/index.ts';
import { StampedItem, StampHeap } from './stamp-heap.ts';

/** A partition that delays others is ignored after this long without progress, or behind records without a recipient. */
export const STALL_MS = 5000;
/** Shorter, because a partition of a cluster stalls whenever one of its replicas fails. */
export const CLUSTER_STALL_MS = 2000;
/**
 * For this many records after a delivery, a partition's batches end the flush linger. They would otherwise be flushed at
 * once, and then wait for the lingering publishes that precede them.
 */
const EXPEDITED_RECORDS = 1024;

interface DispatchProgress {
  readonly position: number;
  readonly readableEnd: number;
  readonly matchedOffset: number;
}

/** One partition's place in the order. */
export class OrderedPartition extends StampedItem {
  readonly partition: Partition;
  dispatcher: DispatchProgress | undefined;
  /** In a cluster, the log end in the latest report, and that leader's epoch. */
  reportedEnd = 0;
  reportedEpoch = -1;
  /** Those ahead of the dispatcher. */
  readonly marks: ArrivalMark[] = [];
  /** The dispatcher position at which the partition failed or stalled; −1 if it has not. */
  stalledAt = -1;
  /** Set while the dispatcher is far behind, and finds no recipient. */
  isFlooded = false;
  /** Set while the dispatcher waits for other partitions. */
  wake: (() => void) | undefined;
  stopListening: (() => void) | undefined;

  constructor(partition: Partition) {
    super();
    this.partition = partition;
  }
}

export class PublishOrder {
  /** The number of times that delivery has stopped waiting for a stalled or flooded partition. */
  stallCount = 0;
  readonly #hub: Hub;
  /** Undefined on a single node. */
  readonly #sync: ArrivalSync | undefined;
  readonly #partitions = new WeakMap<Partition, OrderedPartition>();
  /** Partitions with undispatched records, by whether their dispatcher is waiting for another partition. */
  readonly #active = new StampHeap<OrderedPartition>(false);
  readonly #waiting = new StampHeap<OrderedPartition>();
  /** At most one listener per lagging session. */
  readonly #progressListeners = new Set<() => void>();
  /** Every record with a lower stamp has been reported. */
  #syncedStamp = 0;
  #isSyncing = false;
  #stallTimer: Timer | undefined;

  constructor(hub: Hub) {
    this.#hub = hub;
    this.#sync = hub.cluster.multiNode?.dataPlane.createArrivalSync((partition, report) => {
      const ordered = this.#orderedPartition(partition);
      if (report.leaderEpoch < ordered.reportedEpoch) return;
      if (report.leaderEpoch > ordered.reportedEpoch) {
        ordered.marks.length = 0;
        ordered.stalledAt = -1;
      }
      ordered.reportedEpoch = report.leaderEpoch;
      ordered.reportedEnd = report.endOffset;
      for (const mark of report.marks) addMark(ordered, mark);
      this.update(ordered);
    });
  }

  attach(partition: Partition, dispatcher: DispatchProgress): OrderedPartition {
    const ordered = this.#orderedPartition(partition);
    ordered.dispatcher = dispatcher;
    ordered.isFlooded = false;
    if (this.#sync === undefined)
      ordered.stopListening = partition.onArrival((mark) => {
        if (mark !== undefined) addMark(ordered, mark);
        if (mark === undefined || ordered.heapIndex < 0) this.update(ordered);
      });
    this.update(ordered);
    return ordered;
  }

  /** Removes a partition from the order and ends its dispatcher's wait. */
  detach(ordered: OrderedPartition): void {
    ordered.dispatcher = undefined;
    ordered.stopListening?.();
    this.endWait(ordered);
    this.update(ordered);
    if (this.#active.size > 0) return;
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
  }

  /** A lower bound on the stamps still to be dispatched, ignoring failed and blocked partitions. */
  get lowestPendingStamp(): number {
    const unreported = this.#sync === undefined ? this.#hub.arrivals.latest : this.#syncedStamp;
    return Math.min(
      unreported,
      this.#active.first?.stamp ?? unreported,
      this.#waiting.first?.stamp ?? unreported,
    );
  }

  /** Whether a record must wait. In a cluster, it asks the leaders if their reports are older than the record. */
  hasPendingBefore(stamp: number): boolean {
    if (stamp <= this.lowestPendingStamp) return false;
    this.#hub.arrivals.observe(stamp);
    if (stamp > this.#syncedStamp) this.#startSync();
    return stamp > this.lowestPendingStamp;
  }

  #startSync(): void {
    if (this.#sync === undefined || this.#isSyncing) return;
    this.#isSyncing = true;
    void this.#sync.run().then((stamp) => {
      this.#isSyncing = false;
      this.#syncedStamp = stamp;
      this.#wakeAdmitted();
    });
  }

  /** Returns undefined if the partition's next record may be dispatched now, or else a promise to wait for. */
  admit(ordered: OrderedPartition, stamp: number): Promise<void> | undefined {
    ordered.partition.expeditedEnd = ordered.partition.pendingEnd + EXPEDITED_RECORDS;
    ordered.stamp = stamp;
    ordered.isFlooded = false;
    this.#active.set(ordered);
    if (!this.hasPendingBefore(stamp)) return undefined;
    this.#active.delete(ordered);
    this.#waiting.set(ordered);
    const turn = new Promise<void>((resolve) => {
      ordered.wake = resolve;
    });
    this.#wakeAdmitted();
    return turn;
  }

  /** Whether any delivery is waiting for earlier records. */
  get hasWaiters(): boolean {
    return this.#waiting.size + this.#progressListeners.size > 0;
  }

  /** Call when a partition's offsets have changed, because a transaction may have begun or ended. */
  noteAdvanced(ordered: OrderedPartition): void {
    if (ordered.heapIndex >= 0 !== this.#delaysOthers(ordered)) this.update(ordered);
  }

  /** Re-evaluates a partition after its dispatcher has moved. @param passedStamp that of a dispatched record */
  update(ordered: OrderedPartition, passedStamp = 0): void {
    if (ordered.wake !== undefined) return;
    const { marks, dispatcher } = ordered;
    ordered.isFlooded &&= dispatcher !== undefined && dispatcher.position < dispatcher.readableEnd;
    if (dispatcher !== undefined && this.#delaysOthers(ordered)) {
      ordered.stamp = Math.max(ordered.stamp, passedStamp);
      while (marks.length > 0 && marks[0]!.offset <= dispatcher.position)
        ordered.stamp = Math.max(ordered.stamp, marks.shift()!.stamp);
      this.#active.set(ordered);
    } else this.#active.delete(ordered);
    this.#wakeAdmitted();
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
    if (!this.hasWaiters) return;
    const waiting = this.#waiting;
    while (waiting.first !== undefined && !this.hasPendingBefore(waiting.first.stamp))
      this.endWait(waiting.first);
    this.#watchForStall();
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

  /** One timer covers all partitions, so that those of a failed disk or node delay delivery only once. */
  #watchForStall(): void {
    if (this.#stallTimer !== undefined || this.#active.size === 0 || !this.hasWaiters) return;
    const watched = this.#active.items.map((ordered) => ({
      ordered,
      at: ordered.dispatcher?.position ?? 0,
      end: ordered.dispatcher?.readableEnd ?? 0,
    }));
    this.#stallTimer = this.#hub.clock.setTimer(this.#sync ? CLUSTER_STALL_MS : STALL_MS, () => {
      const delaying = watched.filter(({ ordered }) => ordered.heapIndex >= 0 && !ordered.wake);
      for (const { ordered, at, end } of delaying) {
        const { position, matchedOffset } = ordered.dispatcher!; // `detach` removes a partition from its heap
        if (position === at) ordered.stalledAt = at;
        else if (position < end && matchedOffset < at) ordered.isFlooded = true;
        else continue;
        this.stallCount++;
        this.update(ordered);
      }
      this.#stallTimer = undefined;
      this.#watchForStall();
    });
  }

  /** Whether the partition has records that its dispatcher can be expected to send soon. */
  #delaysOthers({ dispatcher, partition, reportedEnd, stalledAt, isFlooded }: OrderedPartition): boolean {
    if (dispatcher === undefined || isFlooded) return false;
    const { position } = dispatcher;
    if (position === stalledAt || position >= (this.#sync ? reportedEnd : partition.pendingEnd)) return false;
    const isBehindTransaction = position < partition.highWatermark && position >= dispatcher.readableEnd;
    return !isBehindTransaction;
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

function addMark({ marks }: OrderedPartition, mark: ArrivalMark): void {
  if (marks.push(mark) > ARRIVAL_MARKS_MAX) marks.shift();
}
