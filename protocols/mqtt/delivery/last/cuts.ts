// Point-in-time views of the last-value index. A `$last/` subscription receives the values as of its start offsets,
// however long that takes, while the index moves on. So a row's earlier state is kept if an open cut may need it.
import type { Partition } from '../../../port/index.ts';
import type { PositionTable } from './position-table.ts';
import type { Source } from './source.ts';

/** Beyond this many earlier states, all are dropped. The open cuts then omit the topics that have changed. */
const EARLIER_STATES_MAX = 100_000;

export interface RowState {
  readonly offset: number;
  readonly timestampMs: number;
  /** The arrival stamp, or 0. */
  readonly stamp: number;
  /** −1 for a tombstone. */
  readonly valueBytes: number;
}

export interface Cut {
  /** The cut has the records below these offsets. Partitions that were created later are absent. */
  readonly ends: ReadonlyMap<Partition, number>;
  /** The number of times that the earlier states had been dropped when the cut was opened. */
  readonly drops: number;
}

export class Cuts {
  openCount = 0;
  /** The lowest and the highest end offset of the cuts that were opened since none was open. */
  readonly #bounds = new Map<Partition, { lowest: number; highest: number }>();
  readonly #earlier = new Map<number, (RowState & { readonly replacedAt: number })[]>();
  #earlierCount = 0;
  #drops = 0;

  open(ends: ReadonlyMap<Partition, number>): Cut {
    this.openCount++;
    for (const [partition, end] of ends) {
      const bounds = this.#bounds.get(partition);
      if (bounds === undefined) this.#bounds.set(partition, { lowest: end, highest: end });
      else bounds.highest = Math.max(bounds.highest, end);
    }
    return { ends, drops: this.#drops };
  }

  /** Call once for each cut. */
  close(): void {
    if (--this.openCount > 0) return;
    this.#bounds.clear();
    this.#drop();
  }

  /** Call before a row is set to the record at `offset`. */
  beforeChange(table: PositionTable, row: number, { partition }: Source, offset: number): void {
    const bounds = this.#bounds.get(partition);
    const previous = table.offsetOf(row);
    if (bounds === undefined || previous < 0 || previous >= bounds.highest || offset < bounds.lowest) return;
    if (this.#earlierCount === EARLIER_STATES_MAX) this.#drop();
    const states = this.#earlier.getOrInsert(row, []);
    states.push({ ...currentState(table, row), replacedAt: offset });
    this.#earlierCount++;
  }

  forget(row: number): void {
    this.#earlier.delete(row);
  }

  /** The row's state in the cut, or now if there is no cut. Undefined if the row had no record then. */
  stateOf(
    table: PositionTable,
    row: number,
    { partition }: Source,
    cut: Cut | undefined,
  ): RowState | 'unknown' | undefined {
    const end = cut === undefined ? Number.POSITIVE_INFINITY : (cut.ends.get(partition) ?? 0);
    if (table.offsetOf(row) < end) return currentState(table, row);
    const state = this.#earlier.get(row)?.find(({ offset, replacedAt }) => offset < end && end <= replacedAt);
    return state ?? (cut?.drops === this.#drops ? undefined : 'unknown');
  }

  #drop(): void {
    this.#earlier.clear();
    this.#earlierCount = 0;
    this.#drops++;
  }
}

function currentState(table: PositionTable, row: number): RowState {
  return {
    offset: table.offsetOf(row),
    timestampMs: table.timestampOf(row),
    stamp: table.stampOf(row),
    valueBytes: table.valueBytesOf(row),
  };
}
