// Bounds producer state across all logs by LRU eviction and expiry. Producers with an open transaction are pinned: they
// are outside the LRU list, and are neither evicted nor expired.

import { LruList } from '../base/lru-list.ts';
import { StorageError } from '../errors.ts';
import type { StoreCounters } from '../store-counters.ts';
import type { ProducerState } from './producer-state.ts';

interface ProducerBudgetOptions {
  readonly producersMax: number;
  /** Kafka's producer.id.expiration.ms. */
  readonly expirationMs: number;
  readonly counters: StoreCounters;
}

export class ProducerBudget {
  readonly expirationMs: number;
  readonly #producersMax: number;
  readonly #counters: StoreCounters;
  readonly #lru = new LruList<ProducerState>();
  #count = 0;
  /** Set when recovered producers were added, since they are not ordered across logs. */
  #isUnsorted = false;

  constructor(options: ProducerBudgetOptions) {
    this.expirationMs = options.expirationMs;
    this.#producersMax = options.producersMax;
    this.#counters = options.counters;
  }

  /** Number of producers tracked across all logs, including those with an open transaction. */
  get count(): number {
    return this.#count;
  }

  /** Call before adding a producer. @throws StorageError busy if the budget is full and every producer is pinned */
  ensureCapacity(): void {
    if (this.#count < this.#producersMax || this.#lru.oldest !== undefined) return;
    throw new StorageError(
      'busy',
      `producer limit reached: ${this.#count} producers have open transactions; retry later`,
    );
  }

  /** May evict the least recently used producer. */
  add(state: ProducerState): void {
    this.#count++;
    this.#lru.add(state);
    if (this.#count > this.#producersMax) this.#evict();
  }

  addRecovered(state: ProducerState): void {
    this.#isUnsorted = true;
    this.add(state);
  }

  touch(state: ProducerState): void {
    // `newer` is undefined for both the newest producer and pinned ones.
    if (state.newer !== undefined) this.#lru.touch(state);
  }

  pin(state: ProducerState): void {
    this.#lru.remove(state);
  }

  unpin(state: ProducerState): void {
    this.#lru.add(state);
  }

  remove(state: ProducerState, isPinned: boolean): void {
    this.#count--;
    if (!isPinned) this.#lru.remove(state);
  }

  expire(nowMs: number): void {
    this.#sort();
    for (const state of this.#lru) {
      if (!this.isExpired(state, nowMs)) return;
      state.owner.evict(state);
    }
  }

  isExpired({ usedAtMs }: { readonly usedAtMs: number }, nowMs: number): boolean {
    return nowMs - usedAtMs >= this.expirationMs;
  }

  /** Evicts the least recently used producer. The choice is approximate until recovered producers have been sorted. */
  #evict(): void {
    const state = this.#lru.oldest;
    // Never evict the producer just added, even if all others are pinned.
    if (state === undefined || state === this.#lru.newest) return;
    state.owner.evict(state);
    this.#counters.evictedProducers++;
  }

  #sort(): void {
    if (!this.#isUnsorted) return;
    this.#isUnsorted = false;
    const states = [...this.#lru];
    states.sort((a, b) => a.usedAtMs - b.usedAtMs);
    this.#lru.clear();
    for (const state of states) this.#lru.add(state);
  }
}
