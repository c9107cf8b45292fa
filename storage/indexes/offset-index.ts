// A sparse index from offsets and timestamps to batch positions (README.md). A database row costs about 20
// µs, so each row holds a run of entries. Entries are hints: a reader checks that the expected batch is at the
// position, and otherwise scans from the start of the segment.

import { readInt64, viewOf, writeInt64 } from '../format/frame.ts';
import type { Segment } from '../segments/segment.ts';
import {
  ENTRY_BYTES,
  type IndexEntry,
  IndexRun,
  type SegmentIndex,
  type SegmentTimes,
} from '../segments/segment-index.ts';
import {
  ABORTED_ENTRY_BYTES,
  ABORTED_RUN_LENGTH,
  type AbortedRun,
  decodeAbortedRun,
  type LastMarker,
  runLength,
  SegmentTransactions,
  type TransactionSummary,
} from '../segments/segment-transactions.ts';
import type { IndexDatabase, IndexRow } from './database.ts';
import { IndexCache } from './row-cache.ts';

/** The first byte of a key selects the kind of row. Values 1 to 3 are retired: their rows had no checksums. */
export const SPACE_OFFSETS = 4;
export const SPACE_TIMES = 5;
export const SPACE_SUMMARIES = 6;
export const SPACE_ABORTED = 7;
/** In the order of removal: rows go before the rows that they depend on, so a crash in between leaves a valid index. */
export const KEY_SPACES = [SPACE_SUMMARIES, SPACE_TIMES, SPACE_OFFSETS, SPACE_ABORTED] as const;
const KEY_BYTES = 1 + 4 + 8 + 8;
/** Size of a segment's summary row. Older 32-byte summaries lack the last append time and are rebuilt. */
const SUMMARY_BYTES = 8 + 8 + 8 + 8 + 8;
/** Segments with control batches have a transaction summary at this position. */
const TRANSACTIONS_AT = SUMMARY_BYTES;
const SUMMARY_BYTES_WITH_TRANSACTIONS = TRANSACTIONS_AT + 4 + 8 + 8;
/** The smallest timestamp ends a summary, if it is known. */
const MIN_TIMESTAMP_BYTES = 8;
/** Run number of the row that counts the aborted transactions of a partly indexed segment. */
const ABORTED_COUNT_RUN_INDEX = 0xffffffff;
/** Run number of the row with the last marker of a partly indexed segment. */
const LAST_MARKER_RUN_INDEX = 0xfffffffe;
const LAST_MARKER_BYTES = 8 + 8;

/** Summary rows fetched per database call: enough to amortise the call, but too few to block other work. */
const SUMMARIES_PER_READ = 1000;

/** The persistent index of one log. */
export class OffsetIndex {
  readonly #database: IndexDatabase;
  readonly #logId: number;
  readonly #cache: IndexCache;

  constructor(database: IndexDatabase, logId: number, cache = new IndexCache(0)) {
    this.#database = database;
    this.#logId = logId;
    this.#cache = cache;
  }

