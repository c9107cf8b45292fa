// The ranges that one reader has open. A merge of many partitions takes only a few messages from each range
// before the client's window is full, so it keeps the ranges between passes, within a budget shared by all sessions.
import type { Clock, RecordRange, Timer } from '../../../port/index.ts';
import type { QueueCursor } from './queue-cursor.ts';
import type { ReaderPool } from './reader-pool.ts';
import type { DeliveryReader } from './record-reader.ts';

const KEPT_BYTES_TOTAL_MAX = 32 * 1024 * 1024;
const KEPT_BYTES_MAX = 8 * 1024 * 1024;
/** Approximate memory of a record reader. */
const READER_BYTES = 1024;
/** Kept ranges are released after this long without a pass. */
const IDLE_MS = 2000;

export interface OpenRange {
  readonly range: RecordRange;
  readonly reader: DeliveryReader;
}

export interface KeptRangesBudget {
  usedBytes: number;
}

export class OpenRanges {
  readonly #readers: ReaderPool;
  readonly #budget: KeptRangesBudget;
  readonly #clock: Clock;
  readonly #ranges = new Map<QueueCursor, OpenRange & { readonly keptBytes: number }>();
  /** The cursors whose ranges end with the pass. */
  readonly #transient = new Set<QueueCursor>();
  #keptBytes = 0;
  #idleTimer: Timer | undefined;

  constructor(readers: ReaderPool, budget: KeptRangesBudget, clock: Clock) {
    this.#readers = readers;
    this.#budget = budget;
    this.#clock = clock;
  }

  /** Returns the cursor's range, unless its records have been skipped or deleted since it was read. */
  get(cursor: QueueCursor): OpenRange | undefined {
    const open = this.#ranges.get(cursor);
    if (open === undefined) return undefined;
    const { source, offset } = cursor;
    if (!source.closed && offset >= source.partition.logStartOffset && offset < open.range.nextOffset)
      return open;
    this.close(cursor);
    return undefined;
  }

  open(cursor: QueueCursor, stored: RecordRange, isMerging: boolean): void {
    const range = isMerging ? detach(stored) : stored;
    const bytes = READER_BYTES + range.end - range.start;
    const fits =
      this.#keptBytes + bytes <= KEPT_BYTES_MAX && this.#budget.usedBytes + bytes <= KEPT_BYTES_TOTAL_MAX;
    const keptBytes = isMerging && fits ? bytes : 0;
    if (keptBytes === 0) this.#transient.add(cursor);
    this.#keptBytes += keptBytes;
    this.#budget.usedBytes += keptBytes;
    this.#ranges.set(cursor, { range, reader: this.#readers.open(range), keptBytes });
  }

  close(cursor: QueueCursor): void {
    const open = this.#ranges.get(cursor);
    if (open === undefined) return;
    this.#ranges.delete(cursor);
    this.#transient.delete(cursor);
    this.#keptBytes -= open.keptBytes;
    this.#budget.usedBytes -= open.keptBytes;
    this.#readers.close(open.reader, open.range);
  }

  beginPass(): void {
    this.#idleTimer?.cancel();
  }

  endPass(): void {
    for (const cursor of this.#transient) this.close(cursor);
    if (this.#ranges.size > 0) this.#idleTimer = this.#clock.setTimer(IDLE_MS, () => this.closeAll());
  }

  closeAll(): void {
    this.#idleTimer?.cancel();
    for (const cursor of this.#ranges.keys()) this.close(cursor);
  }
}

/** Copies and releases a range, which would otherwise pin a much larger buffer of the store. */
export function detach(range: RecordRange): RecordRange {
  const { nextOffset, aborted, committedOnly, inheritedStamp } = range;
  const bytes = Buffer.from(range.bytes.subarray(range.start, range.end));
  range.release?.();
  return { bytes, start: 0, end: bytes.length, nextOffset, aborted, committedOnly, inheritedStamp };
}
