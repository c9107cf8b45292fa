// The offsets of one partition that match a filter, as sorted runs. Merging runs saves memory and is always safe: a run
// may include offsets that do not match, but every matching offset is in a run.

/** Array elements per run: first offset, end offset and number of matches. */
export const RUN_FIELDS = 3;
const RUNS_MAX = 4096;

export class OffsetRuns {
  values: number[];
  /** A match within this distance of the last run extends it. */
  #gapMax = 0;

  constructor(values: number[]) {
    this.values = values;
  }

  get size(): number {
    return this.values.length / RUN_FIELDS;
  }

  /** Adds an offset above all earlier ones. Returns whether it started a run. */
  add(offset: number, logStartOffset: number): boolean {
    const { values } = this;
    if (offset - values[values.length - 2]! <= this.#gapMax) {
      values[values.length - 2] = offset + 1;
      values[values.length - 1]!++;
      return false;
    }
    values.push(offset, offset + 1, 1);
    if (this.size > RUNS_MAX) this.halve(logStartOffset);
    return true;
  }

  /** The lowest offset from `offset` on that may match; Infinity if there is none. */
  next(offset: number): number {
    return Math.max(offset, this.values[this.#find(offset)] ?? Number.POSITIVE_INFINITY);
  }

  /** The number of matches in `[from, to)`. It is an upper bound if either end is inside a merged run. */
  count(from: number, to: number): number {
    const { values } = this;
    let count = 0;
    for (let at = this.#find(from); at < values.length && values[at]! < to; at += RUN_FIELDS)
      count += Math.min(values[at + 2]!, Math.min(to, values[at + 1]!) - Math.max(from, values[at]!));
    return count;
  }

  /** Merges the runs that end at or below `offset` into one. */
  mergeBelow(offset: number): void {
    this.#gapMax = 0;
    this.#merge((at) => this.values[at + 1]! <= offset);
  }

  /** Halves the number of runs, by merging those of deleted records and then those with the smallest gaps. */
  halve(logStartOffset: number): void {
    const targetSize = Math.ceil(this.size / 2);
    this.mergeBelow(logStartOffset);
    if (this.size <= targetSize) return;
    const gapBefore = (at: number) => this.values[at]! - this.values[at - 2]!;
    const gaps = new Float64Array(this.size - 1).map((_, run) => gapBefore((run + 1) * RUN_FIELDS));
    this.#gapMax = gaps.sort()[this.size - targetSize - 1]!;
    this.#merge((at) => gapBefore(at) <= this.#gapMax);
  }

  #merge(joinsPrevious: (at: number) => boolean): void {
    const { values } = this;
    const merged = values.slice(0, RUN_FIELDS);
    for (let at = RUN_FIELDS; at < values.length; at += RUN_FIELDS) {
      if (joinsPrevious(at)) {
        merged[merged.length - 2] = values[at + 1]!;
        merged[merged.length - 1]! += values[at + 2]!;
      } else merged.push(values[at]!, values[at + 1]!, values[at + 2]!);
    }
    this.values = merged;
  }

  /** The position in `values` of the first run that ends above `offset`. */
  #find(offset: number): number {
    let low = 0;
    let high = this.size;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.values[middle * RUN_FIELDS + 1]! > offset) high = middle;
      else low = middle + 1;
    }
    return low * RUN_FIELDS;
  }
}
