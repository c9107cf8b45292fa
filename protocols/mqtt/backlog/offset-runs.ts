// The offsets of one partition that match a filter, as sorted runs. Merging runs saves memory and is always safe: a run
// may include offsets that do not match, but every matching offset is in a run.
//
// All runs but the last are packed as LEB128 integers in a one-byte string, which has a tenth of a Buffer's overhead. A
// single offset is its distance from the previous run, usually two bytes. A longer run is 0, distance, length, matches.

/** Array elements per unpacked run: first offset, end offset and number of matches. */
export const RUN_FIELDS = 3;
const RUNS_MAX = 4096;
/** The end of the run before the first. It makes every distance positive, which leaves 0 to mark a longer run. */
const ORIGIN = -1;

export class OffsetRuns {
  size = 0;
  #packed = '';
  /** The end offset of the last packed run. */
  #packedEnd = ORIGIN;
  /** The last run. */
  #first = 0;
  #end = 0;
  #matches = 0;
  /** A match within this distance of the last run extends it. */
  #gapMax = 0;
  /** Where the last search ended, and the end offset of the run before. Catch-up resumes there instead of rescanning. */
  #resumeAt = 0;
  #resumeEnd = ORIGIN;

  /** @param values one or more unpacked runs */
  constructor(values: readonly number[]) {
    this.#assign(values);
  }

  /** Returns {@link RUN_FIELDS} elements per run. */
  unpack(): number[] {
    const values: number[] = [];
    const run = new RunReader(this.#packed, 0, ORIGIN);
    while (run.next()) values.push(run.first, run.end, run.matches);
    values.push(this.#first, this.#end, this.#matches);
    return values;
  }

  /** Adds an offset above all earlier ones. Returns whether it started a run. */
  add(offset: number, logStartOffset: number): boolean {
    if (offset - this.#end <= this.#gapMax) {
      this.#end = offset + 1;
      this.#matches++;
      return false;
    }
    // `join` returns a flat string, whereas `+` would keep a 32-byte node per run.
    this.#packed = [this.#packed, packRun(this.#packedEnd, this.#first, this.#end, this.#matches)].join('');
    this.#packedEnd = this.#end;
    this.#first = offset;
    this.#end = offset + 1;
    this.#matches = 1;
    if (++this.size > RUNS_MAX) this.halve(logStartOffset);
    return true;
  }

  /** The lowest offset from `offset` on that may match; Infinity if there is none. */
  next(offset: number): number {
    if (offset >= this.#end) return Number.POSITIVE_INFINITY;
    return Math.max(offset, this.#find(offset)?.first ?? this.#first);
  }

  /** The number of matches in `[from, to)`. It is an upper bound if either end is inside a merged run. */
  count(from: number, to: number): number {
    const countIn = (first: number, end: number, matches: number): number =>
      Math.min(matches, Math.max(0, Math.min(to, end) - Math.max(from, first)));
    let count = countIn(this.#first, this.#end, this.#matches);
    const run = this.#find(from);
    if (run === undefined) return count;
    do count += countIn(run.first, run.end, run.matches);
    while (run.end < to && run.next());
    return count;
  }

  /** Whether `offset` divides a merged run, which makes a count from or to it an upper bound. */
  splitsMergedRun(offset: number): boolean {
    const { first, end, matches } = this.#find(offset) ?? {
      first: this.#first,
      end: this.#end,
      matches: this.#matches,
    };
    return first < offset && offset < end && matches < end - first;
  }

  /** Merges the runs that end at or below `offset` into one. */
  mergeBelow(offset: number): void {
    this.#gapMax = 0;
    if (this.size === 1) return;
    const values = this.unpack();
    this.#merge(values, (at) => values[at + 1]! <= offset);
  }

  /** Halves the number of runs, by merging those of deleted records and then those with the smallest gaps. */
  halve(logStartOffset: number): void {
    const targetSize = Math.ceil(this.size / 2);
    this.mergeBelow(logStartOffset);
    if (this.size <= targetSize) return;
    const values = this.unpack();
    const gapBefore = (at: number) => values[at]! - values[at - 2]!;
    const gaps = new Float64Array(this.size - 1).map((_, run) => gapBefore((run + 1) * RUN_FIELDS));
    this.#gapMax = gaps.sort()[this.size - targetSize - 1]!;
    this.#merge(values, (at) => gapBefore(at) <= this.#gapMax);
  }

  #merge(values: readonly number[], joinsPrevious: (at: number) => boolean): void {
    const merged = values.slice(0, RUN_FIELDS);
    for (let at = RUN_FIELDS; at < values.length; at += RUN_FIELDS) {
      if (joinsPrevious(at)) {
        merged[merged.length - 2] = values[at + 1]!;
        merged[merged.length - 1]! += values[at + 2]!;
      } else merged.push(values[at]!, values[at + 1]!, values[at + 2]!);
    }
    if (merged.length < values.length) this.#assign(merged);
  }

  #assign(values: readonly number[]): void {
    const last = values.length - RUN_FIELDS;
    const packedRuns: string[] = [];
    this.#packedEnd = ORIGIN;
    for (let at = 0; at < last; at += RUN_FIELDS) {
      packedRuns.push(packRun(this.#packedEnd, values[at]!, values[at + 1]!, values[at + 2]!));
      this.#packedEnd = values[at + 1]!;
    }
    this.size = values.length / RUN_FIELDS;
    this.#packed = packedRuns.join('');
    this.#first = values[last]!;
    this.#end = values[last + 1]!;
    this.#matches = values[last + 2]!;
    this.#resumeAt = 0;
    this.#resumeEnd = ORIGIN;
  }

  /** Returns a reader at the first packed run that ends above `offset`, if there is one. */
  #find(offset: number): RunReader | undefined {
    if (offset >= this.#packedEnd) return undefined;
    const run =
      offset >= this.#resumeEnd
        ? new RunReader(this.#packed, this.#resumeAt, this.#resumeEnd)
        : new RunReader(this.#packed, 0, ORIGIN);
    do {
      this.#resumeAt = run.at;
      this.#resumeEnd = run.end;
    } while (run.next() && run.end <= offset);
    return run;
  }
}

function packRun(previousEnd: number, first: number, end: number, matches: number): string {
  const distance = packInteger(first - previousEnd);
  return end - first === 1 ? distance : `\0${distance}${packInteger(end - first)}${packInteger(matches)}`;
}

function packInteger(value: number): string {
  if (value < 0x80) return String.fromCharCode(value);
  return String.fromCharCode((value % 0x80) | 0x80) + packInteger(Math.floor(value / 0x80));
}

/** Iterates over packed runs. */
class RunReader {
  readonly #packed: string;
  /** The position of the next run. */
  at: number;
  first = 0;
  end: number;
  matches = 0;

  constructor(packed: string, at: number, previousEnd: number) {
    this.#packed = packed;
    this.at = at;
    this.end = previousEnd;
  }

  next(): boolean {
    if (this.at === this.#packed.length) return false;
    const distance = this.#integer();
    const isSingle = distance > 0;
    this.first = this.end + (isSingle ? distance : this.#integer());
    this.end = this.first + (isSingle ? 1 : this.#integer());
    this.matches = isSingle ? 1 : this.#integer();
    return true;
  }

  #integer(): number {
    let value = 0;
    for (let factor = 1; ; factor *= 0x80) {
      const byte = this.#packed.charCodeAt(this.at++);
      value += (byte & 0x7f) * factor;
      if (byte < 0x80) return value;
    }
  }
}
