// The in-memory sparse index of one segment. Entries are grouped into runs, each encoded as one database row
// (../indexes/README.md).

import { partitionPoint } from '../base/binary-search.ts';
import { type ControlRecord, decodeControlRecord } from '../format/control-record.ts';
import {
  ATTRIBUTE_ABORTS,
  ATTRIBUTE_CONTROL,
  BATCH_ATTRIBUTES_AT,
  BATCH_FIRST_TIMESTAMP_AT,
  BATCH_PRODUCER_ID_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  batchMaxTimestampAt,
  batchRecordCountAt,
  readInt64,
  viewOf,
  writeInt64,
} from '../format/frame.ts';
import { batchMinTimestampAt } from '../format/record-frame.ts';
import { SegmentTransactions, type TransactionSummary } from './segment-transactions.ts';

/** The base offset and file position of a batch. */
export interface IndexEntry {
  readonly offset: number;
  readonly position: number;
  /** Position of the next entry in the run, or −1. */
  readonly nextPosition: number;
  /** Largest timestamp in the segment before `position`. */
  readonly maxTimestampBeforeMs: number;
}

export interface SegmentTimes {
  readonly firstTimestampMs: number;
  /** Undefined if compaction wrote the segment, or its index was resumed or stored without it. */
  readonly minTimestampMs?: number | undefined;
  readonly maxTimestampMs: number;
  /** Wall-clock time of the last append. */
  readonly appendedAtMs: number;
  /** Undefined if the segment has no control batches. */
  readonly transactions?: TransactionSummary | undefined;
}

/** Offset delta u32, position u32, largest preceding timestamp i64. */
export const ENTRY_BYTES = 4 + 4 + 8;
const NO_TIMESTAMP = -1;
const RUN_ENTRIES_MAX = 128;
const RUN_ENTRIES_MIN = 8;
/** Persisted runs kept in memory. They cover 4 MiB of log at 4 KiB per entry. */
const RUNS_IN_MEMORY_MAX = 8;

export class IndexRun {
  readonly firstOffset: number;
  bytes: Buffer;
  length: number;
  isPersisted = false;
  #view: DataView;

  constructor(firstOffset: number, bytes: Buffer, length: number) {
    this.firstOffset = firstOffset;
    this.bytes = bytes;
    this.length = length;
    this.#view = viewOf(bytes);
  }

  /** False when the entry does not fit this run. */
  add(offset: number, position: number, maxTimestampBeforeMs: number): boolean {
    if (this.length === RUN_ENTRIES_MAX || offset - this.firstOffset > 0xffffffff) return false;
    const at = this.length * ENTRY_BYTES;
    if (at === this.bytes.length) {
      this.bytes = Buffer.concat([this.bytes, Buffer.alloc(this.bytes.length)]);
      this.#view = viewOf(this.bytes);
    }
    this.#view.setUint32(at, offset - this.firstOffset);
    this.#view.setUint32(at + 4, position);
    writeInt64(this.#view, at + 8, maxTimestampBeforeMs);
    this.length++;
    this.isPersisted = false;
    return true;
  }

  offsetAt(index: number): number {
    return this.firstOffset + this.#view.getUint32(index * ENTRY_BYTES);
  }

  maxTimestampBeforeAt(index: number): number {
    return readInt64(this.#view, index * ENTRY_BYTES + 8);
  }

  entryAt(index: number): IndexEntry {
    return {
      offset: this.offsetAt(index),
      position: this.#positionAt(index),
      nextPosition: index + 1 < this.length ? this.#positionAt(index + 1) : -1,
      maxTimestampBeforeMs: this.maxTimestampBeforeAt(index),
    };
  }

  #positionAt(index: number): number {
    return this.#view.getUint32(index * ENTRY_BYTES + 4);
  }

  /** Returns the last entry that satisfies `matches`, which must hold for a non-empty prefix of the run. */
  findLast(matches: (index: number) => boolean): IndexEntry {
    return this.entryAt(partitionPoint(this.length - 1, (index) => matches(index + 1)));
  }
}

/** The index of a segment that is active or being reindexed. */
export class SegmentIndex {
  readonly #intervalBytes: number;
  readonly #runs: IndexRun[] = [];
  /** Whether entries before the first run in memory may exist. */
  #hasEarlierEntries: boolean;
  #lastPosition: number;
  #firstTimestampMs: number | undefined;
  /** Negative infinity if unknown. */
  #minTimestampMs: number;
  #maxTimestampMs: number | undefined;
  #entryCount = 0;
  /** Wall-clock time of the last append. Set by the caller of `addBatch`. */
  appendedAtMs: number;
  /** Undefined before the first control batch. */
  transactions: SegmentTransactions | undefined;

  /** @param resumeEntry the last persisted entry, when resuming */
  constructor(intervalBytes: number, appendedAtMs: number, resumeEntry?: IndexEntry) {
    this.#intervalBytes = intervalBytes;
    this.appendedAtMs = appendedAtMs;
    this.#hasEarlierEntries = resumeEntry !== undefined;
    this.#lastPosition = resumeEntry?.position ?? 0;
    this.#minTimestampMs = resumeEntry === undefined ? Number.POSITIVE_INFINITY : Number.NEGATIVE_INFINITY;
    this.#maxTimestampMs = resumeEntry?.maxTimestampBeforeMs;
  }

