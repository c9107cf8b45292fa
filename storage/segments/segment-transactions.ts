// The in-memory aborted transaction index of a segment that is active or being reindexed. Entries are in marker order,
// in runs that are each encoded as one database row (../indexes/README.md).

import { partitionPoint } from '../base/binary-search.ts';
import type { AbortedTransaction } from '../base/log-types.ts';
import type { ControlRecord } from '../format/control-record.ts';
import { readInt64, viewOf, writeInt64 } from '../format/frame.ts';

/** Lets a search skip a closed segment without loading its rows. */
export interface TransactionSummary {
  readonly abortedCount: number;
  /** Lowest first offset of an aborted transaction, or `Infinity`. */
  readonly firstOffsetMin: number;
  /** Every transaction that began below this offset had ended by the segment's last control batch. */
  readonly stableOffset: number;
  /** See {@link SegmentTransactions.isProvisional}. */
  readonly isProvisional?: true;
}

/** A commit marker leaves no entry, so a partly indexed segment stores its last marker for the summary. */
export interface LastMarker {
  readonly offset: number;
  readonly stableOffset: number;
}

/** Four i64 values: producer id, first offset, marker offset, last stable offset after the marker. */
export const ABORTED_ENTRY_BYTES = 4 * 8;
const FIRST_OFFSET_AT = 8;
const LAST_OFFSET_AT = FIRST_OFFSET_AT + 8;
const STABLE_OFFSET_AT = LAST_OFFSET_AT + 8;
export const ABORTED_RUN_LENGTH = 128;
const RUN_LENGTH_MIN = 4;

export class AbortedRun {
  bytes: Buffer;
  length: number;
  /** Number of persisted entries. */
  persistedCount = 0;
  #view: DataView;

  constructor(bytes: Buffer = Buffer.alloc(RUN_LENGTH_MIN * ABORTED_ENTRY_BYTES), length = 0) {
    this.bytes = bytes;
    this.length = length;
    this.#view = viewOf(bytes);
  }

  add(producerId: number, firstOffset: number, lastOffset: number, stableOffset: number): void {
    const at = this.length * ABORTED_ENTRY_BYTES;
    if (at === this.bytes.length) {
      this.bytes = Buffer.concat([this.bytes, Buffer.alloc(this.bytes.length)]);
      this.#view = viewOf(this.bytes);
    }
    writeInt64(this.#view, at, producerId);
    writeInt64(this.#view, at + FIRST_OFFSET_AT, firstOffset);
    writeInt64(this.#view, at + LAST_OFFSET_AT, lastOffset);
    writeInt64(this.#view, at + STABLE_OFFSET_AT, stableOffset);
    this.length++;
  }

  truncate(length: number): void {
    this.length = length;
    this.persistedCount = Math.min(this.persistedCount, length);
  }

  transactionAt(index: number): AbortedTransaction {
    return {
      producerId: readInt64(this.#view, index * ABORTED_ENTRY_BYTES),
      firstOffset: this.firstOffsetAt(index),
      lastOffset: this.lastOffsetAt(index),
    };
  }

  firstOffsetAt(index: number): number {
    return readInt64(this.#view, index * ABORTED_ENTRY_BYTES + FIRST_OFFSET_AT);
  }

  lastOffsetAt(index: number): number {
    return readInt64(this.#view, index * ABORTED_ENTRY_BYTES + LAST_OFFSET_AT);
  }

  stableOffsetAt(index: number): number {
    return readInt64(this.#view, index * ABORTED_ENTRY_BYTES + STABLE_OFFSET_AT);
  }

  /** Counts the entries whose marker is below `offset`. */
  countBelow(offset: number): number {
    return partitionPoint(this.length, (index) => this.lastOffsetAt(index) < offset);
  }
}

/** Returns undefined if the row is missing, malformed or too short. */
export function decodeAbortedRun(row: Buffer | undefined, length: number): AbortedRun | undefined {
  if (
    row === undefined ||
    row.length < length * ABORTED_ENTRY_BYTES ||
    row.length % ABORTED_ENTRY_BYTES !== 0
  )
    return undefined;
  return new AbortedRun(row, length);
}

export function runLength(runIndex: number, abortedCount: number): number {
  return Math.min(ABORTED_RUN_LENGTH, abortedCount - runIndex * ABORTED_RUN_LENGTH);
}

export class SegmentTransactions {
  /** Set if a damaged marker counts as an abort. The file may be restored, so the next start indexes it again. */
  isProvisional = false;
  readonly #runs: AbortedRun[];
  #firstOffsetMin = Number.POSITIVE_INFINITY;
  #stableOffset: number;
  #lastMarkerOffset: number;

  /** @param runs existing entries; all runs but the last must be full */
  constructor(runs: AbortedRun[] = [], lastMarker?: LastMarker) {
    this.#runs = runs;
    this.#stableOffset = lastMarker?.stableOffset ?? -1;
    this.#lastMarkerOffset = lastMarker?.offset ?? -1;
    for (const run of runs) {
      for (let index = 0; index < run.length; index++) {
        this.#firstOffsetMin = Math.min(this.#firstOffsetMin, run.firstOffsetAt(index));
        this.#stableOffset = Math.max(this.#stableOffset, run.stableOffsetAt(index));
      }
    }
  }

  get runs(): readonly AbortedRun[] {
    return this.#runs;
  }

  get summary(): TransactionSummary {
    return {
      abortedCount: this.#abortedCount,
      firstOffsetMin: this.#firstOffsetMin,
      stableOffset: this.#stableOffset,
      ...(this.isProvisional && { isProvisional: true }),
    };
  }

  get lastMarker(): LastMarker | undefined {
    if (this.#lastMarkerOffset < 0) return undefined;
    // A marker beyond the segment's end keeps indexing from resuming with the stored rows.
    const offset = this.isProvisional ? Number.MAX_SAFE_INTEGER : this.#lastMarkerOffset;
    return { offset, stableOffset: this.#stableOffset };
  }

  get byteLength(): number {
    return this.#abortedCount * ABORTED_ENTRY_BYTES;
  }

  addMarker(offset: number, producerId: number, aborts: boolean, control: ControlRecord): void {
    const { firstOffset, stableOffset } = control;
    this.#stableOffset = Math.max(this.#stableOffset, stableOffset);
    this.#lastMarkerOffset = offset;
    if (!aborts || firstOffset < 0) return;
    this.#firstOffsetMin = Math.min(this.#firstOffsetMin, firstOffset);
    let run = this.#runs.at(-1);
    if (run === undefined || run.length === ABORTED_RUN_LENGTH) {
      run = new AbortedRun();
      this.#runs.push(run);
    }
    run.add(producerId, firstOffset, offset, stableOffset);
  }

  /** Runs with unpersisted entries below the flushed `offset`. An entry must not be persisted before its marker. */
  unpersistedRuns(
    offset: number,
  ): { readonly runIndex: number; readonly run: AbortedRun; readonly length: number }[] {
    return this.#runs.flatMap((run, runIndex) => {
      if (run.persistedCount === run.length) return [];
      const length = run.countBelow(offset);
      return length > run.persistedCount ? [{ runIndex, run, length }] : [];
    });
  }

  get #abortedCount(): number {
    const last = this.#runs.at(-1);
    return last === undefined ? 0 : (this.#runs.length - 1) * ABORTED_RUN_LENGTH + last.length;
  }
}
