// Finds offsets by timestamp. Timestamps need not increase, so "first" always means lowest offset. A binary search over
// running maximum timestamps finds the segment, the index finds a position, and a scan finds the record.

import { partitionPoint } from '../base/binary-search.ts';
import type { RecordRange, TimestampedOffset } from '../base/log-types.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import type { OffsetIndex } from '../indexes/offset-index.ts';
import type { IndexBuilder } from '../indexes/rebuild.ts';
import type { Segment, SegmentList } from '../segments/segment.ts';
import type { IndexEntry } from '../segments/segment-index.ts';
import { findReplayStart } from './replay-start.ts';

interface TimeLookupOptions {
  readonly segments: SegmentList;
  readonly index: OffsetIndex;
  readonly indexBuilder: IndexBuilder;
  readonly partition: {
    readonly logStartOffset: number;
    read(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
  };
  /** Like `partition.read`, but starts no prefetching. */
  readIsolated(offset: number, maxBytes: number, upTo: number): Promise<RecordRange>;
}

const LOOKUP_READ_BYTES = 64 * 1024;
/** One index interval, for an entry whose successor is unknown. Every batch that is returned must be verified. */
const FIRST_READ_BYTES = 4 * 1024;

export class TimeLookup {
  readonly #options: TimeLookupOptions;
  #maxima: RunningMaxima | undefined;

  constructor(options: TimeLookupOptions) {
    this.#options = options;
  }

  /** First record with timestamp ≥ `timestampMs` between the log start offset and `upTo`. */
  async offsetForTime(timestampMs: number, upTo: number): Promise<TimestampedOffset | undefined> {
    return this.#withRetry((snapshot) => this.#offsetForTime(snapshot, timestampMs, upTo));
  }

  /** Like {@link offsetForTime}, but after every record that is both dated and stored before `timeMs`. */
  async replayStart(
    timeMs: number,
    upTo: number,
    timeOfStamp: (stamp: number) => number,
  ): Promise<TimestampedOffset | undefined> {
    const { partition } = this.#options;
    return this.#withRetry(async (segments) => {
      const first = await this.#offsetForTime(segments, timeMs, upTo);
      if (typeof first !== 'object') return first;
      return findReplayStart({ partition, segments, timeMs, upTo, timeOfStamp }, first);
    });
  }

  /** First record among those with the largest timestamp (KIP-734). */
  async offsetOfMaxTimestamp(upTo: number): Promise<TimestampedOffset | undefined> {
    const maxTimestampMs = await this.#withRetry((snapshot) => this.#maxTimestamp(snapshot, upTo));
    return maxTimestampMs === undefined ? undefined : this.offsetForTime(maxTimestampMs, upTo);
  }

  /** Retries if segments or records are removed during the lookup. */
  async #withRetry<Result>(
    lookup: (snapshot: readonly Segment[]) => Promise<Result | 'segment-removed'>,
  ): Promise<Result> {
    const { segments, indexBuilder } = this.#options;
    for (;;) {
      const logStart = this.#options.partition.logStartOffset;
      const { all: snapshot } = segments;
      try {
        await indexBuilder.loadTimes(snapshot);
        if (segments.all !== snapshot) continue;
        const result = await lookup(snapshot);
        if (result !== 'segment-removed') return result;
      } catch (error) {
        if (logStart === this.#options.partition.logStartOffset && segments.all === snapshot) throw error;
      }
    }
  }

  async #offsetForTime(
    snapshot: readonly Segment[],
    timestampMs: number,
    upTo: number,
  ): Promise<TimestampedOffset | undefined | 'segment-removed'> {
    const { segments, indexBuilder } = this.#options;
    const logStart = this.#options.partition.logStartOffset;
    const first = Math.max(
      segments.floorIndex(logStart),
      this.#runningMaxima(snapshot).countBelow(timestampMs),
    );
    for (let index = first; index < snapshot.length; index++) {
      const segment = snapshot[index]!;
      if (segment.baseOffset >= upTo) return undefined;
      const times = segment.times ?? (await indexBuilder.loadOrScanTimes(segment));
      if (segment.isRemoved) return 'segment-removed';
      if (times === undefined || times.maxTimestampMs < timestampMs) continue;
      const entry = await this.#entryBefore(segment, timestampMs);
      if (segment.isRemoved) return 'segment-removed';
      const fromOffset = Math.max(logStart, entry?.offset ?? segment.baseOffset);
      // The record usually precedes the next entry, so one read finds it.
      const firstBytes =
        entry && entry.nextPosition >= 0 ? entry.nextPosition - entry.position : FIRST_READ_BYTES;
      const end = Math.min(upTo, segment.endOffset);
      const match = await this.#scanForTimestamp(fromOffset, firstBytes, end, timestampMs);
      if (match !== undefined) return match;
    }
    return undefined;
  }

  async #maxTimestamp(
    snapshot: readonly Segment[],
    upTo: number,
  ): Promise<number | undefined | 'segment-removed'> {
    const { segments, indexBuilder } = this.#options;
    const logStart = this.#options.partition.logStartOffset;
    let maxTimestampMs: number | undefined;
    for (let index = segments.floorIndex(logStart); index < snapshot.length; index++) {
      const segment = snapshot[index]!;
      if (segment.baseOffset >= upTo) break;
      const isContained = segment.baseOffset >= logStart && segment.endOffset <= upTo;
      const times = isContained
        ? (segment.times ?? (await indexBuilder.loadOrScanTimes(segment)))
        : undefined;
      const max = isContained
        ? times?.maxTimestampMs
        : await this.#maxTimestampWithin(segment, Math.max(logStart, segment.baseOffset), upTo);
      if (segment.isRemoved) return 'segment-removed';
      if (max !== undefined && (maxTimestampMs === undefined || max > maxTimestampMs)) maxTimestampMs = max;
    }
    return maxTimestampMs;
  }

  #runningMaxima(snapshot: readonly Segment[]): RunningMaxima {
    if (this.#maxima?.segments !== snapshot || this.#maxima.isStale)
      this.#maxima = new RunningMaxima(snapshot);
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

  async #scanForTimestamp(
    fromOffset: number,
    firstBytes: number,
    upTo: number,
    timestampMs: number,
  ): Promise<TimestampedOffset | undefined> {
    const cursor = new BatchCursor();
    for (let offset = fromOffset; offset < upTo;) {
      const range = await (offset === fromOffset
        ? this.#options.readIsolated(offset, firstBytes, upTo)
        : this.#options.partition.read(offset, LOOKUP_READ_BYTES, upTo));
      if (range.end === range.start) return undefined;
      cursor.reset(range);
      while (cursor.nextBatch()) {
        if (cursor.batchMaxTimestampMs < timestampMs) continue;
        while (cursor.nextRecord()) {
          if (cursor.timestampMs < timestampMs || cursor.offset < fromOffset) continue;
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

  /** Largest timestamp in the part of a segment within [fromOffset, upTo). */
  async #maxTimestampWithin(segment: Segment, fromOffset: number, upTo: number): Promise<number | undefined> {
    const end = Math.min(upTo, segment.endOffset);
    let maxTimestampMs: number | undefined;
    let start = fromOffset;
    if (fromOffset === segment.baseOffset) {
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
    const firstUnindexed = segments.findIndex((segment) => !hasFinalTimes(segment));
    this.#maxima = new Float64Array(firstUnindexed < 0 ? segments.length : firstUnindexed);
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
    return partitionPoint(this.#maxima.length, (index) => this.#maxima[index]! < timestampMs);
  }
}

function hasFinalTimes({ times, index }: Segment): boolean {
  return times !== undefined && index === undefined;
}