  /** Undefined before the first batch. */
  get times(): SegmentTimes | undefined {
    if (this.#maxTimestampMs === undefined) return undefined;
    return {
      firstTimestampMs: this.#firstTimestampMs ?? NO_TIMESTAMP,
      minTimestampMs: Number.isFinite(this.#minTimestampMs) ? this.#minTimestampMs : undefined,
      maxTimestampMs: this.#maxTimestampMs,
      appendedAtMs: this.appendedAtMs,
      transactions: this.transactions?.summary,
    };
  }

  /** Encoded size of all entries added, including persisted ones. */
  get byteLength(): number {
    return this.#entryCount * ENTRY_BYTES + (this.transactions?.byteLength ?? 0);
  }

  setFirstTimestamp(firstTimestampMs: number): void {
    this.#firstTimestampMs = firstTimestampMs;
  }

  /** Adds the encoded batch at `at`, whatever its kind. */
  addStoredBatch(view: DataView, at: number, position: number): void {
    const baseOffset = batchBaseOffsetAt(view, at);
    if (batchRecordCountAt(view, at) === 0) {
      this.addEmptyBatch(baseOffset, position);
      return;
    }
    this.addBatch(
      baseOffset,
      position,
      readInt64(view, at + BATCH_FIRST_TIMESTAMP_AT),
      batchMaxTimestampAt(view, at),
      batchMinTimestampAt(view, at),
    );
    const attributes = view.getUint16(at + BATCH_ATTRIBUTES_AT);
    if ((attributes & ATTRIBUTE_CONTROL) === 0) return;
    const control = decodeControlRecord(view, at, batchByteLengthAt(view, at));
    if (control === undefined) return;
    const producerId = readInt64(view, at + BATCH_PRODUCER_ID_AT);
    this.addMarker(baseOffset, producerId, (attributes & ATTRIBUTE_ABORTS) !== 0, control);
  }

  /** Adds a batch that compaction has emptied. */
  addEmptyBatch(offset: number, position: number): void {
    this.#add(offset, position, undefined, NO_TIMESTAMP);
  }

  /** Batches must be added in file order. */
  addBatch(
    offset: number,
    position: number,
    firstTimestampMs: number,
    maxTimestampMs: number,
    minTimestampMs = Number.NEGATIVE_INFINITY,
  ): void {
    if (minTimestampMs < this.#minTimestampMs) this.#minTimestampMs = minTimestampMs;
    this.#add(offset, position, firstTimestampMs, maxTimestampMs);
  }

  /** Records that the last batch added is a transaction marker. */
  addMarker(offset: number, producerId: number, aborts: boolean, control: ControlRecord): void {
    this.transactions ??= new SegmentTransactions();
    this.transactions.addMarker(offset, producerId, aborts, control);
  }

  #add(offset: number, position: number, firstTimestampMs: number | undefined, maxTimestampMs: number): void {
    if (position - this.#lastPosition >= this.#intervalBytes && this.#maxTimestampMs !== undefined) {
      this.#lastPosition = position;
      this.#entryCount++;
      const run = this.#runs.at(-1);
      if (run === undefined || !run.add(offset, position, this.#maxTimestampMs)) {
        const next = new IndexRun(offset, Buffer.alloc(RUN_ENTRIES_MIN * ENTRY_BYTES), 0);
        next.add(offset, position, this.#maxTimestampMs);
        this.#runs.push(next);
      }
    }
    this.#firstTimestampMs ??= firstTimestampMs;
    if (this.#maxTimestampMs === undefined || maxTimestampMs > this.#maxTimestampMs) {
      this.#maxTimestampMs = maxTimestampMs;
    }
  }

  /** Returns the entry at or below `offset`, `start` if there is none, or 'not-in-memory' if the database is needed. */
  floor(offset: number): IndexEntry | 'start' | 'not-in-memory' {
    return this.#find((run, index) => run.offsetAt(index) <= offset);
  }

  /** Returns the last entry whose preceding records are all older than `timestampMs`. */
  floorByTime(timestampMs: number): IndexEntry | 'start' | 'not-in-memory' {
    return this.#find((run, index) => run.maxTimestampBeforeAt(index) < timestampMs);
  }

  /** Unpersisted runs below the flushed `offset`. An entry must not be persisted before its batch. */
  unpersistedRuns(offset: number, withOpenRun: boolean): IndexRun[] {
    return this.#runs.filter(
      (run, index) =>
        !run.isPersisted &&
        (withOpenRun || index < this.#runs.length - 1) &&
        run.offsetAt(run.length - 1) < offset,
    );
  }

  /** Whether a full run is waiting to be persisted. */
  get hasFullRuns(): boolean {
    const lastFullRun = this.#runs.at(-2);
    return lastFullRun !== undefined && !lastFullRun.isPersisted;
  }

  /** Evicts old persisted runs. */
  evictPersistedRuns(): void {
    while (this.#runs.length > RUNS_IN_MEMORY_MAX && this.#runs[0]!.isPersisted) {
      this.#runs.shift();
      this.#hasEarlierEntries = true;
    }
  }

  #find(matches: (run: IndexRun, index: number) => boolean): IndexEntry | 'start' | 'not-in-memory' {
    for (let index = this.#runs.length - 1; index >= 0; index--) {
      const run = this.#runs[index]!;
      if (matches(run, 0)) return run.findLast((entry) => matches(run, entry));
    }
    return this.#hasEarlierEntries ? 'not-in-memory' : 'start';
  }
}
