// Lower bounds on the arrival stamps that the dispatchers of a partition and of a topic have yet to pass.
import { ARRIVAL_MARKS_MAX, type ArrivalMark } from '../../../port/arrivals.ts';
import type { Partition } from '../../../port/index.ts';
import { PendingItem, PendingQueue } from './pending-queue.ts';
import type { OrderScope, WaitQueue } from './wait-queue.ts';

export interface DispatchProgress {
  readonly position: number;
  readonly readableEnd: number;
  /** Whether the dispatcher waits for other partitions. */
  readonly isWaiting: boolean;
}

export class OrderedPartition extends PendingItem<OrderedPartition> {
  readonly partition: Partition;
  dispatcher: DispatchProgress | undefined;
  /** Set while the partition has a dispatcher. */
  topic: OrderedTopic | undefined;
  /** In a cluster, the log end in the latest report, and that leader's epoch. */
  reportedEnd = 0;
  reportedEpoch = -1;
  /** The last offset that the dispatcher has read. In a cluster, a record can be read before it is reported. */
  reachedOffset = -1;
  /** No record from the dispatcher's position on has a lower stamp. */
  floorStamp = 0;
  /** The {@link awaitedOffset} at which the partition failed or stalled; −1 if it has not. */
  stalledAt = -1;
  stopListening: (() => void) | undefined;
  /** Those ahead of the dispatcher. */
  #marks: ArrivalMark[] | undefined;

  constructor(partition: Partition) {
    super();
    this.partition = partition;
  }

  /**
   * The first offset that other partitions wait for. They overtake an open transaction, but not the uncommitted tail
   * behind it, which may hold the marker of a commit that the producer has already been told about.
   */
  get awaitedOffset(): number {
    if (this.dispatcher === undefined) return -1;
    const { position, readableEnd } = this.dispatcher;
    return position < readableEnd ? position : Math.max(position, this.partition.highWatermark);
  }

  addMark(mark: ArrivalMark): void {
    // The oldest marks stay, so that the bound keeps rising behind an open transaction.
    if (mark.stamp <= 0) return;
    if (this.#marks === undefined) this.#marks = [mark];
    else if (this.#marks.push(mark) > ARRIVAL_MARKS_MAX) this.#marks.splice(2, 1);
  }

  beginEpoch(leaderEpoch: number): void {
    this.reportedEpoch = leaderEpoch;
    this.#marks = undefined;
    this.stalledAt = -1;
  }

  /** Returns the bound, or undefined if no record below `end` can be expected soon. */
  boundBelow(end: number): number | undefined {
    if (this.dispatcher === undefined) return undefined;
    const { position } = this.dispatcher;
    if (position >= end && position !== this.reachedOffset) return undefined;
    const offset = this.awaitedOffset;
    if (offset === this.stalledAt || (offset > position && offset >= end)) return undefined;
    const marks = this.#marks;
    if (marks === undefined) return this.floorStamp;
    while (marks.length > 0 && marks[0]!.offset <= position)
      this.floorStamp = Math.max(this.floorStamp, marks.shift()!.stamp);
    if (marks.length === 0) this.#marks = undefined;
    while (marks.length > 1 && marks[1]!.offset <= offset) marks.shift();
    const isPastMark = marks.length > 0 && marks[0]!.offset <= offset;
    return isPastMark ? Math.max(this.floorStamp, marks[0]!.stamp) : this.floorStamp;
  }
}

/** One Kafka topic, which is also the smallest scope. Its stamp is the lowest of its pending partitions. */
export class OrderedTopic extends PendingItem<OrderedTopic> implements OrderScope {
  readonly topic: string;
  readonly pending = new PendingQueue<OrderedPartition>();
  /** The queues whose first delivery waits for this topic. */
  readonly blocked = new Set<WaitQueue>();
  readonly #members = new Set<Partition>();
  #partitions: readonly Partition[] | undefined;

  constructor(topic: string) {
    super();
    this.topic = topic;
  }

  get partitions(): readonly Partition[] {
    this.#partitions ??= [...this.#members];
    return this.#partitions;
  }

  get isEmpty(): boolean {
    return this.#members.size === 0;
  }

  add(partition: Partition): void {
    this.#members.add(partition);
    this.#partitions = undefined;
  }

  delete(partition: Partition): void {
    this.#members.delete(partition);
    this.#partitions = undefined;
  }

  has({ topic }: { readonly topic: string }): boolean {
    return topic === this.topic;
  }
}
