// The hashes of one sender's command IDs for one MQTT topic in one partition, in offset order.

/** Estimated heap sizes. An ID takes five numbers, in arrays that grow by half. */
const ID_BYTES = 60;
const EMPTY_BYTES = 1000;
/** Removing IDs copies the arrays, so it takes this share of them at a time. */
const REMOVED_SHARE = 1 / 16;

export interface ForgottenRange {
  readonly from: number;
  readonly to: number;
  /** The latest timestamp of the forgotten commands. */
  readonly newestMs: number;
}

/** Enough to answer a retry after retention or compaction has deleted the command's record. */
export interface KnownCommand {
  readonly offset: number;
  readonly timestampMs: number;
  readonly expiresAtMs: number | null;
  readonly payloadDigest: number;
}

export class KnownIds {
  #hashes: number[] = [];
  #offsets: number[] = [];
  #timestampsMs: number[] = [];
  /** −1 for none, which keeps the numbers unboxed. */
  #expiriesMs: number[] = [];
  #payloadDigests: number[] = [];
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

  add(hash: number, { offset, timestampMs, expiresAtMs, payloadDigest }: KnownCommand): void {
    this.#hashes.push(hash);
    this.#offsets.push(offset);
    this.#timestampsMs.push(timestampMs);
    this.#expiriesMs.push(expiresAtMs ?? -1);
    this.#payloadDigests.push(payloadDigest);
  }

  /** The commands whose ID has this hash, newest first. */
  commandsOf(hash: number): KnownCommand[] {
    const commands: KnownCommand[] = [];
    for (let index = this.#hashes.indexOf(hash); index >= 0; index = this.#hashes.indexOf(hash, index + 1))
      commands.push({
        offset: this.#offsets[index]!,
        timestampMs: this.#timestampsMs[index]!,
        expiresAtMs: this.#expiriesMs[index] === -1 ? null : this.#expiriesMs[index]!,
        payloadDigest: this.#payloadDigests[index]!,
      });
    return commands.reverse();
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
    this.#expiriesMs = this.#expiriesMs.slice(count);
    this.#payloadDigests = this.#payloadDigests.slice(count);
  }
}
