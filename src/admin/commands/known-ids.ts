// The hashes of one sender's command IDs for one MQTT topic in one partition, in offset order.

/** Estimated heap sizes. An ID takes three numbers, in arrays that grow by half. */
const ID_BYTES = 36;
const EMPTY_BYTES = 700;
/** Removing IDs copies the arrays, so it takes this share of them at a time. */
const REMOVED_SHARE = 1 / 16;

export interface ForgottenRange {
  readonly from: number;
  readonly to: number;
  /** The latest timestamp of the forgotten commands. */
  readonly newestMs: number;
}

export class KnownIds {
  #hashes: number[] = [];
  #offsets: number[] = [];
  #timestampsMs: number[] = [];
  #forgotten: ForgottenRange | undefined;

  get count(): number {
    return this.#hashes.length;
  }

  get bytes(): number {
    return EMPTY_BYTES + this.count * ID_BYTES;
  }

  /** The offsets that only a search of the log can rule out. They precede all others. */
  get forgotten(): ForgottenRange | undefined {
    return this.#forgotten;
  }

  add(hash: number, offset: number, timestampMs: number): void {
    this.#hashes.push(hash);
    this.#offsets.push(offset);
    this.#timestampsMs.push(timestampMs);
  }

  /** The offsets of the commands whose ID has this hash, newest first. */
  offsetsOf(hash: number): number[] {
    const offsets: number[] = [];
    for (let index = this.#hashes.indexOf(hash); index >= 0; index = this.#hashes.indexOf(hash, index + 1))
      offsets.push(this.#offsets[index]!);
    return offsets.reverse();
  }

  /** May keep some expired IDs. */
  expire(cutoffMs: number): void {
    if (this.#forgotten !== undefined && this.#forgotten.newestMs < cutoffMs) this.#forgotten = undefined;
    if ((this.#timestampsMs[this.#step - 1] ?? cutoffMs) >= cutoffMs) return;
    const first = this.#timestampsMs.findIndex((timestampMs) => timestampMs >= cutoffMs);
    if (first !== 0) this.#remove(first < 0 ? this.count : first);
  }

  /** Frees memory by moving the oldest IDs to the forgotten range. There must be at least one. */
  forgetOldest(): void {
    const count = this.#step;
    let newestMs = this.#forgotten?.newestMs ?? Number.NEGATIVE_INFINITY;
    for (let index = 0; index < count; index++) newestMs = Math.max(newestMs, this.#timestampsMs[index]!);
    const from = this.#forgotten?.from ?? this.#offsets[0]!;
    this.#forgotten = { from, to: this.#offsets[count - 1]! + 1, newestMs };
    this.#remove(count);
  }

  get #step(): number {
    return Math.ceil(this.count * REMOVED_SHARE);
  }

  #remove(count: number): void {
    this.#hashes = this.#hashes.slice(count);
    this.#offsets = this.#offsets.slice(count);
    this.#timestampsMs = this.#timestampsMs.slice(count);
  }
}
