// Merges the partitions by arrival stamp for delivery. A record is sent only when no partition in its recipient's scope has
// an undispatched record with a lower stamp. A single node sees each append as it happens; a cluster node asks the leaders.
import { assert } from '../../../../storage/base/assert.ts';
import type { ArrivalMark, ArrivalSync } from '../../../port/arrivals.ts';
import type { Hub, Partition, Timer } from '../../../port/index.ts';
import { type DispatchProgress, OrderedPartition, OrderedTopic } from './ordered-partition.ts';
import { PendingQueue } from './pending-queue.ts';
import { type OrderScope, OrderWait, WaitQueue } from './wait-queue.ts';

/** A partition that delays others is ignored after this long without progress. */
export const STALL_MS = 5000;
/** Shorter, because a partition of a cluster stalls whenever one of its replicas fails. */
export const CLUSTER_STALL_MS = 2000;
/**
 * For this many records after a delivery, a partition's batches end the flush linger. They would otherwise be flushed at
 * once, and then wait for the lingering publishes that precede them.
 */
const EXPEDITED_RECORDS = 1024;

export class PublishOrder {
  /** The number of times that delivery has stopped waiting for a stalled partition. */
  stallCount = 0;
  readonly #hub: Hub;
  /** Undefined on a single node. */
  readonly #sync: ArrivalSync | undefined;
  readonly #partitions = new WeakMap<Partition, OrderedPartition>();
  /** The topics that have a dispatcher, by name. */
  readonly #topics = new Map<string, OrderedTopic>();
  /** The topics with undispatched records. */
  readonly #pending = new PendingQueue<OrderedTopic>();
  readonly #queues = new WeakMap<OrderScope, WaitQueue>();
  /** At most one per dispatcher and lagging session. */
  #waitCount = 0;
  #stallTimer: Timer | undefined;

