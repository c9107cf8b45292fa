// Caches where a partition's recent reads ended, so that sequential readers skip the index. A few slots suffice,
// because readers close to each other share positions.
import { READ_POSITIONS_MAX } from '../limits.ts';
import type { Segment } from '../segments/segment.ts';

export class ReadPositionCache {
  readonly #offsets: number[] = [];
  readonly #segments: Segment[] = [];
  readonly #positions: number[] = [];
  readonly #sequentialReads: number[] = [];
  #nextSlot = 0;

  /** Returns the slot for the batch that starts, or will start, at `offset`; otherwise −1. */
  find(offset: number, segment: Segment): number {
    for (let index = 0; index < this.#offsets.length; index++) {
      if (this.#offsets[index] === offset && this.#segments[index] === segment) return index;
    }
    return -1;
  }

  positionAt(index: number): number {
    return this.#positions[index]!;
  }

  /** Number of consecutive sequential file reads that ended at this slot. */
  sequentialReadsAt(index: number): number {
    return this.#sequentialReads[index]!;
  }

  put(offset: number, segment: Segment, position: number, sequentialReads: number): void {
    const slot = this.find(offset, segment);
    if (slot >= 0) {
      if (sequentialReads > this.#sequentialReads[slot]!) this.#sequentialReads[slot] = sequentialReads;
      return;
    }
    this.#offsets[this.#nextSlot] = offset;
    this.#segments[this.#nextSlot] = segment;
    this.#positions[this.#nextSlot] = position;
    this.#sequentialReads[this.#nextSlot] = sequentialReads;
    this.#nextSlot = (this.#nextSlot + 1) % READ_POSITIONS_MAX;
  }
}