  async floor(segment: Segment, offset: number): Promise<IndexEntry | undefined> {
    const cached = this.#cache.floor(segment, offset);
    if (cached !== undefined) return cached.findLast((index) => cached.offsetAt(index) <= offset);
    const { version } = this.#cache;
    const row = await this.#database.floor(
      this.#key(SPACE_OFFSETS, segment, 0),
      this.#key(SPACE_OFFSETS, segment, offset),
    );
    const run = row === undefined ? undefined : decodeIndexRun(row);
    if (run !== undefined && !segment.isRemoved) this.#cache.put(segment, run, offset, version);
    return run?.findLast((index) => run.offsetAt(index) <= offset);
  }

  /** Returns the last entry whose preceding records are all older than `timestampMs`. */
  async floorByTime(segment: Segment, timestampMs: number): Promise<IndexEntry | undefined> {
    const row = await this.#database.floor(
      this.#timeKey(segment, Number.MIN_SAFE_INTEGER),
      this.#timeKey(segment, timestampMs - 1),
    );
    if (row === undefined || row.value.length !== 8) return undefined;
    const key = this.#key(SPACE_OFFSETS, segment, readInt64(viewOf(row.value), 0));
    const value = await this.#database.get(key);
    const run = value === undefined ? undefined : decodeIndexRun({ key, value });
    // The time row may be staler than the run it points to.
    if (run === undefined || run.maxTimestampBeforeAt(0) >= timestampMs) return undefined;
    return run.findLast((index) => run.maxTimestampBeforeAt(index) < timestampMs);
  }

  async last(segment: Segment): Promise<IndexEntry | undefined> {
    return this.floor(segment, Number.MAX_SAFE_INTEGER);
  }

  /** Persists the in-memory entries below `offset`. */
  async store(segment: Segment, index: SegmentIndex, offset: number, withOpenRun: boolean): Promise<void> {
    const runs = index.unpersistedRuns(offset, withOpenRun);
    const aborted = index.transactions?.unpersistedRuns(offset) ?? [];
    if (runs.length + aborted.length === 0) return;
    const rows: IndexRow[] = aborted.map(({ runIndex, run, length }) => ({
      key: this.#key(SPACE_ABORTED, segment, runIndex),
      value: Buffer.from(run.bytes.subarray(0, length * ABORTED_ENTRY_BYTES)),
    }));
    const newest = aborted.at(-1);
    if (newest !== undefined) {
      const count = Buffer.alloc(4);
      viewOf(count).setUint32(0, newest.runIndex * ABORTED_RUN_LENGTH + newest.length);
      rows.push({ key: this.#key(SPACE_ABORTED, segment, ABORTED_COUNT_RUN_INDEX), value: count });
    }
    const lastMarker = index.transactions?.lastMarker;
    if (lastMarker !== undefined) {
      const value = Buffer.alloc(LAST_MARKER_BYTES);
      writeInt64(viewOf(value), 0, lastMarker.offset);
      writeInt64(viewOf(value), 8, lastMarker.stableOffset);
      rows.push({ key: this.#key(SPACE_ABORTED, segment, LAST_MARKER_RUN_INDEX), value });
    }
    // Mark before awaiting, as for the offset runs below.
    const previousStoredCounts = aborted.map(({ run, length }) => {
      const { persistedCount } = run;
      run.persistedCount = length;
      return persistedCount;
    });
    for (const run of runs) {
      // Mark before awaiting, so that an entry added meanwhile clears the flag again.
      run.isPersisted = true;
      rows.push({
        key: this.#key(SPACE_OFFSETS, segment, run.firstOffset),
        value: Buffer.from(run.bytes.subarray(0, run.length * ENTRY_BYTES)),
      });
      const firstOffset = Buffer.alloc(8);
      writeInt64(viewOf(firstOffset), 0, run.firstOffset);
      rows.push({ key: this.#timeKey(segment, run.maxTimestampBeforeAt(0)), value: firstOffset });
    }
    this.#cache.rowsAdded(segment);
    try {
      await this.#database.put(rows);
      this.#cache.rowsAdded(segment);
    } catch (error) {
      for (const run of runs) run.isPersisted = false;
      for (const [at, { run }] of aborted.entries()) run.persistedCount = previousStoredCounts[at]!;
      throw error;
    }
    index.evictPersistedRuns();
  }

  /** Reads a closed segment's timestamps from its summary row. Returns undefined if it is not fully indexed. */
  async times(segment: Segment): Promise<SegmentTimes | undefined> {
    return decodeTimes(await this.#database.get(this.#key(SPACE_SUMMARIES, segment, 0)), segment);
  }

  async readTimesInBulk(segments: readonly Segment[]): Promise<readonly (SegmentTimes | undefined)[]> {
    const times: (SegmentTimes | undefined)[] = [];
    for (let start = 0; start < segments.length; start += SUMMARIES_PER_READ) {
      const page = segments.slice(start, start + SUMMARIES_PER_READ);
      const values = await this.#database.getMany(
        page.map((segment) => this.#key(SPACE_SUMMARIES, segment, 0)),
      );
      for (const [index, segment] of page.entries()) times.push(decodeTimes(values[index], segment));
    }
    return times;
  }

  /** Given the base offsets of a log's segments, returns the uncompressed sizes of all but the last, where indexed. */
  async closedSizes(baseOffsets: readonly number[]): Promise<(number | undefined)[]> {
    const keys = baseOffsets.slice(0, -1).map((base) => indexKey(SPACE_SUMMARIES, this.#logId, base, 0, 0));
    const sizes: (number | undefined)[] = [];
    while (sizes.length < keys.length) {
      for (const row of await this.#database.getMany(
        keys.slice(sizes.length, sizes.length + SUMMARIES_PER_READ),
      )) {
        const view = row !== undefined && row.length >= SUMMARY_BYTES ? viewOf(row) : undefined;
        const isCurrent = view !== undefined && readInt64(view, 8) + 1 === baseOffsets[sizes.length + 1];
        sizes.push(isCurrent ? readInt64(view, 0) : undefined);
      }
    }
    return sizes;
  }

  /** Writes the summary row, which marks a closed segment as fully indexed. */
  async storeTimes(segment: Segment, times: SegmentTimes): Promise<void> {
    const { transactions, minTimestampMs } = times;
    if (transactions?.isProvisional) return;
    const minAt = transactions === undefined ? SUMMARY_BYTES : SUMMARY_BYTES_WITH_TRANSACTIONS;
    const value = Buffer.alloc(minAt + (minTimestampMs === undefined ? 0 : MIN_TIMESTAMP_BYTES));
    const view = viewOf(value);
    if (minTimestampMs !== undefined) writeInt64(view, minAt, minTimestampMs);
    writeInt64(view, 0, segment.byteSize);
    writeInt64(view, 8, segment.endOffset - 1);
    writeInt64(view, 16, times.firstTimestampMs);
    writeInt64(view, 24, times.maxTimestampMs);
    writeInt64(view, 32, Math.floor(times.appendedAtMs));
    if (transactions !== undefined) {
      const { abortedCount, firstOffsetMin, stableOffset } = transactions;
      view.setUint32(TRANSACTIONS_AT, abortedCount);
      writeInt64(view, TRANSACTIONS_AT + 4, abortedCount === 0 ? 0 : firstOffsetMin);
      writeInt64(view, TRANSACTIONS_AT + 12, stableOffset);
    }
    await this.#database.put([{ key: this.#key(SPACE_SUMMARIES, segment, 0), value }]);
  }

  /** Loads a closed segment's run of aborted transactions. Returns undefined if it has fewer than `length`. */
  async abortedRun(segment: Segment, runIndex: number, length: number): Promise<AbortedRun | undefined> {
    const { abortedRuns } = this.#cache;
    const cached = abortedRuns.get(segment, runIndex);
    if (cached !== undefined) return cached;
    const row = await this.#database.get(this.#key(SPACE_ABORTED, segment, runIndex));
    const run = decodeAbortedRun(row, length);
    if (run !== undefined) abortedRuns.put(segment, runIndex, run);
    return run;
  }

  /** Loads a partly indexed segment's transactions below `offset`. Returns `rows-missing` if the rows do not suffice. */
  async transactionsBelow(
    segment: Segment,
    offset: number,
  ): Promise<SegmentTransactions | undefined | 'rows-missing'> {
    const markerRow = await this.#database.get(this.#key(SPACE_ABORTED, segment, LAST_MARKER_RUN_INDEX));
    let lastMarker: LastMarker | undefined;
    if (markerRow !== undefined) {
      if (markerRow.length !== LAST_MARKER_BYTES) return 'rows-missing';
      const view = viewOf(markerRow);
      const markerOffset = readInt64(view, 0);
      // A crash lost the marker, so only a full scan finds the one before it.
      if (markerOffset >= segment.endOffset) return 'rows-missing';
      if (markerOffset < offset) lastMarker = { offset: markerOffset, stableOffset: readInt64(view, 8) };
    }
    const countRow = await this.#database.get(this.#key(SPACE_ABORTED, segment, ABORTED_COUNT_RUN_INDEX));
    if (countRow === undefined) return lastMarker && new SegmentTransactions([], lastMarker);
    if (countRow.length !== 4) return 'rows-missing';
    const count = viewOf(countRow).getUint32(0);
    const runs: AbortedRun[] = [];
    for (let runIndex = 0; runIndex * ABORTED_RUN_LENGTH < count; runIndex++) {
      const row = await this.#database.get(this.#key(SPACE_ABORTED, segment, runIndex));
      // Copy the row, because the run will be modified.
      const run = decodeAbortedRun(row && Buffer.from(row), runLength(runIndex, count));
      if (run === undefined) return 'rows-missing';
      run.persistedCount = run.length;
      run.truncate(run.countBelow(offset));
      if (run.length === 0) break;
      runs.push(run);
      if (run.length < ABORTED_RUN_LENGTH) break;
    }
    return new SegmentTransactions(runs, lastMarker);
  }

  dropSegment(segment: Segment): Promise<void> {
    return this.dropSegments([segment]);
  }

  /** Drops the entries of one or more adjacent segments. */
  dropSegments(segments: readonly Segment[]): Promise<void> {
    return this.#dropRange(segments, segments[0]!.baseOffset, segments.at(-1)!.baseOffset);
  }

  /** Drops the entries of these segments and any others below `baseOffset`. */
  async dropBelow(segments: readonly Segment[], baseOffset: number): Promise<void> {
    if (baseOffset > 0) await this.#dropRange(segments, 0, baseOffset - 1);
  }

  async #dropRange(segments: readonly Segment[], firstBase: number, lastBase: number): Promise<void> {
    for (const segment of segments) this.#cache.drop(segment);
    for (const space of KEY_SPACES) {
      await this.#database.clear(
        indexKey(space, this.#logId, firstBase, 0, 0),
        indexKey(space, this.#logId, lastBase, 0xffffffff, 0xffffffff),
      );
    }
    for (const segment of segments) this.#cache.drop(segment);
  }

  #key(space: number, segment: Segment, offset: number): Buffer {
    return indexKey(space, this.#logId, segment.baseOffset, Math.floor(offset / 4294967296), offset >>> 0);
  }

  /** Flips the sign bit, so that negative timestamps sort correctly as unsigned bytes. */
  #timeKey(segment: Segment, timestampMs: number): Buffer {
    const high = (Math.floor(timestampMs / 4294967296) ^ 0x80000000) >>> 0;
    return indexKey(SPACE_TIMES, this.#logId, segment.baseOffset, high, timestampMs >>> 0);
  }
}

/** Removes the rows of an inclusive range of log ids. */
export async function clearLogs(database: IndexDatabase, firstId: number, lastId: number): Promise<void> {
  for (const space of KEY_SPACES) {
    await database.clear(
      indexKey(space, firstId, 0, 0, 0),
      indexKey(space, lastId, Number.MAX_SAFE_INTEGER, 0xffffffff, 0xffffffff),
    );
  }
}

/** `high` and `low` are the 32-bit halves of an offset, or of a timestamp with its sign bit flipped. */
export function indexKey(
  space: number,
  logId: number,
  segmentBase: number,
  high: number,
  low: number,
): Buffer {
  const bytes = Buffer.alloc(KEY_BYTES);
  const view = viewOf(bytes);
  view.setUint8(0, space);
  view.setUint32(1, logId);
  writeInt64(view, 5, segmentBase);
  view.setUint32(13, high);
  view.setUint32(17, low);
  return bytes;
}

function decodeTimes(summary: Buffer | undefined, segment: Segment): SegmentTimes | undefined {
  if (summary === undefined) return undefined;
  const hasTransactions = summary.length >= SUMMARY_BYTES_WITH_TRANSACTIONS;
  const minAt = hasTransactions ? SUMMARY_BYTES_WITH_TRANSACTIONS : SUMMARY_BYTES;
  const hasMin = summary.length === minAt + MIN_TIMESTAMP_BYTES;
  if (!hasMin && summary.length !== minAt) return undefined;
  const view = viewOf(summary);
  // Ignore a summary that does not match the file.
  if (readInt64(view, 0) !== segment.byteSize || readInt64(view, 8) !== segment.endOffset - 1)
    return undefined;
  return {
    firstTimestampMs: readInt64(view, 16),
    minTimestampMs: hasMin ? readInt64(view, minAt) : undefined,
    maxTimestampMs: readInt64(view, 24),
    appendedAtMs: readInt64(view, 32),
    transactions: hasTransactions ? decodeTransactions(view) : undefined,
  };
}

function decodeTransactions(view: DataView): TransactionSummary {
  const abortedCount = view.getUint32(TRANSACTIONS_AT);
  return {
    abortedCount,
    firstOffsetMin: abortedCount === 0 ? Number.POSITIVE_INFINITY : readInt64(view, TRANSACTIONS_AT + 4),
    stableOffset: readInt64(view, TRANSACTIONS_AT + 12),
  };
}

/** Returns undefined for a malformed row. */
export function decodeIndexRun(row: IndexRow): IndexRun | undefined {
  const entries = row.value.length / ENTRY_BYTES;
  if (!Number.isInteger(entries) || entries === 0) return undefined;
  return new IndexRun(readInt64(viewOf(row.key), 13), row.value, entries);
}