  constructor(hub: Hub) {
    this.#hub = hub;
    this.#sync = hub.cluster.multiNode?.dataPlane.createArrivalSync((partition, report) => {
      const ordered = this.#orderedPartition(partition);
      if (report.leaderEpoch < ordered.reportedEpoch) return;
      if (report.leaderEpoch > ordered.reportedEpoch) ordered.beginEpoch(report.leaderEpoch);
      ordered.reportedEnd = report.endOffset;
      for (const mark of report.marks) ordered.addMark(mark);
      this.update(ordered);
    });
  }

  attach(partition: Partition, dispatcher: DispatchProgress): OrderedPartition {
    const ordered = this.#orderedPartition(partition);
    assert(ordered.dispatcher === undefined, 'a partition has one dispatcher');
    ordered.dispatcher = dispatcher;
    ordered.topic = this.#topics.getOrInsertComputed(partition.topic, (name) => new OrderedTopic(name));
    ordered.topic.add(partition);
    if (this.#sync === undefined)
      ordered.stopListening = partition.onArrival((mark) => this.#onArrival(ordered, mark));
    this.restart(ordered);
    return ordered;
  }

  #onArrival(ordered: OrderedPartition, mark: ArrivalMark | undefined): void {
    if (mark === undefined) this.update(ordered);
    // A dispatcher that has caught up is at this record, so the mark need not be kept.
    else if (!ordered.isPending && mark.offset === ordered.dispatcher?.position)
      this.update(ordered, mark.stamp);
    else {
      ordered.addMark(mark);
      if (!ordered.isPending) this.update(ordered);
    }
  }

  detach(ordered: OrderedPartition): void {
    assert(ordered.dispatcher?.isWaiting === false, 'a dispatcher ends its wait, and detaches once');
    ordered.dispatcher = undefined;
    ordered.stopListening?.();
    this.update(ordered);
    const topic = this.topicOf(ordered);
    ordered.topic = undefined;
    topic.delete(ordered.partition);
    assert(!topic.isEmpty || topic.blocked.size === 0, 'no delivery waits for a topic without dispatchers');
    if (topic.isEmpty) this.#topics.delete(topic.topic);
    if (this.#pending.size > 0) return;
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
  }

  /** The partition must be attached. */
  topicOf({ topic }: OrderedPartition): OrderedTopic {
    return topic!;
  }

  /** A lower bound on the known stamps still to be dispatched in any topic, ignoring failed and blocked partitions. */
  get lowestPendingStamp(): number {
    return this.#pending.first?.stamp ?? this.#hub.arrivals.latest;
  }

  /** Whether a record for this scope must wait. In a cluster, it asks the leaders if their reports are older. */
  hasPendingBefore(scope: OrderScope, stamp: number): boolean {
    return !this.#isReported(scope, stamp) || this.#findBlocker(scope, stamp) !== undefined;
  }

  /** Waits until {@link hasPendingBefore} is false. The caller must then ask again, because a scope can widen. */
  wait(scope: OrderScope, stamp: number): OrderWait {
    assert(stamp > 0, 'a record without a stamp never waits');
    const wait = new OrderWait(this.#queueOf(scope), stamp);
    this.#waitCount++;
    wait.queue.waits.set(wait);
    this.#serve(wait.queue);
    return wait;
  }

  /** Ends a wait early. */
  cancel(wait: OrderWait | undefined): void {
    if (wait === undefined || wait.heapIndex < 0) return;
    this.#end(wait);
    this.#serve(wait.queue);
  }

  /** Call when the dispatcher has found a record with recipients at its position. */
  reach(ordered: OrderedPartition, offset: number, stamp: number): void {
    ordered.partition.expeditedEnd = ordered.partition.pendingEnd + EXPEDITED_RECORDS;
    ordered.reachedOffset = offset;
    ordered.stalledAt = -1;
    this.update(ordered, stamp);
  }

  /** Call when the dispatcher has abandoned the record that it had reached. */
  restart(ordered: OrderedPartition): void {
    ordered.reachedOffset = -1;
    this.update(ordered);
  }

  /** Call after a partition's offsets or its dispatcher have moved. @param stamp that of a record up to the position */
  update(ordered: OrderedPartition, stamp = 0): void {
    ordered.floorStamp = Math.max(ordered.floorStamp, stamp);
    const bound = ordered.boundBelow(this.#sync ? ordered.reportedEnd : ordered.partition.pendingEnd);
    if (bound === (ordered.isPending ? ordered.stamp : undefined)) return;
    const topic = this.topicOf(ordered);
    topic.pending.place(ordered, bound);
    const lowest = topic.pending.first?.stamp;
    this.#pending.place(topic, lowest);
    if (this.#waitCount === 0 || topic.blocked.size === 0) return;
    for (const queue of topic.blocked)
      if (lowest === undefined || queue.waits.first!.stamp <= lowest) this.#serve(queue);
  }

  /** Stops waiting for a partition until it makes progress again. */
  markStalled(ordered: OrderedPartition): void {
    ordered.stalledAt = ordered.awaitedOffset;
    this.update(ordered);
  }

  /** Returns a topic of the scope that may have an undispatched record with a lower stamp. */
  #findBlocker(scope: OrderScope, stamp: number): OrderedTopic | undefined {
    const { first, size } = this.#pending;
    if (first === undefined || stamp <= first.stamp) return undefined;
    if (scope.has(first)) return first;
    const names = this.#queueOf(scope).topicNames();
    if (size <= names.length) return this.#pending.findBelow(stamp, (topic) => scope.has(topic));
    for (const name of names) {
      const topic = this.#topics.get(name);
      if (topic?.isPending && topic.stamp < stamp) return topic;
    }
    return undefined;
  }

  /** Whether all of the scope's records with a lower stamp are known. If not, the leaders are being asked. */
  #isReported(scope: OrderScope, stamp: number): boolean {
    this.#hub.arrivals.observe(stamp);
    if (this.#sync === undefined || stamp <= this.#sync.reportedStamp(scope)) return true;
    const queue = this.#queueOf(scope);
    if (queue.isSyncing) return false;
    queue.isSyncing = true;
    void this.#sync.run(scope).then(() => {
      queue.isSyncing = false;
      this.#serve(queue);
    });
    return false;
  }

  /** Ends the waits that are over, and finds the cause of the first remaining one. */
  #serve(queue: WaitQueue): void {
    const { scope, waits } = queue;
    let blocker: OrderedTopic | undefined;
    while (waits.first !== undefined && this.#isReported(scope, waits.first.stamp)) {
      blocker = this.#findBlocker(scope, waits.first.stamp);
      if (blocker !== undefined) break;
      this.#end(waits.first);
    }
    queue.blockOn(blocker);
    assert(
      waits.size === 0 || blocker !== undefined || queue.isSyncing,
      'a topic or a report ends every wait',
    );
    if (blocker !== undefined) this.#watchForStall();
  }

  #end(wait: OrderWait): void {
    wait.queue.waits.delete(wait);
    this.#waitCount--;
    wait.resolve();
  }

  /** One timer covers all partitions, so that those of a failed disk or node delay delivery only once. */
  #watchForStall(): void {
    if (this.#stallTimer !== undefined || this.#pending.size === 0 || this.#waitCount === 0) return;
    const watched = this.#pending.items
      .flatMap(({ pending }) => pending.items.filter(shouldProgress))
      .map((ordered) => ({ ordered, at: ordered.awaitedOffset }));
    this.#stallTimer = this.#hub.clock.setTimer(this.#sync ? CLUSTER_STALL_MS : STALL_MS, () => {
      const stalled = watched.filter(
        ({ ordered, at }) => shouldProgress(ordered) && ordered.awaitedOffset === at,
      );
      this.stallCount += stalled.length;
      for (const { ordered } of stalled) this.markStalled(ordered);
      this.#stallTimer = undefined;
      this.#watchForStall();
    });
  }

  #queueOf(scope: OrderScope): WaitQueue {
    let queue = this.#queues.get(scope);
    if (queue === undefined) {
      queue = new WaitQueue(scope);
      this.#queues.set(scope, queue);
    }
    return queue;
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

function shouldProgress({ isPending, dispatcher }: OrderedPartition): boolean {
  return isPending && dispatcher?.isWaiting === false;
}
