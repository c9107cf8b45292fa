// The coordinator's reads of the log: which offsets are deliverable, where to start, and single records.

import type { Hub, Partition, RecordCursor, RecordRange, RecordTest } from '../../../protocols/port/index.ts';
import { markCommittedOnly } from '../../../protocols/records/committed.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import type { Run } from './lane.ts';

const SCAN_BYTES = 1024 * 1024;
/** Bounds the memory of a lane whose filter matches scattered records. */
const SCAN_RUNS_MAX = 256;
const SCAN_READS_MAX = 256;
const LOOKUP_BYTES = 64 * 1024;

interface Reader {
  readonly hub: Hub;
  readonly cursor: RecordCursor;
}

export interface Scan {
  readonly runs: readonly Run[];
  readonly endOffset: number;
}

/** Finds the deliverable offsets in the next part of the log. Returns the reason if it cannot be read. */
export async function scanLog(
  cursor: RecordCursor,
  partition: Partition,
  offset: number,
  { isReadCommitted, test }: { readonly isReadCommitted: boolean; readonly test: RecordTest | undefined },
): Promise<Scan | string> {
  const upTo = isReadCommitted ? 'lastStable' : 'highWatermark';
  const visibleEnd = isReadCommitted ? partition.lastStableOffset : partition.highWatermark;
  const runs: Run[] = [];
  let endOffset = offset;
  // A read ends with its segment or cached buffer, however small that is.
  for (let reads = 0, bytes = 0; reads < SCAN_READS_MAX && bytes < SCAN_BYTES / 2; reads++) {
    const range = await partition.read({ offset: endOffset, maxBytes: SCAN_BYTES - bytes, upTo });
    if (range.refused !== undefined) return reads === 0 ? range.message : { runs, endOffset };
    const rangeBytes = range.end - range.start;
    bytes += rangeBytes;
    endOffset = scanRange(cursor, range, endOffset, test, runs);
    if (rangeBytes === 0 || endOffset >= visibleEnd || runs.length >= SCAN_RUNS_MAX) break;
  }
  return { runs, endOffset };
}

/** Adds the deliverable offsets to `runs`, and releases the range. Returns the first offset that was not examined. */
function scanRange(
  cursor: RecordCursor,
  range: RecordRange,
  offset: number,
  test: RecordTest | undefined,
  runs: Run[],
): number {
  const add = (firstOffset: number, lastOffset: number): void => {
    const run = runs.at(-1);
    if (run?.[1] === firstOffset - 1) run[1] = lastOffset;
    else runs.push([firstOffset, lastOffset]);
  };
  try {
    cursor.reset(withoutAborted(range));
    while (cursor.nextBatch()) {
      const { batchBaseOffset, batchLastOffset } = cursor;
      if (batchLastOffset < offset) continue;
      if (test === undefined && cursor.batchRecordCount === batchLastOffset - batchBaseOffset + 1)
        add(Math.max(offset, batchBaseOffset), batchLastOffset);
      else
        while (runs.length < SCAN_RUNS_MAX && cursor.nextRecord())
          if (cursor.offset >= offset && test?.(cursor) !== false) add(cursor.offset, cursor.offset);
      if (runs.length >= SCAN_RUNS_MAX) return runs.at(-1)![1] + 1;
    }
    return Math.max(offset, range.nextOffset);
  } finally {
    range.release?.();
  }
}

/** A view in which a cursor skips markers and aborted batches. Only the original can be released. */
export function withoutAborted({ bytes, view, start, end, nextOffset, aborted }: RecordRange): RecordRange {
  return markCommittedOnly({ bytes, view, start, end, nextOffset, aborted });
}

/** Visits the records of one read from `offset` on, while `visit` returns true. Returns the read's end, or why it failed. */
export async function visitRecords(
  cursor: RecordCursor,
  partition: Partition,
  { offset, maxBytes }: { readonly offset: number; readonly maxBytes: number },
  visit: (record: RecordCursor) => boolean,
): Promise<number | string> {
  const range = await partition.read({ offset, maxBytes, upTo: 'highWatermark' });
  if (range.refused !== undefined) return range.message;
  try {
    cursor.reset(withoutAborted(range));
    while (cursor.nextBatch())
      while (cursor.nextRecord()) if (cursor.offset >= offset && !visit(cursor)) return cursor.offset;
    return range.nextOffset;
  } finally {
    range.release?.();
  }
}

/**
 * Like {@link visitRecords}, for an offset that is known to have been committed. If the result is a number, it exceeds
 * `offset`, and the unvisited offsets below it have no record. `visit` must not stop at `offset` itself.
 */
export async function visitCommitted(
  { hub, cursor }: Reader,
  partition: Partition,
  read: { readonly offset: number; readonly maxBytes: number },
  visit: (record: RecordCursor) => boolean,
): Promise<number | string> {
  const { offset } = read;
  const name = `${partition.topic}-${partition.partition}`;
  // This node's high watermark lags after a restart or an election, and without a replica.
  if (offset >= partition.highWatermark) {
    const endOffset = await confirmEndOffset(hub, partition);
    if (endOffset === undefined) return `${name} is unavailable`;
    if (offset >= endOffset) return Number.POSITIVE_INFINITY;
  }
  if (offset < partition.logStartOffset) return partition.logStartOffset;
  const end = await visitRecords(cursor, partition, read, visit);
  return typeof end === 'string' || end > offset ? end : `offset ${offset} of ${name} is not available yet`;
}

/** The end of the log according to its leader. Undefined if the partition is unavailable. */
async function confirmEndOffset({ cluster }: Hub, partition: Partition): Promise<number | undefined> {
  if (cluster.multiNode !== undefined) return cluster.multiNode.dataPlane.commitTail(partition);
  return partition.isLeader && partition.openError === undefined ? partition.highWatermark : undefined;
}

/** Those of the offsets that still have a record, or why the log cannot be read. */
export async function findPresent(
  reader: Reader,
  partition: Partition,
  offsets: readonly number[],
): Promise<Set<number> | string> {
  const wanted = new Set(offsets);
  const present = new Set<number>();
  let readEnd = 0;
  for (const offset of offsets.toSorted((left, right) => left - right)) {
    if (offset < readEnd) continue;
    const end = await visitCommitted(reader, partition, { offset, maxBytes: LOOKUP_BYTES }, (record) => {
      if (wanted.has(record.offset)) present.add(record.offset);
      return true;
    });
    if (typeof end === 'string') return end;
    readEnd = end;
    await nextSlice('queues');
  }
  return present;
}

/** The offset of the first record that is at most `ageMs` old. Undefined if the partition is unavailable. */
export async function startOffsetOf(
  { cluster, clock }: Hub,
  partition: Partition,
  { startAgeMs, isReadCommitted }: { readonly startAgeMs: number; readonly isReadCommitted: boolean },
): Promise<number | undefined> {
  if (partition.openError !== undefined) return undefined;
  if (startAgeMs === Number.POSITIVE_INFINITY) return partition.logStartOffset;
  const unanswered = await cluster.multiNode?.dataPlane.refreshOffsets(partition.topic);
  if (unanswered?.includes(partition)) return undefined;
  const upTo = isReadCommitted ? 'lastStable' : 'highWatermark';
  const endOffset = isReadCommitted ? partition.lastStableOffset : partition.highWatermark;
  if (startAgeMs === 0) return endOffset;
  return partition.offsetForTime(Math.max(0, clock.now() - startAgeMs), upTo, 'replay').then(
    (found) => found?.offset ?? endOffset,
    () => undefined,
  );
}
