// Counts the payloads of a range that outputs send by reference, so that its buffer is reused after the last write.
import type { RecordRange } from '../../../port/index.ts';

export class RangeReferences {
  #count = 0;
  readonly #waitingRanges: RecordRange[] = [];

  /** Returns the function that ends the reference; call it at most once. Without the call, the buffer is garbage collected. */
  add(): () => void {
    this.#count++;
    return this.#remove;
  }

  releaseWhenUnused(range: RecordRange): void {
    if (this.#count === 0) range.release?.();
    else this.#waitingRanges.push(range);
  }

  readonly #remove = (): void => {
    if (--this.#count === 0) for (const range of this.#waitingRanges.splice(0)) range.release?.();
  };
}
