// The deliveries of one scope that wait for earlier records.
import type { Scope } from '../../../mapping/scopes.ts';
import type { Partition } from '../../../port/index.ts';
import type { OrderedPartition } from './ordered-partition.ts';
import { StampedItem, StampHeap } from './stamp-heap.ts';

export type OrderScope = Pick<Scope, 'has' | 'partitions'>;

/** One Kafka topic, which is also the smallest scope. Its stamp is the lowest of its pending partitions. */
export class OrderedTopic extends StampedItem implements OrderScope {
  readonly topic: string;
  readonly pending = new StampHeap<OrderedPartition>(false);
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

export class OrderWait extends StampedItem {
  readonly queue: WaitQueue;
  readonly ended: Promise<void>;
  resolve!: () => void;

  constructor(queue: WaitQueue, stamp: number) {
    super();
    this.queue = queue;
    this.stamp = stamp;
    this.ended = new Promise((resolve) => {
      this.resolve = resolve;
    });
  }
}

export class WaitQueue {
  readonly scope: OrderScope;
  readonly waits = new StampHeap<OrderWait>();
  blocker: OrderedTopic | undefined;
  isSyncing = false;
  #partitions: readonly Partition[] | undefined;
  #topicNames: readonly string[] = [];

  constructor(scope: OrderScope) {
    this.scope = scope;
  }

  topicNames(): readonly string[] {
    const { partitions } = this.scope;
    if (partitions !== this.#partitions) {
      this.#partitions = partitions;
      this.#topicNames = [...new Set(partitions.map(({ topic }) => topic))];
    }
    return this.#topicNames;
  }

  blockOn(blocker: OrderedTopic | undefined): void {
    if (blocker === this.blocker) return;
    this.blocker?.blocked.delete(this);
    this.blocker = blocker;
    blocker?.blocked.add(this);
  }
}
