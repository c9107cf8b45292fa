// The deliveries of one scope that wait for earlier records.
import type { Scope } from '../../../mapping/scopes.ts';
import type { Partition } from '../../../port/index.ts';
import { StampedItem, StampHeap } from './stamp-heap.ts';

export type OrderScope = Pick<Scope, 'has' | 'partitions'>;

/** A topic with earlier records. */
interface Blocker {
  readonly blocked: Set<WaitQueue>;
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
  blocker: Blocker | undefined;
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

  blockOn(blocker: Blocker | undefined): void {
    if (blocker === this.blocker) return;
    this.blocker?.blocked.delete(this);
    this.blocker = blocker;
    blocker?.blocked.add(this);
  }
}
