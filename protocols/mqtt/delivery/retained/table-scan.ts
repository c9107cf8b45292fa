// The position of a sequential scan over the retained table's log. See scan-choice.ts for when a scan is used.

export class TableScan {
  readonly #endOffsets: readonly number[];
  #partition = 0;
  #offset = 0;

  /** @param ends the end offset of each state partition when the scan starts */
  constructor(ends: readonly number[]) {
    this.#endOffsets = ends;
    this.#skipFinishedPartitions();
  }

  get ended(): boolean {
    return this.#partition >= this.#endOffsets.length;
  }

  get partition(): number {
    return this.#partition;
  }

  get offset(): number {
    return this.#offset;
  }

  /** Advances within the current partition. No progress means its log was truncated, so the partition is finished. */
  moveTo(offset: number): void {
    this.#offset = offset > this.#offset ? offset : Number.POSITIVE_INFINITY;
    this.#skipFinishedPartitions();
  }

  #skipFinishedPartitions(): void {
    while (!this.ended && this.#offset >= this.#endOffsets[this.#partition]!) {
      this.#partition++;
      this.#offset = 0;
    }
  }
}
