// Verification guards (KIP-890). A marker can overtake the coordinator's reply to a verification. Records appended
// after that marker would start a transaction that nothing ends.

import type { Partition } from '../../port/index.ts';

/** Producers share counters, so guards need no cleanup. A collision only causes another verification. */
const COUNTER_COUNT = 4_096;

export class VerificationGuards {
  readonly #markerCounts = new Uint32Array(COUNTER_COUNT);

  /** Returns a test that holds until this node receives a marker of the producer or a partition changes its leader. */
  take(producerId: number, partitions: readonly Partition[]): () => boolean {
    const slot = producerId % COUNTER_COUNT;
    const markerCount = this.#markerCounts[slot];
    const epochs = partitions.map(({ leaderEpoch }) => leaderEpoch);
    return () =>
      this.#markerCounts[slot] === markerCount &&
      partitions.every(({ leaderEpoch }, index) => leaderEpoch === epochs[index]);
  }

  onMarker(producerId: number): void {
    const slot = producerId % COUNTER_COUNT;
    this.#markerCounts[slot] = (this.#markerCounts[slot] ?? 0) + 1;
  }
}
