// Reads the records of last values. Values that are close to each other in a partition share a read.
import type {
  LastValue,
  Partition,
  ReadOptions,
  ReadResult,
  RecordCursor,
  RecordRange,
} from '../../../port/index.ts';
import { markCommittedOnly } from '../../../records/committed.ts';

/** If another value is within this many offsets, the read goes beyond the first batch. */
const NEARBY_OFFSETS = 64;
const NEARBY_READ_BYTES = 64 * 1024;

export type ReadPartition = (partition: Partition, options: ReadOptions) => Promise<ReadResult>;

export const readDirectly: ReadPartition = (partition, options) => partition.read(options);

export function hasLeftLog({ partition, offset }: LastValue): boolean {
  return partition.deleted || offset < partition.logStartOffset;
}

export function inLogOrder(values: readonly LastValue[]): LastValue[] {
  const byPartition = Map.groupBy(values, ({ partition }) => partition);
  return [...byPartition.values()].flatMap((list) => list.sort((left, right) => left.offset - right.offset));
}

/** Reads a range that starts with the first of `values`, which are in log order. */
export async function readFirst(
  values: readonly LastValue[],
  read: ReadPartition,
): Promise<RecordRange | 'gone' | 'unavailable'> {
  const [first, next] = values as [LastValue, LastValue?];
  if (hasLeftLog(first)) return 'gone';
  const { partition, offset } = first;
  const isNear = next?.partition === partition && next.offset - offset <= NEARBY_OFFSETS;
  const range = await read(partition, {
    offset,
    maxBytes: isNear ? NEARBY_READ_BYTES : 1,
    upTo: 'lastStable',
  });
  if (range.refused === undefined) {
    if (range.nextOffset > offset) return range;
    range.release?.();
  }
  return hasLeftLog(first) ? 'gone' : 'unavailable';
}

/**
 * Visits the leading values that are in the range, and removes them from `values`.
 * @param visit is told whether the cursor is at the value's record, which compaction may have removed. If it returns
 * false, that value and the later ones stay.
 */
export function visitRange(
  values: LastValue[],
  range: RecordRange,
  cursor: RecordCursor,
  visit: (value: LastValue, isFound: boolean) => boolean,
): void {
  const { partition } = values[0]!;
  cursor.reset(markCommittedOnly(range));
  let cursorOffset = -1;
  let count = 0;
  for (const value of values) {
    if (value.partition !== partition || value.offset >= range.nextOffset) break;
    while (cursorOffset < value.offset) cursorOffset = nextOffsetOf(cursor, value.offset);
    if (!visit(value, cursorOffset === value.offset)) break;
    count++;
  }
  values.splice(0, count);
}

/** Moves to the next record, skipping the batches before `fromOffset`. Returns Infinity at the end. */
function nextOffsetOf(cursor: RecordCursor, fromOffset: number): number {
  while (!cursor.nextRecord()) {
    do if (!cursor.nextBatch()) return Number.POSITIVE_INFINITY;
    while (cursor.batchLastOffset < fromOffset);
  }
  return cursor.offset;
}
