// Slows the reconnections of clients whose sessions cannot start during a fault. Many clients retry at a fixed, short
// interval, but all wait for the answer to their CONNECT.

import { SizedCache } from '../../../../storage/base/sized-cache.ts';
import { delay } from '../../../../storage/base/timeout.ts';
import type { Hub } from '../../../port/index.ts';

/** Consecutive refusals of a client ID that are not delayed. */
const PROMPT_REFUSALS = 3;
const FORGET_AFTER_MS = 30_000;
/** Up to twice this time, which stays below the usual connect timeouts. */
const DELAY_MIN_MS = 2000;
const BYTES_MAX = 4 * 1024 * 1024;
const ENTRY_BYTES = 160;

export class RefusalPacer {
  readonly #hub: Hub;
  readonly #refusals = new SizedCache<{ readonly count: number; readonly atMs: number }>(BYTES_MAX);

  constructor(hub: Hub) {
    this.#hub = hub;
    hub.memory.pressure.caches.add(() => this.#refusals.clear());
  }

  /** Counts a refusal. Returns a promise if it must be delayed. */
  pace(clientId: string): Promise<void> | undefined {
    const { clock, random, cluster, memory } = this.#hub;
    // In a cluster, CONNECT waits for its coordinator, and another node may accept it. A waiting socket takes memory.
    if (cluster.multiNode !== undefined || memory.pressure.isShort) return undefined;
    const atMs = clock.monotonic();
    const last = this.#refusals.get(clientId);
    const count = last !== undefined && atMs - last.atMs < FORGET_AFTER_MS ? last.count + 1 : 1;
    this.#refusals.set(clientId, { count, atMs }, ENTRY_BYTES + 2 * clientId.length);
    return count > PROMPT_REFUSALS ? delay(clock, DELAY_MIN_MS + random.below(DELAY_MIN_MS)) : undefined;
  }
}
