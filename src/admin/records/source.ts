// Iterates over the matching records in one partition's offset range. Its buffer can be released and re-read.

import type { Partition, RecordCursor, RecordRange, Visibility } from '../../../protocols/port/index.ts';
import { markCommittedOnly } from '../../../protocols/records/committed.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import type { AdminError } from '../http/errors.ts';
import { rejectionError } from '../topics/errors.ts';
import type { RecordFilter } from './filter.ts';
import { IndexedSeek } from './indexed-seek.ts';
import { NO_RECORDS, type RequestReader } from './reader.ts';
import { type OffsetRange, overlaps, type TimeRange } from './time-range.ts';

/** Byte accounting shared by the RecordSources of one read. */
export interface ReadBudget {
  /** Stored bytes that may still be read. */
  bytesLeft: number;
  /** Bytes currently buffered by all sources. */
  heldBytes: number;
  /** Set when the client disconnects. */
  isCancelled: boolean;
  /** Called when `heldBytes` changes. */
  onHeld?(): void;
}

/** A search stops after this many index windows without a candidate, because each may have had to be built. */
const EMPTY_WINDOWS_MAX = 32;

export class RecordSource {
  /** The position in the merge's heap. */
  heapIndex = -1;
  readonly partition: Partition;
  /** The current record's offset, or the offset at which the search resumes. */
  offset: number;
  readonly end: number;
  readonly cursor: RecordCursor;
  /** The current record's timestamp, which stays valid after the buffer is released. */
  timestampMs = 0;
  /** The current record's arrival stamp, if `byArrival` is set, and otherwise 0. It also stays valid. */
  arrivalStamp = 0;
  state: 'searching' | 'record' | 'ended' = 'searching';
  readonly #upTo: Visibility;
  readonly #byArrival: boolean;
  readonly #filter: RecordFilter;
  readonly #times: TimeRange | undefined;
  readonly #skipped: readonly OffsetRange[];
  /** The first of `#skipped` that the source has not passed. */
  #nextSkipped = 0;
  readonly #readBytes: number;
  readonly #budget: ReadBudget;
  readonly #reader: Pick<RequestReader, 'readToBuffer'>;
  readonly #seek: IndexedSeek | undefined;
  #range: RecordRange | undefined;
  #isInBatch = false;
  /** The filter's result for the record at `offset`, while it is being decoded. */
  #pendingMatch: Promise<boolean> | undefined;

  constructor(
    partition: Partition,
    span: { readonly from: number; readonly to: number },
    options: {
      readonly cursor: RecordCursor;
      readonly upTo: Visibility;
      readonly byArrival?: boolean;
      readonly filter: RecordFilter;
      readonly times?: TimeRange | undefined;
      /** Offsets without a record in `times`, in order. */
      readonly skipped?: readonly OffsetRange[] | undefined;
      readonly readBytes: number;
      readonly budget: ReadBudget;
      readonly reader: Pick<RequestReader, 'readToBuffer'>;
    },
  ) {
    this.partition = partition;
    this.offset = span.from;
    this.end = span.to;
    this.cursor = options.cursor;
    this.#upTo = options.upTo;
    this.#byArrival = options.byArrival ?? false;
    this.#filter = options.filter;
    this.#times = options.times;
    this.#skipped = options.skipped ?? [];
    this.#readBytes = options.readBytes;
    this.#budget = options.budget;
    this.#reader = options.reader;
    this.#seek = options.filter.mqttTopic && new IndexedSeek(options.filter.mqttTopic.query, partition);
    if (span.from >= span.to) this.state = 'ended';
  }

  get hasEnded(): boolean {
    return this.state === 'ended';
  }

  /** Whether `cursor` is valid. */
  get isLoaded(): boolean {
    return this.#range !== undefined;
  }

  /** Whether the topic index shows that the current record lacks the filter's MQTT topic. */
  get isRuledOut(): boolean {
    return this.#seek?.rulesOut(this.offset) === true;
  }

  /** Advances within the buffer. If it returns false, call `load`. */
  next(): boolean {
    this.consume();
    return !this.hasEnded && this.#nextInRange();
  }

  /** Consumes the current record. */
  consume(): void {
    this.offset = this.cursor.offset + 1;
    this.state = 'searching';
    if (this.offset >= this.end) this.#end();
  }

