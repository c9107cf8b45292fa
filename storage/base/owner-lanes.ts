// The deferred work of one kind. The owner that has used the least time goes first (start-time fair queueing).
import { Heap, type HeapItem } from './heap.ts';

/** A name has one share of its kind's time. An object states its positive share, and is compared by identity. */
export type WorkOwner = string | { readonly shares: number } | undefined;

export const sharesOf = (owner: WorkOwner): number => (typeof owner === 'object' ? owner.shares : 1);

interface Waiter {
  readonly resume: () => void;
  next: Waiter | undefined;
}

interface Lane extends HeapItem {
  readonly owner: WorkOwner;
  virtualMs: number;
  /** Breaks ties in order of arrival. */
  readonly order: number;
  first: Waiter | undefined;
  last: Waiter | undefined;
}

export class OwnerLanes {
  waitingCount = 0;
  /** A lane without waiters stays until the others have caught up with it, so that a pause does not cancel its debt. */
  readonly #byOwner = new Map<WorkOwner, Lane>();
  readonly #heap = new Heap<Lane>((a, b) => (a.virtualMs - b.virtualMs || a.order - b.order) < 0);
  #virtualMs = 0;
  #laneCount = 0;

  has(owner: WorkOwner): boolean {
    return this.#byOwner.get(owner)?.first !== undefined;
  }

  add(owner: WorkOwner, resume: () => void): void {
    const lane = this.#byOwner.get(owner) ?? this.#open(owner);
    const waiter: Waiter = { resume, next: undefined };
    if (lane.last === undefined) lane.first = waiter;
    else lane.last.next = waiter;
    lane.last = waiter;
    this.waitingCount++;
  }

  /** Requires a waiter. */
  shift(): { readonly owner: WorkOwner; readonly resume: () => void } {
    while (this.#heap.first!.first === undefined) this.#dropFirst();
    const lane = this.#heap.first!;
    const { resume, next } = lane.first!;
    this.#virtualMs = lane.virtualMs;
    lane.first = next;
    if (next === undefined) lane.last = undefined;
    this.waitingCount--;
    return { owner: lane.owner, resume };
  }

  /**
   * Time counts only while work is waiting. Otherwise all lanes are dropped.
   * @param virtualMs the elapsed time, divided by the owner's share
   */
  charge(owner: WorkOwner, virtualMs: number): void {
    if (this.waitingCount === 0) {
      while (this.#heap.size > 0) this.#dropFirst();
      return;
    }
    const lane = this.#byOwner.get(owner) ?? this.#open(owner);
    lane.virtualMs += virtualMs;
    this.#heap.set(lane);
  }

  #dropFirst(): void {
    const lane = this.#heap.first!;
    this.#heap.delete(lane);
    this.#byOwner.delete(lane.owner);
  }

  #open(owner: WorkOwner): Lane {
    const order = this.#laneCount++;
    const lane = {
      owner,
      virtualMs: this.#virtualMs,
      heapIndex: -1,
      order,
      first: undefined,
      last: undefined,
    };
    this.#byOwner.set(owner, lane);
    this.#heap.set(lane);
    return lane;
  }
}
