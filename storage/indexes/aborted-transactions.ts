// Finds the aborted transactions that overlap a range. The range is below the last stable offset, so its transactions
// have ended, but their markers may be in any later segment. The search moves forward until a segment's stable offset
// is past the range.

import { partitionPoint } from '../base/binary-search.ts';
import type { AbortedTransaction, RecordRange } from '../base/log-types.ts';
import { StorageError } from '../errors.ts';
import {
  ATTRIBUTE_CONTROL,
  ATTRIBUTE_TRANSACTIONAL,
  BATCH_ATTRIBUTES_AT,
  batchBaseOffsetAt,
  batchByteLengthAt,
  viewOf,
} from '../format/frame.ts';
import type { Segment, SegmentList } from '../segments/segment.ts';
import {
  ABORTED_RUN_LENGTH,
  type AbortedRun,
  runLength,
  type TransactionSummary,
} from '../segments/segment-transactions.ts';
import type { OffsetIndex } from './offset-index.ts';
import type { IndexBuilder } from './rebuild.ts';

/** Base offsets of the first and last transactional data batches in a range. */
export interface OffsetSpan {
  readonly first: number;
  readonly last: number;
}

/** Returns undefined if the range has no transactional data, in which case no lookup is needed. */
export function transactionalSpan({ bytes, start, end }: RecordRange): OffsetSpan | undefined {
  const view = viewOf(bytes);
  let first = -1;
  let last = -1;
  for (let at = start; at < end; at += batchByteLengthAt(view, at)) {
    const attributes = view.getUint16(at + BATCH_ATTRIBUTES_AT);
    if ((attributes & (ATTRIBUTE_TRANSACTIONAL | ATTRIBUTE_CONTROL)) !== ATTRIBUTE_TRANSACTIONAL) continue;
    last = batchBaseOffsetAt(view, at);
    if (first < 0) first = last;
  }
  return first < 0 ? undefined : { first, last };
}

class AbortedTransactionSearch {
  readonly #span: OffsetSpan;
  readonly #matches: AbortedTransaction[] = [];

  constructor(span: OffsetSpan) {
    this.#span = span;
  }

  get result(): readonly AbortedTransaction[] | undefined {
    if (this.#matches.length === 0) return undefined;
    return this.#matches.sort((a, b) => a.firstOffset - b.firstOffset);
  }

  /** Whether every transaction in the span had ended by the time the last stable offset reached `stableOffset`. */
  hasEndedBy(stableOffset: number): boolean {
    return stableOffset > this.#span.last;
  }

  mayMatch({ abortedCount, firstOffsetMin }: TransactionSummary): boolean {
    return abortedCount > 0 && firstOffsetMin <= this.#span.last;
  }

  collectAll(runs: readonly AbortedRun[]): void {
    const first = partitionPoint(runs.length, (index) => this.isBefore(runs[index]!));
    for (let runIndex = first; runIndex < runs.length; runIndex++) {
      if (!this.collect(runs[runIndex]!)) return;
    }
  }

  /** Whether the entire run precedes the span. */
  isBefore(run: AbortedRun): boolean {
    return run.lastOffsetAt(run.length - 1) < this.#span.first;
  }

  /** Collects matching transactions. Returns false if later runs cannot match. */
  collect(run: AbortedRun): boolean {
    for (let index = run.countBelow(this.#span.first); index < run.length; index++) {
      if (run.firstOffsetAt(index) <= this.#span.last) this.#matches.push(run.transactionAt(index));
      if (this.hasEndedBy(run.stableOffsetAt(index))) return false;
    }
    return true;
  }
}

export class AbortedTransactions {
  readonly #segments: SegmentList;
  readonly #index: OffsetIndex;
  readonly #indexBuilder: IndexBuilder;

  constructor(segments: SegmentList, index: OffsetIndex, indexBuilder: IndexBuilder) {
    this.#segments = segments;
    this.#index = index;
    this.#indexBuilder = indexBuilder;
  }

  get areProvisional(): boolean {
    return this.#indexBuilder.hasProvisionalAborts;
  }

  /**
   * Returns the aborted transactions that overlap a span in `segment`, sorted by first offset, or undefined if there
   * are none. Returns 'not-in-memory' if the index database is needed.
   */
  inMemory(segment: Segment, span: OffsetSpan): readonly AbortedTransaction[] | undefined | 'not-in-memory' {
    const search = new AbortedTransactionSearch(span);
    for (const current of this.#segmentsFrom(segment)) {
      const transactions = current.index?.transactions;
      if (transactions !== undefined) search.collectAll(transactions.runs);
      if (current.index === undefined && current.times === undefined) return 'not-in-memory';
      const summary = transactions?.summary ?? current.times?.transactions;
      if (summary === undefined) continue;
      if (transactions === undefined && search.mayMatch(summary)) return 'not-in-memory';
      if (search.hasEndedBy(summary.stableOffset)) break;
    }
    return search.result;
  }

  /**
   * Like `inMemory`, but reads the index database. Returns `segment-removed` if a segment was removed meanwhile, since the range
   * and the result may then disagree. @throws StorageError corrupt, io
   */
  async find(
    segment: Segment,
    span: OffsetSpan,
  ): Promise<readonly AbortedTransaction[] | undefined | 'segment-removed'> {
    const search = new AbortedTransactionSearch(span);
    for (const current of this.#segmentsFrom(segment)) {
      const inMemory = current.index?.transactions;
      const summary = inMemory?.summary ?? (await this.#indexBuilder.loadOrScanTimes(current))?.transactions;
      if (segment.isRemoved || current.isRemoved) return 'segment-removed';
      if (summary === undefined) continue;
      if (inMemory !== undefined) search.collectAll(inMemory.runs);
      else if (search.mayMatch(summary)) {
        await this.#collectStored(current, summary.abortedCount, search);
        if (segment.isRemoved || current.isRemoved) return 'segment-removed';
      }
      if (search.hasEndedBy(summary.stableOffset)) break;
    }
    return segment.isRemoved ? 'segment-removed' : search.result;
  }

  *#segmentsFrom(segment: Segment): Generator<Segment, void, undefined> {
    const { all } = this.#segments;
    for (let index = this.#segments.floorIndex(segment.baseOffset); index < all.length; index++) {
      yield all[index]!;
    }
  }

  async #collectStored(
    segment: Segment,
    abortedCount: number,
    search: AbortedTransactionSearch,
  ): Promise<void> {
    const runCount = Math.ceil(abortedCount / ABORTED_RUN_LENGTH);
    let low = 0;
    let high = runCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const run = await this.#loadRun(segment, middle, abortedCount);
      if (run === undefined) return;
      if (search.isBefore(run)) low = middle + 1;
      else high = middle;
    }
    for (let runIndex = low; runIndex < runCount; runIndex++) {
      const run = await this.#loadRun(segment, runIndex, abortedCount);
      if (run === undefined || !search.collect(run)) return;
    }
  }

  /** Rebuilds the segment's index if the row is missing. Returns undefined if the segment was removed. */
  async #loadRun(segment: Segment, runIndex: number, abortedCount: number): Promise<AbortedRun | undefined> {
    const length = runLength(runIndex, abortedCount);
    const run = await this.#index.abortedRun(segment, runIndex, length);
    if (run !== undefined) return run;
    if (!segment.isRemoved) await this.#indexBuilder.repair(segment, true);
    const rebuilt = await this.#index.abortedRun(segment, runIndex, length);
    if (rebuilt !== undefined || segment.isRemoved) return rebuilt;
    throw new StorageError('io', `${segment.path}: could not rebuild the aborted transaction index`);
  }
}