  /**
   * Reads until it finds a record or reaches the end. If the budget runs out first, `state` remains `searching`.
   * @throws AdminError if the log cannot be read
   */
  async load(): Promise<void> {
    const budget = this.#budget;
    const isReload = this.state === 'record';
    this.state = 'searching';
    if (this.#pendingMatch !== undefined && (await this.#awaitMatches())) return;
    for (let emptyWindows = 0; this.#skipSegments() < this.end;) {
      // Cached reads resolve without I/O and would starve the event loop.
      if (!mayRun('queries')) await nextSlice('queries');
      // Re-reading an evicted record does not count against the budget.
      if (!isReload && (budget.bytesLeft <= 0 || budget.isCancelled || emptyWindows >= EMPTY_WINDOWS_MAX))
        return;
      const candidate = this.#seek && (await this.#seek.next(this.offset, this.end, this.#readBytes));
      this.offset = candidate?.offset ?? this.offset;
      if (candidate?.maxBytes === 0) {
        emptyWindows++;
        continue;
      }
      const range = await this.#read(candidate?.maxBytes ?? this.#readBytes);
      if (range === undefined) break;
      const { start, end, nextOffset } = range;
      if (!isReload) budget.bytesLeft -= end - start;
      if (start === end) break;
      if (this.#filter.mayMatch(range.bytes, start, end)) {
        this.#range = markCommittedOnly(range);
        budget.heldBytes += end - start;
        budget.onHeld?.();
        this.cursor.reset(range);
        this.#isInBatch = false;
        if (this.#nextInRange() || this.hasEnded) return;
        if (this.#pendingMatch !== undefined && (await this.#awaitMatches())) return;
      } else {
        range.release?.();
        this.offset = nextOffset;
      }
    }
    this.#end();
  }

  /** Releases the buffer and keeps the position for `load`. */
  release(): void {
    const range = this.#range;
    if (range === undefined) return;
    this.#budget.heldBytes -= range.end - range.start;
    this.#budget.onHeld?.();
    this.#range = undefined;
    this.cursor.reset(NO_RECORDS);
    range.release?.();
  }

  /** Moves past the skipped offsets at the current one, and returns the new offset. */
  #skipSegments(): number {
    for (
      ;
      (this.#skipped[this.#nextSkipped]?.baseOffset ?? Number.POSITIVE_INFINITY) <= this.offset;
      this.#nextSkipped++
    )
      this.offset = Math.max(this.offset, this.#skipped[this.#nextSkipped]!.endOffset);
    return this.offset;
  }

  /** Continues the search in the buffer. Returns false if it needs another read. */
  async #awaitMatches(): Promise<boolean> {
    while (this.#pendingMatch !== undefined) {
      const isMatch = await this.#pendingMatch;
      this.#pendingMatch = undefined;
      if (isMatch) {
        this.state = 'record';
        return true;
      }
      if (++this.offset >= this.end) this.#end();
      // Checked only after a record is passed, so that every response makes progress.
      if (this.hasEnded || this.#filter.isExhausted || this.#budget.isCancelled) return true;
      // The merge may have evicted the buffer meanwhile.
      if (this.isLoaded && this.#nextInRange()) return true;
    }
    return this.hasEnded;
  }

  #nextInRange(): boolean {
    const { cursor } = this;
    while (this.#isInBatch || cursor.nextBatch()) {
      this.#isInBatch = true;
      while (cursor.nextRecord()) {
        const { offset } = cursor;
        if (offset < this.offset) continue;
        if (offset >= this.end) {
          this.#end();
          return false;
        }
        if (this.#times !== undefined && !overlaps(this.#times, cursor.timestampMs)) continue;
        const match = this.#filter.matches(cursor, this.partition.partition);
        if (match === false) continue;
        this.offset = offset;
        this.timestampMs = cursor.timestampMs;
        if (this.#byArrival) this.arrivalStamp = cursor.arrivalStamp;
        if (match === true) this.state = 'record';
        else this.#pendingMatch = match;
        return match === true;
      }
      this.#isInBatch = false;
    }
    // Moves past any non-matching records at the end of the buffer.
    if (this.#range !== undefined) this.offset = Math.max(this.offset, this.#range.nextOffset);
    this.release();
    return false;
  }

  #end(): void {
    this.release();
    this.offset = this.end;
    this.state = 'ended';
  }

  /** Returns undefined if nothing is left to read. */
  async #read(maxBytes: number): Promise<RecordRange | undefined> {
    for (;;) {
      const { partition, offset } = this;
      const result = await this.#reader.readToBuffer(partition, {
        offset,
        maxBytes,
        upTo: this.#upTo,
      });
      if (result.refused === undefined) return result;
      if (result.refused !== 'offset-out-of-range') throw this.#readError(result);
      // Either the log was truncated, or retention moved its start past this offset.
      if (offset >= partition.logStartOffset) return undefined;
      this.offset = partition.logStartOffset;
      if (this.offset >= this.end) return undefined;
    }
  }

  #readError(result: Parameters<typeof rejectionError>[0]): AdminError {
    return rejectionError(result, {
      field: 'partition',
      hint: 'use partition= to select the other partitions',
    });
  }
}
