// The in-memory index of one client's outgoing messages.

import { partitionPoint } from '../../storage/base/binary-search.ts';
import type { Origin } from './deliveries.ts';

export interface QueueEntry {
  /** The sequence number in the queue. */
  readonly number: number;
  readonly partition: number;
  readonly offset: number;
  readonly brokerId: string | undefined;
  readonly brokerCounter: number | undefined;
  readonly messageId: number | undefined;
}

export class OutgoingQueue {
  /** Sorted by number. */
  #entries: QueueEntry[] = [];
  #lastNumber = 0;
  /** Reserved numbers whose writes have not finished. */
  readonly #reserved = new Set<number>();

  get isIdle(): boolean {
    return this.#entries.length === 0 && this.#reserved.size === 0;
  }

  /** Reserves the next sequence number. The caller must then call {@link endReservation}. */
  reserveNumber(): number {
    this.#reserved.add(++this.#lastNumber);
    return this.#lastNumber;
  }

  /** Ends a reservation, whether its write succeeded or failed. */
  endReservation(number: number): void {
    this.#reserved.delete(number);
  }

  /** The numbers of all entries, including those that are being written. */
  numbers(): readonly number[] {
    return [...this.#entries.map(({ number }) => number), ...this.#reserved];
  }

  set(entry: QueueEntry): void {
    this.#lastNumber = Math.max(this.#lastNumber, entry.number);
    const index = this.#indexOf(entry.number);
    const exists = this.#entries[index]?.number === entry.number;
    this.#entries.splice(index, exists ? 1 : 0, entry);
  }

  delete(number: number): void {
    const index = this.#indexOf(number);
    if (this.#entries[index]?.number === number) this.#entries.splice(index, 1);
  }

  /** Returns a snapshot in queue order. */
  entries(): readonly QueueEntry[] {
    return [...this.#entries];
  }

  get(number: number): QueueEntry | undefined {
    const entry = this.#entries[this.#indexOf(number)];
    return entry?.number === number ? entry : undefined;
  }

  findByOrigin({ brokerId, brokerCounter }: Origin): QueueEntry | undefined {
    return this.#entries.find(
      (entry) => entry.brokerCounter === brokerCounter && entry.brokerId === brokerId,
    );
  }

  findById(messageId: number): QueueEntry | undefined {
    return this.#entries.find((entry) => entry.messageId === messageId);
  }

  /** A binary search for the index or insertion point, with a fast path for appends. */
  #indexOf(number: number): number {
    const { length } = this.#entries;
    if (length === 0 || this.#entries[length - 1]!.number < number) return length;
    return partitionPoint(length, (index) => this.#entries[index]!.number < number);
  }
}
