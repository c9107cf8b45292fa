// Finds offsets by timestamp. Timestamps need not increase, so "first" always means lowest offset. A binary search over
// running maximum timestamps finds the segment, the index finds a position, and a scan finds the record.
import type { RecordRange, TimestampedOffset } from '../base/log-types.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import type { OffsetIndex } from '../indexes/offset-index.ts';
import type { IndexBuilder } from '../indexes/rebuild.ts';
import type { Segment, SegmentList } from '../segments/segment.ts';
import type { IndexEntry } from '../segments/segment-index.ts';

interface TimeLookupOptions {
  readonly segments: SegmentList;
  readonly index: OffsetIndex;
  readonly indexBuilder: IndexBuilder;
  readonly partition: {
    readonly logStartOffset: number;
    read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
  };
}

const LOOKUP_READ_BYTES = 64 * 1024;

export class TimeLookup {
  readonly #options: TimeLookupOptions;
  #maxima: RunningMaxima | undefined;

  constructor(options: TimeLookupOptions) {
    this.#options = options;
  }

  /** First record with timestamp ≥ `timestampMs` between the log start offset and `upTo`. */
  async offsetForTime(timestampMs: number, upTo: number): Promise<TimestampedOffset | undefined> {
    return this.#withRetry((all) => this.#offsetForTime(all, timestampMs, upTo));
  }

  /** First record among those with the largest timestamp (KIP-734). */
  async offsetOfMaxTimestamp(upTo: number): Promise<TimestampedOffset | undefined> {
    const maxTimestampMs = await this.#withRetry((all) => this.#maxTimestamp(all, upTo));
    return maxTimestampMs === undefined ? undefined : this.offsetForTime(maxTimestampMs, upTo);
  }

  /** Retries if segments or records are removed during the lookup. */
  async #withRetry<Result>(lookup: (all: readonly Segment[]) => Promise<Result | 'gone'>): Promise<Result> {
    const { segments, indexBuilder } = this.#options;
    for (;;) {
      const logStart = this.#options.partition.logStartOffset;
      const { all } = segments;
      try {
        await indexBuilder.loadTimes(all);
        if (segments.all !== all) continue;
        const result = await lookup(all);
        if (result !== 'gone') return result;
      } catch (error) {
        if (logStart === this.#options.partition.logStartOffset && segments.all === all) throw error;
      }
    }
  }

