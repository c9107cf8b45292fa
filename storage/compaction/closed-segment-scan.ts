// Iterates over the batches of a closed segment. It is fully flushed, so any invalid batch is corruption.

import type { RecordRange } from '../base/log-types.ts';
import type { OpenFile } from '../files/file-system.ts';
import { BatchCursor } from '../format/batch-cursor.ts';
import { batchBaseOffsetAt, batchLastOffsetAt } from '../format/frame.ts';
import { BatchScan } from '../segments/batch-scan.ts';
import { hasEpochIn } from '../segments/extents.ts';
import {
  type DamageListener,
  reportCorruptBatch,
  reportMissingRecords,
  type Segment,
} from '../segments/segment.ts';

type Writable<Range> = { -readonly [Field in keyof Range]: Range[Field] };

const NO_BYTES: Buffer = Buffer.alloc(0);

export class ClosedSegmentScan {
  /** Positioned on the batch found by `step`. Its positions refer to `view`. */
  readonly cursor = new BatchCursor();
  readonly #segment: Segment;
  readonly #log: DamageListener;
  readonly #scan: BatchScan;
  readonly #range: Writable<RecordRange> = { bytes: NO_BYTES, start: 0, end: 0, nextOffset: 0 };
  #reportedPosition = 0;
  #endOffset: number;

  constructor(segment: Segment, log: DamageListener) {
    this.#log = log;
    this.#segment = segment;
    this.#endOffset = segment.baseOffset;
    this.#scan = new BatchScan(0, segment.flushedBytes);
  }

  get view(): DataView {
    return this.#scan.view;
  }

  /** Advances to the next batch. If it returns `more`, call `load` and step again. @throws StorageError corrupt */
  step(): 'batch' | 'more' | 'end' {
    const scan = this.#scan;
    const step = scan.step();
    // Compaction keeps a segment's last batch, so the file is short or its successor is missing.
    if (step === 'end' && this.#endOffset < this.#segment.endOffset)
      throw reportMissingRecords(this.#log, this.#segment);
    if (step === 'more' || step === 'end') return step;
    const { view, at, position } = scan;
    // Ignore batches at or after the next segment's base offset.
    if (step === 'good' && batchBaseOffsetAt(view, at) >= this.#segment.endOffset) return 'end';
    if (step !== 'good' || !hasEpochIn(view, at, this.#segment)) {
      throw reportCorruptBatch(this.#log, this.#segment, position);
    }
    this.#endOffset = batchLastOffsetAt(view, at) + 1;
    const range = this.#range;
    range.bytes = scan.bytes;
    range.start = at;
    range.end = at + scan.byteLength;
    this.cursor.reset(range);
    this.cursor.nextBatch();
    return 'batch';
  }

  async load(file: OpenFile): Promise<void> {
    await this.#scan.load(file);
  }

  /** Returns the bytes scanned since the last call. */
  takeBytes(): number {
    const position = this.#scan.position + this.#scan.byteLength;
    const bytes = position - this.#reportedPosition;
    this.#reportedPosition = position;
    return bytes;
  }
}