  async #offsetForTime(
    all: readonly Segment[],
    timestampMs: number,
    upTo: number,
  ): Promise<TimestampedOffset | undefined | 'gone'> {
    const { segments, indexBuilder } = this.#options;
    const logStart = this.#options.partition.logStartOffset;
    const first = Math.max(segments.floorIndex(logStart), this.#maximaOf(all).countBelow(timestampMs));
    for (let index = first; index < all.length; index++) {
      const segment = all[index]!;
      if (segment.baseOffset >= upTo) return undefined;
      const times = segment.times ?? (await indexBuilder.timesOf(segment));
      if (segment.gone) return 'gone';
      if (times === undefined || times.maxTimestampMs < timestampMs) continue;
      const entry = await this.#entryBefore(segment, timestampMs);
      if (segment.gone) return 'gone';
      const from = Math.max(logStart, entry?.offset ?? segment.baseOffset);
      const found = await this.#firstFrom(from, Math.min(upTo, segment.endOffset), timestampMs);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  async #maxTimestamp(all: readonly Segment[], upTo: number): Promise<number | undefined | 'gone'> {
    const { segments, indexBuilder } = this.#options;
    const logStart = this.#options.partition.logStartOffset;
    let maxTimestampMs: number | undefined;
    for (let index = segments.floorIndex(logStart); index < all.length; index++) {
      const segment = all[index]!;
      if (segment.baseOffset >= upTo) break;
      const isContained = segment.baseOffset >= logStart && segment.endOffset <= upTo;
      const times = isContained ? (segment.times ?? (await indexBuilder.timesOf(segment))) : undefined;
      const max = isContained
        ? times?.maxTimestampMs
        : await this.#maxTimestampWithin(segment, Math.max(logStart, segment.baseOffset), upTo);
      if (segment.gone) return 'gone';
      if (max !== undefined && (maxTimestampMs === undefined || max > maxTimestampMs)) maxTimestampMs = max;
    }
    return maxTimestampMs;
  }

  #maximaOf(all: readonly Segment[]): RunningMaxima {
    if (this.#maxima?.segments !== all || this.#maxima.isStale) this.#maxima = new RunningMaxima(all);
    return this.#maxima;
  }

  /** Returns the last index entry whose preceding records are all older. */
  async #entryBefore(segment: Segment, timestampMs: number): Promise<IndexEntry | undefined> {
    const inMemory = segment.index?.floorByTime(timestampMs);
    if (inMemory === 'start') return undefined;
    const entry =
      typeof inMemory === 'object' ? inMemory : await this.#options.index.floorByTime(segment, timestampMs);
    // Entries past the segment's end refer to truncated data.
    return entry !== undefined && entry.offset < segment.endOffset ? entry : undefined;
  }

  async #firstFrom(from: number, upTo: number, timestampMs: number): Promise<TimestampedOffset | undefined> {
    const cursor = new BatchCursor();
    for (let offset = from; offset < upTo; ) {
      const range = await this.#options.partition.read(offset, LOOKUP_READ_BYTES, upTo);
      if (range.end === range.start) return undefined;
      cursor.reset(range);
      while (cursor.nextBatch()) {
        if (cursor.batchMaxTimestampMs < timestampMs) continue;
        while (cursor.nextRecord()) {
          if (cursor.timestampMs < timestampMs || cursor.offset < from) continue;
          range.release?.();
          return {
            offset: cursor.offset,
            timestampMs: cursor.timestampMs,
            leaderEpoch: cursor.batchLeaderEpoch,
          };
        }
      }
      range.release?.();
      offset = range.nextOffset;
    }
    return undefined;
  }

  /** Largest timestamp in the part of a segment within [from, upTo). */
  async #maxTimestampWithin(segment: Segment, from: number, upTo: number): Promise<number | undefined> {
    const end = Math.min(upTo, segment.endOffset);
    let maxTimestampMs: number | undefined;
    let start = from;
    if (from === segment.baseOffset) {
      // An index entry records the largest timestamp before it.
      const inMemory = segment.index?.floor(end - 1);
      const entry =
        typeof inMemory === 'object' || inMemory === 'start'
          ? inMemory
          : await this.#options.index.floor(segment, end - 1);
      if (typeof entry === 'object') {
        maxTimestampMs = entry.maxTimestampBeforeMs;
        start = entry.offset;
      }
    }
    const cursor = new BatchCursor();
    while (start < end) {
      const range = await this.#options.partition.read(start, LOOKUP_READ_BYTES, end);
      if (range.end === range.start) break;
      cursor.reset(range);
      while (cursor.nextBatch()) {
        while (cursor.nextRecord()) {
          if (cursor.offset < start) continue;
          if (maxTimestampMs === undefined || cursor.timestampMs > maxTimestampMs) {
            maxTimestampMs = cursor.timestampMs;
          }
        }
      }
      range.release?.();
      start = range.nextOffset;
    }
    return maxTimestampMs;
  }
}

/** Prefix maxima of timestamps over the leading closed segments whose times are known. */
class RunningMaxima {
  readonly segments: readonly Segment[];
  readonly #maxima: Float64Array;

  constructor(segments: readonly Segment[]) {
    this.segments = segments;
    const unknown = segments.findIndex((segment) => !hasFinalTimes(segment));
    this.#maxima = new Float64Array(unknown < 0 ? segments.length : unknown);
    let max = Number.NEGATIVE_INFINITY;
    for (let index = 0; index < this.#maxima.length; index++) {
      max = Math.max(max, segments[index]?.times?.maxTimestampMs ?? max);
      this.#maxima[index] = max;
    }
  }

  get isStale(): boolean {
    const next = this.segments[this.#maxima.length];
    return next !== undefined && hasFinalTimes(next);
  }

  /** Number of leading segments whose records are all older than `timestampMs`. */
  countBelow(timestampMs: number): number {
    let low = 0;
    let high = this.#maxima.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#maxima[middle]! < timestampMs) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

function hasFinalTimes({ times, index }: Segment): boolean {
  return times !== undefined && index === undefined;
}
